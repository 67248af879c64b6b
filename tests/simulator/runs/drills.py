"""A third kind of run: the schedules that hold the autopilot to its rules, with drawn timing and flags.

Most rules of `server/autopilot/decisions.py` decide only when several mishaps meet, which independent faults
hardly ever arrange. So a drill sets such a scene by script, each on a new cluster. The same holds for a few
of the `rare_states`, so the schedules that enter those are drills too.
"""

from __future__ import annotations

import hashlib
import random
import shutil
import tempfile
import traceback
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

from tests.clusters.history import Violation
from tests.simulator.defects import autopilot, decisions
from tests.simulator.runs.story import story
from tests.simulator.runs.with_faults import Report
from tests.simulator.schedules import MODULES
from tests.simulator.schedules.stage import Schedule, Stage
from tests.simulator.world.client import CallFailed

DRILL_SECONDS = 3.0  # of `--run-seconds`, for each drill. It takes as long as it needs.
SCHEDULES = {
    schedule.name: schedule
    for module in MODULES
    for schedule in import_module(f"tests.simulator.schedules.{module}").SCHEDULES
}
OF_RARE_STATES = {
    "a_leader_that_differs_takes_only_itself_out",
    "a_leader_without_a_quorum_confirms_no_forwarded_renewal",
    "a_member_serves_while_its_file_system_is_frozen",
    "a_restart_gives_no_vote_back",
    "a_test_copy_expires_nothing_of_another_cluster",
    "a_transaction_that_is_given_up_holds_no_compaction_back",
    "an_empty_pair_gives_way_to_the_last_copy",
    "one_rejected_follower_deposes_nobody",
    "snapshot_over_waiting_changes",
}
NAMES = sorted({defect.schedule for defect in decisions.DEFECTS + autopilot.OF_PROMOTIONS} | OF_RARE_STATES)
IN_EACH_RUN = "lists_that_are_cut_short_end_with_an_error"  # it draws its own steps, and costs little
USUAL_SIZE = 3


class Drill(NamedTuple):
    """A named schedule. `seed` decides its world."""

    name: str
    seed: int


def _settings(choice: random.Random) -> dict[str, object]:
    return {
        "heartbeat_interval_ms": choice.choice((100, 200)),
        "snapshot_count": choice.choice((20, 10_000)),
        "strict_reconfig_check": choice.random() < 0.5,
    }


class DrillRun:
    """Like `with_faults.Run`. `schedule` replaces the drills that the seed would draw."""

    def __init__(self, seed: int, seconds: float, schedule: Sequence[Drill] | None = None) -> None:
        self.seed = seed
        self.schedule = self.draw(seed, seconds) if schedule is None else list(schedule)
        self._root = Path(tempfile.mkdtemp(prefix=f"seed-{seed}-"))
        self._drill: Drill | None = None  # the latest
        self._stage: Stage | None = None  # of that drill

    @staticmethod
    def draw(seed: int, seconds: float) -> list[Drill]:
        choice = random.Random(seed)
        count = min(max(1, int(seconds / DRILL_SECONDS)), len(NAMES))
        return [Drill(name, choice.getrandbits(32)) for name in (*choice.sample(NAMES, count), IN_EACH_RUN)]

    @staticmethod
    def script_of(drill: Drill) -> Schedule:
        schedule = SCHEDULES[drill.name]
        return replace(schedule, settings={**_settings(random.Random(drill.seed)), **schedule.settings})

    def close(self) -> None:
        if self._stage is not None:
            for machine in self._stage.cluster.pool:
                machine.kill()
            self._stage.around.kill()
            self._stage = None
        shutil.rmtree(self._root, ignore_errors=True)

    def go(self) -> Report:
        """Play the drills. Raises Violation."""
        seconds, digest = 0.0, hashlib.sha256()
        for drill in self.schedule:
            world = self._play(drill).world
            seconds += world.now
            digest.update(repr((world.now, world.turns)).encode())
        return Report(self.seed, USUAL_SIZE, seconds, digest.hexdigest()[:16], Counter(), len(self.schedule))

    def _play(self, drill: Drill) -> Stage:
        self.close()
        self._root.mkdir(0o700)
        self._drill, schedule = drill, self.script_of(drill)
        settings = dict(schedule.settings)
        self._stage = stage = Stage(self._root, schedule.size, settings, schedule.quotas, drill.seed)
        try:
            schedule.play_on(stage)
        except (AssertionError, CallFailed, Violation) as error:
            where = "".join(traceback.format_tb(error.__traceback__))
            raise Violation(f"{drill.name} fails at {stage.world.now:.3f}: {error!r}\n{where}") from None
        return stage

    def story(self, violation: str) -> list[str]:
        """Return the flags and the log lines of the drill that has failed."""
        assert self._stage is not None, "a drill has failed"
        cluster = self._stage.cluster
        return [
            f"{self._drill}; flags: {cluster.settings}",
            *story(violation, cluster.journal.faults, cluster.journal.story()),
        ]
