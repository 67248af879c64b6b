"""A sixth kind of run: followers return after long absences, near the quota and over slow links.

In other runs, faults end within seconds, and many causes may fill a quota. Here the only client knows what it
has stored, so `checks/harm.py` can demand much more.
"""

from __future__ import annotations

import random
from functools import partial
from typing import NamedTuple

from pyetcd.config.features import FeatureGates
from tests.simulator.runs.drills import DrillRun
from tests.simulator.schedules.returns import BY_SNAPSHOT, MISHAPS, SETTINGS, Absence, come_back
from tests.simulator.schedules.stage import Schedule

SCENE_SECONDS = 20.0  # of `--run-seconds`, for each scene. It takes as long as it needs.


class Scene(NamedTuple):
    """An absence, and the flags of its cluster. `seed` decides its world."""

    absence: Absence
    settings: dict[str, object]
    seed: int

    @property
    def name(self) -> str:
        return "a return"


def _scene(choice: random.Random) -> Scene:
    by_snapshot = choice.random() < 0.35
    absence = Absence(
        live_share=choice.uniform(0.6, 0.78),
        history_share=choice.uniform(0.03, 0.1),
        missed_share=choice.uniform(0.15, 0.3) if by_snapshot else choice.uniform(0.35, 0.8),
        value_bytes=choice.choice((32_000, 60_000, 60_000)),
        link_factor=choice.uniform(1.6, 2.5) if choice.random() < (0.9 if by_snapshot else 0.3) else 0.0,
        sync_seconds=choice.choice((0.001, 0.005, 0.02)),
        has_backup=choice.random() < 0.5,
        mishap=choice.choice(("", "", "", *MISHAPS)),
    )
    if not by_snapshot and choice.random() < 0.25:  # only memory slows the follower down
        absence = absence._replace(live_share=0.1, history_share=0.7, missed_share=choice.uniform(0.2, 0.6))
    settings = {
        **SETTINGS,
        **(BY_SNAPSHOT if by_snapshot else {}),
        "max_wals": choice.choice((0, 5, 100)),
        "compaction_sleep_interval_seconds": 0.01 if by_snapshot else choice.choice((0.01, 0.05, 0.1, 0.1)),
        "features": FeatureGates({"ApplyAheadOfDisk": choice.random() < 0.8}),
    }
    return Scene(absence, settings, choice.getrandbits(32))


class ReturnRun(DrillRun):
    """A few absences, each from a new cluster."""

    @staticmethod
    def draw(seed: int, seconds: float) -> list[Scene]:
        choice = random.Random(seed)
        return [_scene(choice) for _ in range(max(1, int(seconds / SCENE_SECONDS)))]

    @staticmethod
    def script_of(scene: Scene) -> Schedule:
        return Schedule(partial(come_back, scene.absence), settings=scene.settings)
