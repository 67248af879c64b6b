"""One member of a cluster as a process: started, stopped, killed, frozen, restarted as either implementation.

Unlike a server of `tests.interop.servers`, it exists before it starts, and its start awaits no quorum.

Rules that hold here:

* Nothing waits without a deadline: a thread reads what the process prints, waiters are woken by its lines.
* Everything a member ever printed is appended to one log file, whose path stands in every failure.
* A member keeps its name, its ports and its data directory over restarts, whichever executable serves them.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import threading
from collections.abc import Mapping
from pathlib import Path

from tests.clusters.programs import executable
from tests.clusters.rpc import Client
from tests.support.cluster_stage import need_mark
from tests.support.ports import free_port

READY = "ready to serve client requests"
READY_SECONDS = 120.0
STOP_SECONDS = 20.0
LINE_SECONDS = 20.0


def freeze(process: subprocess.Popen[str]) -> None:
    """Send SIGSTOP, and wait until all threads have stopped. Until then they may still answer a request."""
    process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)


class Output:
    """Collects the output of one run of a process, for waiters and for the log file."""

    def __init__(self, process: subprocess.Popen[str], log: Path) -> None:
        self._lines: list[str] = []
        self._ended = False
        self._changed = threading.Condition()
        self._thread = threading.Thread(target=self._read, args=(process, log), daemon=True)
        self._thread.start()

    def _read(self, process: subprocess.Popen[str], log: Path) -> None:
        assert process.stdout is not None
        with process.stdout as lines, log.open("a") as file:
            for line in lines:
                file.write(line)
                file.flush()
                with self._changed:
                    self._lines.append(line)
                    self._changed.notify_all()
        with self._changed:
            self._ended = True
            self._changed.notify_all()

    def has(self, text: str) -> bool:
        """Whether such a line has been read yet. A line may follow its response, so `wait` to expect one."""
        with self._changed:
            return any(text in line for line in self._lines)

    def count(self, text: str) -> int:
        with self._changed:
            return sum(text in line for line in self._lines)

    def wait(self, text: str, seconds: float = LINE_SECONDS, *, unless: str | None = None) -> bool:
        """True once a line has `text`; False if the time-out, the exit or a line with `unless` is first."""
        with self._changed:
            self._changed.wait_for(
                lambda: self._ended or self.has(text) or (unless is not None and self.has(unless)), seconds
            )
            return self.has(text)

    def end(self) -> None:
        self._thread.join(STOP_SECONDS)


class Member:
    """A member that may or may not be running. `peer_url` is what others dial; it need not be what the member
    listens on."""

    def __init__(
        self, name: str, kind: str, directory: Path, flags: Mapping[str, str], *, unix_peers: bool = False
    ) -> None:
        self.name = name
        self.kind = kind
        self.directory = directory
        self.data = directory / f"{name}.data"
        self.log = directory / f"{name}.log"
        self.port, self.peer_port = free_port(), free_port()
        self.listen_peer_url = (
            f"unix://{name}:{self.peer_port}" if unix_peers else f"http://127.0.0.1:{self.peer_port}"
        )
        self.peer_url = self.listen_peer_url
        self.flags = dict(flags)
        self.variables: dict[str, str] = {}  # added to its environment
        self.before: list[str] = []  # a command that runs it
        self.process: subprocess.Popen[str] | None = None
        self.client = Client(f"127.0.0.1:{self.port}")
        self._frozen = False

    def __repr__(self) -> str:
        return f"{self.name} ({self.kind}, {self.log})"

    @property
    def client_url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    @property
    def running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def answering(self) -> bool:
        return self.running and not self._frozen

    def begin(self, initial_cluster: str, state: str) -> None:
        """Start the process without waiting for it."""
        assert not self.running, f"{self!r} runs already"
        need_mark(len({peer.partition("=")[0] for peer in initial_cluster.split(",")}))
        flags = {
            "name": self.name,
            "data-dir": str(self.data),
            "listen-client-urls": self.client_url,
            "advertise-client-urls": self.client_url,
            "listen-peer-urls": self.listen_peer_url,
            "initial-advertise-peer-urls": self.peer_url,
            "initial-cluster": initial_cluster,
            "initial-cluster-state": state,
            **self.flags,
        }
        self.process = subprocess.Popen(
            [
                *self.before,
                str(executable(self.kind)),
                *(f"--{name}={value}" for name, value in flags.items()),
            ],
            cwd=self.directory,  # where the sockets of Unix peer URLs lie, as etcd resolves them
            env={name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
            | self.variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
        )
        self._frozen = False
        self.output = Output(self.process, self.log)
        self.client.reconnect()

    def wait_ready(self, seconds: float = READY_SECONDS) -> None:
        if not self.output.wait(READY, seconds):
            state = "still runs" if self.running else f"ended with {self.process and self.process.poll()}"
            raise AssertionError(f"{self!r} did not get ready in {seconds} s and {state}\n{self.log_end()}")

    def log_end(self, count: int = 20) -> str:
        lines = self.log.read_text().splitlines() if self.log.exists() else []
        return "\n".join(line[:500] for line in lines[-count:])

    def signal(self, number: signal.Signals) -> None:
        assert self.process is not None
        self.process.send_signal(number)

    def stop(self) -> int:
        """Send SIGTERM and wait. Return the exit code, or the negated signal number."""
        self.signal(signal.SIGTERM)
        return self.wait_end()

    def kill(self) -> None:
        """SIGKILL: nothing more is written or sent."""
        self.signal(signal.SIGKILL)
        self.wait_end()

    def wait_end(self, seconds: float = STOP_SECONDS) -> int:
        assert self.process is not None
        try:
            code = self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"{self!r} still runs after {seconds} s\n{self.log_end()}") from None
        self.output.end()
        return code

    def freeze(self) -> None:
        """SIGSTOP: connections stay open and nobody answers."""
        assert self.process is not None
        self._frozen = True
        freeze(self.process)

    def thaw(self) -> None:
        self.signal(signal.SIGCONT)
        self._frozen = False

    def discard(self) -> None:
        """Kill the member if it runs, and delete its data. Keep its log file."""
        if self.running:
            self.kill()  # also ends a frozen process
        self.client.close()
        shutil.rmtree(self.data, ignore_errors=True)
