"""Knows which leases the committed entries revoke, before this member has applied them.

A leader whose disk is slow applies an entry seconds after its followers have committed it and answered their
clients. It must not confirm the renewal of a lease that they have revoked. If every renewal waited for all
entries, a stream would pass only one renewal in that time, and a client with several leases would lose them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from google.protobuf.message import DecodeError

from pyetcd.member.applying.state import NoRequest, decode
from pyetcd.member.leasing.leases import LogIndexes
from pyetcd.member.requests import first_tag
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import LeaseRevokeRequest
from pyetcd.raft import Compacted, Entry

_OF_KEYS: Final = b"\x22\x2a\x32"  # the tags of a put, a deletion and a transaction, which need no parsing


class Revocations:
    """Looks at each entry once, and only when it is asked while this member lags."""

    def __init__(self, log: LogIndexes, entries_after: Callable[[int], list[Entry]]) -> None:
        self._log = log
        self._entries_after = entries_after
        self._seen_index = 0
        self._indexes: dict[int, int] = {}  # of the latest revocation of each lease

    def is_pending(self, lease_id: int) -> bool:
        """Return whether an entry that is committed, but not applied yet, may revoke this lease."""
        applied, committed = self._log.applied_index, self._log.committed_index
        if committed <= applied:
            return False
        if self._seen_index < committed:
            try:
                self._look_between(applied, committed)
            except Compacted:  # a snapshot is replacing the log
                return True
        return self._indexes.get(lease_id, 0) > applied

    def _look_between(self, applied: int, committed: int) -> None:
        self._indexes = {lease: index for lease, index in self._indexes.items() if index > applied}
        for entry in self._entries_after(max(self._seen_index, applied)):
            if entry.index > committed:
                break
            if (lease_id := _revoked_by(entry)) is not None:
                self._indexes[lease_id] = entry.index
        self._seen_index = committed


def _revoked_by(entry: Entry) -> int | None:
    """Return the lease that an entry revokes, if any."""
    if entry.type or first_tag(entry.data) in _OF_KEYS:
        return None
    try:
        request = decode(entry.data).request
    except (DecodeError, EtcdError, NoRequest):  # applying skips it too
        return None
    return request.ID if isinstance(request, LeaseRevokeRequest) else None
