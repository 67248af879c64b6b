"""Starts a member's process, and talks to it over a control connection.

The member exits when that connection closes, so it cannot outlive a killed test run.
"""

from __future__ import annotations

import itertools
import os
import signal
import tempfile
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from pyetcd.testing.channel import OPENED, POLL_SECONDS, Launch
from pyetcd.testing.forking import Template

LINES_KEPT: Final = 500
_LOG_BYTES_MAX: Final = 4 << 20
_RUN_MEMBER: Final = "pyetcd.testing.template:run_member"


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
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
        launch = Launch(_RUN_MEMBER, [cut_off], ["etcd", *arguments], environment, os.getcwd())
        try:
            self.pid, self._control = _template.start(launch, self._output.fileno())
        except (OSError, EOFError) as error:
            with self._output:
                why = str(error) or "it has exited"
                raise NotReady(f"etcd could not be started: {why}; it printed:\n{self.log()}") from error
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


_running: Final[set[Process]] = set()  # keeps a member alive when its `Server` is dropped
_template: Final = Template()
