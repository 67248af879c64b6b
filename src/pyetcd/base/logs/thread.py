"""Writes to one output in a background thread, so that logging never waits for a disk or a reader.

Up to 16 MiB of lines wait in order. When the queue is full, new lines are dropped, because the lines that led
up to the trouble are worth more. A line at the gap reports how many were lost. Lines that a full disk refuses
are counted too.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from threading import Condition, Thread
from typing import Final, Protocol

WAITING_BYTES_MAX: Final = 16 << 20
_WARN: Final = 2  # equals logs.WARN


class Sink(Protocol):
    """One output. `level` ranges from 0 (debug) to 4 (fatal). `line` ends with a newline."""

    def write(self, level: int, line: bytes) -> bool:
        """Write the line, blocking as long as necessary. Return False if it was lost."""

    def takes(self, line: bytes) -> bool:
        """Return whether the line can be written without waiting for a reader. That holds for any file."""

    def close(self) -> None: ...


class SinkThread:
    """Writes to `sink` until `end` is called. `lost(count)` builds the line that reports lost lines."""

    def __init__(self, sink: Sink, lost: Callable[[int], bytes]) -> None:
        self._sink = sink
        self._lost_line = lost
        self._changed = Condition()
        self._waiting: deque[tuple[int, bytes, int]] = deque()  # level, line, number of lines it represents
        self._bytes = 0
        self._lost = 0  # lost lines that have not been reported yet
        self._ending = False
        # A daemon thread lets the process exit even if the disk hangs.
        self._thread = Thread(target=self._run, name="etcd-log", daemon=True)
        self._thread.start()

    def put(self, level: int, line: bytes) -> bool:
        """Queue a line. If the queue is full, count the line as lost and return False."""
        with self._changed:
            if self._waiting and self._bytes + len(line) > WAITING_BYTES_MAX:
                self._lost += 1
                return False
            self._tell_lost()
            self._add(level, line, 1)
            return True

    def _add(self, level: int, line: bytes, lines: int) -> None:
        self._waiting.append((level, line, lines))
        self._bytes += len(line)
        self._changed.notify_all()

    def _tell_lost(self) -> None:
        lost, self._lost = self._lost, 0
        if lost:
            self._add(_WARN, self._lost_line(lost), lost)

    def _run(self) -> None:
        while True:
            with self._changed:
                while not self._waiting:
                    if self._ending:
                        return
                    self._changed.wait()
                level, line, lines = self._waiting[0]  # it stays queued until it is written
            taken = self._write(level, line)
            with self._changed:
                self._waiting.popleft()
                self._bytes -= len(line)
                if not taken:
                    self._lost += lines
                elif not self._waiting:
                    self._tell_lost()
                self._changed.notify_all()

    def _write(self, level: int, line: bytes) -> bool:
        try:
            return self._sink.write(level, line)
        except Exception:  # a program's own sink may raise, and later lines must still be written
            return False

    def unwritten_lines(self) -> int:
        """Return how many lines are queued, or are lost without the output saying so."""
        with self._changed:
            return self._lost + sum(lines for _, _, lines in self._waiting)

    def flush(self, timeout_seconds: float) -> bool:
        """Wait up to the timeout, and return whether all lines have been written."""
        with self._changed:
            return self._changed.wait_for(lambda: not self._waiting, timeout_seconds)

    def end(self, timeout_seconds: float) -> bool:
        """Flush and stop the thread. If the flush times out, leave it running and return False."""
        if not self.flush(timeout_seconds):
            return False
        with self._changed:
            self._ending = True
            self._changed.notify_all()
        self._thread.join()
        return True
