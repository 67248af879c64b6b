"""Proposes a write again once it is certain that a change of leader has lost it.

A *bound* proposal can enter the log only in the term in which it was made. Terms never fall along the log.
So if this member applies an entry of a later term, and has not met the write, the write can never commit.
docs/internals/safety.md has the whole argument. Rules that hold here:

* A leader's own proposals are bound. A follower's are bound only if its leader has announced support.
* A write is repeated only while it has a waiter. Applying its entry removes that, and so do the end of its
  call and a snapshot, which hides what it covers.
* A member that was cut off repeats no write, because the fault may hide its cancellation.
* After a change of leader, newer writes wait until the fate of the bound ones is known, to keep the order.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.base import logs
from pyetcd.member.peer.announcement import Announcement
from pyetcd.member.requests import QUEUED, UNBOUND, Waiters
from pyetcd.raft import Node

_log = logs.get("member")


class LostWrites:
    """Notes the term of each proposed write. `announcement` looks up a member's, also this one's."""

    def __init__(self, node: Node, waiters: Waiters, announcement: Callable[[int], Announcement]) -> None:
        self.repeated = 0
        self._node = node
        self._waiters = waiters
        self._announcement = announcement
        self._is_on = announcement(node.id).takes_bound_proposals
        self._term = 0  # to which waiting writes may be bound; 0 if none is

    def bind(self, batch: list[bytes]) -> bool:
        """Note that a batch is being proposed, and return whether it must be bound to the present term."""
        node = self._node
        is_bound = self._is_on and (node.is_leader or self._announcement(node.lead).takes_bound_proposals)
        if is_bound:
            self._term = node.term
        self._waiters.note_proposed(batch, self._term if is_bound else UNBOUND)
        return is_bound

    def are_undecided(self) -> bool:
        """Return whether waiting writes are bound to an earlier term, so that nothing may be proposed."""
        if not self._term or self._term == self._node.term:
            return False
        if self._waiters.has_term(self._term):
            return True
        self._term = 0
        return False

    def stop_repeating(self) -> None:
        """Never repeat the writes that are proposed by now. Call it while this member is cut off."""
        if self._term:
            for waiter in self._waiters.with_term(self._term):
                waiter.term = UNBOUND

    def take(self, applied_term: int) -> list[tuple[int, bytes]]:
        """Return the sender and the data of each write that is now certainly lost, the oldest first."""
        if not self._term or applied_term <= self._term:
            return []
        lost = self._waiters.with_term(self._term)
        for waiter in lost:
            waiter.term = QUEUED
        if lost:
            self.repeated += len(lost)
            fields = {"writes": len(lost), "lost-in-term": self._term}
            _log.info("proposing writes again that were lost with the former leader", fields)
        self._term = 0
        return [(waiter.sender, waiter.data) for waiter in lost]
