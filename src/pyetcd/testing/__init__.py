"""Runs members for other projects' tests, each in its own process and on free ports.

    with testing.Server(tmp_path / "data") as etcd:
        client = connect(etcd.endpoint)

`pyetcd.testing.pytest_plugin` wraps this in fixtures, which pytest finds once pyetcd is installed. To run a
member inside the test's own process, use `pyetcd.embed`.

Every wait has a deadline. The server's output is read continuously, and its last lines appear in failure
messages. This module depends only on the standard library, because every pytest run imports it.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import TracebackType
from typing import IO, Final, Self

from pyetcd.launching import PORT_TAKEN, PORTS_TRIED_MAX, Addressed, Setting, command_line, free_port

READY: Final = b"ready to serve client requests"
START_SECONDS: Final = 60.0
STOP_SECONDS: Final = 30.0
LINES_KEPT: Final = 500

_PROGRAM: Final = "import sys; from pyetcd.cli.etcd import main; sys.exit(main(['etcd', *sys.argv[1:]]))"


class NotReady(Exception):
    """The server exited or timed out before it was ready. The message includes its last output."""


class Server(Addressed):
    """One member in a subprocess.

    Flags are etcd's, with underscores for dashes, and override the defaults set here. `unsafe_no_fsync` is on
    by default, since test data need not survive a power cut.
    """

    def __init__(self, data_dir: str | os.PathLike[str], **flags: Setting) -> None:
        super().__init__(flags)
        self.data_dir: Final = Path(data_dir)
        self._process: subprocess.Popen[bytes] | None = None
        self._printed = _Printed()
        self._has_served = False

    @property
    def running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int:
        assert self._process is not None, "it has not been started"
        return self._process.pid

    def log(self) -> str:
        """Return the last lines of the server's output."""
        return self._printed.text()

    def start(self, timeout_seconds: float = START_SECONDS) -> Self:
        """Start the member and wait until it serves, or raise NotReady. A restart keeps its data and URLs."""
        for tries_left in reversed(range(PORTS_TRIED_MAX)):
            self.launch()
            try:
                self.wait_ready(timeout_seconds)
                return self
            except NotReady:
                taken = PORT_TAKEN in self.log()
                if not taken or self._has_served or "initial_cluster" in self._flags or not tries_left:
                    raise
                self._choose_ports()  # another process took a port first
        raise AssertionError("the last try returns or raises")

    def launch(self) -> None:
        """Start the process and do not wait: members of a new cluster wait for each other."""
        assert not self.running, "it has been started"
        command = [sys.executable, "-c", _PROGRAM, *self._arguments()]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
        self._process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=environment,
        )
        assert self._process.stdout is not None
        self._printed = _Printed(self._process.stdout)

    def wait_ready(self, timeout_seconds: float = START_SECONDS) -> None:
        """Wait until the member serves. If it exits or times out, kill it and raise NotReady."""
        self._printed.decided.wait(timeout_seconds)
        if not self._printed.is_ready:
            self.kill()
            raise NotReady(f"etcd did not get ready in {timeout_seconds:g} s; it printed:\n{self.log()}")
        self._has_served = True

    def stop(self, timeout_seconds: float = STOP_SECONDS) -> None:
        """Shut down gracefully (SIGTERM)."""
        self._end(signal.SIGTERM, timeout_seconds)

    def kill(self) -> None:
        """Kill the process (SIGKILL) to simulate a crash."""
        self._end(signal.SIGKILL, STOP_SECONDS)

    def restart(self) -> None:
        """Stop and start on the same data, at the same URLs."""
        self.stop()
        self.start()

    def _end(self, how: signal.Signals, timeout_seconds: float) -> None:
        process = self._process
        if process is None:
            return
        process.send_signal(how)
        try:
            process.wait(timeout_seconds)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
            raise
        finally:
            self._printed.end()
            self._process = None

    def _arguments(self) -> list[str]:
        name = self._flags.get("name", "default")
        settings: dict[str, Setting] = {
            "data_dir": str(self.data_dir),
            "listen_client_urls": self.client_url,
            "advertise_client_urls": self.client_url,
            "listen_peer_urls": self.peer_url,
            "initial_advertise_peer_urls": self.peer_url,
            "initial_cluster": f"{name}={self.peer_url}",
            "unsafe_no_fsync": True,
            **self._flags,
        }
        return command_line(settings)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()


class _Printed:
    """Collects a process's output in a thread. `decided` is set once the process is ready or has exited."""

    def __init__(self, stream: IO[bytes] | None = None) -> None:
        self.decided: Final = threading.Event()
        self.is_ready = False
        self._lines: Final[deque[bytes]] = deque(maxlen=LINES_KEPT)
        self._thread: threading.Thread | None = None
        if stream is not None:
            self._thread = threading.Thread(target=self._read, args=(stream,), daemon=True)
            self._thread.start()

    def _read(self, stream: IO[bytes]) -> None:
        with stream:
            for line in stream:
                self._lines.append(line)
                if READY in line:
                    self.is_ready = True
                    self.decided.set()
        self.decided.set()

    def end(self) -> None:
        if self._thread is not None:
            self._thread.join(STOP_SECONDS)

    def text(self) -> str:
        return b"".join(list(self._lines)).decode("utf-8", "replace")


@contextmanager
def cluster(directory: str | os.PathLike[str], size: int = 3, **flags: Setting) -> Iterator[list[Server]]:
    """Run a cluster of `size` members, each with its own data directory. Yield them once all serve."""
    urls = {f"m{number}": f"http://127.0.0.1:{free_port()}" for number in range(size)}
    initial = ",".join(f"{name}={url}" for name, url in urls.items())
    with ExitStack() as running:
        servers = []
        for name, url in urls.items():
            own: dict[str, Setting] = {"name": name, "listen_peer_urls": url, "initial_cluster": initial}
            server = Server(Path(directory) / name, **(own | flags))
            server.launch()
            running.callback(server.kill)
            servers.append(server)
        for server in servers:
            server.wait_ready()
        yield servers

