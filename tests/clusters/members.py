"""One member of a cluster as a process: started, stopped, killed, frozen, restarted as either implementation.

Unlike a server of `tests.interop.servers`, it exists before it starts, and its start awaits no quorum.

Rules that hold here:

* Everything a member ever printed is appended to one log file, whose path stands in every failure.
* A member keeps its name, its ports and its data directory over restarts, whichever executable serves them.
"""

from __future__ import annotations

import shutil
import signal
from collections.abc import Mapping
from pathlib import Path

from tests.clusters.programs import executable
from tests.clusters.rpc import Client
from tests.support.ports import free_port
from tests.support.processes import READY, READY_SECONDS, STOP_SECONDS, Process, freeze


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
        self.process: Process | None = None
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
        command = [
            *self.before,
            executable(self.kind),
            *(f"--{name}={value}" for name, value in flags.items()),
        ]
        # The sockets of Unix peer URLs lie in the working directory, as etcd resolves them.
        self.process = Process(command, self.log, directory=self.directory, variables=self.variables)
        self.output = self.process.output
        self._frozen = False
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
        return self.process.wait(seconds)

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
