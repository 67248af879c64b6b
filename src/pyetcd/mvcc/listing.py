"""Reads the records of a range in key order, for a response that is built whole or sent in pieces.

A unary response begins with its size. So a large range is walked twice: first to sum its sizes, and then to
send it, as fast as the client reads. The size of a large record is known without reading it (see
`large_records`). Reading tiny records twice would nearly double their cost, so they are kept while there is
room.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from pyetcd.mvcc.answer import Job
from pyetcd.mvcc.pins import Pin
from pyetcd.mvcc.reader import Reader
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
        is_worth_it = size <= KEPT_BYTES or size < TINY_RECORD_BYTES * listing.found
        return not size or (is_worth_it and self._has_room(size))

    def take(self, listing: Listing) -> Job[None]:
        """Measure the rest of a listing whose records have been dropped."""
        yield from listing.measure()
        reader, bound = listing.reader, listing.bound
        self.size_bytes = listing.size_bytes
        self._listing = Listing(reader, listing.start, listing.end, bound, listing.found, listing.keys_only)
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
        reading = listing.read(parts)
        has_more = True
        while has_more:
            if listing.reader.is_replaced:
                raise errors.LEADER_CHANGED
            has_more = next(reading, False) is None
            piece = parts.copy()
            listing.reader.let_go(parts)
            yield piece

    def close(self) -> None:
        if self._pin is not None:
            self._pin.release()
