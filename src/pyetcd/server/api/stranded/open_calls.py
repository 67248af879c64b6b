"""Applies the table to the calls that a member already has when it is stranded.

A client with one address also needs a new connection, for which its balancer chooses again. That may choose
this member until it has noticed the fault, so streams are moved again at growing intervals.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final

from pyetcd._native import Meta, Server
from pyetcd.member.client_requests.clients import REPEATING, Client, classify, turned_away
from pyetcd.member.member import Member
from pyetcd.proto import errors
from pyetcd.proto.retries import TURNED_AWAY, credentials_are_stale
from pyetcd.server.api.admission import requires_leader
from pyetcd.server.api.services.lease import Leases
from pyetcd.server.api.services.watch import Watch, WatchCall
from pyetcd.server.api.stranded.table import Action, Call, Quorum, decide, may_ask_to_reconnect
from pyetcd.store.auth.caller import NOBODY
from pyetcd.store.mvcc.watch.group import WatchStream

INTERVAL_SECONDS_MIN: Final = 1.5  # longer than a returning call needs to be let in
INTERVAL_SHARE: Final = 1 / 8  # of the time for which the member has been stranded
PROXYS_KEY: Final = b"__lostleader"


@dataclass
class OpenCalls:
    member: Member
    wire: Server
    watches: Watch
    leases: Leases
    lock_callers: Callable[[], Iterable[int]]  # the connections with a call of Lock or Campaign
    # Connections whose wait for a lock must stay. If their renewals moved, its place would block all others.
    _tied: set[int] = field(default_factory=set)
    _stranded_at: float | None = None
    _moved_at: float = 0.0
    _interval_seconds: float = INTERVAL_SECONDS_MIN

    def tick(self, now: float) -> None:
        if not self.member.stranding.sends_clients_on:
            self._stranded_at = None
        elif self._stranded_at is None:
            self._stranded_at = now
            self._move_watches(now, 0.0)
            self._move_renewals()
            self.member.refuse_waiting(self._moves_request, turned_away())
            self.member.token_waits.refuse(lambda meta: classify(meta) in REPEATING, turned_away())
        elif now >= self._moved_at + self._interval_seconds and self._quorum() is not Quorum.REFUSES:
            self._move_watches(now, now - self._stranded_at)
            if self._quorum() is Quorum.LIVES:  # otherwise a new renewal is checked when it arrives
                self._move_renewals()

    def action_for(self, client: Client, kind: Call, meta: Meta) -> Action:
        if kind is Call.RENEWALS and meta.connection in self._tied:
            return Action.HOLD
        if kind is Call.RENEWALS and meta.timeout_seconds is not None:
            kind = Call.REQUEST
        return decide(client, kind, requires_leader(meta), self._quorum())

    def ask_to_reconnect(self, call: int, meta: Meta) -> None:
        """Ask the client of a call that this member cannot serve for a new connection, but not too often."""
        if may_ask_to_reconnect(classify(meta, call), self._quorum()) and meta.connection not in self._tied:
            self.wire.ask_to_reconnect(call, self._interval_seconds)

    def _quorum(self) -> Quorum:
        if self.member.stranding.sees_others_go_on:
            return Quorum.LIVES
        return Quorum.REFUSES if self.member.stranding.is_refused_by_all else Quorum.SILENT

    def _moves_request(self, call: int, meta: Meta) -> bool:
        self.ask_to_reconnect(call, meta)
        return self.action_for(classify(meta, call), Call.REQUEST, meta) is not Action.HOLD

    def _move_watches(self, now: float, stranded_seconds: float) -> None:
        """End the streams that move. `LeaderAdmission` ends a watch that is refused, when etcd would."""
        self._moved_at = now
        self._interval_seconds = max(INTERVAL_SECONDS_MIN, INTERVAL_SHARE * stranded_seconds)
        actions = {watch: self._prepare(watch) for watch in self.watches.open_streams()}
        held = (watch.watchers for watch, action in actions.items() if action is Action.HOLD)
        self._tied = {*self.lock_callers(), *(each.connection for each in held if self._leased_keys(each))}
        for watch, action in actions.items():
            if action is Action.MOVE:
                self.ask_to_reconnect(watch.watchers.call, watch.meta)
                self.watches.end(watch.watchers.call, errors.UNAVAILABLE, TURNED_AWAY)

    def _move_renewals(self) -> None:
        for renewal in (each for each in self.leases.open_streams() if each.is_waiting):
            self.ask_to_reconnect(renewal.call, renewal.meta)
            action = self.action_for(classify(renewal.meta, renewal.call), Call.RENEWALS, renewal.meta)
            if action is not Action.HOLD:
                renewal.end(turned_away() if action is Action.MOVE else errors.NO_LEADER())

    def _prepare(self, watch: WatchCall) -> Action:
        """Return the action for a watch stream. It moves only if each watcher would be resumed exactly."""
        client = classify(watch.meta, watch.watchers.call)
        if client is Client.GO_STUB and _is_of_a_proxy(watch.watchers):
            client = Client.GO_PROXY
        action = self.action_for(client, self._kind_of(watch), watch.meta)
        if action is not Action.MOVE:
            return action
        moves = self._is_permitted(watch, client) and self.watches.confirm_progress(
            watch, client is Client.OURS
        )
        return Action.MOVE if moves else Action.HOLD

    def _kind_of(self, watch: WatchCall) -> Call:
        if not watch.meta.token:
            return Call.WATCH
        is_wait = any(key.endswith(b"/%x" % lease) for key, lease in self._leased_keys(watch.watchers))
        return Call.TOKEN_LOCK_WAIT if is_wait else Call.TOKEN_WATCH

    def _is_permitted(self, watch: WatchCall, client: Client) -> bool:
        """Return whether its watchers could be created again. Their token may have expired since."""
        try:
            caller = self.member.identity.caller(watch.meta) or NOBODY
            for key, end, *_ in (each.shape for each in watch.watchers.watchers.values()):
                self.member.auth.check_read(caller, key, b"" if end is None else end or b"\0")
        except errors.EtcdError as error:
            return client is Client.GO and credentials_are_stale(error.message)  # it logs in again
        return True

    def _leased_keys(self, stream: WatchStream) -> list[tuple[bytes, int]]:
        """Return the single watched keys that have a lease, as a place in a lock's queue does."""
        keys = [each.shape.key for each in stream.watchers.values() if each.shape.end is None]
        return [(key, lease) for key in keys if (lease := self.member.state.lessor.lease_of(key))]


def _is_of_a_proxy(stream: WatchStream) -> bool:
    return bool(stream.watchers) and all(
        each.shape.key == PROXYS_KEY or (each.shape.prev_kv and each in stream.progress)
        for each in stream.watchers.values()
    )
