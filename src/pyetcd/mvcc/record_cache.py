"""Caches recently written or read records by revision number, for a get or the next put of the same key.

The cache has two generations of bounded size. New records go into the young one. When that is full, it
replaces the old one. Each generation holds at most `GENERATION_BYTES` plus one record. The tables are native,
because a dict picks its slots by the lowest bits, which most revision numbers share.

The cache saves half the CPU of listing 1,000 recently written keys, and about a tenth for gets and puts.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd._native import Cache

GENERATION_BYTES = 8 << 20
OVERHEAD_BYTES: Final = 160  # what the native tables count beside each record


class RecordCache:
    """Maps revision numbers to encoded records. The look-ups are bound once, which saves a call each."""

    __slots__ = ("_cache", "_old_bytes", "_put", "_young_bytes", "generation_bytes", "get", "get_many")

    def __init__(self, generation_bytes: int | None = None) -> None:
        self.generation_bytes = GENERATION_BYTES if generation_bytes is None else generation_bytes
        self._cache = cache = Cache(self.generation_bytes)
        self._young_bytes = self._old_bytes = 0
        self._put: Callable[[int, bytes], None] = cache.put
        self.get: Callable[[int], bytes | None] = cache.get
        self.get_many: Callable[[list[int]], list[bytes | None]] = cache.get_many

    @property
    def size_bytes(self) -> int:
        return self._young_bytes + self._old_bytes

    def put(self, number: int, record: bytes) -> None:
        self._put(number, record)
        self._young_bytes += len(record) + OVERHEAD_BYTES
        if self._young_bytes > self.generation_bytes:
            self._old_bytes, self._young_bytes = self._young_bytes, 0

    def clear(self) -> None:
        self._cache.clear()
        self._young_bytes = self._old_bytes = 0
