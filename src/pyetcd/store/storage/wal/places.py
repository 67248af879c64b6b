"""Knows where in the files each entry of the present log lies, so that it can be read again.

The files also hold every entry that was replaced, and index and term do not tell the two apart:
`--force-new-cluster` reuses both. So an entry is found by its place, which is noted when it is written. A
replaced entry loses its place by the rules of `history`.

The entries that have a place are consecutive, and end with the last one that was written. No file is kept
open or locked for them.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby
from operator import attrgetter

from pyetcd.store.storage.files import Files
from pyetcd.store.storage.wal.errors import WalCorrupt
from pyetcd.store.storage.wal.frames import EntryLike
from pyetcd.store.storage.wal.history import Run, records_of
from pyetcd.store.storage.wal.scan import Contents, EntryFactory, read_part
from pyetcd.store.storage.wal.segments import Segment

PIECE_BYTES = 1 << 20  # a piece ends with the write that reaches this size


@dataclass(slots=True)
class Piece:
    """The entries from `index` to `last_index`, which have one term and are read together.

    They lie between the offsets `start` and `end`, where no other entry has one of their indexes. `crc` is
    the log's checksum at `start`.
    """

    index: int
    last_index: int
    term: int
    segment: Segment
    start: int
    end: int
    crc: int
    bytes_before: int  # in all earlier pieces


class Places:
    """The pieces of one log, oldest first. Use it from the thread that appends."""

    def __init__(self) -> None:
        self._pieces: list[Piece] = []

    def find(self, index: int) -> Piece | None:
        """Return the piece that holds this entry, if its place is known."""
        at = bisect_right(self._pieces, index, key=attrgetter("index")) - 1
        return self._pieces[at] if at >= 0 and index <= self._pieces[at].last_index else None

    def term(self, index: int) -> int:
        """Return the term of an entry, or 0 if its place is not known."""
        piece = self.find(index)
        return 0 if piece is None else piece.term

    def last_index_of(self, term: int) -> int:
        """Return the index of the last known entry of this term or an earlier one, or 0."""
        for piece in reversed(self._pieces):
            if piece.term <= term:
                return piece.last_index
        return 0

    def bytes_from(self, piece: Piece) -> int:
        """Return the size of this piece and all later ones."""
        return self._end_bytes() - piece.bytes_before

    def _end_bytes(self) -> int:
        if not self._pieces:
            return 0
        last = self._pieces[-1]
        return last.bytes_before + last.end - last.start

    def note_entries(
        self, entries: Sequence[EntryLike], segment: Segment, start: int, end: int, crc: int
    ) -> None:
        """Note one write of consecutive entries. `crc` is the log's checksum before it."""
        first, last = entries[0], entries[-1]
        if first.term == last.term:
            self._add(first.index, last.index, first.term, segment, start, end, crc)
            return
        for term, of_term in groupby(entries, attrgetter("term")):
            indexes = [entry.index for entry in of_term]
            self._add(indexes[0], indexes[-1], term, segment, start, end, crc)

    def note_segment[E](self, read: Contents[E], after: int) -> None:
        """Note the entries beyond the index `after` that a start has read in a segment."""
        offsets = read.offsets
        for run in records_of(read):
            if not isinstance(run, Run):
                continue
            first = bisect_left(offsets, run.offset)
            at, behind = first + max(after + 1 - run.index, 0), first + len(run.entries)
            while at < behind:
                until = bisect_left(offsets, offsets[at] + PIECE_BYTES, at, behind)
                end = offsets[until] if until < len(offsets) else read.stop.offset
                index, last_index = run.index + at - first, run.index + until - first - 1
                self._add(index, last_index, run.term, read.segment, offsets[at], end, read.crcs[at])
                at = until

    def note_marker(self, index: int, term: int) -> None:
        """Note a marker. That of a leader's snapshot replaces all entries."""
        if self._pieces and index >= self._pieces[0].index and self.term(index) != term:
            self._pieces.clear()

    def _add(
        self, index: int, last_index: int, term: int, segment: Segment, start: int, end: int, crc: int
    ) -> None:
        pieces = self._pieces
        if pieces:
            last = pieces[-1]
            if index > last.last_index + 1:
                pieces.clear()
            elif index <= last.last_index:
                self._drop_from(index)
            elif term == last.term and segment is last.segment and last.end - last.start < PIECE_BYTES:
                last.last_index, last.end = last_index, end
                return
        pieces.append(Piece(index, last_index, term, segment, start, end, crc, self._end_bytes()))

    def _drop_from(self, index: int) -> None:
        """Forget the entries from `index` on, which are being replaced."""
        pieces = self._pieces
        while pieces and pieces[-1].index >= index:
            pieces.pop()
        if pieces:
            pieces[-1].last_index = index - 1

    def forget(self, path: str) -> None:
        """Forget the entries in this segment and in all earlier ones."""
        self._pieces = [piece for piece in self._pieces if piece.segment.path > path]


def read_piece[E](files: Files, piece: Piece, last_index: int, make: EntryFactory[E]) -> list[E]:
    """Read the entries of a piece up to `last_index`, which must be durable. Any thread may call this.

    Raises OSError or WalCorrupt.
    """
    fd = files.open(piece.segment.path)
    try:
        read = read_part(files, piece.segment, fd, piece.start, piece.end, piece.crc, make)
    finally:
        files.close(fd)
    entries: list[E] = []
    for run in records_of(read):
        wanted = piece.index + len(entries)
        if isinstance(run, Run) and run.term == piece.term and run.index <= wanted <= run.last_index:
            entries += run.entries[wanted - run.index : last_index + 1 - run.index]
    if piece.index + len(entries) <= last_index:
        why = read.stop.damage or f"entry {piece.index + len(entries)} is missing"
        raise WalCorrupt(piece.segment.path, read.stop.offset, why)
    return entries
