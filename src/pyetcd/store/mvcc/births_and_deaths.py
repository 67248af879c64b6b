"""Records which keys were created and deleted, in revision order, to count keys at older revisions.

The count of a range at an older revision is its current count, minus the keys born since, plus the keys that
died since. Paging at one old revision while others write therefore costs O(changes since), not O(keys).

The record is cut back to the last `KEEP` entries whenever it doubles. For older revisions `net_since` returns
None, and the caller walks the range. A bulk deletion is a single entry that holds its block of keys.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable
from itertools import islice

from pyetcd.base.containers.key_list import Block
from pyetcd.store.mvcc.revision import TOMBSTONE

KEEP = 65_536  # entries; scanning all takes about 5 ms
KEEP_BLOCKS = 64


class BirthsAndDeaths:
    """The births and deaths since revision number `floor`.

    `on_forgotten` receives each block that is no longer needed, and may free it gradually.
    """

    __slots__ = ("_blocks", "_keys", "_revisions", "floor", "on_forgotten")

    def __init__(self, floor: int) -> None:
        self.floor = floor
        self.on_forgotten: Callable[[Block], object] = lambda block: None  # `Deletions` frees it
        self._revisions: list[int] = []
        self._keys: list[bytes] = []
        self._blocks: list[tuple[int, Block]] = []

    @property
    def count(self) -> int:
        """The number of entries besides the blocks."""
        return len(self._keys)

    def add(self, revision: int, key: bytes) -> None:
        """Record a birth, or a death if `revision` is marked as a tombstone (0.15 us)."""
        self._revisions.append(revision)
        self._keys.append(key)
        if len(self._revisions) >= 2 * KEEP:
            self._raise_floor(self._revisions[KEEP - 1])

    def add_block(self, revision: int, block: Block) -> None:
        """Record the deaths of all keys in `block`. `revision` is the first key's tombstone."""
        self._blocks.append((revision, block))
        if len(self._blocks) > KEEP_BLOCKS:
            self._raise_floor(self._blocks[0][0])

    def _raise_floor(self, revision: int) -> None:
        self.floor = max(self.floor, revision)
        at = bisect_right(self._revisions, self.floor)
        del self._revisions[:at]
        del self._keys[:at]
        blocks, self._blocks = self._blocks, []
        for first, block in blocks:
            if first > self.floor:
                self._blocks.append((first, block))
            else:
                self.on_forgotten(block)

    def forget(self, bound: int) -> None:
        """Drop the entries up to `bound`, because those revisions are compacted."""
        if bound > self.floor:
            self._raise_floor(bound)

    def net_since(self, bound: int, start: bytes, end: bytes | None) -> int | None:
        """Return births minus deaths in [start, end) after `bound`, or None if `bound` is too old.

        `bound` must not fall inside a block. It is either the end of a main revision or a point between two
        operations of the current transaction.
        """
        if bound < self.floor:
            return None
        net = 0
        at = bisect_right(self._revisions, bound)
        for revision, key in zip(
            islice(self._revisions, at, None), islice(self._keys, at, None), strict=True
        ):
            if key >= start and (end is None or key < end):
                net += -1 if revision & TOMBSTONE else 1
        for first, block in self._blocks:
            if first > bound:
                net -= block.count(start, end)
        return net
