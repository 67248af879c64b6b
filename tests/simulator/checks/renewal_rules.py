"""Asserts the rules for forwarded renewals at the leader's peer port, and for revocations, in every run.

* A leader confirms no renewal ahead of a revocation that was committed when the renewal arrived, in its term
  or an earlier one.
* It confirms one only if a quorum has answered a heartbeat that left at most an election timeout before the
  renewal arrived. While it hands over, the heartbeat must have left afterwards.
* A new leader would propose no revocation within its election timeout, unless each voter has accepted one of
  its appends. Any other voter may be its predecessor, and still confirm renewals.

The heartbeats and their answers are timed here, as they leave. `raft_rules` says what is committed, and who
counts.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import NamedTuple

from pyetcd.member.member import Member
from pyetcd.member.peer.lease_batch import decode_numbers
from pyetcd.member.peer.protocol import LEASES
from pyetcd.raft import Entry, Message, MessageType
from tests.simulator.checks.raft_rules import Watcher
from tests.simulator.checks.witness import renewals_in, request_in
from tests.simulator.world.surroundings import current
from tests.simulator.world.wire import Request

FLOAT_SECONDS = 1e-6  # the precision of a member's clock


class _Arrival(NamedTuple):
    request: Request
    at: float
    commit: int
    hands_over: bool


class RenewalRules:
    """The rules for the members of one `Cluster`."""

    def __init__(self) -> None:
        self._latest: dict[tuple[int, int], _Renewing] = {}  # by cluster ID and member ID

    def watch(self, member: Member, raft: Watcher | None, fail: Callable[[str], None]) -> None:
        """Check a member from now on. Call it in its process, before it starts. Without `raft`, only its
        answers to a leader count."""
        send = member.consensus._send

        def sending(messages: list[Message]) -> None:
            for message in messages:
                is_answer = message.type in (MessageType.MsgHeartbeatResp, MessageType.MsgAppResp)
                if is_answer and (leader := self._latest.get((member.cluster_id, message.to))):
                    leader.answered(message)
            send(messages)

        member.consensus._send = sending
        if raft is not None:
            self._latest[member.cluster_id, member.id] = _Renewing(member, raft, fail)


class _Renewing:
    """Checks one start of a member. Times are the world's."""

    def __init__(self, member: Member, raft: Watcher, fail: Callable[[str], None]) -> None:
        consensus, around = member.consensus, current()
        self._member = member
        self._node = consensus.node
        self._raft = raft
        self._fail = fail
        self._world = around.world
        self._election_seconds = member.config.election_timeout_ms / 1000 / around.machine.clock_rate
        self._arrivals: dict[int, _Arrival] = {}  # by call
        self._sent_at: dict[tuple[int, bytes], float] = {}  # the first heartbeat of each term and context
        self._answered: dict[
            int, float
        ] = {}  # by member: when the latest heartbeat left that it has answered
        self._confirmed_at = -math.inf  # when the latest left that a quorum has answered
        self._accepted: dict[int, int] = {}  # by member: the last term in which it has accepted an append
        self._elected = 0, 0.0  # the last term that it has led, and when that began
        self._released_in = 0  # the last term in which it has stopped holding revocations
        proposals = consensus._proposals
        self._holds, proposals._holds_revocations = proposals._holds_revocations, self._holding
        self._send, consensus._send = consensus._send, self._sending
        self._apply, consensus._apply = consensus._apply, self._applying
        self._handle, member.transport.handle = member.transport.handle, self._arriving
        member.transport._wire.server.on_http_reply = self._replying

    def _sending(self, messages: list[Message]) -> None:
        for message in messages:
            if message.type is MessageType.MsgHeartbeat:
                self._sent_at.setdefault((message.term, message.context), self._now())
        self._send(messages)

    def _now(self) -> float:
        return self._world.now + self._world.spent

    def _holding(self) -> bool:
        term, is_leader = self._node.term, self._node.is_leader
        if is_leader and self._elected[0] != term:
            self._elected = term, self._world.now
        holds = self._holds()
        if is_leader and not holds and self._released_in != term:
            self._released_in, voters = term, self._raft.voters()
            silent = [id for id in voters - {self._member.id} if self._accepted.get(id) != term]
            is_early = self._now() + FLOAT_SECONDS < self._elected[1] + self._election_seconds
            if silent and is_early and self._member.id in voters:
                self._fail(f"would revoke leases in term {term}, though {min(silent):x} may still renew them")
        return holds

    def answered(self, answer: Message) -> None:
        if answer.type is MessageType.MsgAppResp:
            if not answer.reject:
                self._accepted[answer.from_] = answer.term
            return
        sent_at = self._sent_at.get((answer.term, answer.context), -math.inf)
        self._answered[answer.from_] = max(self._answered.get(answer.from_, -math.inf), sent_at)

    def _applying(self, entry: Entry) -> bool:
        if entry.type:  # what the former voters have confirmed stands
            self._count_answers()
        return self._apply(entry)

    def _count_answers(self) -> None:
        answered = self._answered | {self._member.id: self._now()}
        times = sorted((answered.get(id, -math.inf) for id in self._raft.voters()), reverse=True)
        if times:
            self._confirmed_at = max(self._confirmed_at, times[len(times) // 2])

    def _arriving(self, call: int, request: Request, meta: object) -> bool:
        if renewals_in(request):
            state = self._world.now, self._raft.commit_of_its_reign(), bool(self._node.transferee)
            self._arrivals[call] = _Arrival(request, *state)
        return self._handle(call, request, meta)

    def _replying(self, call: int, status: int, body: bytes) -> None:
        arrival = self._arrivals.pop(call, None)
        if arrival is None or status != 200:
            return
        self._count_answers()
        trusted_seconds = 0.0 if arrival.hands_over and self._node.transferee else self._election_seconds
        for lease in _confirmed(arrival.request, body):
            if self._confirmed_at + trusted_seconds + FLOAT_SECONDS < arrival.at:
                self._fail(f"confirms a forwarded renewal of {lease}, though it may have been replaced")
            if index := _unapplied_revocation(self._member, lease, arrival.commit):
                self._fail(f"confirms a forwarded renewal of {lease} behind its revocation at {index}")


def _confirmed(request: Request, response: bytes) -> list[int]:
    """Return the leases that a successful response has renewed."""
    if request.target == LEASES:
        return list(renewals_in(request))
    pairs = zip(renewals_in(request), decode_numbers(response), strict=True)
    return [lease for lease, ttl in pairs if ttl > 0]


def _unapplied_revocation(member: Member, lease: int, last_index: int) -> int:
    """Return the index of one up to `last_index`, or 0."""
    if member.applied_index >= last_index:
        return 0
    for entry in member.consensus.node.entries_after(member.applied_index):
        request = request_in(entry)
        if (
            entry.index <= last_index
            and request.HasField("lease_revoke")
            and lease == request.lease_revoke.ID
        ):
            return entry.index
    return 0
