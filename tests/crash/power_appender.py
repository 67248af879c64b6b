"""Appends to the log through `Files`, so that a recording disk sees the log's writes and syncs too."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Sequence

from pyetcd.store.storage.files import Files


class PowerAppender:
    """Imitates the native appender on the loop: it writes, syncs a little later, and calls `on_news`."""

    def __init__(self, files: Files, loop: asyncio.AbstractEventLoop, chance: random.Random) -> None:
        self.on_news: Callable[[], None] = lambda: None
        self._files = files
        self._loop = loop
        self._chance = chance
        self._queue: list[tuple[int, int, bytes, bool]] = []
        self._appended = 0
        self._done = 0
        self._busy = False
        self._closed = False

    def append(self, fd: int, offset: int, data: bytes | Sequence[bytes], sync: bool = True) -> int:
        self._queue.append((fd, offset, data if isinstance(data, bytes) else b"".join(data), sync))
        self._appended += 1
        if not self._busy:
            self._busy = True
            self._loop.call_soon(self._write)
        return self._appended

    def completed(self) -> int:
        return self._done

    def close(self) -> None:
        """Stop, dropping all queued writes."""
        self._closed = True

    def _write(self) -> None:
        if self._closed:
            return
        batch = self._queue[: self._chance.randrange(1, 20)]
        del self._queue[: len(batch)]
        for fd, offset, data, _ in batch:
            self._files.pwrite(fd, data, offset)
        self._loop.call_later(self._chance.choice([0, 0, 0.002]), self._sync, batch)

    def _sync(self, batch: list[tuple[int, int, bytes, bool]]) -> None:
        if self._closed:
            return
        for fd in {fd for fd, _, _, sync in batch if sync}:
            self._files.fdatasync(fd)
        self._done += len(batch)
        self._busy = bool(self._queue)
        if self._queue:
            self._loop.call_soon(self._write)
        self.on_news()
