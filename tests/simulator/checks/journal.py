"""What the members have logged and which faults have struck, and the check that no error is unexplained."""

from __future__ import annotations

import json
from collections.abc import Callable

from pyetcd.base import logs
from tests.clusters.history import Violation
from tests.simulator.rare_states import State, enter, enter_logged
from tests.simulator.world.clock import World
from tests.simulator.world.machine import Machine

LATE_ERROR_SECONDS = 5.0  # a disk that is sound again may still report an earlier failure for this long
SURVEYED_SECONDS = 10.0  # a leader that is well again may still hand over for this long
SLOW_LEADER = b"reach each other much sooner than this leader"
EARLY_ELECTION = b"the leader refuses connections"
REMOVED = b"data-dir used by this member must be removed"
REFUSED_CHANGE = "Validation on configuration change failed"
FAILED_PROMOTION = b"failed to auto-promote a learner"
FAILED_SELF_PROMOTION = b"failed to promote this member", b"can only promote a learner member"
OUR_FAULT = b"request handler failed"  # only a warning
REFUSALS = "rejecting promote learner: learner is not ready", "Health check error"  # errors, as in etcd
OF_DISKS = b"o space left on device", b"nput/output error"  # Go begins them in lower case
OF_LOST_DATA = (
    b"has lost what it had acknowledged",
    b"may have lost entries",
    b"has already been bootstrapped",
    b"has founded a cluster while no peer answered, but theirs was restored",
    b"is corrupt at offset 0",
    b"not a bbolt database",
)
HAS_SERVED = b"has served in this cluster before"
OF_JOINING = (  # the peers are out of reach, lag behind, or are being downgraded
    HAS_SERVED,
    b"cannot fetch cluster info",
    b"error validating peerURLs",
    b"incompatible with current running cluster",
)
# The second delays a downgrade.
OF_ODD_ENTRIES = b"skipped an invalid or unknown log entry", b"failed to read wal: entry"
OF_DAMAGE = (
    b"compaction hash mismatch",
    b"found data inconsistency",
    b"'s data differs",
    b"hold different data",
)
NOISE = (
    "closed TCP ",
    "dropped internal Raft message ",
    "lost TCP ",
    "peer became ",
    "prober ",
    "simple token ",
    "waiting for ReadIndex ",
)


class Journal:
    """`lines` has the time, the machine, the level and the text of each log line.

    A change of the membership that got no answer may be committed beside its retry. Members refuse the second
    of the two, and log an error as etcd does. So each of the `doubtful_changes` explains one refused entry.
    """

    def __init__(self, world: World, was_removed: Callable[[int], bool] = lambda id: False) -> None:
        self._world = world
        self._was_removed = was_removed
        self.lines: list[tuple[float, str, int, bytes]] = []
        self.faults: list[str] = []
        self.doubtful_changes = 0
        self.is_damaged = False  # a member's data has been spoiled
        self.has_odd_entries = False  # the log may have entries that are no request
        self._refused: dict[int, str] = {}  # the first line about each refused change, by its index
        self._unexplained: list[str] = []

    def add(self, machine: Machine, level: int, line: bytes) -> None:
        self.lines.append((self._world.now, machine.name, level, line))
        enter_logged(line)
        enter(State.LEADER_REJECTED, machine.network.rejected and EARLY_ELECTION in line)
        if REMOVED in line:
            machine.is_removed = True
        if FAILED_PROMOTION in line:  # the leader's own change, which is retried like an operator's
            self.doubtful_changes += 1
        if all(text in line for text in FAILED_SELF_PROMOTION):  # the leader's promotion came just before
            self.doubtful_changes += 1
        if SLOW_LEADER in line and self._world.now > machine.led_harmed_at + SURVEYED_SECONDS:
            self._unexplained.append(f"{machine.name} hands over at {self._world.now:.3f}, though it is well")
        if level < logs.ERROR and OUR_FAULT not in line:
            return
        fields, told = (
            json.loads(line),
            f"{machine.name} logged at {self._world.now:.3f}: {line.decode()[:2000]}",
        )
        if fields["msg"] == REFUSED_CHANGE:
            self._refused.setdefault(fields["index"], told)
        elif fields["msg"] not in REFUSALS and not self._is_explained(machine, line):
            self._unexplained.append(told)

    def _is_explained(self, machine: Machine, line: bytes) -> bool:
        if any(text in line for text in OF_DISKS):
            return self._world.now < machine.disk_fails_until + LATE_ERROR_SECONDS
        if self.is_damaged and any(text in line for text in OF_DAMAGE):
            return True
        if self.has_odd_entries and any(text in line for text in OF_ODD_ENTRIES):
            return True
        if machine.has_lost_data and any(text in line for text in (*OF_LOST_DATA, HAS_SERVED)):
            return True
        if machine.has_lost_data and b"does not list member %x" % machine.member_id in line:
            return self._was_removed(machine.member_id)
        return "initial_cluster_state" in machine.settings and any(text in line for text in OF_JOINING)

    def check_errors(self) -> None:
        """Raise Violation if a member has logged an error that no fault explains."""
        if self._unexplained:
            raise Violation(self._unexplained[0])

    def check_refused_changes(self) -> None:
        if len(self._refused) > self.doubtful_changes:
            raise Violation([*self._refused.values()][-1])

    def story(self) -> list[str]:
        """Return the members' log lines, without the noise about unreachable peers."""
        told = []
        for now, name, _, line in self.lines:
            fields = json.loads(line)
            message, level = fields.pop("msg"), fields.pop("level")
            if not message.startswith(NOISE):
                rest = {key: value for key, value in fields.items() if key not in ("ts", "caller")}
                told.append(f"{now:9.4f} {name} {level}: {message} {json.dumps(rest) if rest else ''}")
        return told
