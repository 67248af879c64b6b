"""Keeps a compaction's part of each commit small, because the log's syncs queue behind a large commit.

Removing a record writes its leaf anew, to a scattered free place, unless no record in that leaf survives. A
pass finds such records far faster than a disk can write their leaves. So it waits for a commit whenever it
has caused `REWRITTEN_BYTES` of them.

Waiting must not let the history grow without bound. So before its next wait, a pass removes `LEAD_FACTOR`
times as many records as were written during the last one. All its waits together then take at most half the
time in which clients write as many records as it removes.
"""

from __future__ import annotations

from typing import Final

from pyetcd.store.mvcc.reader import Reader
from pyetcd.store.storage.bolt.database import PAGE_SIZE

REWRITTEN_BYTES = 1 << 20  # at most 256 leaves, which a cloud volume writes within a tenth of a second
LEAD_FACTOR: Final = 2


class Pace:
    """Paces one pass."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self._rewritten_bytes = 0  # since the last wait
        self._owed = 0  # the records to remove before the next wait

    def add_slice(self, removed: int, removed_bytes: int, kept_bytes: int) -> None:
        """Count the records that a slice has removed. Their neighbours are taken to be of their size."""
        self._rewritten_bytes += min(removed_bytes + removed * PAGE_SIZE, kept_bytes)
        self._owed -= removed

    @property
    def must_wait(self) -> bool:
        return self._rewritten_bytes >= REWRITTEN_BYTES and self._owed <= 0

    async def wait(self) -> None:
        """Wait until the removals so far are on the disk."""
        index = self._reader.index
        records = index.records
        await self._reader.backend.written()
        self._rewritten_bytes = 0
        self._owed = LEAD_FACTOR * (index.records - records)
