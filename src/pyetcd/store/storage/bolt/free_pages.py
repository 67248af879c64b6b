"""Tracks which pages are free, about to be free, or still pinned by a reader.

The map has one byte per page (2 MB for a database of 8 GiB). `bytearray.find` locates a run of free pages,
freeing is one slice assignment, and nothing needs coalescing. A dict or set costs 100 to 250 bytes per page.

A page freed by transaction N can be reused once N is durable and no open reader can reach the page. A reader
of transaction R reaches only pages allocated in R or earlier. So a page allocated after the newest reader
waits only for N, even while an old reader stays open. Other pages also wait for all readers older than N.
"""

from __future__ import annotations

from collections import Counter

_FREE = 1
_RUNS = [b"\x01" * n for n in range(65)]  # needles for short runs, the usual ones


def erased(data: bytes, first: int, page_size: int, marks: bytearray) -> bytes:
    """Return the pages from `first` on, with zeros in place of those that `marks` has as free."""
    end = first + (len(data) + page_size - 1) // page_size
    at = marks.find(_FREE, first, end)
    if at < 0:
        return data
    pages = bytearray(data)
    while at >= 0:
        start = (at - first) * page_size
        stop = min(start + page_size, len(data))
        pages[start:stop] = bytes(stop - start)
        at = marks.find(_FREE, at + 1, end)
    return bytes(pages)


class FreePages:
    """The page allocator.

    `used` has one byte per page, non-zero if the opened state uses the page. `marks` has a 1 for each free
    page.
    """

    def __init__(self, used: bytes | bytearray) -> None:
        self.marks = bytearray(used.translate(bytes([_FREE]) + bytes(255)))
        self.count = self.marks.count(_FREE)
        self.pending_count = 0  # of freed pages that a reader may still access
        self._hint = 0  # no free page lies below
        self._after_run = 0  # the end of the last run of several pages that was allocated
        self._no_run = 0  # if not 0, no free run has this length
        self._pending: list[tuple[int, list[tuple[int, int]]]] = []  # freed by txid: runs; waits for readers
        self._freed: list[tuple[int, int]] = []  # runs freed by the transaction that is being built
        self._taken: list[tuple[int, int]] = []  # free runs that it has allocated
        self._born: dict[int, int] = {}  # page: txid, for pages allocated while a reader is open
        self._readers: Counter[int] = Counter()  # txid: open pins

    def __len__(self) -> int:
        return len(self.marks)

    def are_pending_for(self, txid: int) -> bool:
        """Whether a reader of this transaction keeps freed pages from being reused."""
        return bool(self._pending) and self._pending[-1][0] > txid

    @property
    def readers(self) -> int:
        return self._readers.total()

    def unreached(self) -> bytearray:
        """Return one byte for each page, which is 1 if the latest durable state does not use the page."""
        marks = self.marks.copy()
        for runs in [self._taken, *(runs for _, runs in self._pending)]:
            for start, pages in runs:
                marks[start : start + pages] = b"\x01" * pages
        return marks

    def has_run(self, pages: int) -> bool:
        """Whether so many free pages lie side by side."""
        return self.count >= pages and self.marks.find(b"\x01" * pages, self._hint) >= 0

    def allocate(self, pages: int, txid: int) -> int:
        """Allocate a run of `pages` free pages. Return its first page, or 0 if the file must grow."""
        if self.count < pages or (self._no_run and pages >= self._no_run):
            return 0
        needle = _RUNS[pages] if pages < len(_RUNS) else b"\x01" * pages
        # A search for several pages goes on where the last one ended. From the start, each would pass all
        # smaller gaps again, which takes 0.4 ms in a database of 8 GiB.
        first = self._hint if pages == 1 else max(self._hint, self._after_run)
        start = self.marks.find(needle, first)
        if start < 0:
            start = self.marks.find(needle, self._hint, first + pages)
        if start < 0:
            self._no_run = pages
            return 0
        self.marks[start : start + pages] = bytes(pages)
        self.count -= pages
        if pages == 1:
            self._hint = start + 1
        else:
            self._after_run = start + pages
        self._taken.append((start, pages))
        if self._readers:
            self._born[start] = txid
        return start

    def grow(self, pages: int, txid: int) -> int:
        """Add `pages` pages at the end, and return the first one."""
        start = len(self.marks)
        self.marks.extend(bytes(pages))
        if self._readers:
            self._born[start] = txid
        return start

    def free(self, start: int, pages: int) -> None:
        """Record that the current transaction no longer needs this run."""
        self._freed.append((start, pages))

    def take_back(self, start: int, pages: int) -> None:
        """Free a run at once, which the current transaction itself has allocated."""
        self._born.pop(start, None)
        self._release([(start, pages)])

    def committed(self, txid: int) -> None:
        """Release the pages freed by a transaction that is now durable, as far as readers allow."""
        freed, self._freed, self._taken = self._freed, [], []
        if not self._readers:
            self._born.clear()
            self._release(freed)
        else:
            newest = max(self._readers)
            born = self._born
            waiting: list[tuple[int, int]] = []
            at_once: list[tuple[int, int]] = []
            for run in freed:
                (at_once if born.pop(run[0], 0) > newest else waiting).append(run)
            self._release(at_once)
            if waiting:
                self._pending.append((txid, waiting))
                self.pending_count += sum(pages for _, pages in waiting)
        self._release_pending()

    def add_reader(self, txid: int) -> None:
        self._readers[txid] += 1

    def remove_reader(self, txid: int) -> None:
        self._readers[txid] -= 1
        if not self._readers[txid]:
            del self._readers[txid]
        self._release_pending()

    def _release_pending(self) -> None:
        oldest = min(self._readers, default=None)
        keep: list[tuple[int, list[tuple[int, int]]]] = []
        for txid, runs in self._pending:
            if oldest is not None and oldest < txid:
                keep.append((txid, runs))
            else:
                self.pending_count -= sum(pages for _, pages in runs)
                self._release(runs)
        self._pending = keep

    def _release(self, runs: list[tuple[int, int]]) -> None:
        if not runs:
            return
        free = self.marks
        for start, pages in runs:
            assert not free[start], "a page is freed once"
            free[start : start + pages] = b"\x01" * pages
            self.count += pages
        self._hint = min(self._hint, min(runs)[0])
        self._no_run = 0
