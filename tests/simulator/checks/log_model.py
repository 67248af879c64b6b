"""A plain model of the write-ahead log, and the rules for what a start reads of it.

A start reads the newest segments backwards and skips what its marker covers. The model shares no code with
that. It takes every record in the order of writing, as its member did:

* An entry replaces the one at its index, and all later ones.
* A marker counts once its index is committed. Unless the log has the marker's entry, it is that of a received
  snapshot, which replaces the whole log.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from google.protobuf.message import DecodeError

from pyetcd.member.member import Member
from pyetcd.proto import raft_pb2, wal_pb2
from pyetcd.raft import Entry
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.bolt import Pin

FOUNDING_TERM = 1  # of the entries that add the first members
WORD_BYTES = 8
ENTRY, STATE, MARKER = 2, 3, 5  # etcd's numbers for the kinds of records


class Fingerprint(NamedTuple):
    """What tells an entry from any other at its index."""

    term: int
    type: int
    checksum: int


def fingerprint(entry: Entry) -> Fingerprint:
    return Fingerprint(entry.term, entry.type, zlib.crc32(entry.data))


Record = raft_pb2.Entry | raft_pb2.HardState | wal_pb2.Snapshot
_KINDS = {ENTRY: raft_pb2.Entry, STATE: raft_pb2.HardState, MARKER: wal_pb2.Snapshot}


def records(frames: bytes) -> Iterator[tuple[int, Record]]:
    """Yield the entries, hard states and markers with their offsets, up to the first zeros or garbage."""
    at = 0
    while length := int.from_bytes(frames[at : at + WORD_BYTES - 1], "little"):
        try:
            record = wal_pb2.Record.FromString(frames[at + WORD_BYTES : at + WORD_BYTES + length])
            if record.type in _KINDS:
                yield at, _KINDS[record.type].FromString(record.data)
        except DecodeError:
            return
        at += WORD_BYTES + length + -length % WORD_BYTES


def segments(directory: str) -> list[Path]:
    """Return the newest segments that follow each other. A crash may bring older, purged ones back."""
    paths = sorted(Path(directory).glob("*.wal"))
    numbers = [int(path.name.partition("-")[0], 16) for path in paths]
    gaps = [at for at, (one, other) in enumerate(pairwise(numbers), 1) if other != one + 1]
    return paths[max(gaps, default=0) :]


@dataclass(slots=True)
class Log:
    """`entries` begin at index `first`. A snapshot covers the indexes up to `covered`."""

    first: int = 1
    entries: list[Fingerprint] = field(default_factory=list)
    covered: int = 0
    term: int = 0
    vote: int = 0
    commit: int = 0
    marker: tuple[int, int] = (0, 0)  # the index and term of the last one
    highest: int = 0  # of all entries that were ever written
    highest_dropped: int = 0  # by a received snapshot

    @classmethod
    def read(cls, directory: str) -> Log:
        log = cls()
        for path in segments(directory):
            for _, record in records(path.read_bytes()):
                log.take(record)
        return log

    def copy(self) -> Log:
        return replace(self, entries=list(self.entries))

    @property
    def last_index(self) -> int:
        return self.first + len(self.entries) - 1

    def at(self, index: int) -> Fingerprint | None:
        return self.entries[index - self.first] if self.first <= index <= self.last_index else None

    def holds(self, index: int, term: int) -> bool:
        """Whether it has this entry, or a snapshot that covers the index."""
        return index <= self.covered or ((entry := self.at(index)) is not None and entry.term == term)

    def changes_after(self, index: int) -> list[int]:
        """Return the indexes of the later changes of members."""
        later = range(max(index + 1, self.first), self.last_index + 1)
        return [each for each in later if self.entries[each - self.first].type]

    @property
    def ballot(self) -> tuple[int, int]:
        """Its term and vote. A torn write may keep entries of a new term, and lose the hard state."""
        last_term = self.entries[-1].term if self.entries else 0
        return (last_term, 0) if last_term > self.term else (self.term, self.vote)

    def equals(self, other: Log) -> bool:
        """Whether only the commit index and the length of the snapshot differ."""
        first = max(self.first, other.first)
        return (self.ballot, self.last_index) == (other.ballot, other.last_index) and (
            self.entries[first - self.first :] == other.entries[first - other.first :]
        )

    def take(self, record: Record) -> None:
        if isinstance(record, raft_pb2.Entry):
            if not self.first <= record.Index <= self.last_index + 1:  # the earlier segments are purged
                self.first, self.entries = record.Index, []
            entry = Fingerprint(record.Term, record.Type, zlib.crc32(record.Data))
            self.entries[record.Index - self.first :] = [entry]
            self.highest = max(self.highest, record.Index)
            return
        if isinstance(record, raft_pb2.HardState):
            self.term, self.vote, self.commit = record.term, record.vote, record.commit
        else:
            self.marker = record.index, record.term
        index, term = self.marker
        if self.covered < index <= self.commit:
            if index >= self.first and not self.holds(index, term):
                self.highest_dropped = self.last_index
                self.first, self.entries = index + 1, []
            self.covered = index


def misreading(member: Member, log: Log) -> str:
    """Return what is wrong with the log that a member starts with, or an empty string.

    `log` is what its files hold. Call it before the member runs.
    """
    if not log.term:
        return ""  # a log without a hard state has promised nothing, and is begun again
    storage = member._opened.storage
    state, _ = storage.initial_state()
    first, last = storage.first_index(), storage.last_index()
    read = [fingerprint(entry) for entry in storage.entries(first, last + 1)] if first <= last else []
    terms = [storage.term(first - 1), *(entry.term for entry in read)]
    for index, (earlier, term) in enumerate(pairwise(terms), first):
        if term < earlier:
            return f"starts with terms that fall, from {earlier} to {term} at entry {index}"
    for index, entry in enumerate(read, first):
        if entry != log.at(index):
            return f"starts with an entry that its log does not hold, {index} of term {entry.term}"
    if last < (log.commit if member.config.force_new_cluster else log.last_index):
        return f"starts without the entries of its log from {last + 1} on"
    if (state.term, state.vote) != log.ballot or state.commit < log.commit:
        return f"starts with another hard state than it has written: {state}"
    if len(changes := [index for index in log.changes_after(state.commit) if index <= last]) > 1:
        return f"starts with the changes of members {changes} beyond its commit index, {state.commit}"
    applied, term = position(member.backend)
    entry = log.at(applied)  # a restored database has the term of another log
    if term and entry is not None and entry.term not in (term, FOUNDING_TERM):
        return f"starts with a database of term {term} at entry {applied}, which is of term {entry.term}"
    return ""


def position(database: Backend | Pin) -> tuple[int, int]:
    """Return the index and term of the last entry that a database has applied."""
    index, term = (database.get(b"meta", key) or b"" for key in (b"consistent_index", b"term"))
    return int.from_bytes(index), int.from_bytes(term)
