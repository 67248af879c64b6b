"""Replaces a leader that was removed or whose process has ended, without waiting for the election timeout.

A follower forgets its leader once it has applied the removal, or once all streams with it have ended and all
its URLs refuse connections. That only frees this member's own vote. Pre-vote and a majority still decide, so
a mistaken member deposes nobody. Rules that hold here:

* The leader and all voters must have announced this member's election timeout. Any of them may win, and
  extends the leases by its own. That must cover the time for which a living leader goes on renewing them.
* Each voter campaigns in a time slot of its own, and grants pre-votes only to better candidates. So votes are
  seldom split, also if messages or disks take longer than a slot.
* The slots end when a real election begins, or after an election timeout. Raft's own timer runs meanwhile.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from pyetcd.base import logs
from pyetcd.base.quorum import quorum_of
from pyetcd.member.peer.transport import Transport
from pyetcd.raft import NONE, Message, Node

NOTICE_TICKS: Final = 0.1  # before the first slot, so that the others have forgotten the leader too
SLOT_TICKS: Final = 0.5

_log = logs.get("member")


class EarlyElection:
    """One member's part in early elections. `run_turn` is `Turn.run`."""

    def __init__(
        self,
        node: Node,
        transport: Transport,
        loop: asyncio.AbstractEventLoop,
        tick_seconds: float,
        run_turn: Callable[[Callable[[], None]], None],
    ) -> None:
        self._node = node
        self._transport = transport
        self._loop = loop
        self._tick_seconds = tick_seconds
        self._run_turn = run_turn
        self._term = 0  # in which the leader was last forgotten
        self._candidates: list[int] = []  # in the order of their slots
        self._ends_at = 0.0
        self._timer: asyncio.TimerHandle | None = None

    @property
    def was_mistaken(self) -> bool:
        """Whether the present leader is the one that this member had given up."""
        return self._node.lead != NONE and self._node.term == self._term

    def check(self) -> None:
        """Forget the leader if it is gone. Call it when a peer refuses or is removed, and at each tick."""
        node = self._node
        if not self._transport.is_gone(node.lead):
            return
        voters = node.config.voters.ids()
        if not all(self._takes_part(id) for id in (node.lead, *voters)):
            return
        candidates = [id for id in voters if not self._transport.is_gone(id)]
        if node.id not in candidates or len(candidates) < quorum_of(len(voters)):
            return
        fields = {"local-member-id": f"{node.id:x}", "leader-member-id": f"{node.lead:x}"}
        if node.lead in voters:
            _log.warn("the leader refuses connections; starting an election early", fields)
        else:
            _log.info("the leader has been removed; starting an election early", fields)
        node.forget_leader()
        self._term = node.term
        self._candidates = sorted(candidates, key=self._rank)
        self._ends_at = self._loop.time() + node.election_ticks * self._tick_seconds
        self._campaign_after(NOTICE_TICKS + SLOT_TICKS * self._candidates.index(node.id))

    def admits_pre_vote(self, request: Message) -> bool:
        """Return whether raft may answer a request, and if so give way to its candidate. During the slots,
        that needs a longer log than this member's, or the same log and an earlier slot."""
        node, candidates = self._node, self._candidates
        if not self._is_running() or request.from_ not in candidates:
            return True
        theirs = (request.log_term, request.index, -candidates.index(request.from_))
        ours = (node.last_term, node.last_index, -candidates.index(node.id))
        if theirs < ours:
            return False
        node.end_pre_vote()
        self._campaign_after(SLOT_TICKS * (len(candidates) + 1))
        return True

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _rank(self, id: int) -> tuple[int, int]:
        """Return a key by which all voters put the slots in the same order, the highest priority first."""
        return -self._transport.announcement(id).leader_priority, id

    def _takes_part(self, id: int) -> bool:
        own_ms = self._transport.announcement(self._node.id).early_election_timeout_ms
        return own_ms != 0 and self._transport.announcement(id).early_election_timeout_ms == own_ms

    def _is_running(self) -> bool:
        node = self._node
        return node.lead == NONE and node.term == self._term and self._loop.time() < self._ends_at

    def _campaign_after(self, ticks: float) -> None:
        self.stop()
        self._timer = self._loop.call_later(ticks * self._tick_seconds, self._run_turn, self._campaign)

    def _campaign(self) -> None:
        if self._is_running():
            self._node.campaign()
            self._campaign_after(SLOT_TICKS * len(self._candidates))
