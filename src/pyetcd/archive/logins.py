"""Keeps logins out of the archive.

A login's entry holds the secret of a simple token, with which a reader of the archive could act as that user
on the running cluster. The entry changes nothing in the database, so it is stored as empty.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from pyetcd.archive.batches import AppliedEntries, batch_of
from pyetcd.proto.raft_internal_pb2 import InternalAuthenticateRequest, InternalRaftRequest
from pyetcd.proto.splice import Malformed, fields

_TAG: Final = InternalRaftRequest(authenticate=InternalAuthenticateRequest()).SerializeToString()[:-1]


def without_logins(batch: AppliedEntries) -> AppliedEntries:
    if _TAG not in batch.data:
        return batch
    entries = [b"" if _TAG in entry and _is_login(entry) else entry for entry in batch.entries_after(0)]
    return batch_of(batch.entry, batch.revision, batch.unix_ms, entries)


def _is_login(entry: bytes) -> bool:
    with suppress(Malformed):
        numbers = {number for number, *_ in fields(entry)} - {InternalRaftRequest.HEADER_FIELD_NUMBER}
        return numbers == {InternalRaftRequest.AUTHENTICATE_FIELD_NUMBER}
    return False
