"""Queues proposals until they go to raft, and drops those that must no longer be proposed.

A request from this member's clients waits until it is sent to the leader of that moment, or until it is
withdrawn because its caller has gone.

A proposal forwarded by a follower waits only while this member leads. The follower cannot withdraw it. By the
time another member leads, the client may have timed out and written a newer value, which the stale proposal
must not overwrite. The exception is a leadership transfer, which takes only a moment: the successor gets the
forwarded proposals, including those that arrive during its election.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from pyetcd.raft import NONE, Node

SUCCESSION_TICKS: Final = 5  # ticks without a leader, after which a transfer counts as failed


class Proposals:
    """One member's queue of proposals."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._own: list[bytes] = []
        self._withdrawn: set[bytes] = set()  # still to be removed from `_own`
        self._forwarded: list[bytes] = []
        self._term = 0  # the term in which `_forwarded` reached us as leader
        self._successor = NONE  # the target of a leadership transfer
        self._ticks = 0  # since this member stopped leading
        self._bytes = 0

    @property
    def waiting_bytes(self) -> int:
        self._forget_withdrawn()
        return self._bytes

    def add(self, data: bytes) -> None:
        """Queue a proposal from a client of this member."""
        self._own.append(data)
        self._bytes += len(data)

    @property
    def takes_forwarded(self) -> bool:
        """This member leads, or its successor is being elected."""
        return self._node.is_leader or self._awaits_successor()

    def add_forwarded(self, payloads: Sequence[bytes]) -> None:
        """Queue a follower's proposals. Call it only while `takes_forwarded` is true."""
        self.settle()
        self._forwarded += payloads
        self._bytes += sum(map(len, payloads))

    def withdraw(self, proposals: Collection[bytes]) -> None:
        """Mark proposals whose callers have gone. One pass per turn removes them all."""
        if self._own:
            self._withdrawn.update(proposals)

    def tick(self) -> None:
        if self._awaits_successor():
            self._ticks += 1
            if self._ticks >= SUCCESSION_TICKS:
                self._successor = NONE

    def _awaits_successor(self) -> bool:
        return self._successor != NONE and self._node.lead == NONE

    def settle(self) -> list[bytes]:
        """Drop withdrawn and stale proposals. Return those that must now be passed to a successor."""
        self._forget_withdrawn()
        node = self._node
        if node.is_leader:
            if self._term != node.term:
                self._term = node.term
                self._drop_forwarded()
            self._successor, self._ticks = node.transferee, 0
            return []
        if self._awaits_successor():
            return []
        successor, self._successor = self._successor, NONE
        forwarded = self._drop_forwarded() if self._forwarded else []
        return forwarded if successor != NONE and node.lead == successor else []

    def _drop_forwarded(self) -> list[bytes]:
        forwarded, self._forwarded = self._forwarded, []
        self._bytes -= sum(map(len, forwarded))
        return forwarded

    def __bool__(self) -> bool:
        return bool(self._own or self._forwarded)

    def take(self) -> list[bytes]:
        """Remove and return all queued proposals."""
        taken = self._forwarded + self._own
        self._forwarded, self._own, self._bytes = [], [], 0
        return taken

    def _forget_withdrawn(self) -> None:
        withdrawn = self._withdrawn
        if withdrawn:
            kept = [data for data in self._own if data not in withdrawn]
            self._bytes += sum(map(len, kept)) - sum(map(len, self._own))
            self._own, self._withdrawn = kept, set()
