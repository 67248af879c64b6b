"""The database file of one pinned transaction, as a transfer to a follower or a client reads it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from contextlib import suppress

from pyetcd._native import FAILURES
from pyetcd.base import logs
from pyetcd.base.gotext import decimal_size
from pyetcd.store.storage import schema
from pyetcd.store.storage.bolt import Pin
from pyetcd.store.storage.bolt.image import Image
from pyetcd.store.storage.spool import Spool

# As in etcd, a transfer is overdue after this time, unless its size needs longer at this rate.
_OVERDUE_SECONDS = 30.0
_EXPECTED_BYTES_PER_SECOND = 100 << 20

_log = logs.get("member")


class GaveWay(OSError):
    """A transfer has lost its pin, which would have made the database file grow past the quota."""

    def __init__(self) -> None:
        super().__init__("the snapshot was read so slowly that the database would have exceeded its quota")


class PinnedDatabase:
    """Reads the file from start to end: from the pin, or from the spool that has replaced it.

    The log warns again and again while a transfer is overdue.
    """

    def __init__(self, pinned: Pin | Image, executor: Executor, on_closed: Callable[[], None]) -> None:
        self.size = pinned.size
        self.storage_version = (pinned.get(schema.META, schema.STORAGE_VERSION) or b"").decode()
        self.offset = 0  # of the latest read; no later one may begin before it
        self.is_read = False  # to its end
        self._pinned = pinned
        self._spool: Spool | None = None
        self._is_spooled = False  # also once the spool is gone
        self._executor = executor
        self._on_closed = on_closed
        self._closed = asyncio.Event()
        self._reading = asyncio.Lock()  # a pin takes one read at a time
        self._warning: asyncio.TimerHandle | None = None  # set by the first read

    @property
    def has_given_way(self) -> bool:
        return self._pinned.has_given_way

    @property
    def is_pinned(self) -> bool:
        return not (self._closed.is_set() or self._is_spooled or self.has_given_way)

    async def read(self, offset: int, count: int) -> bytes:
        """Read `count` bytes of the file, or fewer at its end. Raises GaveWay."""
        assert offset >= self.offset, "a spool has only the unread rest"
        loop = asyncio.get_running_loop()
        if self._warning is None and not self._closed.is_set():
            self._warn_later(loop, loop.time())
        self.offset = offset
        async with self._reading:
            if self._spool is None:
                data = await self._read_pin(offset, count)
            else:
                data = await loop.run_in_executor(self._executor, self._spool.read, offset, count)
        self.is_read = offset + len(data) == self.size
        return data

    async def read_pinned(self, offset: int, count: int) -> bytes:
        """Read ahead of the transfer, for a spool. Raises GaveWay, also if the transfer has ended."""
        async with self._reading:
            return await self._read_pin(offset, count)

    async def _read_pin(self, offset: int, count: int) -> bytes:
        try:
            if self.is_pinned:
                loop = asyncio.get_running_loop()
                data = await loop.run_in_executor(self._executor, self._pinned.read, offset, count)
        except FAILURES:
            if self.is_pinned:
                raise
        if not self.is_pinned:
            raise GaveWay
        return data

    async def read_from(self, spool: Spool, idle_seconds: float) -> None:
        """Close the pin, and read from a spool that has the whole rest.

        Return when the transfer has ended, or has not advanced for `idle_seconds`. It then fails.
        """
        async with self._reading:
            self._spool, self._is_spooled = spool, True
            self._pinned.close()
        offset = -1
        while not self._closed.is_set() and offset != self.offset:
            offset = self.offset
            with suppress(TimeoutError):
                await asyncio.wait_for(self._closed.wait(), idle_seconds)
        self._spool = None

    def _warn_later(self, loop: asyncio.AbstractEventLoop, began: float) -> None:
        seconds = max(_OVERDUE_SECONDS, self.size / _EXPECTED_BYTES_PER_SECOND)
        self._warning = loop.call_later(seconds, self._warn, loop, began)

    def _warn(self, loop: asyncio.AbstractEventLoop, began: float) -> None:
        taking = logs.duration(loop.time() - began)
        fields = {"taking": taking, "bytes": self.size, "size": decimal_size(self.size)}
        _log.warn("snapshotting taking too long to transfer", fields)
        self._warn_later(loop, began)

    def close(self) -> None:
        if not self._closed.is_set():
            self._closed.set()
            if self._warning is not None:
                self._warning.cancel()
            self._pinned.close()
            self._on_closed()
