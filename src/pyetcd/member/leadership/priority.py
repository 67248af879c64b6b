"""`--leader-priority`: a leader hands over to a voter of higher priority that has been healthy for a while.

Raft shows the leader only that voter's log. So it first asks the voter whether it is fit to lead, and whom
it reaches.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine

from pyetcd.base import logs
from pyetcd.member.leadership.links import Links
from pyetcd.member.leadership.slow_leader import SlowLeader
from pyetcd.member.leadership.succession import Succession
from pyetcd.member.leadership.transfer import Transfer
from pyetcd.member.peer.calls import Calls
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import Node
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.membership import Membership

_log = logs.get("member")


class LeaderPriority:
    """Runs one handover at a time. The voter has `ask_seconds` to say that it is fit."""

    def __init__(
        self,
        node: Node,
        cluster: Membership,
        succession: Succession,
        transfer: Transfer,
        calls: Calls,
        links: Links,
        slow_leader: SlowLeader,
        spawn: Callable[[Coroutine[None, None, None]], None],
        ask_seconds: float,
    ) -> None:
        self._node = node
        self._cluster = cluster
        self._succession = succession
        self._transfer = transfer
        self._calls = calls
        self._links = links
        self._slow_leader = slow_leader
        self._spawn = spawn
        self._ask_seconds = ask_seconds
        self._is_busy = False

    def tick(self) -> None:
        """Begin a handover if one is due."""
        voter = self._due_voter()
        if voter is not None and not self._is_busy:
            self._is_busy = True
            self._spawn(self._hand_over(voter))

    def _due_voter(self) -> Member | None:
        if not self._node.is_leader or self._node.transferee:
            return None
        return self._cluster.members.get(self._succession.preferred_voter())

    async def _hand_over(self, voter: Member) -> None:
        fields = {"local-member-id": f"{self._node.id:x}", "transferee-member-id": voter.hex_id}
        try:
            reason = await self._slow_leader.why_still_slow(voter)
            reason = reason or await self._calls.why_unfit_to_lead(voter, self._ask_seconds)
            reason = reason or await self._links.why_worse_connected(voter.id)
            if reason:
                _log.warn("a member of higher priority is not fit to lead", {**fields, "reason": reason})
                self._succession.restart_probation(voter.id)
            elif self._due_voter() == voter:
                _log.info("moving the leadership to a member of higher priority", fields)
                await self._transfer.move(voter.id)
        except EtcdError as error:
            _log.warn("leadership transfer failed", {**fields, "error": error.message})
            self._succession.note_setback(voter.id)
        finally:
            self._is_busy = False
