"""The way of a write into the log: admit it, register its waiter, queue it, and withdraw it if its client
leaves or its time runs out.

The queue goes to raft at the end of the turn (`member.turn`). The answer comes from `member.applying.apply`.

The wire makes heavy connections wait, so the queue rarely fills. If it does, senders with a backlog are
refused. A write does not time out in a queue that moves.

A member that has lost contact with its leader or its quorum *holds* the writes of clients that can go
elsewhere. They do not enter the queue, so they can still be turned away.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Collection, Set
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple, Protocol

from google.protobuf.message import DecodeError

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.base.containers.fair_queue import LIGHT_BYTES, SMALL_BYTES, sender_of
from pyetcd.base.gotext import decimal_size
from pyetcd.base.quorum import quorum_of
from pyetcd.base.runtime.outcome import Outcome
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.applying.quota import Quota
from pyetcd.member.applying.state import ReplicatedState
from pyetcd.member.client_requests.callers import Callers
from pyetcd.member.client_requests.clients import REPEATING, classify, turned_away
from pyetcd.member.client_requests.outdated_writes import OutdatedWrites
from pyetcd.member.client_requests.rights import APPLIED_FOR_ANYONE, Rights
from pyetcd.member.flow.background import Background
from pyetcd.member.flow.memory_shares import MemoryShares
from pyetcd.member.limiting.meters import PrefixQuota, Rate
from pyetcd.member.limiting.write_limits import Costs, WriteLimits, costs_of
from pyetcd.member.peer.activity import connected_since
from pyetcd.member.peer.transport import Transport
from pyetcd.member.replication.consensus import Consensus
from pyetcd.member.replication.proposals import THIS_MEMBER
from pyetcd.member.requests import MAX_WAITING, QUEUED, Done, Waiter, Waiters
from pyetcd.member.telemetry.flow_reasons import FlowReasons
from pyetcd.member.telemetry.request_samples import RequestSamples
from pyetcd.member.telemetry.request_times import RequestTimes
from pyetcd.proto import errors, replicas, shadows
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.plain_put import PlainPut, PlainPuts, PlainUpdate, Request
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest, RequestHeader
from pyetcd.proto.retries import TOO_LATE
from pyetcd.proto.rpc_pb2 import CORRUPT, NOSPACE, AlarmRequest, DeleteRangeRequest, PutRequest, TxnRequest
from pyetcd.proto.splice import field_head, varint
from pyetcd.raft import AnyConfChange, Message, ProposalDropped
from pyetcd.store.auth.caller import ANONYMOUS, LEADERS_OWN, NOBODY, Caller
from pyetcd.store.cluster.bootstrap import publish
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.left_out import LeftOut

MAX_APPLY_GAP = 5000  # requests are refused while more committed entries are unapplied, as in etcd
MAX_PRIORITY_GAP = 2 * MAX_APPLY_GAP  # the same limit for priority requests
PUBLISH_RETRY_SECONDS: Final = 0.1
QUEUE_POLL_SECONDS: Final = 0.5


_log = logs.get("member")
_RAFT = InternalRaftRequest


class _Turns(Protocol):
    """The part of `Turn` that sends proposals which were queued outside a turn."""

    def run(self) -> None: ...
    def soon(self) -> None: ...


def _settle(outcome: Outcome[Answer], call: None, answer: Answer | None, error: Exception | None) -> None:
    """Pass the end of a proposal to the coroutine that waits in `Writes.request`."""
    if answer is None:
        assert error is not None, "a request ends with an answer or an error"
        outcome.fail(error)
    elif not outcome.has_ended:
        outcome.succeed(answer)


class Pipeline(NamedTuple):
    """The parts that carry a proposal to the leader, and its result back."""

    waiters: Waiters
    consensus: Consensus
    transport: Transport
    outdated: OutdatedWrites


class Meters(NamedTuple):
    """The parts that measure writes."""

    times: RequestTimes
    samples: RequestSamples
    reasons: FlowReasons


class Writes:
    """The proposals of one member."""

    def __init__(
        self,
        config: ServerConfig,
        state: ReplicatedState,
        identity: Callers,
        rights: Rights,
        quota: Quota,
        limits: WriteLimits,
        pipeline: Pipeline,
        turn: _Turns,
        meters: Meters,
        background: Background,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        waiters, consensus, transport, outdated = pipeline
        self.leads_since = -math.inf  # loop time at which this member last became leader
        self._config = config
        self._max_request_bytes = config.max_request_bytes
        self._pending_bytes_max = MemoryShares(config.effective_memory_budget_bytes).pending_writes
        self._reasons = meters.reasons
        self._progress_checked_at = 0.0
        self._progress_index = 0  # the applied index at that time
        self._id = consensus.node.id
        self._node = consensus.node
        self._backend = state.backend
        self._position = state.position
        self._auth = state.auth
        self._checks = state.checks
        self._alarms = state.alarms
        self._cluster = state.cluster
        self._identity = identity
        self._rights = rights
        self.check_change: Callable[[Message], None] = lambda message: None  # may raise ProposalDropped
        self._waiting_change: Message | None = None  # a follower's, whose sender cannot be judged yet
        self._quota = quota
        self._limits = limits
        self._waiters = waiters
        self._consensus = consensus
        self._transport = transport
        self._outdated = outdated
        self._turn = turn
        self._times = meters.times
        self._samples = meters.samples
        self._background = background
        self._loop = loop
        self._clock: Callable[[], float] = loop.time
        self._tags: dict[int, bytes] = {}
        self._may_hold = config.feature("TurnAwayWhenStranded")
        self._held: list[bytes] = []
        self._was_cut_off = False  # since the first of them came
        self._unjudged: dict[bytes, Costs] = {}  # the entries that wait until a prefix is measured
        self._raising_alarm = False
        self._waits_for_backend = False
        # The feature gate PriorityRequest prefers revocations of leases, because they make room.
        self._priority_kind = _RAFT.LEASE_REVOKE_FIELD_NUMBER if config.feature("PriorityRequest") else 0

    def propose[Call: int | None](
        self,
        kind: int,
        payload: bytes,
        request: Request,
        done: Done[Call],
        call: Call,
        cost: int = 0,
        meta: Meta | None = None,
        left_out: LeftOut | None = None,
    ) -> bytes:
        """Queue a request for the log and return its entry's data, or raise EtcdError to refuse it. `done` is
        later called with `call` and the outcome. `meta` has the caller and its deadline."""
        if cost and not self._quota.allows(cost):
            if self._limits.has_limits and meta is not None:
                self._check_before_alarm(request, payload, meta)
            self.raise_no_space()
            self._reasons.refusals.note("the database has reached its quota", meta)
            raise errors.NO_SPACE
        gap = self._node.committed_index - self._position.index
        if gap > MAX_APPLY_GAP and not (kind == self._priority_kind and gap <= MAX_PRIORITY_GAP):
            raise self._too_many("too many entries are not applied yet", meta)
        if self._backend.full:
            self._wait_for_backend(meta)
        caller = None
        size = len(payload) + 32
        if self._auth.enabled and meta is not None:
            caller = self._identity.caller(meta)
            if caller is not None:
                size += 2 + len(caller.encoded)
        if meta is not None:
            self._samples.write(meta, caller, request, size)
            if caller is None and kind in APPLIED_FOR_ANYONE:
                caller = ANONYMOUS
        if size > self._max_request_bytes:
            self._check_size(kind, payload, caller)
        sender = THIS_MEMBER if meta is None else sender_of(meta.connection, size <= SMALL_BYTES)
        if self._is_full() and self._consensus.backlog_bytes(sender) > LIGHT_BYTES:
            raise self._too_many("too many pending writes", meta)
        now = self._clock()
        costs = self._limits.costs(request, payload, caller)
        awaited: Costs | None = None
        if costs is not None and self._limits.must_wait(costs):
            if 2 * self._waiters.bytes > self._pending_bytes_max or 2 * len(self._waiters) > MAX_WAITING:
                raise self._too_many("too many pending writes", meta)  # the rest is for those that go on
            awaited, costs = costs, costs_of(Rate, costs)  # a rate would take the release for a burst
        if costs is not None:
            self._limits.check(costs, meta, now)
        if self._quota.admit is not None:  # `server/autopilot/gate.py`, with --autopilot
            try:
                self._quota.admit(request)
            except EtcdError:
                self._reasons.refusals.note("the autopilot or a prefix quota bounds the growth", meta)
                raise
        if costs is not None:
            done = self._limits.charge(costs, request, payload, done)
        tag = self._tags.get(kind)
        if tag is None:
            tag = self._tags[kind] = varint(kind << 3 | 2)
        data = self._waiters.add(
            kind, tag, payload, request, done, call, now, caller, call, meta, sender, left_out
        )
        if awaited is not None:
            self._reasons.waits.note("the measurement of a prefix", meta)
            self._unjudged[data] = awaited
        elif caller is None or meta is None or not self._outdated.holds(data, meta):
            self._queue(data, call, meta, sender)
        return data

    def _check_before_alarm(self, request: Request, payload: bytes, meta: Meta) -> None:
        """Raise EtcdError if a write would be refused even with room, so that it stops no other team."""
        caller = self._identity.caller(meta)
        costs = self._limits.costs(request, payload, caller)
        if costs is not None:
            self._limits.check(costs, meta, self._clock())
            if self._limits.must_wait(costs):  # its quota may yet refuse it
                raise errors.NO_SPACE
        if self._auth.enabled:
            if isinstance(request, (PlainPut, PutRequest)):
                self._checks.put(caller or NOBODY, request)
            elif isinstance(request, (PlainUpdate, PlainPuts, TxnRequest)):
                self._checks.txn(caller or NOBODY, request)

    def judge_measured(self) -> None:
        """Queue or refuse the writes whose prefixes have been measured by now."""
        for data, costs in list(self._unjudged.items()):
            waiter = self._waiters.find(data)
            if waiter is None or not self._limits.must_wait(costs):
                del self._unjudged[data]
                if waiter is not None:
                    self._judge(waiter)

    def _judge(self, waiter: Waiter[Any]) -> None:
        try:
            costs = self._limits.costs(waiter.request, waiter.data, waiter.caller)
            if costs is not None:
                costs = costs_of(PrefixQuota, costs)  # it has paid the rates
                self._limits.check(costs, waiter.meta, self._clock())
                waiter.done = self._limits.charge(costs, waiter.request, waiter.data, waiter.done)
        except EtcdError as error:
            self._waiters.drop(waiter.data, error)
        else:
            self._queue(waiter.data, waiter.call, waiter.meta, waiter.sender)

    def queue(self, waiter: Waiter[Any]) -> None:
        """Queue a write that `OutdatedWrites` has kept back, unless the keys of limits forbid that now."""
        try:
            self._limits.costs(waiter.request, waiter.data, waiter.caller)  # which it has paid
        except EtcdError as error:
            self._waiters.drop(waiter.data, error)
        else:
            self._queue(waiter.data, waiter.call, waiter.meta, waiter.sender)

    def _queue(self, data: bytes, call: int | None, meta: Meta | None, sender: int) -> None:
        if self._consensus.contact.is_lost and self._can_go_elsewhere(call, meta):
            self._held.append(data)
        else:
            self._consensus.propose(data, sender)

    def _can_go_elsewhere(self, call: int | None, meta: Meta | None) -> bool:
        if not self._may_hold or self._is_full():  # only the queue refuses a sender's surplus
            return False
        return call is not None and meta is not None and classify(meta, call) in REPEATING

    def note_cut_off(self) -> None:
        """Note that a fault may be hiding the cancellations of the held writes."""
        self._held = [data for data in self._held if self._waiters.find(data) is not None]
        self._was_cut_off = bool(self._held)

    def release_held(self) -> None:
        """Queue the held writes. After a cut, turn them away: a client that still waits sends its again."""
        held, self._held = self._held, []
        was_cut_off, self._was_cut_off = self._was_cut_off, False
        for data in held:
            waiter = self._waiters.find(data)
            if was_cut_off:
                self._waiters.drop(data, turned_away())
            elif waiter is not None:
                self._consensus.propose(data, waiter.sender)

    def _is_full(self) -> bool:
        """Return whether the unanswered writes exceed their limit in bytes or in number.

        What light senders may have queued is allowed on top of the limit. The wire never makes them wait, so
        many of them could otherwise fill it, and get the writes of other clients refused.
        """
        excess = self._waiters.bytes - self._pending_bytes_max
        if excess > 0 and excess > self._consensus.light_bytes():
            return True
        return len(self._waiters) >= MAX_WAITING

    def _too_many(self, reason: str, meta: Meta | None) -> EtcdError:
        self._reasons.refusals.note(reason, meta)
        return errors.TOO_MANY_REQUESTS()

    def ended(self, calls: Collection[int]) -> None:
        """Abandon the requests of calls whose clients have gone."""
        self._give_up(self._waiters.entries_of(calls))

    def refuse_queued(self, applies: Callable[[int, Meta], bool], error: EtcdError) -> None:
        """Withdraw and fail the queued writes for whose call `applies` is true. They have had no effect."""
        entries = [
            waiter.data
            for waiter in self._waiters.with_term(QUEUED)
            if waiter.call is not None and waiter.meta is not None and applies(waiter.call, waiter.meta)
        ]
        self._consensus.withdraw(entries)
        for data in entries:
            self._waiters.drop(data, error)

    def _give_up(self, entries: Set[bytes]) -> None:
        """Cancel these entries' waiters, and withdraw the entries that are still queued."""
        if entries:
            self._consensus.withdraw(entries)
        for data in entries:
            self._waiters.drop(data, errors.CANCELED())

    def forward(self, message: Message) -> None:
        """Queue a follower's proposal. Raise ProposalDropped if our own clients would be refused too."""
        if self._backend.full:
            try:
                self._wait_for_backend(None)
            except errors.EtcdError:
                raise ProposalDropped from None
        try:
            if not message.context or self._admits_change(message):
                if any(entry.type for entry in message.entries):
                    self.check_change(message)
                self._consensus.forward(message)
        except ProposalDropped:
            self._reasons.refusals.note("a follower's proposal was dropped", None)
            raise

    def _admits_change(self, message: Message) -> bool:
        """Judge the caller in the context of a change of members. Return False if the change has to wait,
        and raise ProposalDropped if the caller is no longer root."""
        try:
            header = RequestHeader.FromString(message.context)
        except DecodeError:
            raise ProposalDropped from None
        caller = Caller(header.username, header.auth_revision)
        if self._node.is_leader and self._rights.must_wait(caller):
            self._waiting_change = message  # raft takes only one change at a time
            return False
        if self._rights.has_lost(caller, needs_root=True):
            raise ProposalDropped
        return True

    def retry_change(self) -> None:
        """Judge a follower's waiting change of members again. Drop it if this member no longer leads."""
        message, self._waiting_change = self._waiting_change, None
        if message is not None and self._node.is_leader:
            with suppress(ProposalDropped):
                self.forward(message)

    def _wait_for_backend(self, meta: Meta | None) -> None:
        """Hold proposals until the database has caught up. Raise TOO_MANY_REQUESTS if that may take long."""
        if self._backend.is_held:
            raise self._too_many("the write buffer is full while commits are paused", meta)
        self._reasons.waits.note("a commit of the database", meta)
        if not self._waits_for_backend:
            self._waits_for_backend = True
            self._background.spawn(self._resume_when_drained())

    @property
    def waits_for_backend(self) -> bool:
        return self._backend.full and self._waits_for_backend

    def must_wait(self) -> bool:
        """Return whether the queued proposals must wait for the database, or for another leader."""
        return self.waits_for_backend or self._follows_removed_leader()

    def _follows_removed_leader(self) -> bool:
        """Return whether raft still follows a removed member, so that a proposal would reach nobody."""
        leader = self._node.lead
        return leader != self._id and leader in self._cluster.removed

    async def _resume_when_drained(self) -> None:
        await self._backend.drained()
        self._waits_for_backend = False
        self._turn.run()

    def propose_as_leader[Token](
        self, term: int, kind: int, payload: bytes, request: Request, done: Done[Token], token: Token
    ) -> None:
        """Like `propose`, but the request fails unless this member still leads in `term`."""
        tag = varint(kind << 3 | 2)
        now = self._clock()
        caller = Caller((self._auth.root() or ANONYMOUS).name, LEADERS_OWN)
        data = self._waiters.add(kind, tag, payload, request, done, token, now, caller)
        self._consensus.propose_as_leader(term, data)

    def propose_change(self, change: AnyConfChange, caller: Caller) -> None:
        """Propose a change of members for a caller who has just been checked, or raise ProposalDropped.

        The entry has no room for the caller, so a follower sends it along as the context of its message.
        """
        if self._follows_removed_leader() or self._rights.must_wait(caller):
            raise ProposalDropped
        self._consensus.propose_change(change, caller.encoded)
        self._turn.run()

    def _check_size(self, kind: int, payload: bytes, caller: Caller | None) -> None:
        """Raise REQUEST_TOO_LARGE if the request's entry, envelope included, exceeds the limit."""
        head = len(field_head(kind, len(payload)))
        if caller is not None:
            head += len(caller.encoded)
        if self._waiters.header_bytes + head + len(payload) > self._max_request_bytes:
            self._times.answered(kind, True).observe(0.0)  # etcd counts only refusals by raft as failures
            raise errors.REQUEST_TOO_LARGE

    async def request(
        self, kind: int, payload: bytes, request: Request, cost: int = 0, meta: Meta | None = None
    ) -> Answer:
        """`propose` for coroutines."""
        outcome: Outcome[Answer] = Outcome(self._loop)
        data = self.propose(kind, payload, request, partial(_settle, outcome), None, cost, meta)
        waiter = self._waiters.find(data)  # its data changes if it is repeated
        assert waiter is not None, "nothing is answered before the turn"
        self._turn.soon()
        try:
            return await outcome.wait()
        except asyncio.CancelledError:
            self._give_up({waiter.data})
            raise

    async def request_as_root(self, kind: int, request: PutRequest | DeleteRangeRequest) -> None:
        """Write a key for this member's own upkeep. No quota or limit refuses that, but an alarm does."""
        outcome: Outcome[Answer] = Outcome(self._loop)
        tag, payload, done = varint(kind << 3 | 2), request.SerializeToString(), partial(_settle, outcome)
        now, caller = self._clock(), self._auth.root()
        self._consensus.propose(self._waiters.add(kind, tag, payload, request, done, None, now, caller))
        self._turn.soon()
        await outcome.wait()

    def proposal_failed(self, waiter: Waiter[Any]) -> None:
        """Record a dropped proposal's duration. etcd counts a timeout as a success."""
        waited = self._clock() - waiter.since
        self._times.answered(waiter.kind, waited >= self._config.request_timeout_seconds).observe(waited)

    def expire(self) -> None:
        """Fail the requests that have timed out, and withdraw those still queued."""
        now = self._clock()
        if now >= self._progress_checked_at + QUEUE_POLL_SECONDS:
            if self._position.index > self._progress_index:
                self._note_progress(now)
            self._progress_checked_at = now
            self._progress_index = self._position.index
        late = self._waiters.expire(now, self._error_of_late)
        if late:
            self._consensus.withdraw(set(late))

    def _error_of_late(self, waiter: Waiter[Any]) -> EtcdError:
        """Return etcd's error for a request that has timed out.

        Go's client sends a write again after DeadlineExceeded, so only one that is still queued may get that.
        """
        if waiter.term == QUEUED and waiter.meta is not None and not self._node.lead:
            return EtcdError(errors.DEADLINE_EXCEEDED_CODE, TOO_LATE)
        return self.timed_out(waiter.since)

    def _note_progress(self, now: float) -> None:
        """Restart the timeouts of the writes that only wait for their turn."""
        for data in self._consensus.held_back():
            waiter = self._waiters.find(data)
            if waiter is not None:
                if waiter.moved == waiter.since:
                    self._reasons.waits.note("room in raft's window", waiter.meta)
                waiter.moved = now

    def timed_out(self, since: float) -> EtcdError:
        """Return the error for a proposal made at `since` that has timed out (etcd's parseProposeCtxErr)."""
        previous_lost = self.leads_since - 2 * self._config.effective_election_timeout_seconds
        if previous_lost < since < self.leads_since:
            return errors.TIMEOUT_LEADER_FAIL()
        leader, members = self._node.lead, self._cluster.list()
        if leader == self._id:
            connected = connected_since(self._transport, since, self._id, members)
            if connected < quorum_of(len(members)):
                return errors.TIMEOUT_CONNECTION_LOST()
        elif leader:
            active = self._transport.active_since(leader)
            if active is None or active >= since:
                return errors.TIMEOUT_CONNECTION_LOST()
        return errors.TIMEOUT()

    # Entries that the member proposes for itself

    async def publish(self) -> None:
        """Propose this member's name and client URLs until the entry is applied."""
        urls = [url.text for url in self._config.advertise_client_urls]
        name = shadows.published(self._config.name, self._config.shadow)
        request = publish(self._id, replicas.published(name) if self._config.replica else name, urls)
        payload = request.SerializeToString()
        last_error = ""
        while True:
            asked = self._clock()
            try:
                await self.request(_RAFT.CLUSTER_MEMBER_ATTR_SET_FIELD_NUMBER, payload, request)
                return
            except errors.EtcdError as error:
                # A member that catches up refuses at once, ten times a second. A snapshot ends a wait early.
                is_repeated = error.message == last_error and isinstance(error, errors.TOO_MANY_REQUESTS)
                is_early = self._clock() < asked + self._config.request_timeout_seconds
                if not is_repeated and not (is_early and isinstance(error, errors.TIMEOUT)):
                    last_error = error.message
                    attributes = f"{{Name:{self._config.name} ClientURLs:[{' '.join(urls)}]}}"
                    fields = {
                        "local-member-id": f"{self._id:x}",
                        "local-member-attributes": attributes,
                        "publish-timeout": logs.duration(self._config.request_timeout_seconds),
                        "error": last_error,
                    }
                    _log.warn("failed to publish local member to cluster through raft", fields)
            # A refusal may be immediate, and only other turns of the loop can remove its cause.
            await asyncio.sleep(max(asked + PUBLISH_RETRY_SECONDS - self._clock(), 0.0))

    async def send_alarm(self, alarm: AlarmRequest) -> None:
        await self.request(_RAFT.ALARM_FIELD_NUMBER, alarm.SerializeToString(), alarm)

    def may_raise_alarms(self) -> bool:
        """Return False for a shadow and a replica, whose faults must not stop the cluster."""
        is_replica = self._config.replica and self._id not in self._node.config.voters
        return not self._config.shadow and not is_replica

    def raise_no_space(self) -> None:
        if self._raising_alarm or self._alarms.no_space or not self.may_raise_alarms():
            return
        if self._config.autopilot and self._id not in self._node.config.voters:
            return  # a new member replays history that the voters have compacted, and will free it too
        alarm = AlarmRequest(memberID=self._id, action=AlarmRequest.ACTIVATE, alarm=NOSPACE)

        def done(call: None, answer: Answer | None, error: Exception | None) -> None:
            self._raising_alarm = False

        try:
            self.propose(_RAFT.ALARM_FIELD_NUMBER, alarm.SerializeToString(), alarm, done, None)
        except errors.TOO_MANY_REQUESTS:  # the next request that does not fit raises it
            return
        self._raising_alarm = True
        size = self._quota.limit_bytes or 0
        _log.warn(
            "message exceeded backend quota; raising alarm",
            {"quota-size-bytes": size, "quota-size": decimal_size(size), "error": "etcdserver: no space"},
        )
        self._turn.soon()

    def raise_corrupt(self, member_id: int) -> None:
        if not self.may_raise_alarms():
            return
        alarm = AlarmRequest(memberID=member_id, action=AlarmRequest.ACTIVATE, alarm=CORRUPT)

        async def activate() -> None:
            try:
                await self.send_alarm(alarm)
            except EtcdError as error:  # the next comparison raises it again
                fields = {"member-id": f"{member_id:x}", "error": error.message}
                _log.warn("failed to raise the alarm CORRUPT; the next hash check tries again", fields)

        self._background.spawn(activate())
