"""Notes what applying has decided about each entry, so that a replay of the archive can compare its own.

An entry says what to write. The state decides only whether it is refused, which branches it takes, which keys
a deletion finds, and whether a change of users has anything to do. So from equal states, entries with equal
outcomes lead to equal states, as long as each operation writes what its request says.

An outcome is 32 bits. Archives store it, so its meaning must never change. It leaves out all that may differ
between sound members or releases and has no effect: which error refuses an entry, and how reads and logins
end. A lease's TTL is left out too, because its minimum is a setting of the member.

The outcomes of entries that were applied before a start are lost. The last of those gets a *summary* of the
state after it instead.
"""

from __future__ import annotations

import struct
from typing import Final

from pyetcd._native import crc32c
from pyetcd.member.applying.state import TXN, Outcome, ReplicatedState
from pyetcd.member.requests import LoggedRequest
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.raft import Entry
from pyetcd.store.mvcc.answer import Answer, Job, Unfinished

# The two lowest bits are the kind.
UNKNOWN: Final = 0
SKIPPED: Final = 1  # the entry was refused, or is none that can change anything
APPLIED: Final = 2
SUMMARY: Final = 3
_KIND: Final = 3

# The other bits of an applied entry.
_NEW_REVISION: Final = 4
_NEW_AUTH_REVISION: Final = 8
_KEYS_SHIFT: Final = 4  # the lowest 12 bits of the number of changed keys
_KEYS_MASK: Final = 0xFFF
_BRANCHES_SHIFT: Final = 16

_RANGE: Final = InternalRaftRequest.RANGE_FIELD_NUMBER
_LOGIN: Final = InternalRaftRequest.AUTHENTICATE_FIELD_NUMBER


class Outcomes:
    """Applies entries to a state, and keeps each one's outcome until it is taken."""

    def __init__(self, state: ReplicatedState) -> None:
        self._state = state
        self._by_index: dict[int, int] = {}
        self._start_index = state.position.index
        self._start_summary = self.summary()

    def apply(self, entry: Entry, command: LoggedRequest | None) -> Outcome:
        """Do what `ReplicatedState.apply` does."""
        state = self._state
        revision, auth_revision = state.store.revision, state.auth.revision
        self._by_index[entry.index] = SKIPPED  # this stays if the entry is refused
        result = state.apply(entry, command)
        if command is None or command.kind == _RANGE or command.kind == _LOGIN:
            return result
        if isinstance(result, Unfinished):
            return Unfinished(self._finish(result, command.kind, revision, auth_revision))
        self._note(command.kind, revision, auth_revision)
        return result

    def _finish(
        self, rest: Unfinished, kind: int, revision: int, auth_revision: int
    ) -> Job[Answer | Job[Answer]]:
        result = yield from rest.steps
        self._note(kind, revision, auth_revision)
        return result

    def _note(self, kind: int, revision: int, auth_revision: int) -> None:
        """Note the outcome of the entry that has just been applied, given the revisions before it."""
        state = self._state
        store = state.store
        outcome = APPLIED
        if store.revision != revision:
            outcome |= _NEW_REVISION | (store.last_changes & _KEYS_MASK) << _KEYS_SHIFT
        if state.auth.revision != auth_revision:
            outcome |= _NEW_AUTH_REVISION
        if kind == TXN:
            outcome |= store.last_branches << _BRANCHES_SHIFT
        self._by_index[state.position.index] = outcome

    def summary(self) -> int:
        """Return a checksum of the numbers of keys and leases, and of the state of authentication."""
        state = self._state
        numbers = state.store.key_count, len(state.lessor), state.auth.revision, state.auth.enabled
        return crc32c(struct.pack("<4Q", *numbers), 0) | SUMMARY

    def pop(self, index: int) -> int:
        return self._by_index.pop(index, UNKNOWN)

    def take(self, entries: list[Entry]) -> list[int]:
        """Return the outcomes of consecutive entries that end with the last applied one, and forget all."""
        if entries and entries[0].index <= self._start_index:
            for entry in reversed(entries):
                if entry.index <= self._start_index and entry.data and not entry.type:
                    self._by_index[entry.index] = self._start_summary
                    break
        taken = [self.pop(entry.index) for entry in entries]
        self._by_index.clear()
        return taken


def is_known(outcome: int) -> bool:
    return outcome & _KIND in (SKIPPED, APPLIED)


def is_summary(outcome: int) -> bool:
    return outcome & _KIND == SUMMARY


def has_new_revision(outcome: int) -> bool:
    return outcome & _KIND == APPLIED and outcome & _NEW_REVISION != 0


def branches_of(outcome: int) -> int:
    """Return the bits of an applied transaction's branches, or 0 if the outcome has none."""
    return outcome >> _BRANCHES_SHIFT if outcome & _KIND == APPLIED else 0


def difference(replayed: int, recorded: int) -> str:
    """Say how an entry's outcome in a replay differs from the one that a member has recorded."""
    if is_summary(recorded):
        return "leaves other keys, leases or users than the member had"
    if recorded == SKIPPED:
        return "is applied, but the member refused it"
    if replayed == SKIPPED:
        return "is refused, but the member applied it"
    if replayed >> _BRANCHES_SHIFT != recorded >> _BRANCHES_SHIFT:
        return "takes another branch than on the member"
    if (replayed ^ recorded) & _NEW_AUTH_REVISION:
        return "has another effect on users and roles than on the member"
    return "changes another number of keys than on the member"
