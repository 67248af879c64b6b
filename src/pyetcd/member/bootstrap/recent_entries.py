"""Bounds the memory of a start, which reads a log that may be several times larger than raft's cache.

The entries that the database has applied are needed again only by a follower that lags, or by the archive.
The older ones give up their data while the log is read, and are compacted before raft sees them. Changes of
members keep theirs, because the start checks them.
"""

from __future__ import annotations

from heapq import heappop, heappush

from pyetcd.raft import Entry


class RecentEntries:
    """Makes the entries of a log, in any order. Of those up to `applied`, the newest `bytes_max` keep their
    data. Those up to `emptied_index` may have lost it."""

    def __init__(self, applied: int, bytes_max: int) -> None:
        self.emptied_index = 0
        self._applied = applied
        self._room_bytes = bytes_max
        self._kept: list[tuple[int, int, Entry]] = []  # a heap; an overwritten index occurs more than once

    def make(self, term: int, index: int, type: int, data: bytes, size: int) -> Entry:
        entry = Entry(term, index, type, data, size)
        if index <= self._applied and not type:
            heappush(self._kept, (index, id(entry), entry))
            self._room_bytes -= entry.size
            while self._room_bytes < 0:
                _, _, oldest = heappop(self._kept)
                oldest.data = b""
                self._room_bytes += oldest.size
                self.emptied_index = max(self.emptied_index, oldest.index)
        return entry
