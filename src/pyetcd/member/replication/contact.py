"""Counts the ticks for which a follower has not heard its leader, or a leader a quorum."""

from __future__ import annotations

from typing import Final

from pyetcd.raft import NONE, Node

MISSED_HEARTBEATS: Final = 3


class Contact:
    """Unlike raft's election timer, this also counts while the log is being written."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._heard = (False, 0)  # as of the last tick
        self._silent_ticks = 0

    @property
    def is_lost(self) -> bool:
        """Whether there is no leader, or a proposal would probably not reach a quorum."""
        if self._node.lead == NONE:
            return True
        return self._silent_ticks >= MISSED_HEARTBEATS and self._heard == self._heard_by_now()

    @property
    def silent_ticks(self) -> int:
        return self._silent_ticks if self._heard == self._heard_by_now() else 0

    def tick(self) -> None:
        heard = self._heard_by_now()
        self._silent_ticks = self._silent_ticks + 1 if heard == self._heard else 0
        self._heard = heard

    def _heard_by_now(self) -> tuple[bool, int]:
        """Return a value that changes with each sign of contact."""
        node = self._node
        return node.is_leader, node.answered_round() if node.is_leader else node.leader_messages
