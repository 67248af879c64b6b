"""Starts the members and proxies of all tests, ours and Go's, and reads what they print.

Our `etcd` is forked from a template of `pyetcd.testing`, and runs the executable's own entry point. That
saves its imports, which are most of a start. A test of what precedes them, or of what a process inherits
besides its environment and directory, asks for a real start. Nothing waits without a deadline.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from itertools import cycle
from pathlib import Path
from typing import TextIO

from pyetcd.testing.channel import Launch
from pyetcd.testing.forking import Template
from tests.support.failures import keep_on_failure
from tests.support.waiting import until

ETCD = Path(sys.executable).parent / "etcd"
READY = "ready to serve client requests"
READY_SECONDS = 120.0
STOP_SECONDS = 20.0
LINE_SECONDS = 20.0
# Forks of one template share its hash seed, which would hide members that differ by the order of a set.
_templates = cycle([Template() for _ in range(3)])
_polling = threading.RLock()  # only one thread may take a process's status, which frees its ID


def _read_at_start(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that the loader, the C library and Python read before a template forks."""
    prefixes = ("LD_", "GLIBC_", "MALLOC_", "LC_", "LANG", "PYTHON")
    return {name: value for name, value in environment.items() if name.startswith(prefixes)}


_OF_TEMPLATES = _read_at_start(os.environ)


class Output:
    """Collects the lines of a stream in a thread, and appends them to `log`."""

    def __init__(self, stream: TextIO, log: Path = Path(os.devnull)) -> None:
        self._lines: list[str] = []
        self._has_ended = False
        self._changed = threading.Condition()
        self._thread = threading.Thread(target=self._read, args=(stream, log.open("a", 1)), daemon=True)
        self._thread.start()

    def _read(self, stream: TextIO, log: TextIO) -> None:
        with stream, log:
            for line in stream:
                log.write(line)
                with self._changed:
                    self._lines.append(line)
                    self._changed.notify_all()
        with self._changed:
            self._has_ended = True
            self._changed.notify_all()

    def text(self) -> str:
        return "".join(self._lines)

    def count(self, text: str) -> int:
        return sum(text in line for line in self._lines)

    def has(self, text: str) -> bool:
        """Whether such a line has been read yet. A line may follow its response, so `wait` to expect one."""
        return any(text in line for line in self._lines)

    def wait(self, text: str, seconds: float = LINE_SECONDS, *, unless: str | None = None) -> bool:
        """True once a line has `text`; False if the time-out, the exit or a line with `unless` is first."""
        with self._changed:
            self._changed.wait_for(
                lambda: self._has_ended or self.has(text) or (unless is not None and self.has(unless)),
                seconds,
            )
            return self.has(text)

    def end(self) -> None:
        """Wait until all lines are read."""
        self._thread.join(STOP_SECONDS)


class Process:
    """One run of a program, which ends with the `with` block. `variables` are added to its environment.

    `prepare` is called in our forked `etcd` before the entry point, and must be picklable.
    """

    def __init__(
        self,
        command: Sequence[str | Path],
        log: Path | None = None,
        *,
        directory: Path | None = None,
        variables: Mapping[str, str] = {},
        is_real: bool = False,
        prepare: Callable[[], object] | None = None,
    ) -> None:
        self.args = [str(word) for word in command]
        self.returncode: int | None = None
        environment, folder = {**os.environ, **variables}, str((directory or Path()).absolute())
        reader, writer = os.pipe()
        with open(writer, "wb") as printed:
            is_real |= _read_at_start(environment) != _OF_TEMPLATES
            if self.args[0] == str(ETCD) and not is_real:
                launch = Launch("tests.support.prepared:etcd", [prepare], self.args, environment, folder)
                self.pid, connection = next(_templates).start(launch, writer)
                connection.close()
                self._status = self._status_of_fork
            else:
                assert prepare is None, "only a forked process can be prepared"
                real = subprocess.Popen(
                    self.args, cwd=folder, env=environment, stdout=printed, stderr=printed
                )
                self.pid, self._status = real.pid, real.poll
        self.output = Output(os.fdopen(reader, errors="replace"), log or Path(os.devnull))
        if log is None:
            keep_on_failure(f"process-{self.pid}.log", self.output.text)

    def __enter__(self) -> Process:
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def _status_of_fork(self) -> int | None:
        pid, status = os.waitpid(self.pid, os.WNOHANG)
        return os.waitstatus_to_exitcode(status) if pid else None

    def poll(self) -> int | None:
        """Return the exit code, the negated number of the signal that has ended it, or None while it runs."""
        with _polling:
            if self.returncode is None:
                self.returncode = self._status()
        return self.returncode

    def send_signal(self, number: signal.Signals) -> None:
        with _polling:
            if self.poll() is None:
                os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def wait_ready(self, seconds: float = READY_SECONDS) -> None:
        """Wait until the member serves. If it does not, kill it and fail."""
        if not self.output.wait(READY, seconds):
            self.end()
            raise AssertionError(f"{self.args[0]} did not become ready:\n{self.output.text()}")

    def wait(self, seconds: float = STOP_SECONDS) -> int:
        """Wait for the exit and the last line, and return as `poll` does. If it stays, kill it and fail."""
        try:
            until(
                lambda: self.poll() is not None, "it ends", seconds, pause_seconds=0.003, details=self._tail
            )
        finally:
            self.kill()
        self.output.end()
        assert self.returncode is not None
        return self.returncode

    def end(self, how: signal.Signals = signal.SIGKILL) -> int:
        self.send_signal(how)
        return self.wait()

    def _tail(self) -> str:
        return self.output.text()[-10_000:]


def freeze(process: Process | subprocess.Popen) -> None:
    """Send SIGSTOP, and wait until all threads have stopped. Until then they may still answer a request."""
    process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
