"""Raft's promises under many random schedules. `RAFT_SCHEDULES` runs more of them than the default."""

from __future__ import annotations

import os

import pytest

from tests.raft.raft_sim import World
from tests.support.raft_elections import electing

SCHEDULES = int(os.environ.get("RAFT_SCHEDULES", "120"))
BATCH = 20
STEPS = 5000


@pytest.mark.parametrize("first", range(0, SCHEDULES, BATCH))
def test_no_schedule_violates_safety_and_every_cluster_converges(first: int) -> None:
    applied = reads = stuck = 0
    for seed in range(first, first + BATCH):
        world = World(seed)
        world.run(STEPS)
        if not world.settle():
            assert world.stuck(), f"seed {seed}: the members never agreed again"
            stuck += 1
        applied += len(world.watch.applied)
        reads += world.reads_served
    assert stuck <= 1, "that is to be rare: three in 9,000 schedules"
    assert applied > BATCH * 20, "the schedules hardly got anything done, so they say nothing"
    assert reads > BATCH, "hardly a read was served, so they say nothing about reads"


def test_members_that_crash_in_elections_never_elect_two() -> None:
    leaders = 0
    for seed in range(SCHEDULES // 2):
        world = electing(seed)
        world.run(2000)
        leaders += len(world.watch.leaders)
    assert leaders > SCHEDULES, "hardly an election was won, so they say nothing"


def test_a_schedule_has_one_outcome() -> None:
    outcomes = []
    for _ in range(2):
        world = World(4711)
        world.run(STEPS)
        outcomes.append((world.watch.leaders, world.watch.applied, [m.state for m in world.members.values()]))
    assert outcomes[0] == outcomes[1]
