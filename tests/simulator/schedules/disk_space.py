"""Schedules in which a disk or a quota is too small for the autopilot's work."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from pyetcd.store.storage.wal import SEGMENT_BYTES
from tests.simulator.schedules.healing import PILOTED, is_alarmed, settled, votes_anew
from tests.simulator.schedules.healing_limits import has_said
from tests.simulator.schedules.stage import Schedule, Stage, failure_of
from tests.simulator.world.client import CallFailed
from tests.simulator.world.machine import Machine

DATA_BYTES = 2 << 20


async def fill(stage: Stage, machine: Machine) -> int:
    """Write `DATA_BYTES`, and return the revision."""
    return max([await stage.put(machine, b"large/%d" % at, bytes(DATA_BYTES // 4)) for at in range(4)])


def warnings_of(stage: Stage, machine: Machine) -> int:
    lines = stage.cluster.journal.lines
    return sum(name == machine.name and b"more free space" in line for _, name, _, line in lines)


def is_defragmented(machine: Machine) -> bool:
    return machine.member is not None and machine.member.backend.size_bytes < 2 * DATA_BYTES


async def healing_waits_for_disk_space(stage: Stage) -> None:
    """The new disk has space for a log. Only the peers know that the database would not fit."""
    leader = await settled(stage)
    victim, _ = stage.others(leader)
    await fill(stage, leader)
    stage.cluster.look()
    old_id = victim.member_id
    victim.kill()
    victim.empty()
    victim.disk.leave_free(3 * SEGMENT_BYTES + DATA_BYTES // 2)
    stage.start_again(victim)
    await asyncio.sleep(25.0)
    stage.cluster.look()
    assert not stage.cluster.removed
    assert warnings_of(stage, victim) == 1
    victim.disk.leave_free(3 * SEGMENT_BYTES + 2 * DATA_BYTES)
    await stage.until(lambda: votes_anew(stage, victim, old_id), "it is not healed", 60.0, 0.1)


async def defragmentation_waits_for_disk_space(stage: Stage) -> None:
    """The leader, whose turn is the last, does not wait for that member."""
    leader = await stage.leader()
    tight, _ = stage.others(leader)
    revisions = [await fill(stage, leader) for _ in range(4)]
    await asyncio.sleep(1.0)
    tight.disk.leave_free(SEGMENT_BYTES // 2)
    await stage.compact(leader, revisions[-1])
    await stage.until(lambda: is_defragmented(leader), "the leader does not defragment", 40.0, 0.1)
    assert not is_defragmented(tight)
    assert warnings_of(stage, tight) == 1
    tight.disk.leave_free(SEGMENT_BYTES + 2 * DATA_BYTES)
    await stage.until(lambda: is_defragmented(tight), "it does not defragment", 20.0, 0.1)


async def a_nearly_full_database_waits_for_disk_space(stage: Stage) -> None:
    """The defragmentation that averts or clears the alarm NOSPACE waits too."""
    machine = await stage.leader()
    assert machine.member is not None
    backend = machine.member.backend
    before = backend.database
    machine.disk.leave_free(SEGMENT_BYTES - 1)
    for at in range(400):
        with suppress(CallFailed):
            await stage.put(machine, b"key/%d" % (at % 50), bytes(10_000))
    await stage.until(lambda: warnings_of(stage, machine) > 0, "it does not say what it waits for")
    await asyncio.sleep(5.0)
    assert backend.database is before
    machine.disk.leave_free(2 * SEGMENT_BYTES)
    await stage.until(lambda: backend.database is not before, "it does not defragment")


async def learner_that_replays_too_much(stage: Stage, *parts_off: str) -> tuple[Machine, Machine]:
    """Heal a member from a log that exceeds its quota. Return the leader, and that member once it serves."""
    leader = await settled(stage)
    victim, _ = stage.others(leader)
    stage.cluster.look()
    victim.kill()
    victim.empty()
    for _ in range(8):
        await stage.put(leader, b"large", bytes(DATA_BYTES // 4))
    victim.own_settings = {"quota_backend_bytes": DATA_BYTES, "explicit": frozenset(parts_off)}
    stage.start_again(victim)
    await stage.serves(victim)
    await asyncio.sleep(1.0)
    await stage.compact(leader, await stage.put(leader, b"small"))
    return leader, victim


async def a_healed_learner_defragments_before_it_votes(stage: Stage) -> None:
    leader, victim = await learner_that_replays_too_much(stage, "auto-defrag")
    await stage.until(lambda: votes_anew(stage, victim, victim.member_id), "it is not promoted")
    for machine in (leader, victim):
        await stage.put(machine, b"small")


async def a_healed_learner_beyond_its_quota_does_not_vote(stage: Stage) -> None:
    leader, victim = await learner_that_replays_too_much(stage, "auto-defrag", "auto-disarm")
    await asyncio.sleep(15.0)
    assert not votes_anew(stage, victim, victim.member_id)
    assert all(has_said(stage, machine, "exceeds its quota") for machine in (leader, victim))
    victim.kill()
    victim.own_settings["quota_backend_bytes"] = 4 * DATA_BYTES
    stage.start_again(victim)
    await stage.until(lambda: votes_anew(stage, victim, victim.member_id), "it is not promoted")


async def a_full_cluster_gets_its_voter_back(stage: Stage) -> None:
    leader = await settled(stage)
    victim, _ = stage.others(leader)
    await fill(stage, leader)
    await asyncio.sleep(1.0)
    stage.cluster.look()
    for machine in stage.others(leader):
        machine.kill()
        machine.own_settings = {"quota_backend_bytes": DATA_BYTES // 2}
        if machine is victim:
            machine.empty()
        stage.start_again(machine)
    await asyncio.sleep(5.0)
    await failure_of(stage.put(leader, b"small"))
    await stage.until(lambda: is_alarmed(stage), "no alarm is raised")
    await stage.until(lambda: votes_anew(stage, victim, victim.member_id), "it is not healed", 60.0, 0.1)


SCHEDULES = (
    Schedule(a_full_cluster_gets_its_voter_back, settings=PILOTED),
    Schedule(a_healed_learner_defragments_before_it_votes, settings=PILOTED),
    Schedule(a_healed_learner_beyond_its_quota_does_not_vote, settings=PILOTED),
    Schedule(healing_waits_for_disk_space, settings=PILOTED),
    Schedule(defragmentation_waits_for_disk_space, settings={"auto_defrag": True}),
    Schedule(
        a_nearly_full_database_waits_for_disk_space,
        size=1,
        settings={**PILOTED, "auto_defrag_free_percent": 99},
        quotas=(DATA_BYTES,),
    ),
)
