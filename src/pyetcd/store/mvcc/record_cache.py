"""Caches recently written or read records by revision number, for a get or the next put of the same key.

The cache has two generations of bounded size. New records go into the young one. When that is full, it
replaces the old one. Each generation holds at most `GENERATION_BYTES` plus one record. The tables are native,
because a dict picks its slots by the lowest bits, which most revision numbers share.

The cache saves half the CPU of listing 1,000 recently written keys, and about a tenth for gets and puts.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd._native import Cache

GENERATION_BYTES = 8 << 20


class RecordCache:
    """Maps revision numbers to encoded records. The methods are bound once, which saves a look-up a call."""

    __slots__ = ("clear", "generation_bytes", "get", "get_many", "put", "size_bytes")

    def __init__(self, generation_bytes: int | None = None) -> None:
        self.generation_bytes = GENERATION_BYTES if generation_bytes is None else generation_bytes
        cache = Cache(self.generation_bytes)
        self.put: Callable[[int, bytes], None] = cache.put
        self.get: Callable[[int], bytes | None] = cache.get
        self.get_many: Callable[[list[int]], list[bytes | None]] = cache.get_many
        self.clear: Callable[[], None] = cache.clear
        self.size_bytes: Callable[[], int] = cache.size_bytes
