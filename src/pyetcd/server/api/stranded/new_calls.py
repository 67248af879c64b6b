"""Applies the table to the calls that arrive at a stranded member.

Each is turned away with a delay, so that a client's limited attempts last as long as the call would have
waited. One that keeps coming back has no other member to go to. It is let in, and fares as in etcd.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from google.protobuf.message import DecodeError

from pyetcd._native import Meta
from pyetcd.member.client_requests.clients import REPEATING, Client, classify, turned_away
from pyetcd.member.member import Member
from pyetcd.proto import errors
from pyetcd.proto.retries import ATTEMPTS_MAX
from pyetcd.proto.rpc_pb2 import MemberListRequest, RangeRequest, TxnRequest
from pyetcd.server.api.admission import RANGE, requires_leader
from pyetcd.server.api.rpcs import STREAMS
from pyetcd.server.api.stranded.open_calls import OpenCalls
from pyetcd.server.api.stranded.returning import ReturningCalls
from pyetcd.server.api.stranded.table import Action, Call
from pyetcd.server.api.stream_interceptor import StreamInterceptor
from pyetcd.server.port.dispatch import Divert, OpenStream, Outbox, Stream
from pyetcd.store.mvcc.checks import is_serializable

ROUND_FACTOR: Final = 7 / 3  # an attempt may take so many delays, with the client's pause and the network
OWN_WATCH_PAUSE_SECONDS: Final = 1.0  # the longest of our client and our proxy, before they reopen a stream
WATCH: Final = "/etcdserverpb.Watch/Watch"
KEEP_ALIVE: Final = "/etcdserverpb.Lease/LeaseKeepAlive"
KINDS: Final = dict.fromkeys(STREAMS, Call.LOCAL) | {
    RANGE: Call.READ,
    "/etcdserverpb.KV/RangeStream": Call.STREAMED_READ,
    KEEP_ALIVE: Call.RENEWALS,
    WATCH: Call.WATCH,
    "/etcdserverpb.Maintenance/Alarm": Call.REQUEST,
    "/etcdserverpb.Maintenance/Downgrade": Call.REQUEST,
}


class NewCalls:
    def __init__(self, member: Member, outbox: Outbox, open_calls: OpenCalls) -> None:
        self._member = member
        self._outbox = outbox
        self._open_calls = open_calls
        self._delay_seconds = member.config.request_timeout_seconds / ATTEMPTS_MAX
        self._returning = ReturningCalls(member.config.request_timeout_seconds)
        self._delayed: deque[int] = deque()  # the calls to turn away, each of which has a timer

    def diverting(self) -> Divert | None:
        """Return the check that new calls must pass now. It is nearly always None."""
        return self._divert if self._member.stranding.sends_clients_on else None

    def streams(self, openers: Mapping[str, OpenStream]) -> dict[str, OpenStream]:
        """Check a watch stream at its first request, which tells a returning stream from a new one."""

        def open_watch(call: int, meta: Meta) -> Stream:
            stream = openers[WATCH](call, meta)
            if self._member.stranding.sends_clients_on and classify(meta, call) in REPEATING:
                return _UncheckedStream(stream, partial(self._turn_away, call, Call.WATCH, WATCH, meta))
            return stream

        return {**openers, WATCH: open_watch}

    def tick(self) -> None:
        if not self._member.stranding.sends_clients_on:
            self._returning.by_identity.clear()

    def close(self) -> None:
        """Send the delayed answers now, because a closed connection would leave their outcome unknown."""
        while self._delayed:
            self._answer_next()

    def _divert(self, call: int, method: str, payload: bytes, meta: Meta) -> bool:
        is_about_member = method.startswith(("/etcdserverpb.Maintenance/", "/grpc.health."))
        kind = KINDS.get(method, Call.LOCAL if is_about_member else Call.REQUEST)
        knows_token = self._member.identity.awaited_index(meta) <= self._member.applied_index
        if knows_token and self._can_serve(method, payload, meta):
            kind = Call.LOCAL
        return self._turn_away(call, kind, method, meta, payload)

    def _can_serve(self, method: str, payload: bytes, meta: Meta) -> bool:
        if method == WATCH:  # until its first request
            return self._member.stranding.sees_others_go_on or not requires_leader(meta)
        if method == KEEP_ALIVE:  # it has a connection of its own to the leader, which may still work
            return self._member.stranding.sees_others_go_on
        if method == "/etcdserverpb.Lease/LeaseTimeToLive":
            return self._member.stranding.reaches_leader
        try:
            if method == RANGE:
                return RangeRequest.FromString(payload).serializable
            if method == "/etcdserverpb.KV/Txn":
                return is_serializable(TxnRequest.FromString(payload))
            if method == "/etcdserverpb.Cluster/MemberList":
                return not MemberListRequest.FromString(payload).linearizable
        except DecodeError:
            return True  # the handler reports the error
        return method == "/etcdserverpb.Lease/LeaseLeases"

    def _turn_away(self, call: int, kind: Call, method: str, meta: Meta, payload: bytes) -> bool:
        """Take a call over if it moves, or return False to let it in. Raises NO_LEADER if it is refused."""
        client = classify(meta, call)
        action = self._open_calls.action_for(client, kind, meta)
        if action is not Action.SERVE:
            self._open_calls.ask_to_reconnect(call, meta)
        if action is Action.REFUSE and not self._member.leader:
            raise errors.NO_LEADER
        if action is not Action.MOVE or self._is_too_late_to_move(meta):
            return False
        loop = asyncio.get_running_loop()
        now = loop.time()
        attempts = self._returning.attempts_of(method, payload, meta, now)
        if attempts.admit(client, now, self._round_seconds(client, kind)):
            return False
        self._delayed.append(call)
        loop.call_later(self._delay_seconds, self._answer_next)
        return True

    def _is_too_late_to_move(self, meta: Meta) -> bool:
        return meta.timeout_seconds is not None and meta.timeout_seconds < 2 * self._delay_seconds

    def _round_seconds(self, client: Client, kind: Call) -> float:
        """Return the time within which a call that is turned away has tried all members."""
        seconds = ROUND_FACTOR * max(len(self._member.cluster.members), 3) * self._delay_seconds
        return seconds + OWN_WATCH_PAUSE_SECONDS if kind is Call.WATCH and client is Client.OURS else seconds

    def _answer_next(self) -> None:
        if self._delayed:
            self._outbox.fail(self._delayed.popleft(), turned_away())


class _UncheckedStream(StreamInterceptor):
    """Closes the stream at its first request, if `turn_away` takes the call over then."""

    def __init__(self, stream: Stream, turn_away: Callable[[bytes], bool]) -> None:
        super().__init__(stream)
        self._turn_away = turn_away
        self._is_turned_away: bool | None = None

    def on_message(self, payload: bytes) -> None:
        if self._is_turned_away is None:
            self._is_turned_away = self._turn_away(payload)
        if self._is_turned_away:
            self.stream.on_cancel()
        else:
            self.stream.on_message(payload)
