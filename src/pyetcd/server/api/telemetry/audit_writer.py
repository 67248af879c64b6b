"""Writes the audit log file. Lines are buffered on the loop, and a thread writes one batch at a time.

The buffer is bounded. Lines that do not fit, or that cannot be written, are dropped, but never silently: the
member logs a warning when a loss begins, and the audit log gets their number as soon as it takes a line.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterator
from concurrent.futures import Executor
from typing import Final, NamedTuple

from pyetcd.base import logs
from pyetcd.base.logs.files import File
from pyetcd.base.logs.sinks import DescriptorSink
from pyetcd.base.logs.thread import SinkThread

WAITING_BYTES_MAX: Final = 16 << 20
CHUNK_BYTES: Final = 64 << 10  # written at once; a file is rotated between chunks
_CLOSE_SECONDS: Final = 1.0  # so long a stopping member waits for a reader that takes no line
_CLOSE_ROUNDS_MAX: Final = 10  # well within the 30 s that Kubernetes gives a pod to stop

_log = logs.get("audit")


def _loss_line(time: str, count: int) -> bytes:
    return json.dumps({"ts": time, "lost_lines": count}).encode()


class _Line(NamedTuple):
    text: bytes
    reported: int = 0  # the number of lost lines, if this line reports a loss


def _chunks(lines: list[_Line]) -> Iterator[list[_Line]]:
    """Group the lines into chunks of about `CHUNK_BYTES`."""
    chunk: list[_Line] = []
    size = 0
    for line in lines:
        chunk.append(line)
        size += len(line.text) + 1
        if size >= CHUNK_BYTES:
            yield chunk
            chunk = []
            size = 0
    if chunk:
        yield chunk


class _WarningSink(DescriptorSink):
    """Logs a warning when the descriptor begins to refuse lines."""

    _is_failing = False

    def write(self, level: int, line: bytes) -> bool:
        is_written = super().write(level, line)
        if not is_written and not self._is_failing:
            _log.warn("lines of the audit log are being lost; its reader is gone, or its disk is full")
        self._is_failing = not is_written
        return is_written


class AuditStream:
    """Stands in for the file, and writes to standard output or standard error.

    It has its own thread and queue, so that a stalled reader holds up neither a worker nor the member's exit.
    """

    def __init__(self, fd: int, wall: Callable[[], str]) -> None:
        self._thread = SinkThread(_WarningSink(fd), lambda count: _loss_line(wall(), count) + b"\n")
        self._is_dropping = False

    def write_all(self, data: bytes) -> bool:
        """Queue the lines singly: a pipe may split a large write, and put a log line into its middle."""
        if self._is_dropping and self._thread.flush(timeout_seconds=0):  # the reader has caught up
            self._is_dropping = False
        for line in data.splitlines(keepends=True):
            is_queued = self._thread.put(logs.INFO, line)
            if not is_queued and not self._is_dropping:
                _log.warn("lines of the audit log are being lost; its reader is too slow")
                self._is_dropping = True
        return True  # the thread counts what is lost

    def close(self) -> None:
        """Wait for the queued lines while the reader keeps reading, and log how many are left."""
        unwritten = self._thread.unwritten_lines()
        for _ in range(_CLOSE_ROUNDS_MAX):
            before = unwritten
            has_ended = self._thread.end(_CLOSE_SECONDS)
            unwritten = self._thread.unwritten_lines()
            if has_ended or unwritten == before:
                break
        if unwritten:
            _log.warn("the last lines of the audit log are lost", {"lost": unwritten})


class AuditWriter:
    """The buffered writer. `wall` returns the current time in the format of the lines."""

    def __init__(
        self,
        file: File | AuditStream,
        executor: Executor,
        loop: asyncio.AbstractEventLoop,
        wall: Callable[[], str],
        waiting_bytes_max: int = WAITING_BYTES_MAX,
    ) -> None:
        self._file = file
        self._executor = executor
        self._loop = loop
        self._wall = wall
        self._waiting_bytes_max = waiting_bytes_max
        self._lines: list[_Line] = []
        self._bytes = 0
        self._writing: asyncio.Future[list[_Line]] | None = None
        self._lost = 0  # dropped lines not yet reported in the file
        self._is_losing = False
        self.lost_total = 0

    def write(self, line: bytes) -> None:
        """Queue one line, given without its newline."""
        if self._bytes + len(line) > self._waiting_bytes_max:
            self._lose_line()
            return
        if self._lost:
            self._append(_Line(_loss_line(self._wall(), self._lost), reported=self._lost))
            self._lost = 0
        self._append(_Line(line))
        if self._writing is None:
            self._start()

    def _append(self, line: _Line) -> None:
        self._lines.append(line)
        self._bytes += len(line.text)

    def _lose_line(self) -> None:
        if not self._is_losing:
            _log.warn(
                "lines of the audit log are being lost; its disk is full or too slow",
                {"lost-so-far": self.lost_total},
            )
        self._is_losing = True
        self._lost += 1
        self.lost_total += 1

    def _start(self) -> None:
        lines, self._lines = self._lines, []
        size = sum(len(line.text) for line in lines)  # counts as waiting until it is written
        self._writing = self._loop.run_in_executor(self._executor, self._write, lines)
        self._writing.add_done_callback(lambda done: self._written(done.result(), size))

    def _write(self, lines: list[_Line]) -> list[_Line]:
        """Write `lines`, and return those that the file has refused. Runs in the thread."""
        refused = []
        for chunk in _chunks(lines):
            if not self._file.write_all(b"".join(line.text + b"\n" for line in chunk)):
                refused += chunk
        return refused

    def _written(self, refused: list[_Line], size: int) -> None:
        self._writing = None
        self._bytes -= size
        for line in refused:
            if line.reported:
                self._lost += line.reported
            else:
                self._lose_line()
        if not self._lost:
            self._is_losing = False
        if self._lines:
            self._start()

    async def close(self) -> None:
        """Write all queued lines, then close the file."""
        while self._writing is not None:
            await asyncio.wait((self._writing,))
            await asyncio.sleep(0)  # let its done callback run
        await self._loop.run_in_executor(self._executor, self._file.close)
