"""Tells whether clients have stored anything in a member: a key, a lease, a user or a role."""

from __future__ import annotations

from pyetcd._native import FAILURES
from pyetcd.member.applying.state import ReplicatedState, decode
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.raft import Entry, MemoryStorage

_FIRST_WRITES = (  # no other request changes an empty store
    InternalRaftRequest.PUT_FIELD_NUMBER,
    InternalRaftRequest.TXN_FIELD_NUMBER,
    InternalRaftRequest.LEASE_GRANT_FIELD_NUMBER,
    InternalRaftRequest.AUTH_USER_ADD_FIELD_NUMBER,
    InternalRaftRequest.AUTH_ROLE_ADD_FIELD_NUMBER,
)


def has_applied_write(state: ReplicatedState) -> bool:
    return state.store.revision > 1 or len(state.lessor) > 0 or state.auth.revision > 1


def has_unapplied_write(state: ReplicatedState, log: MemoryStorage) -> bool:
    """Return whether the log may hold a write, which another member may have acknowledged already."""
    first, last = state.applied_index + 1, log.last_index()
    if first < log.first_index():  # a snapshot is being installed
        return True
    return first <= last and any(map(_may_write, log.entries(first, last + 1)))


def _may_write(entry: Entry) -> bool:
    if entry.type or not entry.data:
        return False
    try:
        return decode(entry.data).kind in _FIRST_WRITES
    except FAILURES:  # applying it reports that
        return True
