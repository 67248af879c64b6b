"""Tells whether clients have stored anything in a member: a key, a lease, a user or a role."""

from __future__ import annotations

from pyetcd._native import FAILURES
from pyetcd.member.applying.state import ReplicatedState, decode
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.raft import Entry, MemoryStorage
from pyetcd.store.auth.access import ROOT
from pyetcd.store.auth.store import AuthStore

_STEPS_OF_ROOT = 3
_FIRST_WRITES = (  # no other request changes an empty store
    InternalRaftRequest.PUT_FIELD_NUMBER,
    InternalRaftRequest.TXN_FIELD_NUMBER,
    InternalRaftRequest.LEASE_GRANT_FIELD_NUMBER,
    InternalRaftRequest.AUTH_USER_ADD_FIELD_NUMBER,
    InternalRaftRequest.AUTH_ROLE_ADD_FIELD_NUMBER,
)


def has_applied_write(state: ReplicatedState, *, apart_from_root: bool = False) -> bool:
    """With `apart_from_root`, the user and the role that `--initial-auth` makes do not count."""
    if state.store.revision > 1 or len(state.lessor) > 0:
        return True
    changes = state.auth.revision - 1
    if apart_from_root and changes <= _STEPS_OF_ROOT:
        changes -= _steps_of_root(state.auth)
    return changes > 0


def _steps_of_root(auth: AuthStore) -> int:
    """Count by how much the user root, the role root and its grant have raised the revision of the users.

    Any other change raises it further, and so does `auth disable`.
    """
    user = auth.user(ROOT)
    has_role = ROOT in auth.role_list().roles
    return has_role + (0 if user is None else 1 + (ROOT in user.roles))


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
