"""One kind's servers and tools in one scene, and the ways to measure them."""

from __future__ import annotations

import resource
import ssl
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from itertools import count
from pathlib import Path
from subprocess import PIPE, Popen
from tempfile import TemporaryDirectory, TemporaryFile
from typing import IO

import grpc

from bench.cluster import Cluster
from bench.load import System, time_limit
from bench.programs import Programs
from bench.rounds import settle
from bench.servers import GO
from bench.survey.rpc import TIMEOUT_SECONDS, Rpc

SETTLE_SECONDS = 0.15  # longer than the interval of commits


class CaseFailed(Exception):
    """A server or a tool has not done the work that was to be measured."""


class Side:
    """A scene starts the servers, and `stack` ends them. `scale` applies to the numbers of keys and calls."""

    cluster: Cluster
    measured: System  # the cluster, or a proxy before it
    endpoint: str
    rpc: Rpc

    def __init__(self, kind: str, programs: Programs, scale: float, stack: ExitStack) -> None:
        self.kind = kind
        self.programs = programs
        self.stack = stack
        self.directory = Path(stack.enter_context(TemporaryDirectory(prefix="bench-survey-")))
        self.serials = count(1)  # for names that a round must not repeat
        self.tls: ssl.SSLContext | None = None  # for HTTP
        self._scale = scale

    def scaled(self, number: int) -> int:
        return max(round(number * self._scale), 1)

    def program(self, name: str) -> Path:
        return (self.programs.etcd.parent if self.kind == GO else self.programs.pyetcd.absolute()) / name

    def serve(self, *flags: str, size: int = 1, kind: str | None = None) -> None:
        """Start a cluster of this side's kind, or of `kind`. Connect to a follower, if there is one."""
        self.start(Cluster(kind or self.kind, self.programs, size), *flags)

    def start(self, cluster: Cluster, *flags: str) -> None:
        """Like `serve`, for a cluster that has been prepared."""
        self.measured = self.cluster = cluster
        for member in cluster.members:
            self.stack.callback(member.discard, at_once=True)
            member.flags += flags
        cluster.start()
        self.connect(cluster.members[0].endpoint)

    def connect(self, endpoint: str, credentials: grpc.ChannelCredentials | None = None) -> None:
        self.endpoint = endpoint
        self.rpc = self.stack.enter_context(closing(Rpc(endpoint, credentials)))

    def settle(self) -> None:
        settle(self.measured, SETTLE_SECONDS)

    def timed(self, work: Callable[[], object], units: int = 1) -> float:
        """Return the servers' CPU seconds for each unit of the work, with what follows in the background.

        That includes a moment of idleness, which weighs on work of less than about 10 ms.
        """
        before = self.measured.cpu_seconds()
        work()
        self.settle()
        return (self.measured.cpu_seconds() - before) / units

    def tool(self, name: str, *words: str, stdin: bytes = b"") -> float:
        """Run a tool to its end, and return its CPU seconds. Raises CaseFailed."""
        before = _children_seconds()
        with self._running(name, words) as process:
            process.communicate(stdin)
            if process.returncode:
                raise CaseFailed(f"{name} has ended with {process.returncode}")
        return _children_seconds() - before

    def tool_until(self, wait: Callable[[IO[bytes]], object], name: str, *words: str) -> float:
        """Like `tool`, but kill it once `wait`, which gets its output, has returned."""
        before = _children_seconds()
        with self._running(name, words) as process:
            assert process.stdout is not None
            wait(process.stdout)
            if process.poll() is not None:
                raise CaseFailed(f"{name} has ended with {process.returncode}")
        return _children_seconds() - before

    @contextmanager
    def _running(self, name: str, words: tuple[str, ...]) -> Iterator[Popen[bytes]]:
        """Start a tool in this side's directory. A CaseFailed gets the end of its error output."""
        flags = [
            f"--endpoints={self.endpoint}",
            f"--command-timeout={TIMEOUT_SECONDS}s",
            "--dial-timeout=30s",
        ]
        command = [str(self.program(name)), *(flags if name == "etcdctl" else ()), *words]
        with (
            TemporaryFile() as errors,
            Popen(command, stdin=PIPE, stdout=PIPE, stderr=errors, cwd=self.directory) as process,
            time_limit(process, TIMEOUT_SECONDS),
        ):
            try:
                yield process
            except CaseFailed as error:
                errors.seek(0)
                raise CaseFailed(f"{error}: {errors.read()[-500:].decode(errors='replace')}") from None
            finally:
                process.kill()


def _children_seconds() -> float:
    """Return the CPU time of all child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
