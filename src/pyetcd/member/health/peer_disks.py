"""Asks the other voters for their stalls and links, to learn whether they would do better than this member.

Raft cannot tell, because a member answers heartbeats while its disk hangs. So a member keeps asking while its
own disk hangs, or while it follows nobody and gets no writes through. A healthy cluster sends nothing. A
voter that does not report its stalls, such as Go etcd, counts as sound.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Coroutine, Set
from contextlib import suppress

from pyetcd.base.quorum import quorum_of
from pyetcd.member.health.stalls import Stalls
from pyetcd.member.peer.answers import CallFailed, PeerStalls
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.transport import Transport
from pyetcd.raft import Node
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.membership import Membership


class PeerDisks:
    """What the other voters have reported during this member's present trouble."""

    def __init__(
        self,
        node: Node,
        stalls: Stalls,
        cluster: Membership,
        transport: Transport,
        calls: Calls,
        spawn: Callable[[Coroutine[None, None, None]], None],
        clock: Callable[[], float],
    ) -> None:
        self._node = node
        self._stalls = stalls
        self._cluster = cluster
        self._transport = transport
        self._calls = calls
        self._spawn = spawn
        self._clock = clock
        self._next_round_at = -math.inf
        self._has_asked = False
        self._reports: dict[int, PeerStalls] = {}  # of the voters that have answered the last round
        self._links: dict[int, Set[int]] = {}  # whom each of them reaches, if it tells
        self._hung_at: dict[int, float] = {}  # when each voter last reported a hang of either disk

    def tick(self) -> None:
        """Begin a round of questions if one is due, or forget the answers if the trouble is over."""
        stalls = self._stalls
        follows_nobody = self._node.is_leader or not self._node.lead
        is_stuck = follows_nobody and (stalls.commits.hangs or stalls.proposals.hangs)
        if not stalls.disk.hangs and not is_stuck:
            self._has_asked, self._reports, self._links = False, {}, {}
        elif self._clock() >= self._next_round_at:
            self._next_round_at = math.inf
            self._spawn(self._ask_round())

    def stalls_too(self, id: int) -> bool:
        """Return whether a voter's disk hangs much like this member's."""
        return id in self._reports and self._stalls.is_as_bad(self._reports[id].seconds)

    def could_lead(self, id: int) -> bool:
        """Return whether a voter's disks work, and it reaches a quorum of working logs."""
        hung = self._hung_logs()
        if self._stalls.log.hangs:
            hung.add(self._node.id)
        return self._has_quorum_without(id, hung)

    def could_commit(self, id: int) -> bool:
        """Return whether a voter could commit what this leader cannot, through voters that only it reaches.

        A voter that answers this leader, but has not synced the pending entry, would delay any other leader
        just as much. So slow disks alone cause no election. The pending entry is the first of this term,
        because those of earlier terms are committed only with it.
        """
        node = self._node
        uncommitted = node.entries_after(node.committed_index)
        pending = next((each.index for each in uncommitted if each.term == node.term), node.last_index + 1)
        lagging = {each for each, progress in node.progress().items() if progress.match < pending}
        return id not in lagging and self._has_quorum_without(id, lagging & {node.id, *self._reports})

    def leave_no_quorum(self) -> bool:
        """Return whether this member and the connected voters whose logs work are too few to commit."""
        working = {self._node.id, *(each.id for each in self._connected_voters())} - self._hung_logs()
        return len(working) < quorum_of(len(self._node.config.voters.ids()))

    def _hung_logs(self) -> set[int]:
        return {id for id, report in self._reports.items() if report.log_seconds >= self._stalls.hang_seconds}

    async def hung_voters(self) -> Set[int]:
        """Ask now, and return the voters whose log or database hangs, including this member."""
        reports = await self._ask_for_stalls()
        hung = {id for id, report in reports.items() if report.seconds >= self._stalls.hang_seconds}
        return hung | {self._node.id} if self._stalls.disk.hangs else hung

    def _has_quorum_without(self, id: int, useless: Set[int]) -> bool:
        """Return whether a voter is sound and connected, and reaches a quorum apart from the `useless`."""
        sound_seconds = self._clock() - self._hung_at.get(id, -math.inf)
        is_trusted = self._has_asked and sound_seconds >= self._stalls.distrust_seconds
        if not is_trusted or self._transport.active_since(id) is None:
            return False
        voters = set(self._node.config.voters.ids())
        running = {each for each in voters if not self._transport.is_gone(each)}
        reached = voters & {id, *self._links.get(id, running)}
        return len(reached - useless) >= quorum_of(len(voters))

    async def _ask_round(self) -> None:
        try:
            self._reports, self._links = await asyncio.gather(self._ask_for_stalls(), self._ask_for_links())
            self._has_asked = True
            for id, report in self._reports.items():
                if report.seconds >= self._stalls.hang_seconds:
                    self._hung_at[id] = self._clock()
        finally:
            self._next_round_at = self._clock() + self._stalls.hang_seconds / 2

    async def _ask_for_stalls(self) -> dict[int, PeerStalls]:
        reports: dict[int, PeerStalls] = {}

        async def ask(voter: Member) -> None:
            with suppress(CallFailed):
                reports[voter.id] = await self._calls.stalls(voter, self._stalls.hang_seconds)

        await asyncio.gather(*map(ask, self._connected_voters()))
        return reports

    async def _ask_for_links(self) -> dict[int, Set[int]]:
        links: dict[int, Set[int]] = {}

        async def ask(voter: Member) -> None:
            with suppress(CallFailed):
                ids = await self._calls.linked_ids(voter, self._stalls.hang_seconds)
                if ids is not None:
                    links[voter.id] = set(ids)

        await asyncio.gather(*map(ask, self._connected_voters()))
        return links

    def _connected_voters(self) -> list[Member]:
        return [each for each in self._cluster.voters() if self._transport.active_since(each.id) is not None]
