"""A leader whose disk hangs gives leadership up: who cannot write does not lead.

In etcd a log that cannot be written stops the heartbeats as well, since one loop does both, and the others
elect another leader. Here heartbeats go on meanwhile, so it is counted how long the oldest write takes.

* When it takes longer than an election timeout, and a quorum of the others has committed more without it, a
  leader hands over to the one of them that has most of the log.
* Where they have not, their disks may be no better, and an election would need them. So it waits longer, but
  not for ever: there are things that only the leader can do for others, such as sending a snapshot.
* It waits as long for a database that takes no more writes, since that holds up what all members propose.
* If nobody takes the leadership within an election timeout, it steps down. A sole voter keeps leading.

Ticks are counted, not seconds: a machine that stood still must not take its disk for slow.
"""

from __future__ import annotations

from typing import Final

from pyetcd import logs
from pyetcd.raft import NONE, Node

PATIENCE_TIMEOUTS: Final = 5  # election timeouts; a request waits longer, and then still gets its answer

_log = logs.get("member")


class SlowDisks:
    """What a member knows of the disks that its log and its database are on."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._write = 0  # the oldest one to the log that is under way, by its sequence number
        self._writing_ticks = 0  # that it has been
        self._full_ticks = 0  # that the database has taken no more writes
        self._has_handed_over = False  # or tried to, for the reason there is now

    def tick(self, write: int, is_full: bool) -> None:
        """`write`: sequence number of the write to the log that has been under way for longest, 0 for none.
        `is_full`: the database takes no more."""
        self._writing_ticks = self._writing_ticks + 1 if write and write == self._write else 0
        self._write = write
        self._full_ticks = self._full_ticks + 1 if is_full else 0
        reason = self._reason()
        if not reason:
            self._has_handed_over = False
        elif self._node.is_leader and not self._node.transferee:
            self._give_leadership_up(reason)

    def _reason(self) -> str:
        """Why this member should not lead; empty if it may."""
        timeout = self._node.election_ticks
        if self._writing_ticks >= timeout and self._is_left_behind():
            return "the others have gone on while the log was waiting for its disk"
        if self._writing_ticks >= PATIENCE_TIMEOUTS * timeout:
            return "the log is waiting for its disk"
        if self._full_ticks >= PATIENCE_TIMEOUTS * timeout:
            return "the database is waiting for its disk"
        return ""

    def _is_left_behind(self) -> bool:
        """Whether the others, by a quorum of their own, have committed more than is on disk here."""
        own = self._node.progress().get(self._node.id)
        return own is not None and own.match < self._node.committed_index

    def _give_leadership_up(self, reason: str) -> None:
        node = self._node
        voters = [(pr.recent_active, pr.match, id) for id, pr in node.progress().items() if not pr.is_learner]
        heir = max((voter for voter in voters if voter[2] != node.id), default=(False, 0, NONE))[2]
        fields = {"local-member-id": f"{node.id:x}", "reason": reason}
        if heir == NONE:
            return
        if self._has_handed_over:
            _log.warn("nobody has taken leadership over; stepping down", fields)
            node.step_down()
        else:
            self._has_handed_over = True
            _log.warn("handing leadership over", {**fields, "transferee-member-id": f"{heir:x}"})
            node.transfer_leader(heir)
