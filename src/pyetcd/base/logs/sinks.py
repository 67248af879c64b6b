"""Defines the interface of log outputs, and decides which thread writes to them.

Each output has an `Outlet` in front of it. Rules:

* After `start_thread`, a background thread writes. Each output has its own thread, so a hung disk does not
  keep lines from another output that an operator may be reading.
* Otherwise the caller writes, and the line is out when the call returns. The caller never waits for a reader,
  though: if a pipe or terminal is full, a thread takes over.
* A failed descriptor (closed pipe, full disk) loses lines but never ends the process.
"""

from __future__ import annotations

import os
import select
import stat
from collections.abc import Callable
from threading import RLock
from typing import Final

from pyetcd.base.logs.thread import Sink, SinkThread

# POSIX: a pipe that polls writable takes this much without blocking.
_PIPE_TAKES_BYTES: Final = 4096


class DescriptorSink:
    """A sink for a descriptor that may have a slow reader: stdout, stderr or a FIFO. It never closes it."""

    def __init__(self, fd: int) -> None:
        self.fd = fd
        self._poll = select.poll()
        self._poll.register(fd, select.POLLOUT)

    def write(self, level: int, line: bytes) -> bool:
        rest = line
        while rest:
            try:
                rest = rest[os.write(self.fd, rest) :]
            except BlockingIOError:  # another user of the descriptor has made it non-blocking
                self._poll.poll()
            except OSError:
                return False
        return True

    def takes(self, line: bytes) -> bool:
        found = self._poll.poll(0)
        if not found:
            return False
        if len(line) <= _PIPE_TAKES_BYTES or not found[0][1] & select.POLLOUT:  # a broken pipe never blocks
            return True
        try:
            return stat.S_ISREG(os.fstat(self.fd).st_mode)
        except OSError:
            return False

    def close(self) -> None:
        pass


class Outlet:
    """Passes lines from any thread to one sink. `lost(count)` builds the line that reports lost lines."""

    def __init__(self, sink: Sink, lost: Callable[[int], bytes]) -> None:
        self.sink: Final = sink
        self._lost = lost
        self._lock = RLock()  # keeps lines from interleaving
        self._thread: SinkThread | None = None

    def write(self, level: int, line: bytes) -> None:
        with self._lock:
            if self._thread is None:
                if self.sink.takes(line):
                    self.sink.write(level, line)
                    return
                self.start_thread()
            assert self._thread is not None
            self._thread.put(level, line)

    def start_thread(self) -> None:
        """Hand writing over to a background thread."""
        with self._lock:
            if self._thread is None:
                self._thread = SinkThread(self.sink, self._lost)

    def stop_thread(self, timeout_seconds: float) -> None:
        """Let callers write again, unless the thread is still busy after the timeout."""
        with self._lock:
            if self._thread is not None and self._thread.end(timeout_seconds):
                self._thread = None

    def flush(self, timeout_seconds: float) -> None:
        """Wait up to the timeout for all lines to be written."""
        if self._thread is not None:
            self._thread.flush(timeout_seconds)

    def close(self, timeout_seconds: float) -> None:
        """Close the sink. A hung sink stays open, because its thread may still use it."""
        self.stop_thread(timeout_seconds)
        if self._thread is None:
            self.sink.close()

    def forked(self) -> None:
        """Reset after a fork. The child has no writer thread, and the parent writes the pending lines."""
        self._lock = RLock()
        self._thread = None
