"""Keeps logins out of the archive, and recognises other kinds of entries.

A login's entry holds the secret of a simple token, with which a reader of the archive could act as that user
on the running cluster. The entry changes nothing in the database, so it is stored as empty.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from pyetcd.proto.raft_internal_pb2 import InternalAuthenticateRequest, InternalRaftRequest
from pyetcd.proto.rpc_pb2 import AuthRoleGrantPermissionRequest
from pyetcd.proto.splice import Malformed, fields
from pyetcd.server.archive.batches import AppliedEntries, batch_of

_TAG: Final = InternalRaftRequest(authenticate=InternalAuthenticateRequest()).SerializeToString()[:-1]
_LOGIN: Final = InternalRaftRequest.AUTHENTICATE_FIELD_NUMBER
_EMPTY_GRANT: Final = InternalRaftRequest(auth_role_grant_permission=AuthRoleGrantPermissionRequest())
_GRANT_TAG: Final = _EMPTY_GRANT.SerializeToString()[:-1]
_GRANT: Final = InternalRaftRequest.AUTH_ROLE_GRANT_PERMISSION_FIELD_NUMBER
_STARTUP_KINDS: Final = {
    InternalRaftRequest.CLUSTER_MEMBER_ATTR_SET_FIELD_NUMBER,
    InternalRaftRequest.CLUSTER_VERSION_SET_FIELD_NUMBER,
}


def without_logins(batch: AppliedEntries) -> AppliedEntries:
    """Return the batch with an empty entry in place of each login."""
    if _TAG not in batch.data:
        return batch
    entries = batch.entries_after(0)
    for position, entry in enumerate(entries):
        if _TAG in entry and _kinds(entry) == {_LOGIN}:
            entries[position] = b""
    return batch_of(
        entry=batch.entry,
        revision=batch.revision,
        unix_ms=batch.unix_ms,
        entries=entries,
        doubt_ms=batch.doubt_ms,
        outcomes=batch.outcomes_after(0),
    )


def has_writes(batch: AppliedEntries) -> bool:
    """Return whether a batch has more than logins and the entries with which members start."""
    return any(_kinds(each) - _STARTUP_KINDS - {_LOGIN} for each in batch.entries_after(0))


def has_grants(batch: AppliedEntries) -> bool:
    """Return whether a batch grants a permission to a role."""
    if _GRANT_TAG not in batch.data:
        return False
    return any(_GRANT_TAG in each and _GRANT in _kinds(each) for each in batch.entries_after(0))


def _kinds(entry: bytes) -> set[int]:
    """Return the field numbers of the requests in an entry, or {0} if it is malformed."""
    with suppress(Malformed):
        return {number for number, *_ in fields(entry)} - {InternalRaftRequest.HEADER_FIELD_NUMBER}
    return {0}
