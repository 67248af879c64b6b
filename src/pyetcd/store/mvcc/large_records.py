"""Knows the size of every large record, so that a read can cut its slices before it touches the database.

Small records are not listed: a slice has so few of them that their size does not matter. An entry takes about
100 bytes, which is at most a hundredth of its record.
"""

from __future__ import annotations

from collections.abc import Generator

from pyetcd.base.containers.shards import Shards
from pyetcd.store.mvcc.revision import SHIFT

LARGE_BYTES = 8 << 10
SLICE_BYTES = 512 << 10  # of large records in one slice, plus one record: about 0.3 ms


def _name(revision: int) -> int:
    """A dict picks its slots by the lowest bits, which most revision numbers share."""
    return revision ^ (revision >> SHIFT)


class LargeRecords:
    """The sizes of the large records in the database, by revision number."""

    def __init__(self) -> None:
        self.count = 0
        self._sizes: Shards[int, int] = Shards()

    def add(self, revision: int, record: bytes) -> None:
        if len(record) >= LARGE_BYTES:
            self._sizes[_name(revision)] = len(record)
            self.count += 1

    def remove(self, revision: int, record: bytes) -> None:
        if len(record) >= LARGE_BYTES and self._sizes.pop(_name(revision)) is not None:
            self.count -= 1

    def size_of(self, revision: int) -> int:
        """The size of a large record, or 0 for any other."""
        return (self._sizes.get(_name(revision)) or 0) if self.count else 0

    def slice_end(self, revisions: list[int], first: int) -> int:
        """Return where the slice of `revisions` that begins at `first` ends."""
        if self.count:
            size = 0
            for at in range(first, len(revisions)):
                size += self.size_of(revisions[at])
                if size >= SLICE_BYTES:
                    return at + 1
        return len(revisions)

    def sliced(self, revisions: list[int]) -> list[list[int]]:
        """Split `revisions` into slices, none of which is empty."""
        slices: list[list[int]] = []
        first = 0
        while first < len(revisions):
            end = self.slice_end(revisions, first)
            slices.append(revisions[first:end])
            first = end
        return slices

    def drop(self) -> Generator[None]:
        return self._sizes.drop()
