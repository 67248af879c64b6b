"""Knows which leases the committed entries grant or revoke, before this member has applied them.

A leader whose disk is slow applies an entry seconds after its followers have committed it and answered their
clients. If all renewals waited for that, their clients would give their leases up. So the leader looks into
those entries, and waits only for a lease that they revoke.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from google.protobuf.message import DecodeError

from pyetcd.member.applying.state import NoRequest, decode
from pyetcd.member.requests import is_of_keys
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import AlarmRequest, LeaseGrantRequest, LeaseRevokeRequest
from pyetcd.raft import Compacted, Entry
from pyetcd.store.lease.lease import MAX_TTL_SECONDS, NO_LEASE


class LogIndexes(Protocol):
    """The log's commit and applied indexes."""

    @property
    def committed_index(self) -> int: ...
    @property
    def applied_index(self) -> int: ...


class WholeLog:
    """Counts all entries of a leader's log as committed, because they precede what it proposes next."""

    def __init__(self, log: LogIndexes, last_index: Callable[[], int]) -> None:
        self._log = log
        self._last_index = last_index

    @property
    def committed_index(self) -> int:
        return self._last_index()

    @property
    def applied_index(self) -> int:
        return self._log.applied_index


class Unapplied:
    """Looks at each entry once, and only when it is asked while this member lags.

    `has_alarm` tells whether the applied entries have raised one. `min_ttl` is the lessor's.
    """

    def __init__(
        self,
        log: LogIndexes,
        entries_after: Callable[[int], list[Entry]],
        has_alarm: Callable[[], bool],
        min_ttl: int,
    ) -> None:
        self._log = log
        self._entries_after = entries_after
        self._has_alarm = has_alarm
        self._min_ttl = min_ttl
        self._seen_index = 0
        self._alarm_index = 0  # of the latest entry that raises an alarm
        self._revocations: dict[int, int] = {}  # by lease: the index of the latest
        self._grants: dict[int, list[tuple[int, int]]] = {}  # by lease: the index and the TTL of each

    def may_revoke(self, lease_id: int) -> bool:
        """Return whether an entry that is committed, but not applied yet, may revoke this lease."""
        applied = self._log.applied_index
        if self._log.committed_index <= applied:
            return False
        try:
            self._look_ahead()
        except Compacted:  # a snapshot is replacing the log
            return True
        return self._revocations.get(lease_id, 0) > applied

    def may_replace(self, lease_id: int) -> bool:
        """Return whether such entries may revoke this lease, and then grant another one with its ID."""
        applied = self._log.applied_index
        if not self.may_revoke(lease_id):
            return False
        grants = self._grants.get(lease_id)
        return grants is not None and grants[-1][0] > applied

    def last_change(self, lease_id: int) -> int:
        """Return the index of the last such entry that may grant or revoke this lease, or 0."""
        try:
            self._look_ahead()
        except Compacted:
            return self._log.committed_index
        grants = self._grants.get(lease_id)
        index = max(self._revocations.get(lease_id, 0), grants[-1][0] if grants else 0)
        return index if index > self._log.applied_index else 0

    def granted_ttl(self, lease_id: int) -> int:
        """Return the TTL of a lease that does not exist yet, if such an entry will surely grant it, or 0."""
        applied = self._log.applied_index
        if self.may_revoke(lease_id) or self._alarm_index > applied or self._has_alarm():
            return 0
        for index, ttl in self._grants.get(lease_id, []):
            if index > applied:  # later ones will find that the lease exists
                return max(ttl, self._min_ttl)
        return 0

    def _look_ahead(self) -> None:
        """Forget the entries that are applied, and note those that were committed since the last call."""
        applied, committed = self._log.applied_index, self._log.committed_index
        if max(self._seen_index, applied) >= committed:
            return
        self._revocations = {lease: index for lease, index in self._revocations.items() if index > applied}
        self._grants = {lease: grants for lease, grants in self._grants.items() if grants[-1][0] > applied}
        for entry in self._entries_after(max(self._seen_index, applied)):
            if entry.index > committed:
                break
            if not entry.type and not is_of_keys(entry.data):
                self._note(entry)
        self._seen_index = committed

    def _note(self, entry: Entry) -> None:
        try:
            request = decode(entry.data).request
        except DecodeError, EtcdError, NoRequest:  # applying skips it too
            return
        if isinstance(request, LeaseRevokeRequest):
            self._revocations[request.ID] = entry.index
        elif isinstance(request, AlarmRequest) and request.action == AlarmRequest.ACTIVATE:
            self._alarm_index = entry.index
        elif (
            isinstance(request, LeaseGrantRequest)
            and request.ID != NO_LEASE
            and request.TTL <= MAX_TTL_SECONDS
        ):
            self._grants.setdefault(request.ID, []).append((entry.index, request.TTL))
