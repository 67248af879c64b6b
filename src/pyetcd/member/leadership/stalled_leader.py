"""Makes a leader give up the leadership if disks hold it up, and another member would do better.

In etcd one loop writes the log and handles heartbeats, so a stuck write leads to an election. Here heartbeats
continue during a write, so the leader hands over by itself:

* Its log or its database has stalled for several election timeouts, and a follower with sound disks reaches
  a quorum. Only a leader can do things such as sending a snapshot, and a full database blocks all proposals.
* Its log has stalled for that long, and a quorum of the others has committed past it.
* Its commits hang, and a follower reaches the working disks that it lacks for a quorum.

If nobody takes over within an election timeout, it steps down. If nobody could, it keeps leading, so that
reads work on, and writes resume with the disks. But if its followers' logs stop all commits up to the stall
limit, it steps down as in etcd, because programs wait for `no leader` to give up their own roles.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Protocol

from pyetcd.base import logs
from pyetcd.member.health.stalls import SETTLING_TIMEOUTS, Stalls
from pyetcd.member.leadership.succession import Choose
from pyetcd.raft import NONE, Node

_log = logs.get("member")


class _Rivals(Protocol):
    """The part of `PeerDisks` that tells whether a voter would do better than this leader."""

    def could_lead(self, id: int) -> bool: ...
    def could_commit(self, id: int) -> bool: ...
    def leave_no_quorum(self) -> bool: ...


class StalledLeader:
    """Decides at each tick whether to hand over."""

    def __init__(self, node: Node, choose: Choose, stalls: Stalls, rivals: _Rivals) -> None:
        self._node = node
        self._choose = choose
        self._stalls = stalls
        self._rivals = rivals
        self._sound_ticks = 0  # since its own log last hung
        self._handed_over_in = 0  # the term in which a transfer was attempted during this stall

    def tick(self, write: int, is_full: bool) -> None:
        """Count one tick. `write` identifies the sync for which the log is waiting, or is 0. `is_full`
        means that the database accepts no more writes."""
        self._stalls.log.tick(write)
        self._sound_ticks = 0 if self._stalls.log.hangs else self._sound_ticks + 1
        self._stalls.proposals.tick(int(is_full))
        if self._node.is_leader and not self._node.transferee:
            self._resign_if_due()

    def _resign_if_due(self) -> None:
        """Follow the first rule whose condition holds."""
        log, disk, commits = self._stalls.log, self._stalls.disk, self._stalls.commits
        rivals = self._rivals
        waits = f"the {'log' if log.hangs else 'database'} is waiting for its disk"
        rules: tuple[tuple[bool, Callable[[], None]], ...] = (
            (
                log.calls_for_handover and log.hangs and self._is_left_behind(),
                partial(self._give_way_to, _anybody, f"{waits}, and the other members are ahead"),
            ),
            (
                disk.calls_for_handover,
                partial(self._give_way_to, rivals.could_lead, waits),
            ),
            (
                commits.is_over_limit and self._is_stopped_by_followers(),
                self._step_down_for_followers,
            ),
            (
                commits.hangs,
                partial(self._give_way_to, rivals.could_commit, "it reaches too few working disks to commit"),
            ),
        )
        for holds, follow in rules:
            if holds:
                follow()
                return
        self._handed_over_in = 0

    def _is_stopped_by_followers(self) -> bool:
        """Whether only their logs keep it from committing."""
        has_settled = self._sound_ticks >= SETTLING_TIMEOUTS * self._node.election_ticks
        return has_settled and self._rivals.leave_no_quorum()

    def _step_down_for_followers(self) -> None:
        fields = {"local-member-id": f"{self._node.id:x}"}
        _log.warn("too many followers' logs are waiting for their disks; stepping down", fields)
        self._node.step_down()

    def _is_left_behind(self) -> bool:
        """Whether the others, by a quorum of their own, have committed more than is on disk here."""
        own = self._node.progress().get(self._node.id)
        return own is not None and own.match < self._node.committed_index

    def _best_transferee(self, is_able: Callable[[int], bool]) -> int:
        """Return another able voter, or NONE. Among equals, an active one with the longest log wins."""
        candidates = [
            (progress.recent_active, progress.match, id)
            for id, progress in self._node.progress().items()
            if not progress.is_learner and id != self._node.id and is_able(id)
        ]
        return self._choose([id for _is_active, _match, id in sorted(candidates, reverse=True)])

    def _give_way_to(self, is_able: Callable[[int], bool], reason: str) -> None:
        """Transfer the leadership to an able voter, or step down if a transfer has already been tried.
        Stay if there is none."""
        node, transferee = self._node, self._best_transferee(is_able)
        if transferee == NONE:
            return
        fields = {"local-member-id": f"{node.id:x}", "reason": reason}
        if self._handed_over_in == node.term:
            _log.warn("this member cannot write, and no other took over; stepping down", fields)
            node.step_down()
        else:
            self._handed_over_in = node.term
            _log.warn("handing leadership over", {**fields, "transferee-member-id": f"{transferee:x}"})
            node.transfer_leader(transferee)


def _anybody(id: int) -> bool:
    return True
