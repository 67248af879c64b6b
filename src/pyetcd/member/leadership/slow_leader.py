"""Makes a leader hand over if it is starved of CPU or loses packets, and the followers are well.

A leader cannot tell its own trouble from its followers'. So when a quorum keeps answering its heartbeats
late, it asks them for a *survey*: each times its round trips to all voters, and `round_trips.py` decides.
A healthy cluster sends nothing.

Load follows the leadership, so moving it would help nobody. Three rules keep it in place:

* A leader whose loop works for half of the time is busy, not slow.
* A member that has seen one slow leader, or has handed over, stays if it is a slow leader soon afterwards.
* Priority does not bring the leadership back to a member that still answers late.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress

from pyetcd.base import logs
from pyetcd.base.quorum import quorum_of
from pyetcd.member.leadership.round_trips import (
    SURVEY_SECONDS,
    better_leaders,
    is_often_late,
    time_round_trips,
)
from pyetcd.member.leadership.succession import Choose
from pyetcd.member.leadership.transfer import Transfer
from pyetcd.member.peer.answers import CallFailed, LinkReport
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.transport import Transport
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import Node
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.membership import Membership

HEARTBEAT_SECONDS_MIN = 0.1  # shorter intervals count as this, because clients hardly feel their lapses
LAPSE_HEARTBEATS = 2.5  # a lapse is a longer time without a quorum's answer
LAPSES = 3  # so many cause a survey,
WINDOW_HEARTBEATS = 50  # if they come within this time
ASK_SECONDS = 2 * SURVEY_SECONDS
PAUSES_SECONDS = (0.0, 0.0, 0.0, 5.0, 15.0, 30.0)  # after each survey, while the lapses go on
BUSY_SHARE = 0.5
REST_SECONDS = 300.0  # "soon afterwards"; it begins again with each slow leader

_log = logs.get("member")


class SlowLeader:
    """Plays both parts: `tick` is the leader's, and `survey` a follower's."""

    def __init__(
        self,
        node: Node,
        cluster: Membership,
        transport: Transport,
        calls: Calls,
        transfer: Transfer,
        choose: Choose,
        spawn: Callable[[Coroutine[None, None, None]], None],
        clock: Callable[[], float],
        heartbeat_seconds: float,
        is_enabled: bool,
    ) -> None:
        self._node = node
        self._cluster = cluster
        self._transport = transport
        self._calls = calls
        self._transfer = transfer
        self._choose = choose
        self._spawn = spawn
        self._clock = clock
        self._heartbeat_seconds = max(heartbeat_seconds, HEARTBEAT_SECONDS_MIN)
        self._is_enabled = is_enabled
        self._term = 0  # in which this member last led
        self._answered_round = 0  # the last round of that term's heartbeats that a quorum has answered
        self._answered_at = 0.0
        self._lapses: deque[float] = deque(maxlen=LAPSES)  # when each ended
        self._surveys = 0  # since the lapses began
        self._next_survey_at = -math.inf
        self._rests_until = -math.inf
        self._seen_late: set[int] = set()  # the leaders that this member has seen answer late

    def tick(self) -> None:
        """On the leader, count lapses, and begin a survey if one is due."""
        node = self._node
        if not node.is_leader or not self._is_enabled:
            return
        now, answered_round = self._clock(), node.answered_round()
        if node.term != self._term:
            self._lapses.clear()
        elif answered_round == self._answered_round:
            return
        elif now - self._answered_at > LAPSE_HEARTBEATS * self._heartbeat_seconds:
            self._lapses.append(now)
        self._term, self._answered_round, self._answered_at = node.term, answered_round, now
        if len(self._lapses) < LAPSES or now - self._lapses[0] > WINDOW_HEARTBEATS * self._heartbeat_seconds:
            self._surveys = 0
        elif now >= self._next_survey_at:
            self._next_survey_at = math.inf
            self._spawn(self._examine())

    async def survey(self, why_unfit: Callable[[], Awaitable[str]], log_hangs: bool) -> LinkReport:
        """Time the round trips to the other voters. Meanwhile, `why_unfit` says whether this one may lead."""

        async def in_time() -> str:
            with suppress(TimeoutError):
                async with asyncio.timeout(SURVEY_SECONDS):
                    return await why_unfit()
            return "it is slow to apply its log"

        leader, voters = self._node.lead, self._other_voters()
        timing = asyncio.gather(*(time_round_trips(self._calls, voter) for voter in voters))
        reason, times = await asyncio.gather(in_time(), timing)
        round_trips = {voter.id: each for voter, each in zip(voters, times, strict=True)}
        if is_often_late(round_trips.get(leader, ())):
            self._seen_late.add(leader)
            self._rests_until = self._clock() + REST_SECONDS
        return LinkReport(reason, round_trips, log_hangs)

    async def why_still_slow(self, voter: Member) -> str:
        """Probe a voter that was a slow leader. Return an empty string if it is well, or never was."""
        if voter.id in self._seen_late and is_often_late(await time_round_trips(self._calls, voter)):
            return "it still answers late"
        return ""

    async def _examine(self) -> None:
        """Have the followers survey this leader, and hand over if that helps."""
        term, began, worked = self._node.term, self._clock(), time.thread_time()
        try:
            candidates = await self._candidates()
            now = self._clock()
            is_busy = time.thread_time() - worked >= BUSY_SHARE * (now - began)
            if not candidates or is_busy:
                return
            if now < self._rests_until:
                self._rests_until = now + REST_SECONDS
                return
            has_handed_over = await self._hand_over(self._choose(candidates), term)
            if has_handed_over:
                self._rests_until = now + REST_SECONDS
        finally:
            self._next_survey_at = self._clock() + PAUSES_SECONDS[min(self._surveys, len(PAUSES_SECONDS) - 1)]
            self._surveys += 1

    async def _candidates(self) -> Sequence[int]:
        """Ask the followers for surveys, and return those that would lead much better."""
        voters, transport = self._other_voters(), self._transport
        quorum = quorum_of(len(voters) + 1)
        connected = [voter for voter in voters if transport.active_since(voter.id) is not None]
        # Go etcd does not announce this, nor does a member without the gate SeamlessFailover.
        asked = [voter for voter in connected if transport.announcement(voter.id).takes_bound_proposals]
        surveys: dict[int, LinkReport] = {}

        async def ask(voter: Member) -> None:
            with suppress(CallFailed):
                surveys[voter.id] = await self._calls.survey(voter, ASK_SECONDS)

        if len(asked) >= quorum:
            await asyncio.gather(*map(ask, asked))
        return better_leaders(self._node.id, surveys, [voter.id for voter in connected], quorum)

    async def _hand_over(self, id: int, term: int) -> bool:
        """Transfer the leadership of `term`, or else step down. Return whether it has been given up."""
        node = self._node
        if node.term != term or not node.is_leader or node.transferee:
            return False
        fields = {"local-member-id": f"{node.id:x}", "transferee-member-id": f"{id:x}"}
        _log.warn("the other members reach each other much sooner than this leader; handing over", fields)
        try:
            await self._transfer.move(id)
        except EtcdError as error:  # its messages have to cross the same links
            _log.warn("leadership transfer failed", {**fields, "error": error.message})
            # If the successor has died, the others may need this member for a quorum.
            has_timed_out = not node.transferee and self._transport.active_since(id) is not None
            if has_timed_out and node.term == term and node.is_leader:
                _log.warn("no other member took over from this slow leader; stepping down", fields)
                self._transfer.step_down()
        return node.term != term or not node.is_leader

    def _other_voters(self) -> list[Member]:
        return [voter for voter in self._cluster.voters() if voter.id != self._node.id]
