"""Caches recently written or read records by revision number, for a get or the next put of the same key.

The cache has two generations of bounded size. New records go into the young one. When that is full, it
replaces the old one. Every operation is a plain dict operation, and no entry is ever moved. Each generation
holds at most `GENERATION_BYTES` plus one record.
"""

from __future__ import annotations

from typing import Final

GENERATION_BYTES = 8 << 20
OVERHEAD_BYTES: Final = 160  # bytes object, int and dict entry beside the payload


class RecordCache:
    """Maps revision numbers to encoded records."""

    __slots__ = ("_left", "generation_bytes", "old", "young")

    def __init__(self, generation_bytes: int = GENERATION_BYTES) -> None:
        self.generation_bytes = generation_bytes
        self.young: dict[int, bytes] = {}
        self.old: dict[int, bytes] = {}
        self._left = generation_bytes

    def put(self, revision: int, record: bytes) -> None:
        """Add a record (0.2 us)."""
        self.young[revision] = record
        self._left -= len(record) + OVERHEAD_BYTES
        if self._left < 0:
            self.old = self.young
            self.young = {}
            self._left = self.generation_bytes
