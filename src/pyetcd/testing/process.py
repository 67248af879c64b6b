"""Starts a member's process, and talks to it over a control connection.

Imports take most of a member's start. So one *template* process imports the member once, and forks for
each start. The test's own process never forks: it may have threads and patched modules.

* Every member is a child of the test's process. The template orphans it, and this process adopts it. Systems
  without Linux's child subreapers start a new interpreter for each member instead.
* The template and the members exit when their connection closes, so they cannot outlive a killed test run.
"""

from __future__ import annotations

import atexit
import ctypes
import itertools
import os
import signal
import socket
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from multiprocessing.connection import Connection
from typing import Final

from pyetcd.testing.channel import OPENED, PID, POLL_SECONDS, Launch

LINES_KEPT: Final = 500
_LOG_BYTES_MAX: Final = 4 << 20
_IMPORT_SECONDS: Final = 120.0
_PR_SET_CHILD_SUBREAPER: Final = 36
_PR_GET_CHILD_SUBREAPER: Final = 37


class NotReady(Exception):
    """The server exited or timed out before it was ready. The message includes its last output."""


class NoAnswer(Exception):
    """The member has exited, or has not answered in time."""


class Process:
    """One run of a member. `end` releases its resources."""

    def __init__(self, arguments: Sequence[str], cut_off: Sequence[str]) -> None:
        self._output: Final = tempfile.TemporaryFile()  # noqa: SIM115
        self._last_output = ""
        self._received: Final[dict[bytes | int, object]] = {}
        self._tags: Final = itertools.count()
        self._lock: Final = threading.RLock()
        self._has_exited = False
        ours, theirs = socket.socketpair()
        for end in (ours, theirs):
            end.setblocking(True)  # whatever the program's default timeout is
        self._control: Final = Connection(ours.detach())
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
        try:
            with theirs:
                _template.start_member(theirs.fileno(), self._output.fileno())
            self._control.send(Launch(arguments, environment, os.getcwd(), cut_off))
            pid = self.expect(PID, _IMPORT_SECONDS)
        except (OSError, NoAnswer) as error:
            self._close()
            raise NotReady(f"etcd could not be started: {error}; it printed:\n{self.log()}") from error
        assert isinstance(pid, int)
        self.pid: Final = pid
        _running.add(self)

    @property
    def running(self) -> bool:
        try:
            self._has_exited = self._has_exited or os.waitpid(self.pid, os.WNOHANG)[0] != 0
        except ChildProcessError:  # somebody else has waited for it, or we are a fork of its parent
            self._has_exited = True
        return not self._has_exited

    def log(self) -> str:
        """Return the last lines of the output."""
        if self._output.closed:
            return self._last_output
        fd = self._output.fileno()
        tail = os.pread(fd, _LOG_BYTES_MAX, max(0, os.fstat(fd).st_size - _LOG_BYTES_MAX))
        return b"".join(tail.splitlines(keepends=True)[-LINES_KEPT:]).decode("utf-8", "replace")

    def expect(self, tag: bytes | int, timeout_seconds: float) -> object:
        """Return the member's message with this tag, or raise NoAnswer."""
        with self._lock:
            deadline = time.monotonic() + timeout_seconds
            try:
                while tag not in self._received:
                    if not self._control.poll(max(0, deadline - time.monotonic())):
                        raise NoAnswer(f"it did not answer in {timeout_seconds:g} s")
                    self._received.update([self._control.recv()])
            except EOFError, OSError:
                raise NoAnswer("it has exited") from None
            return self._received[tag]

    def ask(self, method: str, *arguments: object, timeout_seconds: float) -> object:
        """Call a method of the member's `Control` and return its result, or raise NoAnswer."""
        with self._lock:
            self.expect(OPENED, timeout_seconds)
            tag = next(self._tags)
            with suppress(OSError):  # `expect` reports that the member has exited
                self._control.send((tag, method, arguments))
            return self.expect(tag, timeout_seconds)

    def end(self, how: signal.Signals, timeout_seconds: float) -> bool:
        """Send a signal and wait for the exit. Kill the process and return False if that takes too long."""
        if self.running:
            os.kill(self.pid, how)
        deadline = time.monotonic() + timeout_seconds
        while self.running and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
        if is_late := self.running:
            os.kill(self.pid, signal.SIGKILL)
            os.waitpid(self.pid, 0)
            self._has_exited = True
        self._close()
        return not is_late

    def _close(self) -> None:
        with self._lock:
            self._last_output = self.log()
            self._output.close()
            self._control.close()
        _running.discard(self)


class _Template:
    """The connection to the template process, which starts on first use."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = None
        self._lock = threading.Lock()

    def start_member(self, control: int, output: int) -> None:
        with self._lock, _adopting_orphans() as adopts:
            if not adopts:
                _spawn("run_member", control, output)
                return
            try:
                self._fork(control, output)
            except ConnectionError:  # the template has died, for example of a Ctrl-C in the debugger
                self._fork(control, output)

    def _fork(self, control: int, output: int) -> None:
        try:
            if self._socket is None:
                self._socket, theirs = socket.socketpair()
                self._socket.settimeout(_IMPORT_SECONDS)
                with theirs:
                    theirs.setblocking(True)  # whatever the program's default timeout is
                    _spawn("fork_members", theirs.fileno(), output)
            socket.send_fds(self._socket, [b"."], [control, output])
            if not self._socket.recv(1):
                raise ConnectionError("the template process has exited")
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def forked(self) -> None:
        """Forget the parent's template. This process could not adopt its members."""
        self._lock = threading.Lock()
        self.close()


def _spawn(function: str, connection: int, output: int) -> None:
    """Run a function of `template` in a new interpreter, with the connection as its standard input."""
    program = f"import gc; gc.disable(); from pyetcd.testing import template; template.{function}()"
    streams = [(os.POSIX_SPAWN_DUP2, fd, number) for number, fd in enumerate((connection, output, output))]
    os.posix_spawn(sys.executable, [sys.executable, "-P", "-c", program], os.environ, file_actions=streams)


@contextmanager
def _adopting_orphans() -> Iterator[bool]:
    """Become the parent of descendants that are orphaned within the block. Yield whether that works here."""
    libc, before = ctypes.CDLL(None), ctypes.c_int()
    if sys.platform != "linux" or libc.prctl(_PR_GET_CHILD_SUBREAPER, ctypes.byref(before)) != 0:
        yield False
        return
    try:
        yield libc.prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1)) == 0
    finally:
        libc.prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(before.value))


_running: Final[set[Process]] = set()  # keeps a member alive when its `Server` is dropped
_template: Final = _Template()
os.register_at_fork(after_in_child=_template.forked)
atexit.register(_template.close)
