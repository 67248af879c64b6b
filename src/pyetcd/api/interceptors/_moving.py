"""Moves the waiting calls, the streams and the connections of a stranded member to other members.

A client with several endpoints only needs its call to end. A client with one address also needs a new
connection, for which the balancer chooses again. The balancer may choose this member until it has noticed the
fault, so the member repeats all this at growing intervals. Rules that hold here:

* A stream is ended only if its client is known to open it again, without a gap or a repeated event.
* Go's client logs in for each new stream, and gives a watch up if that fails. So a watch with a token stays
  unless a quorum is known to live, or the watch requires a leader, and would end anyway.
* A wait for a lock always moves. The waiter's renewals do, so its place would block all later waiters.
* Without a quorum, a balancer may take no new connection at all. So unless a quorum is known to live, only a
  client that this member cannot serve is asked to reconnect. If the peers' processes are gone, all
  connections stay, and streams are ended only once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from pyetcd._native import Meta, Server
from pyetcd.api.leadership import requires_leader
from pyetcd.api.services.health import Health
from pyetcd.api.services.keep_alive import KeepAlive
from pyetcd.api.services.watch import Watch, WatchCall
from pyetcd.member._stranding import Cause
from pyetcd.member.client_requests import _clients as clients
from pyetcd.member.member import Member
from pyetcd.mvcc.watch.group import WatchStream
from pyetcd.proto.errors import UNAVAILABLE, EtcdError
from pyetcd.proto.retries import TURNED_AWAY

INTERVAL_SECONDS_MIN: Final = 1.5  # longer than a returning call needs to be let in
INTERVAL_SHARE: Final = 1 / 8  # of the time for which the member has been stranded
# A watch that requires a leader must soon end, so at first its client gets a few connections in a row.
HURRY_SECONDS: Final = 0.7
HURRIED_INTERVAL_SECONDS: Final = 0.15
PROXYS_KEY: Final = b"__lostleader"


def _is_of_etcds_proxy(meta: Meta, stream: WatchStream) -> bool:
    """Return whether a stream looks like one of etcd's gRPC proxy, whose headers are those of a bare stub."""
    return (
        clients.is_written_in_go(meta)
        and bool(stream.watchers)
        and all(
            each.shape.key == PROXYS_KEY or (each.shape.prev_kv and each in stream.progress)
            for each in stream.watchers.values()
        )
    )


class Moving:
    """Acts on `member.stranding` at each tick. `renewals` returns the open keep-alive streams."""

    def __init__(
        self,
        member: Member,
        wire: Server,
        health: Health,
        watches: Watch,
        renewals: Callable[[], list[KeepAlive]],
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self._member = member
        self._wire = wire
        self._health = health
        self._watches = watches
        self._renewals = renewals
        self._loop = loop
        self._stranding = member.stranding
        self._cause: Cause | None = None  # the last one that was reported
        self._is_moving = False
        self._stranded_at = 0.0
        self._moved_at = 0.0

    def tick(self) -> None:
        cause = self._stranding.cause
        if cause is not self._cause:
            self._cause = cause
            self._health.set_stranded("" if cause is None else f"this member is stranded: {cause.value}")
        was_moving, self._is_moving = self._is_moving, self._stranding.sends_clients_on
        if not self._is_moving:
            return
        if not was_moving:
            self._begin()
        elif self._loop.time() >= self._moved_at + self._interval_seconds() and self._others_may_live():
            self._move_streams()

    def ask_to_reconnect(self, call: int, meta: Meta) -> None:
        """Ask the client of a call that this member cannot serve for a new connection, but not too often."""
        if call < 0 or not self._others_may_live():
            return
        is_hurried = self._loop.time() < self._stranded_at + HURRY_SECONDS and requires_leader(meta)
        self._wire.ask_to_reconnect(
            call, HURRIED_INTERVAL_SECONDS if is_hurried else self._interval_seconds()
        )

    def _others_may_live(self) -> bool:
        return not self._stranding.is_refused_by_all

    def _interval_seconds(self) -> float:
        return max(INTERVAL_SECONDS_MIN, INTERVAL_SHARE * (self._moved_at - self._stranded_at))

    def _begin(self) -> None:
        self._stranded_at = self._loop.time()
        if self._stranding.sees_others_go_on:
            self._wire.ask_all_to_reconnect()
        self._member.refuse_waiting(self._send_on, clients.turned_away())
        self._member.token_waits.refuse(clients.knows_turned_away, clients.turned_away())
        self._move_streams()

    def _send_on(self, call: int, meta: Meta) -> bool:
        """Ask the client of a waiting call to reconnect. Return whether it repeats a call that is refused."""
        self.ask_to_reconnect(call, meta)
        return clients.moves_on(call, meta)

    def _move_streams(self) -> None:
        """End the watch streams, and the keep-alive streams whose renewal waits."""
        self._moved_at = self._loop.time()
        for renewal in self._renewals():
            meta = renewal.meta
            # A Go program may drive a lasting stream itself, and would not open it again.
            is_reopened = clients.is_ours(meta) or requires_leader(meta) or meta.timeout_seconds is not None
            if renewal.is_waiting and is_reopened and clients.moves_on(renewal.call, meta):
                self.ask_to_reconnect(renewal.call, meta)
                renewal.end(clients.turned_away())
        for watch in self._watches.open_streams():
            if self._is_resumed(watch) and self._watches.confirm_progress(watch):
                self.ask_to_reconnect(watch.watchers.call, watch.meta)
                self._watches.end(watch.watchers.call, UNAVAILABLE, TURNED_AWAY)

    def _is_resumed(self, watch: WatchCall) -> bool:
        """Return whether the client of a watch stream would open it again, and be let in."""
        meta, stream = watch.meta, watch.watchers
        moves_on = clients.moves_on(stream.call, meta)
        if not moves_on and not (stream.call >= 0 and _is_of_etcds_proxy(meta, stream)):
            return False
        if not meta.token or (requires_leader(meta) and not self._member.leader):
            return True
        logs_in = moves_on and clients.is_written_in_go(meta)
        if logs_in and self._others_may_live() and self._waits_for_a_lock(stream):
            return True
        return self._stranding.sees_others_go_on and (logs_in or self._has_valid_token(meta))

    def _waits_for_a_lock(self, stream: WatchStream) -> bool:
        """Return whether a watcher watches one place in a queue, which is a key named after its lease."""
        lessor = self._member.state.lessor
        keys = [each.shape.key for each in stream.watchers.values() if each.shape.end is None]
        return any((lease := lessor.lease_of(key)) and key.endswith(b"/%x" % lease) for key in keys)

    def _has_valid_token(self, meta: Meta) -> bool:
        try:
            self._member.identity.caller(meta)
        except EtcdError:
            return False
        return True
