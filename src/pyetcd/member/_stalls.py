"""Knows the *stall* of a member's log, database and commits: the time for which pending work has not
advanced. An idle disk has none, and a slow one begins anew with each sync.

Every part that reacts to a disk asks this one, so all thresholds are here:

| a stall | from | what follows |
| --- | --- | --- |
| `is_noticeable` | 0.2 s | The member declines the leadership. Status shows only what its log has synced. |
| `hangs` | an election timeout | It is logged. Neither a leader nor `member remove` counts on the member. |
| `is_unhealthy` | half of the limit | `/readyz` and `/health` wait, until a later step is quicker. |
| `is_over_limit` | `--disk-stall-limit` | The member stops running ahead, and linearizable reads wait. |

Time is counted in ticks, so that a paused machine does not mistake its disk for slow.
"""

from __future__ import annotations

import math
from functools import partial
from typing import Final

from pyetcd import logs
from pyetcd.raft import Node

NOTICEABLE_SECONDS: Final = 0.2
IDLE: Final = 0

_log = logs.get("member")


class Stall:
    """The stall of one kind of work. `warning` and `all_clear` are logged when a hang begins and ends."""

    def __init__(
        self, node: Node, tick_ms: int, limit_seconds: float, warning: str = "", all_clear: str = ""
    ) -> None:
        self.ticks = 0
        self.step = IDLE
        self._node = node
        self._tick_ms = tick_ms
        self._limit_seconds = limit_seconds
        self._warning = warning
        self._all_clear = all_clear
        self._former_seconds = 0.0  # of the step just before this one

    def tick(self, step: int) -> None:
        """Count one tick. `step` identifies what the work is waiting for, or is IDLE."""
        was_hanging = self.hangs
        if step != self.step:
            self._former_seconds = 0.0 if step == IDLE else self.seconds
        self.ticks = self.ticks + 1 if step != IDLE and step == self.step else 0
        self.step = step
        if self._warning and self.hangs != was_hanging:
            fields = {"local-member-id": f"{self._node.id:x}"}
            if self.hangs:
                _log.warn(self._warning, fields)
            else:
                _log.info(self._all_clear, fields)

    @property
    def seconds(self) -> float:
        return self.ticks * self._tick_ms / 1000

    @property
    def is_noticeable(self) -> bool:
        return self.seconds >= NOTICEABLE_SECONDS

    @property
    def hangs(self) -> bool:
        return self.ticks >= self._node.election_ticks

    @property
    def is_unhealthy(self) -> bool:
        """Whether this stall or the one just before it is long. Otherwise a disk whose syncs outlast every
        request would pass for healthy after each of them."""
        return max(self.seconds, self._former_seconds) >= self._limit_seconds / 2

    @property
    def is_over_limit(self) -> bool:
        return self.seconds >= self._limit_seconds


class _Stalls:
    """All stalls of one member. `SlowDisks` ticks `log` and `proposals`, and `StallGuard` the others."""

    def __init__(self, node: Node, tick_ms: int = 100, limit_seconds: float = math.inf) -> None:
        stall = partial(Stall, node, tick_ms, limit_seconds)
        self.log = stall("the log is waiting for its disk", "the log is no longer waiting for its disk")
        self.database = stall(
            "the database is waiting for its disk", "the database is no longer waiting for its disk"
        )
        self.proposals = stall()  # that wait for room in the database's buffer
        self.commits = stall()  # of the entries that wait for a quorum
        self.hang_seconds = node.election_ticks * tick_ms / 1000
        self._limit_seconds = limit_seconds

    @property
    def disk(self) -> Stall:
        """The longer of the log's and the database's stalls."""
        return self.database if self.database.ticks > self.log.ticks else self.log

    @property
    def are_unhealthy(self) -> bool:
        return self.log.is_unhealthy or self.database.is_unhealthy or self.commits.is_unhealthy

    def is_as_bad(self, peer_seconds: float) -> bool:
        """Return whether a peer's disk hangs much like this member's. One that is only slow does not."""
        return peer_seconds >= max(self.hang_seconds, min(self.disk.seconds, self._limit_seconds) / 2)
