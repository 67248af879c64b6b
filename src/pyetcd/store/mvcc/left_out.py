"""Lets a response leave its large lists out, so that they follow in pieces as fast as its client reads.

A unary response begins with its size. So a large list is walked twice: first to sum its sizes, and then to
send it. The size of a large record is known without reading it (see `large_records`). Reading tiny records
twice would nearly double their cost, so a response with only one list keeps them while there is room. Without
room, a piece is about `LIGHT_BYTES`, so a response that is not read costs little.

What is left out depends on this member's memory. The bytes that the client gets do not.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, Protocol

from pyetcd.base.containers.fair_queue import FREE_BYTES, LIGHT_BYTES
from pyetcd.proto import errors
from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.listing import REFERENCE_BYTES, Listing
from pyetcd.store.mvcc.pins import Pin
from pyetcd.store.mvcc.reader import Reader
from pyetcd.store.mvcc.record import Heads
from pyetcd.store.mvcc.revision import whole_main

KEPT_BYTES = 1 << 20  # beyond this size a response is sent in pieces
TINY_RECORD_BYTES = 1024
GAP_BYTES: Final = 512  # of the objects that describe one list
_FILLER: Final = bytes(LIGHT_BYTES)
_UNKNOWN_FIELD: Final = b"\x7a"  # field 15, length-delimited
_FILLER_HEAD_BYTES: Final = 6


class Room(Protocol):
    """The memory that is left for the responses of one connection."""

    def has(self, more_bytes: int) -> bool:
        """Whether a job may keep so much more."""

    def takes_now(self, size_bytes: int) -> bool:
        """Whether a write may be answered with so much in the step that applies it."""


class Gap:
    """A list that is left out. It belongs before the part `at` of the body. This class has only filler."""

    def __init__(self, at: int, size_bytes: int, held_bytes: int) -> None:
        self.at = at
        self.owed_bytes = size_bytes
        self.held_bytes = held_bytes  # in memory, to know what the list consists of

    def pieces(self, room: Room) -> Iterator[list[bytes]]:
        """Yield the encoded items in slices, some of which are empty."""
        return _filler(self.owed_bytes)


class _Records(Gap):
    """The records that a listing has measured."""

    def __init__(self, at: int, listing: Listing) -> None:
        super().__init__(at, listing.size_bytes, GAP_BYTES + listing.held_bytes())
        self.listing = listing

    def pieces(self, room: Room) -> Iterator[list[bytes]]:
        return _pieces_of_records(self.listing, room)


def _pieces_of_records(listing: Listing, room: Room) -> Iterator[list[bytes]]:
    parts: list[bytes] = []
    total, listing.found = listing.found, 0
    few = max(total * LIGHT_BYTES // listing.size_bytes, 1)
    reading: Job[None] | None = None
    while listing.found < total:
        if listing.reader.is_replaced:
            raise errors.LEADER_CHANGED
        wanted = total if room.has(LIGHT_BYTES + 1) else min(listing.found + few, total)
        if reading is None or wanted != listing.wanted:
            listing.wanted = wanted
            reading = listing.read(parts)
        has_more = next(reading, False) is None
        assert has_more or listing.found == wanted, "the pin keeps all records that were measured"
        piece = parts.copy()
        listing.reader.let_go(parts)
        yield piece


class _Keys(Gap):
    """Keys that are in memory anyway."""

    def __init__(self, at: int, heads: Heads, keys: list[bytes], size_bytes: int) -> None:
        super().__init__(at, size_bytes, REFERENCE_BYTES * len(keys))
        self._heads = heads
        self._keys = keys

    def pieces(self, room: Room) -> Iterator[list[bytes]]:
        return _pieces_of_keys(self._heads, self._keys)


def _pieces_of_keys(heads: Heads, keys: list[bytes]) -> Iterator[list[bytes]]:
    first = size = 0
    for end in range(1, len(keys) + 1):
        size += len(keys[end - 1])
        if size >= LIGHT_BYTES or end == len(keys):
            yield heads.pack(keys[first:end])
            first, size = end, 0


class LeftOut:
    """The lists that one response has left out, in their order.

    If `size_bytes` is not 0 at the end, the response consists of `pieces` and `tail`. A pin then keeps the
    records readable until `close`.
    """

    def __init__(self, room: Room) -> None:
        self.size_bytes = 0
        self.gaps: list[Gap] = []
        self.has_several_lists = False  # then each may keep only what the earlier ones have left
        self._room = room
        self.kept_bytes = 0  # of records in the body
        self._pin: Pin | None = None
        self._pinned = 0  # its revision
        self._reader: Reader | None = None
        self._gaps_sent = 0
        self._parts_sent = 0

    # Building the response

    def keeps_now(self, size_bytes: int) -> bool:
        """Whether the step that applies a write may keep these records. If so, count them as kept."""
        total = self.kept_bytes + size_bytes
        if total > FREE_BYTES and (self.kept_bytes > KEPT_BYTES or not self._room.takes_now(total)):
            return False
        self.kept_bytes = total
        return True

    def read(self, listing: Listing, parts: list[bytes]) -> Job[None]:
        """Like `Listing.read`, but add nothing to `parts` unless all records may be kept."""
        records: list[bytes] = []
        for _ in listing.read(records):
            if not self._may_keep(listing):
                break
            yield
        else:
            if self._may_keep(listing):
                self.kept_bytes += listing.size_bytes
                parts += records
                return
        listing.reader.let_go(records)
        yield
        yield from listing.measure()
        self._pin_for(listing)
        self._add(_Records(len(parts), listing))

    def _may_keep(self, listing: Listing) -> bool:
        """A list that kept more than it has room for would wait for other clients. In pieces it does not."""
        size = listing.size_bytes
        total = self.kept_bytes + size
        if not size or total <= min(LIGHT_BYTES, KEPT_BYTES):
            return True
        is_cheaper = size < TINY_RECORD_BYTES * listing.found or listing.found == listing.wanted
        return (total <= KEPT_BYTES or (is_cheaper and not self.has_several_lists)) and self._room.has(size)

    def _pin_for(self, listing: Listing) -> None:
        revision, former = whole_main(listing.bound), self._pin
        if former is None or revision < self._pinned:
            self._reader, self._pinned = listing.reader, revision
            self._pin = listing.reader.pins.at(revision, "a response that is being sent")
            if former is not None:
                former.release()

    def add_keys(self, at: int, heads: Heads, keys: list[bytes], size_bytes: int) -> None:
        """Leave out `keys`, of which `heads` makes `size_bytes`."""
        self._add(_Keys(at, heads, keys, size_bytes))

    def _add(self, gap: Gap) -> None:
        self.gaps.append(gap)
        self.size_bytes += gap.owed_bytes

    def move(self, first: int, by: int) -> None:
        """Note that `by` parts were put before the body that has the gaps from `first` on."""
        for gap in self.gaps[first:]:
            gap.at += by

    # Sending it

    @property
    def delays_compaction(self) -> bool:
        reader = self._reader
        return reader is not None and self._pinned < reader.compact_revision

    def pieces(self, body: Sequence[bytes]) -> Iterator[list[bytes]]:
        """Yield the response up to the end of its last gap, from where the last call has stopped.

        Some pieces are empty. After `close`, filler replaces the items that are still missing. Raises
        LEADER_CHANGED if a snapshot replaces the database meanwhile.
        """
        while self._gaps_sent < len(self.gaps):
            gap = self.gaps[self._gaps_sent]
            if self._parts_sent < gap.at:
                first, self._parts_sent = self._parts_sent, gap.at
                yield list(body[first : gap.at])
            if gap.owed_bytes:
                for piece in gap.pieces(self._room):
                    gap.owed_bytes -= sum(map(len, piece))
                    yield piece
            self._gaps_sent += 1

    def tail(self, body: Sequence[bytes]) -> Sequence[bytes]:
        """Return the parts that follow `pieces`."""
        return body[self.gaps[-1].at :]

    def close(self) -> None:
        """Release the pin, and the memory of the lists."""
        self.gaps = [Gap(gap.at, gap.owed_bytes, 0) for gap in self.gaps]
        self._reader = None
        if self._pin is not None:
            self._pin.release()


def read_into(parts: list[bytes], listing: Listing, left_out: LeftOut | None) -> Job[None]:
    """Add a listing's records to `parts`, or to `left_out` if there is one and they are too large."""
    return listing.read(parts) if left_out is None else left_out.read(listing, parts)


def _filler(size: int) -> Iterator[list[bytes]]:
    """Yield fields of `size` bytes that clients skip. Any item takes at least three bytes."""
    if size < _FILLER_HEAD_BYTES:
        yield [_UNKNOWN_FIELD, bytes([size - 2]), bytes(size - 2)]
        return
    left = size - _FILLER_HEAD_BYTES
    yield [_UNKNOWN_FIELD, bytes([*(left >> shift & 0x7F | 0x80 for shift in (0, 7, 14, 21)), left >> 28])]
    for at in range(0, left, len(_FILLER)):
        yield [_FILLER[: left - at]]
