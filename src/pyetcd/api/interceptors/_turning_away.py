"""Sends the new calls of a stranded member to other members. `_moving.py` does so for what is already here.

Rules that hold here:

* Only a call that has had no effect is turned away. Its client will send it again.
* Only clients that are known to do so are turned away. All others get etcd's answers.
* Each refusal is delayed, so that a client's limited attempts last as long as the call would have waited.
* A call that keeps coming back has no other member to go to. It is let in, and fares as in etcd.
* A call that the member could serve is turned away too if its token is newer than all that the member has
  applied. Go's client gets a new token for each stream.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from google.protobuf.message import DecodeError

from pyetcd._native import Meta
from pyetcd.api.dispatch import Divert, OpenStream, Outbox, Stream
from pyetcd.api.interceptors._returning_calls import ReturningCalls, identify
from pyetcd.api.leadership import RANGE, requires_leader
from pyetcd.api.rpcs import STREAMS
from pyetcd.member._stranding import Cause
from pyetcd.member.client_requests._clients import is_ours, moves_on, repeats_reads, turned_away
from pyetcd.member.member import Member
from pyetcd.mvcc.checks import is_serializable
from pyetcd.proto import errors
from pyetcd.proto.retries import ATTEMPTS_MAX
from pyetcd.proto.rpc_pb2 import MemberListRequest, RangeRequest, TxnRequest

# A client that deals its calls out to three members meets this one so often in a row once in a million calls.
PATIENCE_ATTEMPTS: Final = 14
ROUND_FACTOR: Final = 7 / 3  # an attempt may take so many delays, with the client's pause and the network
READER_PAUSE_SECONDS: Final = 1.5  # jetcd pauses for 0.5 s before its second attempt, and 1 s before its last
OWN_WATCH_PAUSE_SECONDS: Final = 1.0  # the longest of our client and our proxy, before they reopen a stream
WATCH: Final = "/etcdserverpb.Watch/Watch"
KEEP_ALIVE: Final = "/etcdserverpb.Lease/LeaseKeepAlive"
RANGE_STREAM: Final = "/etcdserverpb.KV/RangeStream"
MAINTENANCE: Final = "/etcdserverpb.Maintenance/"
OF_THE_CLUSTER: Final = (MAINTENANCE + "Alarm", MAINTENANCE + "Downgrade")


def _is_about_this_member(method: str) -> bool:
    return method.startswith((MAINTENANCE, "/grpc.health.")) and method not in OF_THE_CLUSTER


def _is_serializable(method: str, payload: bytes) -> bool:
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


def _fails_over_on_no_leader(method: str, meta: Meta) -> bool:
    """Return whether the caller also repeats this call after etcd's own refusal, which needs no delay."""
    is_lasting_renewal = method == KEEP_ALIVE and meta.timeout_seconds is None
    return method == RANGE or is_lasting_renewal or (is_ours(meta) and method != WATCH)


def _is_repeated(call: int, method: str, meta: Meta) -> bool:
    """Return whether the caller sends this call again until it is let in."""
    if method == RANGE_STREAM:  # only our etcdctl, which asks for a leader if it has other endpoints
        return moves_on(call, meta) and is_ours(meta) and requires_leader(meta)
    return moves_on(call, meta) and (method not in STREAMS or method in (WATCH, KEEP_ALIVE))


class TurningAway:
    """Checks new calls while `member.stranding` sends clients on. `ask_to_reconnect` is `Moving`'s."""

    def __init__(
        self,
        member: Member,
        outbox: Outbox,
        ask_to_reconnect: Callable[[int, Meta], None],
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self._member = member
        self._stranding = member.stranding
        self._outbox = outbox
        self._ask_to_reconnect = ask_to_reconnect
        self._loop = loop
        self._timeout_seconds = member.config.request_timeout_seconds
        self._delay_seconds = self._timeout_seconds / ATTEMPTS_MAX
        self._returning = ReturningCalls()
        self._delayed: deque[int] = deque()  # the calls to refuse, each of which has a timer

    def diverting(self) -> Divert | None:
        """Return the check that new calls must pass now. It is nearly always None."""
        return self._divert if self._stranding.sends_clients_on else None

    def streams(self, openers: Mapping[str, OpenStream]) -> dict[str, OpenStream]:
        """Check a watch stream at its first request, which tells a returning stream from a new one."""

        def open_watch(call: int, meta: Meta) -> Stream:
            if not self._stranding.sends_clients_on or not moves_on(call, meta):
                return openers[WATCH](call, meta)
            turns_away = partial(self._turn_away, call, WATCH, meta)
            return _UncheckedStream(partial(openers[WATCH], call, meta), turns_away)

        return {**openers, WATCH: open_watch}

    def tick(self) -> None:
        if not self._stranding.sends_clients_on:
            self._returning.clear()

    def close(self) -> None:
        """Send the delayed refusals now, because a closed connection would leave their outcome unknown."""
        while self._delayed:
            self._refuse_next()

    def _divert(self, call: int, method: str, payload: bytes, meta: Meta) -> bool:
        if _is_about_this_member(method):
            return False
        knows_token = self._member.identity.awaited_index(meta) <= self._member.applied_index
        if knows_token and self._is_served(method, payload):
            return False
        return self._turn_away(call, method, meta, payload)

    def _is_served(self, method: str, payload: bytes) -> bool:
        """Return whether the member handles this call as usual. Requests about leases need no disk."""
        if method == KEEP_ALIVE:  # it has a connection of its own to the leader, which may still work
            return self._stranding.cause is not Cause.NO_LEADER
        if method == "/etcdserverpb.Lease/LeaseTimeToLive":
            return self._stranding.reaches_leader
        if method in STREAMS:
            return method != RANGE_STREAM
        return _is_serializable(method, payload)

    def _turn_away(self, call: int, method: str, meta: Meta, payload: bytes) -> bool:
        """Refuse a call that the member cannot serve, or return False to let it in."""
        self._ask_to_reconnect(call, meta)
        if not self._member.leader and requires_leader(meta) and _fails_over_on_no_leader(method, meta):
            raise errors.NO_LEADER
        is_too_late = meta.timeout_seconds is not None and meta.timeout_seconds < 2 * self._delay_seconds
        if is_too_late or not self._goes_elsewhere(call, method, payload, meta):
            return False
        self._delayed.append(call)
        self._loop.call_later(self._delay_seconds, self._refuse_next)
        return True

    def _goes_elsewhere(self, call: int, method: str, payload: bytes, meta: Meta) -> bool:
        """Return whether a refusal is likely to bring the call to another member."""
        now, returning = self._loop.time(), self._returning
        identity = identify(method, payload, meta, now)
        if _is_repeated(call, method, meta):
            pause_seconds = ROUND_FACTOR * max(len(self._member.cluster.members), 3) * self._delay_seconds
            if method == WATCH and is_ours(meta):
                pause_seconds += OWN_WATCH_PAUSE_SECONDS
            retrying_seconds = returning.retrying_seconds(identity, meta.connection, now, pause_seconds)
            is_stuck = retrying_seconds >= PATIENCE_ATTEMPTS * self._delay_seconds
            if not is_stuck and not returning.take_expectation(identity, now):
                return True
        elif method == RANGE and repeats_reads(call, meta):  # it has few attempts, so it loses only one
            pause_seconds = READER_PAUSE_SECONDS
            if not returning.is_expected(identity, now):
                returning.expect(identity, now, pause_seconds)
                return True
        else:
            return False
        returning.expect(identity, now + self._timeout_seconds, pause_seconds)  # once it has timed out here
        return False

    def _refuse_next(self) -> None:
        if self._delayed:
            self._outbox.fail(self._delayed.popleft(), turned_away())


class _UncheckedStream:
    """Opens the real stream at the first request, unless `turns_away` takes the call over then."""

    def __init__(self, open_stream: Callable[[], Stream], turns_away: Callable[[bytes], bool]) -> None:
        self._open_stream = open_stream
        self._turns_away = turns_away
        self._is_checked = False
        self._stream: Stream | None = None

    def on_message(self, payload: bytes) -> None:
        if not self._is_checked:
            self._is_checked = True
            if not self._turns_away(payload):
                self._stream = self._open_stream()
        if self._stream is not None:
            self._stream.on_message(payload)

    def on_half_close(self) -> None:
        if self._stream is not None:
            self._stream.on_half_close()

    def on_cancel(self) -> None:
        if self._stream is not None:
            self._stream.on_cancel()

    def on_writable(self) -> None:
        if self._stream is not None:
            self._stream.on_writable()
