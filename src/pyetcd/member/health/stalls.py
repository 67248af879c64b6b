"""Knows the *stall* of a member's log, database and commits: the time for which pending work has not
advanced. An idle disk has none, and a slow one begins anew with each sync.

Every part that reacts to a disk asks this one, so all of a member's thresholds are here. The manual's table
of timers lists them, and `tests/docs/test_timers.py` compares the two.

Time is counted in ticks, so that a paused machine does not mistake its disk for slow.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from pyetcd.base import logs
from pyetcd.raft import Node

# The member declines the leadership, and tells a slow leader that it cannot help to commit.
UNFIT_SECONDS: Final = 0.2
# It also declines at this median of its recent syncs, from which the autopilot may move the leadership away.
UNFIT_SYNC_SECONDS: Final = 0.1
# Status shows only what the log has synced.
UNSYNCED_STATUS_SECONDS: Final = 0.2

# The disk is taken to hang. That is logged, and neither a leader nor `member remove` counts on the member.
HANG_TIMEOUTS: Final = 1
# A member that completes no read is stranded. Giving a leader up takes one or two election timeouts.
STRANDED_TIMEOUTS: Final = 3
# A leader hands over. That is less than a request's timeout, so requests still succeed.
PATIENCE_TIMEOUTS: Final = 5
# After a hang, a leader does not blame its followers for so long: their disks may be about to return too.
SETTLING_TIMEOUTS: Final = 2
# After a hang, a voter is not trusted to lead for so long: a very slow disk looks sound after each sync.
DISTRUST_TIMEOUTS: Final = 3

# Of `--disk-stall-limit`: `/readyz` and `/health` wait. At the whole limit, linearizable reads do too.
UNHEALTHY_SHARE: Final = 0.5
# Of this member's stall: a peer's disk is much like this one, so that no client is sent there.
AS_BAD_SHARE: Final = 0.5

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

    def begin_anew(self) -> None:
        """Count from now on, although the step stays. Health checks still see the time before."""
        self._former_seconds = max(self._former_seconds, self.seconds)
        self.ticks = 0

    @property
    def seconds(self) -> float:
        return self.ticks * self._tick_ms / 1000

    @property
    def makes_unfit(self) -> bool:
        return self.seconds >= UNFIT_SECONDS

    @property
    def limits_status(self) -> bool:
        return self.seconds >= UNSYNCED_STATUS_SECONDS

    @property
    def hangs(self) -> bool:
        return self.ticks >= HANG_TIMEOUTS * self._node.election_ticks

    @property
    def calls_for_handover(self) -> bool:
        return self.ticks >= PATIENCE_TIMEOUTS * self._node.election_ticks or self.is_over_limit

    @property
    def is_unhealthy(self) -> bool:
        """Whether this stall or the one just before it is long. Otherwise a disk whose syncs outlast every
        request would pass for healthy after each of them."""
        return max(self.seconds, self._former_seconds) >= UNHEALTHY_SHARE * self._limit_seconds

    @property
    def is_over_limit(self) -> bool:
        return self.seconds >= self._limit_seconds


class Stalls:
    """All stalls of one member. `StalledLeader` ticks `log` and `proposals`, and `StallGuard` the others."""

    def __init__(self, node: Node, tick_ms: int, limit_seconds: float) -> None:
        stall = partial(Stall, node, tick_ms, limit_seconds)
        self.log = stall("the log is waiting for its disk", "the log is no longer waiting for its disk")
        self.database = stall(
            "the database is waiting for its disk", "the database is no longer waiting for its disk"
        )
        self.proposals = stall()  # that wait for room in the database's buffer
        self.commits = stall()  # of the entries that wait for a quorum
        self.hang_seconds = HANG_TIMEOUTS * node.election_ticks * tick_ms / 1000
        self.distrust_seconds = DISTRUST_TIMEOUTS * node.election_ticks * tick_ms / 1000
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
        own_seconds = min(self.disk.seconds, self._limit_seconds)
        return peer_seconds >= max(self.hang_seconds, AS_BAD_SHARE * own_seconds)
