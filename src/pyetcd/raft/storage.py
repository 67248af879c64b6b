"""Defines raft's read interface to the stable log, and implements it in memory.

Raft only reads `Storage`. The caller appends a Ready's entries before acknowledging it. Like etcd, we keep
recent entries in memory; `MemoryStorage` is that cache. Its owner bounds it with `compact`, guided by
`size_bytes` and `first_index_within`. Unlike in etcd-raft, a leader may ask `OlderEntries` for what it drops.

Returned lists are fresh slices of shared entries, so the caller may keep them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from pyetcd.raft.errors import Compacted, InvariantBroken, SnapshotOutOfDate, Unavailable
from pyetcd.raft.types import (
    NO_LIMIT,
    ConfState,
    Entry,
    HardState,
    Snapshot,
    SnapshotMetadata,
    encoded_size,
    limit_size,
)


class Storage(Protocol):
    """The stable log. Any exception other than the documented ones makes the node unusable."""

    def initial_state(self) -> tuple[HardState, ConfState]: ...

    def entries(self, lo: int, hi: int, max_bytes: int = NO_LIMIT) -> list[Entry]:
        """Entries `lo` to `hi - 1`, cut at `max_bytes` but at least one. Raises Compacted or Unavailable."""
        ...

    def term(self, index: int) -> int:
        """The term at `first_index() - 1` to `last_index()`. Compacted or Unavailable otherwise."""
        ...

    def first_index(self) -> int: ...

    def last_index(self) -> int: ...

    def snapshot(self) -> Snapshot:
        """The latest snapshot. Raises SnapshotTemporarilyUnavailable to be asked again later."""
        ...


class OlderEntries(Protocol):
    """The entries before `Storage.first_index()`, which a leader sends in place of a snapshot."""

    def term(self, to: int, index: int) -> int:
        """The term of an entry. Raises Compacted if `to`, whose log ends there, needs a snapshot."""
        ...

    def last_index_of(self, term: int) -> int:
        """The index of the last entry of this term or an earlier one, or 0 if none is known."""
        ...

    def entries(self, to: int, index: int, max_bytes: int) -> list[Entry]:
        """Some entries from `index` on for the follower `to`, once `term(to, index - 1)` has succeeded.

        If they have to be fetched, return none, and call `Node.report_older_entries` later.
        """
        ...


class MemoryStorage:
    """A log in memory. `_entries[i]` has index `_offset + 1 + i`; `_offset_term` is the term at `_offset`."""

    __slots__ = (
        "_entries",
        "_hard_state",
        "_offset",
        "_offset_term",
        "_snapshot",
        "dropped_bytes",
        "size_bytes",
    )

    def __init__(self) -> None:
        self._hard_state = HardState()
        self._snapshot = Snapshot()
        self._entries: list[Entry] = []
        self._offset = 0
        self._offset_term = 0
        self.size_bytes = 0
        self.dropped_bytes = 0  # by `compact`, since the owner last reset it

    # Reads by raft

    def initial_state(self) -> tuple[HardState, ConfState]:
        return self._hard_state, self._snapshot.metadata.conf_state

    def entries(self, lo: int, hi: int, max_bytes: int = NO_LIMIT) -> list[Entry]:
        offset = self._offset
        if lo <= offset:
            raise Compacted
        if hi > offset + len(self._entries) + 1:
            raise InvariantBroken(f"entries' hi({hi}) is out of bound lastindex({self.last_index()})")
        if not self._entries:
            raise Unavailable
        found = self._entries[lo - offset - 1 : hi - offset - 1]
        return found if max_bytes >= NO_LIMIT else limit_size(found, max_bytes)

    def term(self, index: int) -> int:
        position = index - self._offset - 1
        if position < 0:
            if position == -1:
                return self._offset_term
            raise Compacted
        try:
            return self._entries[position].term
        except IndexError:
            raise Unavailable from None

    def first_index(self) -> int:
        return self._offset + 1

    def last_index(self) -> int:
        return self._offset + len(self._entries)

    def snapshot(self) -> Snapshot:
        return self._snapshot

    # Writes by the owner

    def set_hard_state(self, state: HardState) -> None:
        self._hard_state = state

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries, replacing any from their first index on."""
        if not entries:
            return
        offset = self._offset
        if entries[0].index <= offset:  # skip the entries that are already compacted
            entries = entries[offset + 1 - entries[0].index :]
            if not entries:
                return
        position = entries[0].index - offset - 1
        held = self._entries
        if position > len(held):
            raise InvariantBroken(
                f"missing log entry [last: {self.last_index()}, append at: {entries[0].index}]"
            )
        if position < len(held):
            self.size_bytes -= encoded_size(held[position:])
            del held[position:]
        held.extend(entries)
        self.size_bytes += encoded_size(entries)

    def apply_snapshot(self, snapshot: Snapshot) -> None:
        """Replace the log with `snapshot`. Raise SnapshotOutOfDate unless it is newer than ours."""
        if self._snapshot.index and self._snapshot.index >= snapshot.index:
            raise SnapshotOutOfDate
        self._snapshot = snapshot
        self._entries = []
        self._offset = snapshot.index
        self._offset_term = snapshot.term
        self.size_bytes = 0

    def create_snapshot(self, index: int, conf_state: ConfState | None, data: bytes) -> Snapshot:
        """Record a snapshot at `index`. `conf_state` is the last result of `apply_conf_change`, if any."""
        if index <= self._snapshot.index:
            raise SnapshotOutOfDate
        if index > self.last_index():
            raise InvariantBroken(f"snapshot {index} is out of bound lastindex({self.last_index()})")
        members = conf_state if conf_state is not None else self._snapshot.metadata.conf_state
        self._snapshot = Snapshot(SnapshotMetadata(index, self.term(index), members), data)
        return self._snapshot

    def compact(self, index: int) -> None:
        """Drop the entries through `index`, which must be applied. Raise Compacted if they are gone."""
        if index <= self._offset:
            raise Compacted
        if index > self.last_index():
            raise InvariantBroken(f"compact {index} is out of bound lastindex({self.last_index()})")
        count = index - self._offset
        gone = self._entries[:count]
        self._offset_term = gone[-1].term
        self._offset = index
        size = encoded_size(gone)
        self.size_bytes -= size
        self.dropped_bytes += size
        del self._entries[:count]

    def first_index_within(self, max_bytes: int) -> int:
        """Return the lowest index from which the rest of the log fits into `max_bytes`."""
        index, size = self.first_index(), self.size_bytes
        for entry in self._entries:
            if size <= max_bytes:
                break
            size -= entry.size
            index += 1
        return index
