"""Reads or measures the records of a list in slices, for a response that is whole or sent in pieces."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.packed_revisions import PackedRevisions
from pyetcd.store.mvcc.reader import SLICE_KEYS, Reader
from pyetcd.store.mvcc.record import KVS, Heads

REFERENCE_BYTES: Final = 8  # in a list, to an object that the index holds anyway


class Listing:
    """The first `wanted` keys of [start, end) at `bound`. Each method goes on where the last one stopped.

    `heads` makes the response's field of each record.
    """

    __slots__ = (
        "bound",
        "end",
        "found",
        "heads",
        "keys_only",
        "last",
        "reader",
        "reads_records",
        "size_bytes",
        "start",
        "wanted",
    )

    def __init__(
        self,
        reader: Reader,
        start: bytes,
        end: bytes | None,
        bound: int,
        wanted: int,
        keys_only: bool,
        heads: Heads = KVS,
    ) -> None:
        self.reader = reader
        self.start = start
        self.end = end
        self.bound = bound
        self.wanted = wanted
        self.keys_only = keys_only
        self.heads = heads
        self.reads_records = not keys_only  # otherwise the index knows enough of most
        self.found = 0
        self.last = start  # the last key found
        self.size_bytes = 0  # of the encoded records found

    def held_bytes(self) -> int:
        """Return the memory that it takes to know which records are listed."""
        return 0

    def _rows(self, pages_in: bool) -> Iterator[tuple[list[bytes], list[int]]]:
        start = self.last + b"\0" if self.found else self.start
        return self.reader.rows(start, self.end, self.bound, self.wanted - self.found, pages_in=pages_in)

    def read(self, parts: list[bytes]) -> Job[None]:
        """Append the encoded records to `parts`, and count them as kept."""
        reader = self.reader
        for keys, revisions in self._rows(self.reads_records):
            if keys:
                if self.reads_records:
                    records = reader.records(revisions)
                else:
                    records = yield from reader.without_values(keys, revisions, self.bound)
                packed = (
                    self.heads.pack_without_values(records) if self.keys_only else self.heads.pack(records)
                )
                self.size_bytes += reader.keep(packed)
                parts += packed
                packed = records = []  # a job that waits must not hold what it has let go
                self.found += len(keys)
                self.last = keys[-1]
            if self.found < self.wanted:
                yield

    def measure(self) -> Job[None]:
        """Like `read`, but keep nothing."""
        reader = self.reader
        if self.keys_only:
            parts: list[bytes] = []
            for _ in self.read(parts):
                reader.let_go(parts)
                yield
            reader.let_go(parts)
            return
        for keys, revisions in self._rows(False):
            if keys:
                sizes = [reader.index.large.size_of(revision) for revision in revisions]
                small = [revisions[at] for at, size in enumerate(sizes) if not size]
                while not reader.has(small):
                    yield
                sizes += [len(record) for record in reader.records(small)]
                self.size_bytes += sum([self.heads.packed_size(size) for size in sizes if size])
                self.found += len(keys)
                self.last = keys[-1]
            yield


class Selection(Listing):
    """The records of given revision numbers, in their order. `keys` has their keys, or is empty."""

    __slots__ = ("_keys", "_revisions")

    def __init__(
        self,
        reader: Reader,
        bound: int,
        revisions: PackedRevisions,
        keys: list[bytes],
        keys_only: bool,
        heads: Heads = KVS,
    ) -> None:
        super().__init__(reader, b"", None, bound, len(revisions), keys_only, heads)
        self.reads_records = not (keys_only and keys)
        self._revisions = revisions
        self._keys = keys

    def held_bytes(self) -> int:
        return self._revisions.size_bytes + REFERENCE_BYTES * len(self._keys)

    def _rows(self, pages_in: bool) -> Iterator[tuple[list[bytes], list[int]]]:
        return _slices(self.reader, self._revisions, self._keys, self.found, self.wanted, pages_in)


def _slices(
    reader: Reader, revisions: PackedRevisions, keys: list[bytes], first: int, end: int, pages_in: bool
) -> Iterator[tuple[list[bytes], list[int]]]:
    while first < end:
        for some in reader.index.large.sliced(revisions.read(first, min(first + SLICE_KEYS, end))):
            while pages_in and not reader.has(some):
                yield [], []
            yield keys[first : first + len(some)] or [b""] * len(some), some
            first += len(some)
