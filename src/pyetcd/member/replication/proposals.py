"""Queues proposals until they go to raft, and drops those that must no longer be proposed.

A request from this member's clients waits until it is sent to the leader of that moment, or until it is
withdrawn because its caller has gone.

A proposal forwarded by a follower waits only while this member leads. The follower cannot withdraw it. By the
time another member leads, the client may have timed out and written a newer value, which the stale proposal
must not overwrite. The exception is a leadership transfer, which takes only a moment: the successor gets the
forwarded proposals, including those that arrive during its election. It never gets those that are bound to a
term, because their follower proposes them again itself.

A new leader sets the revocations of leases aside while its predecessor may still confirm their renewals. A
grant that reuses the ID of one waits behind it.

The senders that take turns in `queue` are the clients' connections, the followers, and this member itself.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Final

from google.protobuf.message import DecodeError

from pyetcd.member.replication.proposal_queue import ProposalQueue, Verdict
from pyetcd.member.requests import first_tag
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.raft import NONE, Node

SUCCESSION_TICKS: Final = 5  # ticks without a leader, after which a transfer counts as failed
THIS_MEMBER: Final = 0  # as a sender. Connections are positive.
_REVOKE_TAG: Final[int] = InternalRaftRequest.LEASE_REVOKE_FIELD_NUMBER << 3 | 2
_GRANT_TAG: Final[int] = InternalRaftRequest.LEASE_GRANT_FIELD_NUMBER << 3 | 2


def follower(member_id: int) -> int:
    """Return the sender, a negative number, under which a member's forwarded proposals are queued."""
    return -1 - member_id


def _lease_id(data: bytes) -> int:
    """Return the ID in the entry of a grant or a revocation, or 0 if a follower has sent a malformed one."""
    try:
        request = InternalRaftRequest.FromString(data)
    except DecodeError:
        return 0
    return request.lease_revoke.ID or request.lease_grant.ID


class Proposals:
    """One member's queue of proposals."""

    def __init__(
        self, node: Node, judge: Callable[[bytes], Verdict], holds_revocations: Callable[[], bool]
    ) -> None:
        self._node = node
        self._holds_revocations = holds_revocations
        self.queue = ProposalQueue(judge)
        self._held: dict[bytes, int] = {}  # proposals that are set aside, each with its sender
        self._held_leases: set[int] = set()  # the IDs of the revocations among them
        self._withdrawn: set[bytes] = set()  # still to be removed from the queue
        self._has_forwarded = False  # the queue may hold forwarded proposals
        self._binding: set[int] = set()  # the senders that have bound any of them to a term
        self._term = 0  # the term in which those reached us as leader
        self._successor = NONE  # the target of a leadership transfer
        self._leaderless_ticks = 0  # since this member stopped leading

    @property
    def waiting_bytes(self) -> int:
        self._drop_withdrawn()
        return self.queue.size_bytes

    @property
    def takes_forwarded(self) -> bool:
        """Whether followers' proposals are queued: this member leads, or its successor is being elected."""
        return self._node.is_leader or self._awaits_successor()

    def add_forwarded(self, member_id: int, payloads: Sequence[bytes]) -> None:
        """Queue a follower's proposals. Call it only while `takes_forwarded` is true."""
        self.settle()
        self._has_forwarded = True
        for data in payloads:
            self.queue.add(follower(member_id), data)

    def add_bound(self, member_id: int, term: int, payloads: Sequence[bytes]) -> None:
        """Queue a follower's proposals if this member leads in `term`, and otherwise drop them."""
        if self._node.is_leader and self._node.term == term:
            self.add_forwarded(member_id, payloads)
            self._binding.add(follower(member_id))

    def withdraw(self, proposals: Collection[bytes]) -> None:
        """Mark proposals whose callers have gone. One pass per turn removes them all."""
        if self.queue:
            self._withdrawn.update(proposals)
        if self._held:
            for data in proposals:
                self._held.pop(data, None)

    def hold_revocations(self) -> None:
        """Take the revocations out of the queue if they must wait. Call it between `settle` and a batch."""
        if self._holds_revocations() and self.queue:
            if not self._held:
                self._held_leases.clear()
            self.queue.remove(self._hold)

    def _hold(self, sender: int, data: bytes) -> bool:
        """Set a proposal aside if it is a revocation or a grant of its ID, and return whether it is."""
        tag = first_tag(data)
        if tag == _REVOKE_TAG:
            self._held_leases.add(_lease_id(data))
        elif tag != _GRANT_TAG or not self._held or _lease_id(data) not in self._held_leases:
            return False
        self._held[data] = sender
        return True

    def tick(self) -> None:
        """Count one tick, and give up on a successor that is not elected in time."""
        if self._awaits_successor():
            self._leaderless_ticks += 1
            if self._leaderless_ticks >= SUCCESSION_TICKS:
                self._successor = NONE

    def _awaits_successor(self) -> bool:
        return self._successor != NONE and self._node.lead == NONE

    def settle(self) -> list[bytes]:
        """Drop withdrawn and stale proposals. Return those that must now be passed to a successor."""
        node = self._node
        if self._held and (self._term != node.term or not self._holds_revocations()):
            self.queue.put_back([(sender, data) for data, sender in self._held.items()])
            self._held.clear()
        self._drop_withdrawn()
        if node.is_leader:
            if self._term != node.term:
                self._term = node.term
                self._drop_forwarded()
            self._successor = node.transferee
            self._leaderless_ticks = 0
            return []
        if self._awaits_successor():
            return []
        successor = self._successor
        self._successor = NONE
        if not self._has_forwarded:
            return []
        forwarded = self._drop_forwarded()
        if successor != NONE and node.lead == successor:
            return forwarded
        return []

    def _drop_forwarded(self) -> list[bytes]:
        """Remove the followers' proposals from the queue, and return those that a successor may get."""
        self._has_forwarded = False
        self.queue.remove(lambda sender, data: sender in self._binding)
        self._binding.clear()
        return self.queue.remove(lambda sender, data: sender < 0)

    def _drop_withdrawn(self) -> None:
        if self._withdrawn:
            withdrawn = self._withdrawn
            self._withdrawn = set()
            self.queue.remove(lambda sender, data: sender >= 0 and data in withdrawn)
