"""A fourth kind of run: disks stay slow for minutes, under drawn gates, timeouts and numbers of voters.

In other runs, further faults may cost any leader its place, and keep any renewal from it. Here nothing else
fails, so `schedules/slow_spells.py` can demand much more.
"""

from __future__ import annotations

import random
from functools import partial
from typing import NamedTuple

from pyetcd.config.features import FeatureGates
from tests.simulator.runs.drills import DrillRun
from tests.simulator.schedules.slow_spells import (
    ALL,
    FOLLOWER,
    HUNG_LEADER,
    LEADER,
    SMALL_BUFFER,
    Spell,
    endure,
)
from tests.simulator.schedules.stage import Schedule

OWN_GATES = ("ApplyAheadOfDisk", "FastFollowerReads", "SeamlessFailover", "TurnAwayWhenStranded")
TIMINGS_MS = ((100, 1000), (100, 1000), (500, 5000))  # etcd's and k3s'
SYNC_SECONDS = (0.1, 3.0)
ROUND_TRIPS_SECONDS = (0.0, 0.0, 0.05, 0.1)
LEASES_PER_STREAM = (8, 8, 8, 150)


class Scene(NamedTuple):
    """A spell, and the cluster that it strikes. `seed` decides its world."""

    spell: Spell
    size: int
    settings: dict[str, object]
    seed: int

    @property
    def name(self) -> str:
        return "a spell of slow disks"


def _scene(choice: random.Random, disks: str, seconds: float) -> Scene:
    longest = choice.uniform(*SYNC_SECONDS)
    shortest = max(SYNC_SECONDS[0], longest * choice.choice((1.0, 0.9, 0.6, 0.0)))
    pace = choice.choice((0.5, 3.0, 10.0))
    spell = Spell(disks, (shortest, longest), seconds, pace, choice.random() < 0.6, choice.random() < 0.3)
    spell = spell._replace(
        distance_seconds=choice.choice(ROUND_TRIPS_SECONDS),
        leases_per_stream=choice.choice(LEASES_PER_STREAM),
    )
    share_on = choice.choice((0.0, 0.5, 1.0))
    gates = {name: choice.random() < share_on for name in OWN_GATES}
    gates["FastLeaseKeepAlive"] = choice.random() < 0.6
    heartbeat_ms, election_ms = choice.choice(TIMINGS_MS)
    settings = {
        "features": FeatureGates(gates),
        "heartbeat_interval_ms": heartbeat_ms,
        "election_timeout_ms": election_ms,
        **(SMALL_BUFFER if spell.has_bursts else {}),
    }
    return Scene(spell, choice.choice((3, 3, 5)), settings, choice.getrandbits(32))


class SlowRun(DrillRun):
    """One spell of equally slow disks and one of a single disk, each on a new cluster."""

    @staticmethod
    def draw(seed: int, seconds: float) -> list[Scene]:
        choice = random.Random(seed)
        single = choice.choice((LEADER, LEADER, LEADER, HUNG_LEADER, FOLLOWER))
        return [_scene(choice, disks, min(choice.uniform(1, 3) * seconds, 180.0)) for disks in (ALL, single)]

    @staticmethod
    def script_of(scene: Scene) -> Schedule:
        return Schedule(partial(endure, scene.spell), scene.size, scene.settings)
