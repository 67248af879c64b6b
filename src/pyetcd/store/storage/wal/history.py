"""Works out the log that a member had from the records that it wrote, which include all that it has replaced.

Records are only ever appended, so two of them stand for deletions:

* An entry replaces the one with its index, and all after that. This also holds for an entry at or below the
  marker: those beyond the marker are gone, though no later record has their indexes.
* A marker whose index and term the log does not have is a leader's snapshot. It replaces all entries.

Go etcd, and pyetcd before 0.8.0, miss both at a start, and go on with the replaced entries. If later records
build on those, the member really had them again. They are returned then, and `Merged.returned_from` says so.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import inf

from pyetcd.store.storage.wal.errors import WalCorrupt
from pyetcd.store.storage.wal.frames import Marker
from pyetcd.store.storage.wal.scan import Contents


@dataclass(frozen=True, slots=True)
class Run[E]:
    """Entries of one term from `index` on, with no marker among them. They begin at `offset`."""

    index: int
    term: int
    entries: list[E]
    path: str
    offset: int

    @property
    def last_index(self) -> int:
        return self.index + len(self.entries) - 1


@dataclass(frozen=True, slots=True)
class Merged[E]:
    """The entries after a marker. `returned_from` is the first replaced entry that has come back, or 0."""

    entries: list[E]
    returned_from: int


def records_of[E](read: Contents[E]) -> list[Run[E] | Marker]:
    """Return the entries and markers of a segment, in the order in which they were written."""
    records: dict[int, Run[E] | Marker] = {offset: marker for marker, offset in read.markers}
    for (position, index, term), (end, _, _) in pairwise([*read.runs, (len(read.entries), 0, 0)]):
        if position < end:
            offset = read.offsets[position]
            records[offset] = Run(index, term, read.entries[position:end], read.segment.path, offset)
    return [records[offset] for offset in sorted(records)]


def newest_marker[E](records: Sequence[Run[E] | Marker], commit: int) -> Marker | None:
    """Return the marker from which the log goes on, or None if these records have none.

    A marker counts once the member has gone on from it: the commit index has reached it, or the next entry
    follows it. Go etcd writes that entry first, so a crash may leave it without the commit index. Go etcd may
    also finish a snapshot of its own after it has marked a leader's later one, which then still counts.
    """
    chosen: Marker | None = None
    next_index, lowest_index = 0, inf  # of the entries that were written after a record
    for record in reversed(records):
        if isinstance(record, Run):
            next_index, lowest_index = record.index, min(lowest_index, record.index)
            continue
        counts = record.index <= commit or record.index + 1 == next_index
        if counts and (chosen is None or chosen.index < record.index < lowest_index):
            chosen = record
    return chosen


def merge[E](records: Sequence[Run[E] | Marker], marker: Marker, commit: int) -> Merged[E]:
    """Return the entries after `marker`, which is among `records`. Raises WalCorrupt at a gap."""
    base = marker.index
    entries: list[E] = []
    replaced_from = 0  # if set, all of `entries` were replaced, with those from this index on
    is_built_on = False
    term_at_base = marker.term  # until a record says otherwise
    for record in records:
        if isinstance(record, Marker):
            if record.index == base and term_at_base != record.term:
                replaced_from, is_built_on, term_at_base = base + 1, False, record.term
            continue
        if record.index <= base <= record.last_index:
            term_at_base = record.term
        if record.last_index <= base:
            replaced_from, is_built_on = record.last_index + 1, False
            continue
        first, expected = max(record.index, base + 1), base + 1 + len(entries)
        if first > expected:
            text = f"entry {first} where {expected} should be (snapshot index {base})"
            raise WalCorrupt(record.path, record.offset, text)
        if first == base + 1:
            replaced_from = 0
        is_built_on = True
        entries[first - base - 1 :] = record.entries[first - record.index :]
    if not replaced_from:
        return Merged(entries, 0)
    if is_built_on or base < commit <= base + len(entries):
        return Merged(entries, replaced_from)
    return Merged([], 0)
