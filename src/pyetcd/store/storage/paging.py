"""Pages the database in on a thread, so that the loop never waits for a page fault.

The database is memory-mapped. Touching a page that is not in memory blocks until the disk has read it, and on
the loop that would stall the whole member.

Usually every page is in memory. The only cost is then a residency check, which covers 32 MiB at a time and
the whole map about once a second. `Backend.paging` is set only while pages are missing. Readers then call
`has` or `has_after` first. If the result is false, a thread reads the pages and the reader retries later.

A reader that retries is a job that yields (see `member.flow.jobs`). `awaited` gives the job runner the
pending read, so that the job sleeps until the read is done.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import Executor, Future
from typing import Final, Protocol

from pyetcd._native import Map
from pyetcd.store.storage.bolt.absence import absent, absent_after
from pyetcd.store.storage.bolt.database import Database, Pin
from pyetcd.store.storage.bolt.page import HEADER_SIZE, header
from pyetcd.store.storage.bolt.tree import Pages

POLL_PAGES: Final = 8192  # 0.05 ms, or 0.4 ms where none was touched yet
ROUND_SECONDS: Final = 1.0
POLL_SECONDS_MIN: Final = 0.005
TAIL_PAGES_MAX: Final = 1024  # that one read takes beyond the pages that were asked for


class PagedBackend(Protocol):
    """The part of the backend that paging uses."""

    paging: Paging | None

    @property
    def database(self) -> Database: ...


class Paging:
    """Between `start` and `stop`, sets `backend.paging` to itself while pages are missing, else to None."""

    def __init__(self, backend: PagedBackend, loop: asyncio.AbstractEventLoop, executor: Executor) -> None:
        self._backend = backend
        self._loop = loop
        self._executor = executor
        # The pages requested since the last round. They count as read even if they were evicted again,
        # because a reader might otherwise never make progress.
        self._read: dict[tuple[Pages, int], Future[None]] = {}
        self._awaited: Future[None] | None = None
        self._next = 0  # the next page to check
        self._some_missing = False  # in this round
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        self._check_residency()

    def stop(self) -> None:
        self._backend.paging = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def has(self, bucket: bytes, keys: Sequence[bytes]) -> bool:
        """Return whether `keys` can be looked up without waiting. If not, start reading their pages."""
        return self.of(self._backend.database).has(bucket, keys)

    def has_after(self, bucket: bytes, start: bytes, rows: int) -> bool:
        """As `has`, for the next `rows` rows from `start` on."""
        return self.of(self._backend.database).has_after(bucket, start, rows)

    def of(self, source: Database | Pin) -> PagingOf:
        """Return the paging checks for another database or a pinned state."""
        return PagingOf(source, self._are_read)

    async def have(self, bucket: bytes, keys: Sequence[bytes]) -> None:
        """Wait until the pages of `keys` are in memory. Raise OSError if the read fails."""
        while not self.has(bucket, keys):
            await self.rest()

    async def rest(self) -> None:
        """Wait for the read that the last failed check is waiting for, if any."""
        reading = self.awaited()
        if reading is not None:
            await asyncio.shield(asyncio.wrap_future(reading, loop=self._loop))  # others may need it too

    def awaited(self) -> Future[None] | None:
        """Return and clear the read that the last failed check is waiting for."""
        awaited, self._awaited = self._awaited, None
        return awaited

    def _are_read(self, view: Pages, pages: Sequence[int]) -> bool:
        """Return whether absent pages were already read, and read new ones. Raises a read's OSError."""
        if not pages:
            return True
        fresh = [page for page in pages if (view, page) not in self._read]
        if fresh:
            self._awaited = self._executor.submit(_fetch, view.map, view.page_size, fresh)
            self._read.update(dict.fromkeys([(view, page) for page in fresh], self._awaited))
            return False  # even if the read is already done, pages below these may be missing
        for page in pages:
            reading = self._read[view, page]
            if not reading.done():
                self._awaited = reading
                return False
            reading.result()
        return True

    def _check_residency(self) -> None:
        """Check whether the next part of the map is in memory."""
        database = self._backend.database
        pages, count = database.pages, database.state.meta.high_water
        committed = max(0, min(POLL_PAGES, count - self._next))  # later pages may not be written yet
        free = database.free.marks
        if not self._some_missing and not pages.map.has(self._next, committed, pages.page_size, free):
            self._some_missing = True
            self._backend.paging = self
        self._next += POLL_PAGES
        if self._next >= count:
            if not self._some_missing:
                self._backend.paging = None
            self._next, self._some_missing = 0, False
            self._read = {page: reading for page, reading in self._read.items() if not reading.done()}
        parts = -(-count // POLL_PAGES)
        self._timer = self._loop.call_later(
            max(ROUND_SECONDS / parts, POLL_SECONDS_MIN), self._check_residency
        )


def _fetch(view: Map, size: int, pages: list[int]) -> None:
    """Read pages, and the overflow pages of those that begin a node.

    The reader would ask for these next, and each question costs it several turns of the loop.
    """
    view.fetch(pages, size)
    tails: list[int] = []
    for page in pages:
        head = view[page * size : page * size + HEADER_SIZE]
        found, _, _, overflow = header.unpack(head.ljust(HEADER_SIZE, b"\0"))
        if found == page:
            tails += range(page + 1, page + 1 + min(overflow, TAIL_PAGES_MAX - len(tails)))
    if missing := view.absent(tails, size):
        view.fetch(missing, size)


class PagingOf:
    """The checks of `Paging` for one state of one database."""

    def __init__(self, source: Database | Pin, are_read: Callable[[Pages, Sequence[int]], bool]) -> None:
        self._source = source
        self._are_read = are_read

    def has(self, bucket: bytes, keys: Sequence[bytes]) -> bool:
        pages, found = self._source.pages, self._source.state.buckets.get(bucket)
        return found is None or self._are_read(pages, absent(pages, found, keys))

    def has_after(self, bucket: bytes, start: bytes, rows: int) -> bool:
        pages, found = self._source.pages, self._source.state.buckets.get(bucket)
        return found is None or self._are_read(pages, absent_after(pages, found, start, rows))
