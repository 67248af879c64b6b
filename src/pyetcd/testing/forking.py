"""Starts processes in which the member is imported already.

Imports take most of a member's start. So a *template* process imports the member once, and forks for each
start. The test's own process never forks: it may have threads and patched modules.

* Every new process is a child of the test's process. The template orphans it, and this process adopts it.
  Systems without Linux's child subreapers start a new interpreter each time instead.
* The template exits when its connection closes, so it cannot outlive a killed test run.
"""

from __future__ import annotations

import atexit
import ctypes
import os
import socket
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing.connection import Connection
from typing import Final

from pyetcd.testing.channel import Launch

_IMPORT_SECONDS: Final = 120.0
_PR_SET_CHILD_SUBREAPER: Final = 36
_PR_GET_CHILD_SUBREAPER: Final = 37

# `_adopting_orphans` changes the whole process, so all templates share one lock.
_starting: Final = threading.Lock()
os.register_at_fork(
    before=_starting.acquire, after_in_parent=_starting.release, after_in_child=_starting.release
)


class Template:
    """The connection to a template process, which starts on first use."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = None
        os.register_at_fork(after_in_child=self._close)  # a fork could not adopt this template's processes
        atexit.register(self._close)

    def start(self, launch: Launch, output: int) -> tuple[int, Connection]:
        """Start a process that prints to `output`. Return its ID, and the other end of its standard input.

        Raises OSError or EOFError if it cannot be started.
        """
        ours, theirs = socket.socketpair()
        for end in (ours, theirs):
            end.setblocking(True)  # whatever the program's default timeout is
        connection = Connection(ours.detach())
        with theirs, _starting, _adopting_orphans() as adopts:
            if not adopts:
                _spawn("run_launch", theirs.fileno(), output)
            else:
                try:
                    self._fork(theirs.fileno(), output)
                except ConnectionError:  # the template has died, for example of a Ctrl-C in the debugger
                    self._fork(theirs.fileno(), output)
        connection.send(launch)
        if not connection.poll(_IMPORT_SECONDS):
            raise TimeoutError(f"it did not answer in {_IMPORT_SECONDS:g} s")
        return connection.recv(), connection

    def _fork(self, control: int, output: int) -> None:
        try:
            if self._socket is None:
                self._socket, theirs = socket.socketpair()
                self._socket.settimeout(_IMPORT_SECONDS)
                with theirs:
                    theirs.setblocking(True)  # whatever the program's default timeout is
                    _spawn("fork_on_request", theirs.fileno(), output)
            socket.send_fds(self._socket, [b"."], [control, output])
            if not self._socket.recv(1):
                raise ConnectionError("the template process has exited")
        except BaseException:
            self._close()
            raise

    def _close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None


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
