"""Holds a long list of revision numbers in one object.

In a list, each number may be an object of its own, and in compiled code it always is. A million of them would
take 40 MB, and freeing them at once would stall the loop.
"""

from __future__ import annotations

from pyetcd.store.mvcc.past import WIDTH


class PackedRevisions:
    """Revision numbers in the order of their adding. Add and read them in slices."""

    __slots__ = ("_packed",)

    def __init__(self, revisions: list[int]) -> None:
        self._packed = bytearray()
        self.add(revisions)

    def __len__(self) -> int:
        return len(self._packed) // WIDTH

    @property
    def size_bytes(self) -> int:
        return len(self._packed)

    def add(self, revisions: list[int]) -> None:
        self._packed.extend(b"".join([revision.to_bytes(WIDTH, "big") for revision in revisions]))

    def add_from(self, other: PackedRevisions, first: int, end: int) -> None:
        """Add the numbers that `other` has from place `first` up to `end`, without unpacking them."""
        self._packed.extend(other._packed[first * WIDTH : end * WIDTH])

    def read(self, first: int, end: int) -> list[int]:
        """Return the numbers from place `first` up to `end`, or up to the last."""
        packed = bytes(self._packed[first * WIDTH : end * WIDTH])
        return [int.from_bytes(packed[at : at + WIDTH], "big") for at in range(0, len(packed), WIDTH)]
