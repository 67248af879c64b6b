"""Writes the audit log file. Lines are buffered on the loop, and a thread writes one batch at a time.

The buffer is bounded. Lines that do not fit, or that cannot be written, are dropped, but never silently: the
member logs a warning, and the audit log gets a line with their number as soon as one can be written.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from concurrent.futures import Executor
from typing import Final

from pyetcd import logs
from pyetcd.logs.files import File
from pyetcd.logs.sinks import DescriptorSink
from pyetcd.logs.thread import SinkThread

WAITING_BYTES_MAX: Final = 16 << 20
CHUNK_BYTES: Final = 64 << 10  # written at once; a file is rotated between chunks
_CLOSE_SECONDS: Final = 1.0  # so long a stopping member waits for a stream's reader

_log = logs.get("audit")


def _loss_line(time: str, count: int) -> bytes:
    return json.dumps({"ts": time, "lost_lines": count}).encode()


class AuditStream:
    """Stands in for the file, and writes to standard output or standard error.

    It has its own thread and queue, so that a stalled reader holds up neither a worker nor the member's exit.
    """

    def __init__(self, fd: int, wall: Callable[[], str]) -> None:
        self._wall = wall
        self._thread = SinkThread(DescriptorSink(fd), self._report_loss)
        self._is_dropping = False

    def write_all(self, data: bytes) -> bool:
        """Queue the lines singly: a pipe may split a large write, and put a log line into its middle."""
        for line in data.splitlines(keepends=True):
            is_queued = self._thread.put(logs.INFO, line)
            if not is_queued and not self._is_dropping:
                _log.warn("lines of the audit log are being lost; its reader is too slow")
            self._is_dropping = not is_queued
        return True  # the thread counts what is lost

    def _report_loss(self, count: int) -> bytes:
        _log.warn("lines of the audit log were lost; its reader is gone or too slow", {"lost": count})
        return _loss_line(self._wall(), count) + b"\n"

    def close(self) -> None:
        if not self._thread.end(_CLOSE_SECONDS):
            _log.warn("the last lines of the audit log are lost; its reader is too slow")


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
        self._lines: list[bytes] = []
        self._bytes = 0
        self._writing: asyncio.Future[int] | None = None
        self._lost = 0  # dropped lines not yet reported in the file
        self.lost_total = 0

    def write(self, line: bytes) -> None:
        """Queue one line, given without its newline."""
        if self._bytes + len(line) > self._waiting_bytes_max:
            self._lose(1)
            return
        if self._lost:
            lost, self._lost = self._lost, 0
            self._append(_loss_line(self._wall(), lost))
        self._append(line)
        if self._writing is None:
            self._start()

    def _append(self, line: bytes) -> None:
        self._lines.append(line)
        self._bytes += len(line)

    def _lose(self, count: int) -> None:
        if not self._lost:
            _log.warn(
                "lines of the audit log are being lost; its disk is full or too slow",
                {"lost-so-far": self.lost_total},
            )
        self._lost += count
        self.lost_total += count

    def _start(self) -> None:
        lines, self._lines = self._lines, []
        size = sum(map(len, lines))  # counts as waiting until it is written
        self._writing = self._loop.run_in_executor(self._executor, self._write, lines)
        self._writing.add_done_callback(lambda done: self._written(done, size))

    def _write(self, lines: list[bytes]) -> int:
        """Write `lines` and return how many could not be written. Runs in the thread."""
        lost = 0
        chunk: list[bytes] = []
        size = 0
        for line in lines:
            chunk.append(line)
            size += len(line) + 1
            if size >= CHUNK_BYTES:
                lost += self._write_chunk(chunk)
                chunk, size = [], 0
        return lost + (self._write_chunk(chunk) if chunk else 0)

    def _write_chunk(self, lines: list[bytes]) -> int:
        return 0 if self._file.write_all(b"\n".join(lines) + b"\n") else len(lines)

    def _written(self, done: asyncio.Future[int], size: int) -> None:
        self._writing = None
        self._bytes -= size
        lost = done.result()
        if lost:
            self._lose(lost)
        if self._lines:
            self._start()

    async def close(self) -> None:
        """Write all queued lines, then close the file."""
        while self._writing is not None:
            await asyncio.wait((self._writing,))
            await asyncio.sleep(0)  # let its done callback run
        self._file.close()
