"""Reads the records of a range, for a response that is built whole or sent in pieces.

A unary response begins with its size. So a large range is walked twice: first to sum its sizes, and then to
send it, as fast as the client reads. The size of a large record is known without reading it (see
`large_records`). Reading tiny records twice would nearly double their cost, so they are kept while there is
room. Without room, a piece is about `LIGHT_BYTES`, so a response that is not read costs little.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from pyetcd.containers.turns import LIGHT_BYTES
from pyetcd.mvcc.answer import Job
from pyetcd.mvcc.pins import Pin
from pyetcd.mvcc.reader import SLICE_KEYS, Reader
from pyetcd.mvcc.record import KVS
from pyetcd.mvcc.revision import main_of, whole_main
from pyetcd.proto import errors

KEPT_BYTES = 1 << 20  # beyond this size a response is sent in pieces
TINY_RECORD_BYTES = 1024


class Listing:
    """The first `wanted` keys of [start, end) at `bound`. Each method goes on where the last one stopped."""

    __slots__ = ("bound", "end", "found", "keys_only", "last", "reader", "size_bytes", "start", "wanted")

    def __init__(
        self, reader: Reader, start: bytes, end: bytes | None, bound: int, wanted: int, keys_only: bool
    ) -> None:
        self.reader = reader
        self.start = start
        self.end = end
        self.bound = bound
        self.wanted = wanted
        self.keys_only = keys_only
        self.found = 0
        self.last = start  # the last key found
        self.size_bytes = 0  # of the encoded records found

    def _rows(self, pages_in: bool) -> Iterator[tuple[list[bytes], list[int]]]:
        start = self.last + b"\0" if self.found else self.start
        return self.reader.rows(start, self.end, self.bound, self.wanted - self.found, pages_in=pages_in)

    def read(self, parts: list[bytes]) -> Job[None]:
        """Append the encoded records to `parts`, and count them as kept."""
        reader = self.reader
        for keys, revisions in self._rows(not self.keys_only):
            if keys:
                if self.keys_only:
                    records = yield from reader.without_values(keys, revisions)
                    packed = KVS.pack_without_values(records)
                else:
                    packed = KVS.pack(reader.records(revisions))
                self.size_bytes += reader.keep(packed)
                parts += packed
                packed = []  # a job that waits must not hold what it has let go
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
                self.size_bytes += sum([KVS.packed_size(size) for size in sizes if size])
                self.found += len(keys)
                self.last = keys[-1]
            yield


class Selection(Listing):
    """The records of given revision numbers, in their order. Their keys are not known."""

    __slots__ = ("_revisions",)

    def __init__(self, reader: Reader, bound: int, revisions: list[int]) -> None:
        super().__init__(reader, b"", None, bound, len(revisions), False)
        self._revisions = revisions

    def _rows(self, pages_in: bool) -> Iterator[tuple[list[bytes], list[int]]]:
        return _slices(self.reader, self._revisions, self.found, self.wanted, pages_in)


def _slices(
    reader: Reader, revisions: list[int], first: int, end: int, pages_in: bool
) -> Iterator[tuple[list[bytes], list[int]]]:
    while first < end:
        for some in reader.index.large.sliced(revisions[first : min(first + SLICE_KEYS, end)]):
            while pages_in and not reader.has(some):
                yield [], []
            yield [b""] * len(some), some
            first += len(some)


class LeftOut:
    """Lets one range leave its records out of its answer. `has_room(more)` says whether it may keep them.

    If `size_bytes` is not 0 at the end, `pieces` belong before the answer's body. A pin then keeps them
    readable until `close`.
    """

    def __init__(self, has_room: Callable[[int], bool]) -> None:
        self.size_bytes = 0
        self._has_room = has_room
        self._listing: Listing | None = None
        self._pin: Pin | None = None

    def may_keep(self, listing: Listing) -> bool:
        """A list that kept more than it has room for would wait for other clients. In pieces it does not."""
        size = listing.size_bytes
        is_tiny = size < TINY_RECORD_BYTES * listing.found
        if size <= min(LIGHT_BYTES, KEPT_BYTES) or (is_tiny and isinstance(listing, Selection)):
            return True  # the order of tiny records would take nearly as much memory as they do
        return (size <= KEPT_BYTES or is_tiny or listing.found == listing.wanted) and self._has_room(size)

    def read(self, listing: Listing, parts: list[bytes]) -> Job[None]:
        """Like `Listing.read`, but leave `parts` empty unless all records may be kept."""
        for _ in listing.read(parts):
            if not self.may_keep(listing):
                break
            yield
        else:
            if self.may_keep(listing):
                return
        listing.reader.let_go(parts)
        yield
        yield from self.take(listing)

    def take(self, listing: Listing) -> Job[None]:
        """Measure the rest of a listing whose records have been dropped."""
        yield from listing.measure()
        reader, bound = listing.reader, listing.bound
        self.size_bytes = listing.size_bytes
        self._listing = listing
        self._pin = reader.pins.at(whole_main(bound), "a range that is being sent")

    @property
    def delays_compaction(self) -> bool:
        listing = self._listing
        return listing is not None and main_of(listing.bound) < listing.reader.compact_revision

    def pieces(self) -> Iterator[list[bytes]]:
        """Yield the encoded records in slices, some of which are empty.

        Raises LEADER_CHANGED if a snapshot replaces the database meanwhile.
        """
        listing = self._listing
        assert listing is not None, "records were left out"
        parts: list[bytes] = []
        total, listing.found = listing.found, 0
        few = max(total * LIGHT_BYTES // self.size_bytes, 1)
        reading: Job[None] | None = None
        while listing.found < total:
            if listing.reader.is_replaced:
                raise errors.LEADER_CHANGED
            wanted = total if self._has_room(LIGHT_BYTES + 1) else min(listing.found + few, total)
            if reading is None or wanted != listing.wanted:
                listing.wanted = wanted
                reading = listing.read(parts)
            has_more = next(reading, False) is None
            assert has_more or listing.found == wanted, "the pin keeps all records that were measured"
            piece = parts.copy()
            listing.reader.let_go(parts)
            yield piece

    def close(self) -> None:
        if self._pin is not None:
            self._pin.release()
