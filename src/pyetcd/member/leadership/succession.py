"""Chooses the next leader, whenever a member moves the leadership of its own accord.

| occasion | module | candidates, in its own order |
| --- | --- | --- |
| the leader stops | `transfer.py` | the voters that have been connected longest |
| disks hold it up | `stalled_leader.py` | the active voters with the longest logs |
| its disk is slow | `server/autopilot/slow_disk.py` | the voters that were most often much faster |
| it is starved, or loses packets | `slow_leader.py` | those that reach a quorum soonest |
| its database is damaged | `damaged_leader.py` | the voters that are fit, and have all committed entries |
| it cannot heal a member | `server/autopilot/replacing.py` | the follower asked, then others that can |
| a voter has a higher priority | `priority.py` | those that have been healthy for a while |

A voter is healthy while it is connected, answers heartbeats, and acknowledges entries within half an election
timeout. It has a *setback* when it fails to take the leadership, or loses it to a member of no higher
priority. Every member counts the setbacks that it sees, so the next leader knows of them too.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pyetcd.raft import NONE, Node

PROBATION_SECONDS = 30.0  # so long a voter must be healthy before its priority moves the leadership
PROBATION_FACTORS = (1, 1, 4, 16, 64)  # by the number of its setbacks; an ordinary restart is one
SETBACK_SECONDS = 3 * 3600.0  # so long a setback counts; more than four of the longest probations

Choose = Callable[[Sequence[int]], int]
"""Takes the IDs of the candidates in the caller's order, and returns one of them, or NONE."""


class Candidate(NamedTuple):
    id: int
    priority: int = 0
    is_healthy: bool = True
    is_reliable: bool = True  # it has served the probation that its setbacks have added


def choose_successor(candidates: Sequence[Candidate]) -> int:
    """Return the ID of the next leader, or NONE if there is no candidate.

    Health decides first, then reliability, then priority, then the given order. If none has a priority, the
    order alone does.
    """
    if not candidates:
        return NONE
    if not any(each.priority for each in candidates):
        return candidates[0].id
    return max(candidates, key=lambda each: (each.is_healthy, each.is_reliable, each.priority)).id


@dataclass(slots=True)
class _Health:
    """What the leader has seen of one voter, in one term and over one connection."""

    term: int
    connected_since: float
    awaited_index: int
    waited_ticks: int = 0  # for an acknowledgement of that index
    healthy_since: float | None = None


class Succession:
    """Observes the voters for `choose_successor`. `active_since` is the transport's."""

    def __init__(
        self,
        node: Node,
        priority_of: Callable[[int], int],
        active_since: Callable[[int], float | None],
        clock: Callable[[], float],
    ) -> None:
        self._node = node
        self.priority_of = priority_of
        self._active_since = active_since
        self._clock = clock
        self._last_leader = NONE
        self._health: dict[int, _Health] = {}  # of the other connected voters, while this member leads
        self._setbacks: dict[int, deque[float]] = {}  # when each member had its latest ones

    def choose(self, ids: Sequence[int]) -> int:
        """Return this leader's successor among `ids`, or NONE."""
        return choose_successor([self._as_candidate(id) for id in ids])

    def preferred_voter(self) -> int:
        """Return the voter to which this leader should now hand over because of its priority, or NONE."""
        own = self.priority_of(self._node.id)
        left = {id: self._probation_left(id) for id in self._health if self.priority_of(id) > own}
        # Waiting for a better voter that is nearly ready saves a second transfer.
        best = self.choose([id for id, seconds in left.items() if seconds < PROBATION_SECONDS / 2])
        return best if best != NONE and left[best] <= 0 else NONE

    def restart_probation(self, id: int) -> None:
        self._health.pop(id, None)

    def note_setback(self, id: int) -> None:
        self._setbacks.setdefault(id, deque(maxlen=len(PROBATION_FACTORS) - 1)).append(self._clock())
        self.restart_probation(id)

    def tick(self) -> None:
        """Note who leads and, on the leader, which voters keep up."""
        leader, former = self._node.lead, self._last_leader
        if leader not in (NONE, former):
            self._last_leader = leader
            if self.priority_of(former) and self.priority_of(former) >= self.priority_of(leader):
                self.note_setback(former)
        self._observe_voters()

    def _observe_voters(self) -> None:
        node = self._node
        before, self._health = self._health, {}
        for id, progress in node.progress().items():
            connected_since = self._active_since(id)
            if id == node.id or progress.is_learner or connected_since is None:
                continue
            health = before.get(id)
            if health is None or (health.term, health.connected_since) != (node.term, connected_since):
                health = _Health(node.term, connected_since, node.committed_index)
            self._health[id] = health
            if progress.recent_active and progress.match >= health.awaited_index:
                health.awaited_index, health.waited_ticks = node.last_index, 0
                if health.healthy_since is None:
                    health.healthy_since = self._clock()
            else:
                health.waited_ticks += 1
                if 2 * health.waited_ticks >= node.election_ticks:
                    health.healthy_since = None

    def _as_candidate(self, id: int) -> Candidate:
        left = self._probation_left(id)
        return Candidate(
            id, self.priority_of(id), is_healthy=left < math.inf, is_reliable=left <= PROBATION_SECONDS
        )

    def _probation_left(self, id: int) -> float:
        """Return for how many more seconds a voter must stay healthy, or infinity if it is not."""
        health, now = self._health.get(id), self._clock()
        if health is None or health.healthy_since is None:
            return math.inf
        setbacks = sum(now - when < SETBACK_SECONDS for when in self._setbacks.get(id, ()))
        return PROBATION_SECONDS * PROBATION_FACTORS[setbacks] - (now - health.healthy_since)
