"""Sends the clients of a stranded member to their other endpoints. Rules that hold here:

* Only a call that has had no effect is turned away: one that no handler has seen, a read, a renewal, or a
  write that is still in the queue of proposals. Its client will send it again.
* Only clients that are known to do so are turned away. All others get etcd's answers. So does a
  RangeStream, which Go's client never repeats.
* Each refusal is delayed, so that a client's limited attempts last as long as the call would have waited.
* A call that keeps coming back has no other member to go to. It is let in, and fares as in etcd.
* A member with a hung log still forwards requests about leases, because that needs no disk. It
  keeps the streams of etcd's gRPC proxy, and of ours before 0.4.0, which would stop renewing.
* A call that it could serve is turned away too if its token is newer than all that the member has applied.
  Go's client gets a new token for each stream.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Final

from google.protobuf.message import DecodeError

from pyetcd._native import Meta
from pyetcd.api.dispatch import Divert, Outbox
from pyetcd.api.interceptors._returning_calls import ReturningCalls
from pyetcd.api.interceptors.leadership import RANGE, SNAPSHOT, VERSION, Leadership, requires_leader
from pyetcd.api.rpcs import STREAMS
from pyetcd.api.services.health import Health
from pyetcd.api.services.keep_alive import KeepAlive
from pyetcd.member._stranding import Cause
from pyetcd.member.member import Member
from pyetcd.mvcc.checks import is_serializable
from pyetcd.proto import errors
from pyetcd.proto.errors import UNAVAILABLE, EtcdError
from pyetcd.proto.retries import ATTEMPTS_MAX, TURNED_AWAY
from pyetcd.proto.rpc_pb2 import MemberListRequest, RangeRequest, TxnRequest

# A client that deals its calls out to three members meets this one so often in a row once in a million calls.
PATIENCE_ATTEMPTS: Final = 14
ROUND_FACTOR: Final = 7 / 3  # an attempt may take so many delays, with the client's pause and the network
KEEP_ALIVE: Final = "/etcdserverpb.Lease/LeaseKeepAlive"
FORWARDED: Final = (KEEP_ALIVE, "/etcdserverpb.Lease/LeaseTimeToLive")
REOPENED: Final = (KEEP_ALIVE, "/etcdserverpb.Watch/Watch")  # the streams that clients open again
MAINTENANCE: Final = "/etcdserverpb.Maintenance/"
OF_THE_CLUSTER: Final = (MAINTENANCE + "Alarm", MAINTENANCE + "Downgrade")
OWN_AGENT: Final = "grpc-pyetcd/"
OWN_AGENTS_THAT_STAY: Final = (OWN_AGENT + "0.1.", OWN_AGENT + "0.2.", OWN_AGENT + "0.3.")


def moves_on(call: int, meta: Meta) -> bool:
    """Return whether the caller repeats a call that is turned away. Those of the JSON gateway do not."""
    return call >= 0 and _is_known_client(meta)


def _is_known_client(meta: Meta) -> bool:
    """Return whether the caller is etcd's Go client, or a release of ours that knows TURNED_AWAY."""
    if meta.header(VERSION) is None:  # a bare gRPC stub, or etcd's gRPC proxy, which repeats nothing
        return False
    agent = meta.header("user-agent") or ""
    return "grpc-go/" in agent or (agent.startswith(OWN_AGENT) and not agent.startswith(OWN_AGENTS_THAT_STAY))


def _is_ours(meta: Meta) -> bool:
    return (meta.header("user-agent") or "").startswith(OWN_AGENT)


def _may_stop_renewals(meta: Meta) -> bool:
    """Return whether the caller may be a gRPC proxy that refuses renewals once its watch meets NO_LEADER."""
    agent = meta.header("user-agent") or ""
    return agent.startswith(OWN_AGENTS_THAT_STAY) or (meta.header(VERSION) is None and "grpc-go/" in agent)


def _knows_no_leader(meta: Meta) -> bool:
    """Return whether the caller is our typed client, which also moves on after the clearer NO_LEADER."""
    return requires_leader(meta) and _is_ours(meta)


def _can_go_elsewhere(method: str) -> bool:
    """Return whether a client would repeat such a call, and another member could answer it."""
    if method in STREAMS:
        return method in REOPENED
    return method in OF_THE_CLUSTER or not method.startswith((MAINTENANCE, "/grpc.health."))


def _is_single_renewal(method: str, meta: Meta) -> bool:
    return method == KEEP_ALIVE and meta.timeout_seconds is not None


def _ends_without_leader(method: str, meta: Meta) -> bool:
    """Return whether a call is a stream that requires a leader. A single renewal counts as a unary call."""
    return method in STREAMS and requires_leader(meta) and not _is_single_renewal(method, meta)


def _is_served(method: str, payload: bytes, cause: Cause | None) -> bool:
    """Return whether a member that is stranded for `cause` handles this call as usual."""
    if method in FORWARDED:
        return cause is Cause.HUNG_LOG
    try:
        if method == RANGE:
            return RangeRequest.FromString(payload).serializable
        if method == "/etcdserverpb.KV/Txn":
            return is_serializable(TxnRequest.FromString(payload))
        if method == "/etcdserverpb.Cluster/MemberList":
            return not MemberListRequest.FromString(payload).linearizable
    except DecodeError:
        return True  # the handler reports the error
    return method in STREAMS or method == "/etcdserverpb.Lease/LeaseLeases"


class TurningAway:
    """Acts on `member.stranding` at the client port."""

    def __init__(
        self,
        member: Member,
        outbox: Outbox,
        leadership: Leadership,
        health: Health,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        timeout_seconds = member.config.request_timeout_seconds
        self._member = member
        self._outbox = outbox
        self._leadership = leadership
        self._health = health
        self._loop = loop
        self._delay_seconds = timeout_seconds / ATTEMPTS_MAX
        self._returning = ReturningCalls(PATIENCE_ATTEMPTS * self._delay_seconds, timeout_seconds)
        self._delayed: deque[int] = deque()  # the calls to refuse, each of which has a timer
        self._cause: Cause | None = None  # the last one that was acted on

    def diverting(self) -> Divert | None:
        """Return the check that new calls must pass now. It is nearly always None."""
        return None if self._member.stranding.cause is None else self._divert

    def tick(self) -> None:
        """Turn away what already waits, if the member has just become stranded."""
        cause = self._member.stranding.cause
        if cause is self._cause:
            return
        self._cause = cause
        self._health.set_stranded("" if cause is None else f"this member is stranded: {cause.value}")
        if cause is None:
            self._returning.clear()
            return
        self._member.refuse_waiting(moves_on, EtcdError(UNAVAILABLE, TURNED_AWAY))
        self._member.token_waits.refuse(_is_known_client, EtcdError(UNAVAILABLE, TURNED_AWAY))
        renewing = {call: each for call, each in self._outbox.streams.items() if isinstance(each, KeepAlive)}
        if cause is Cause.HUNG_LOG:
            self._leadership.end_streams(lambda call, meta: call in renewing or _may_stop_renewals(meta))
            return
        for call, stream in renewing.items():
            # A Go program may drive a lasting stream itself, and would not open it again.
            is_reopened = _is_ours(stream.meta) or _is_single_renewal(KEEP_ALIVE, stream.meta)
            if is_reopened and moves_on(call, stream.meta):
                stream.end(EtcdError(UNAVAILABLE, TURNED_AWAY))
        self._leadership.end_streams()

    def close(self) -> None:
        """Send the delayed refusals now, because a closed connection would leave their outcome unknown."""
        while self._delayed:
            self._refuse_next()

    def _divert(self, call: int, method: str, payload: bytes, meta: Meta) -> bool:
        cause = self._member.stranding.cause
        is_spared = cause is Cause.HUNG_LOG and (method in (KEEP_ALIVE, SNAPSHOT) or _may_stop_renewals(meta))
        if _ends_without_leader(method, meta) and not is_spared:
            raise errors.NO_LEADER
        if not moves_on(call, meta) or not _can_go_elsewhere(method):
            return False
        if cause is Cause.NO_LEADER and _knows_no_leader(meta):
            raise errors.NO_LEADER
        knows_token = self._member.identity.awaited_index(meta) <= self._member.applied_index
        if knows_token and _is_served(method, payload, cause):
            return False
        is_too_late = meta.timeout_seconds is not None and meta.timeout_seconds < 2 * self._delay_seconds
        round_seconds = ROUND_FACTOR * max(len(self._member.cluster.members), 3) * self._delay_seconds
        if is_too_late or self._returning.insists(method, payload, meta, self._loop.time(), round_seconds):
            return False
        self._delayed.append(call)
        self._loop.call_later(self._delay_seconds, self._refuse_next)
        return True

    def _refuse_next(self) -> None:
        if self._delayed:
            self._outbox.finish(self._delayed.popleft(), UNAVAILABLE, TURNED_AWAY)
