"""Refuses calls that require a leader when there is none, and calls that a learner does not serve.

A call requires a leader if its metadata has `hasleader: true` (etcd's WithRequireLeader). It is refused while
the member knows no leader, unless `leader_waits` holds it. An open stream is ended only after three election
timeouts in a row without one, because reconnecting costs a client more than waiting out a short election
(etcdserver/api/v3rpc/interceptor.go).

A learner serves only Snapshot, Status and serializable ranges, unless it is a replica. Any member refuses a
stream whose client API version is not valid UTF-8.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from google.protobuf.message import DecodeError

from pyetcd._native import Meta
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import RangeRequest
from pyetcd.server.port.dispatch import Admit

STATUS = "/etcdserverpb.Maintenance/Status"
RANGE = "/etcdserverpb.KV/Range"
SNAPSHOT = "/etcdserverpb.Maintenance/Snapshot"
VERSION = "client-api-version"
REQUIRE_LEADER = ("hasleader", "true")
LEADERLESS_CHECKS = 3


class RaftState(Protocol):
    """The member's raft state. `leader` is the ID of the known leader, or 0."""

    @property
    def leader(self) -> int: ...
    @property
    def is_learner(self) -> bool: ...


End = Callable[[EtcdError], None]


def requires_leader(meta: Meta) -> bool:
    """Whether the first `hasleader` value is `true`."""
    return meta.header(REQUIRE_LEADER[0]) == REQUIRE_LEADER[1]


def has_odd_version(meta: Meta) -> bool:
    """Whether the client's first API version is invalid UTF-8."""
    value = meta.header(VERSION)
    if value is None or value.isascii():
        return False
    try:
        value.encode("latin-1").decode()
    except UnicodeDecodeError:
        return True
    return False


def _is_serializable(payload: bytes) -> bool:
    try:
        return RangeRequest.FromString(payload).serializable
    except DecodeError:
        return True  # the handler reports the error


class LeaderAdmission:
    """Admits streams, and ends those that want a leader when there is none."""

    def __init__(self, raft: RaftState, serves_as_learner: bool = False) -> None:
        self._raft = raft
        self._limits_learner = not serves_as_learner
        self._streams: dict[int, tuple[End, Meta | None]] = {}
        self._leaderless = 0

    def admit(self, call: int, meta: Meta, end: End) -> None:
        """Check a new stream other than Snapshot. If it requires a leader, `keep` it."""
        self.check_stream("", meta)
        if requires_leader(meta):
            self.keep(call, end, meta)

    def check_stream(self, method: str, meta: Meta) -> None:
        """Raise EtcdError if a new stream must be refused."""
        if self._raft.is_learner and self._limits_learner and method != SNAPSHOT:
            raise errors.NOT_SUPPORTED_FOR_LEARNER()
        if has_odd_version(meta):
            raise errors.INVALID_CLIENT_API_VERSION()
        if not self._raft.leader and requires_leader(meta):
            raise errors.NO_LEADER()

    def keep(self, call: int, end: End, meta: Meta | None = None) -> None:
        """Call `end` after a long time without a leader, unless `forget` is called first."""
        self._streams[call] = (end, meta)

    def admission(self) -> Admit | None:
        """Return the check that unary calls must pass now. It is nearly always None."""
        if self._raft.is_learner and self._limits_learner:
            return self._admit_to_learner
        return self._admit_without_leader if not self._raft.leader else None

    def _admit_to_learner(self, method: str, payload: bytes, meta: Meta) -> None:
        if method == STATUS:
            return
        if method != RANGE or not _is_serializable(payload):
            raise errors.NOT_SUPPORTED_FOR_LEARNER
        if not self._raft.leader:
            self._admit_without_leader(method, payload, meta)

    def _admit_without_leader(self, method: str, payload: bytes, meta: Meta) -> None:
        if requires_leader(meta):
            raise errors.NO_LEADER

    def forget(self, call: int) -> None:
        """The stream is gone."""
        self._streams.pop(call, None)

    def check(self) -> None:
        """End the kept streams if the leader has been missing too long. Call every election timeout."""
        if self._raft.leader:
            self._leaderless = 0
            return
        self._leaderless += 1
        if self._leaderless >= LEADERLESS_CHECKS:
            self.end_streams()

    def end_streams(self, spares: Callable[[int, Meta], bool] = lambda call, meta: False) -> None:
        """End the kept streams with NO_LEADER, except for those for which `spares` is true."""
        calls = [call for call, (_, meta) in self._streams.items() if meta is None or not spares(call, meta)]
        for end, _ in [self._streams.pop(call) for call in calls]:
            end(errors.NO_LEADER())
