"""Schedules in which a leader answers late, and must hand over only if that helps."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from itertools import permutations

from pyetcd.member.leadership.succession import PROBATION_SECONDS
from tests.simulator.checks.journal import SLOW_LEADER
from tests.simulator.schedules.failover import AS_ETCD
from tests.simulator.schedules.leader_priority import (
    HANDOVER_SECONDS,
    cut_between,
    leaders_during,
    with_priorities,
)
from tests.simulator.schedules.stage import Schedule, Stage
from tests.simulator.world.machine import Machine
from tests.simulator.world.network import Link

SETTLE_SECONDS = 15.0
SLOW_SECONDS = 0.25


def stutter(stage: Stage, victim: Callable[[], Machine | None], pause: float = 0.45) -> None:
    """Let the machine that `victim` names run for only 50 ms after each pause."""
    machine = victim()
    if machine is not None and machine.around is not None:
        machine.around.suspend()
        stage.world.after(pause, machine.around.resume)
    stage.world.after(pause + 0.05, stutter, stage, victim, pause)


def links_of(stage: Stage, machine: Machine) -> list[Link]:
    ends = permutations([each.name for each in stage.machines], 2)
    return [stage.cluster.network.link(*pair) for pair in ends if machine.name in pair]


def handovers(stage: Stage) -> int:
    """Count the times that a leader has found itself slow."""
    return sum(SLOW_LEADER in line for *_, line in stage.cluster.journal.lines)


async def serve_quickly(stage: Stage, machines: Sequence[Machine]) -> None:
    for machine in 20 * list(machines):
        await stage.put(machine, b"key", seconds=SLOW_SECONDS)
        await asyncio.sleep(0.1)


async def a_starved_leader_hands_over(stage: Stage) -> None:
    slow = await stage.leader()
    stutter(stage, lambda: slow)
    assert len(await leaders_during(stage, SETTLE_SECONDS)) == 2
    await serve_quickly(stage, stage.others(slow))


async def a_leader_that_loses_packets_hands_over(stage: Stage) -> None:
    slow = await stage.leader()
    for link in links_of(stage, slow):
        link.loss = 0.2
    await asyncio.sleep(SETTLE_SECONDS)
    assert handovers(stage) == 1, "an election came first"
    await serve_quickly(stage, stage.others(slow))


async def a_slow_leader_steps_down_if_its_handover_is_lost(stage: Stage) -> None:
    """The others elect one of themselves, although the former leader has the longest log."""
    for _ in range(4):
        slow, high, _ = await with_priorities(stage, 0, 1, 0)
        starved, before = [slow], handovers(stage)
        stutter(stage, lambda starved=starved: starved[0], pause=0.3)
        await stage.until(lambda before=before: handovers(stage) > before, "no handover", step=0.0001)
        links = [(slow.name, high.name), (high.name, slow.name)]
        stage.cluster.network.cut(links)
        starved[0] = None
        await leaders_during(stage, 4.0)
        assert await stage.leader() is not slow
        stage.heal(slow, links)


async def a_slow_leader_stays_if_its_successor_dies(stage: Stage) -> None:
    slow, high, _ = await with_priorities(stage, 0, 1, 0)
    stutter(stage, lambda: slow, pause=0.3)
    await stage.until(lambda: handovers(stage) > 0, "no handover", step=0.0001)
    high.kill()
    assert await leaders_during(stage, SETTLE_SECONDS) == [slow]


async def a_slow_leader_stays_while_a_quorum_needs_its_disk(stage: Stage) -> None:
    slow = await stage.leader()
    hung, _ = stage.others(slow)
    hung.disk.hangs = True
    stutter(stage, lambda: slow, pause=0.3)
    assert await leaders_during(stage, SETTLE_SECONDS) == [slow]
    assert handovers(stage) == 0
    hung.disk.hangs = False
    assert (await leaders_during(stage, 3 * SETTLE_SECONDS))[-1] is not slow


async def a_slow_leader_chooses_by_priority_among_those_that_reach_all(stage: Stage) -> None:
    slow, voter, high, middle, _ = await with_priorities(stage, 3, 0, 2, 1, 0)
    cut_between(stage, voter, high)
    stutter(stage, lambda: slow, pause=0.3)
    assert await leaders_during(stage, SETTLE_SECONDS) == [slow, middle]


async def a_slow_leader_passes_over_a_member_that_applies_nothing(stage: Stage) -> None:
    slow, middle, high = await with_priorities(stage, 3, 1, 2)
    high.stall_applying()
    for _ in range(2):  # the second waits for the first
        await stage.put(slow, b"key")
    stutter(stage, lambda: slow, pause=0.3)
    assert await leaders_during(stage, SETTLE_SECONDS) == [slow, middle]


async def a_preferred_leader_that_was_starved_returns_only_when_it_is_well(stage: Stage) -> None:
    high, middle, _ = await with_priorities(stage, 2, 1, 0)
    starved: Machine | None = high
    stutter(stage, lambda: starved, pause=0.3)
    assert await leaders_during(stage, SETTLE_SECONDS + 2 * PROBATION_SECONDS) == [high, middle]
    starved = None
    assert await leaders_during(stage, HANDOVER_SECONDS) == [middle, high]


async def a_load_that_stalls_each_leader_moves_the_leadership_once(stage: Stage) -> None:
    """So it is if all members have a CPU quota that suffices only for a follower."""
    stutter(stage, stage.cluster.leader)
    assert len(await leaders_during(stage, 4 * SETTLE_SECONDS)) == 2
    assert handovers(stage) == 1


async def a_busy_leader_stays(stage: Stage) -> None:
    """It answers as late as a starved one, but has worked in the meantime."""
    leader = await stage.leader()
    assert leader.around is not None
    loop = leader.around.loop

    def work() -> None:
        loop.worked_seconds += 0.45
        stage.world.after(0.5, work)

    work()
    stutter(stage, lambda: leader)
    assert await leaders_during(stage, SETTLE_SECONDS) == [leader]


async def a_leader_stays_if_all_members_are_starved(stage: Stage) -> None:
    leader = await stage.leader()
    for machine, pause in zip([leader, *stage.others(leader)], (0.45, 0.23, 0.31), strict=True):
        stutter(stage, lambda machine=machine: machine, pause)
    assert await leaders_during(stage, 4 * SETTLE_SECONDS) == [leader]


async def a_distant_leader_stays(stage: Stage) -> None:
    """It is preferred, and pauses just often enough to be surveyed."""
    leader, _, _ = await with_priorities(stage, 1, 0, 0)
    assert leader.around is not None
    for link in links_of(stage, leader):
        link.seconds = 0.1
    for _ in range(15):
        leader.around.suspend()
        stage.world.after(0.25, leader.around.resume)
        assert await leaders_during(stage, 1.5) == [leader]


async def a_slow_leader_stays_without_the_gate(stage: Stage) -> None:
    slow = await stage.leader()
    stutter(stage, lambda: slow)
    assert await leaders_during(stage, SETTLE_SECONDS) == [slow]


SCHEDULES = (
    Schedule(a_starved_leader_hands_over),
    Schedule(a_leader_that_loses_packets_hands_over),
    Schedule(a_slow_leader_steps_down_if_its_handover_is_lost),
    Schedule(a_slow_leader_stays_if_its_successor_dies),
    Schedule(a_slow_leader_stays_while_a_quorum_needs_its_disk),
    Schedule(a_slow_leader_chooses_by_priority_among_those_that_reach_all, size=5),
    Schedule(a_slow_leader_passes_over_a_member_that_applies_nothing),
    Schedule(a_preferred_leader_that_was_starved_returns_only_when_it_is_well),
    Schedule(a_load_that_stalls_each_leader_moves_the_leadership_once),
    Schedule(a_busy_leader_stays),
    Schedule(a_leader_stays_if_all_members_are_starved),
    Schedule(a_distant_leader_stays),
    Schedule(a_slow_leader_stays_without_the_gate, settings=AS_ETCD),
)
