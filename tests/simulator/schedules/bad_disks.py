"""Schedules in which the log, the database or the whole file system stalls or fails."""

from __future__ import annotations

import asyncio

from tests.simulator.schedules.stage import Schedule, Stage, failure_of
from tests.simulator.world import limits
from tests.simulator.world.machine import Machine

KEY = b"key"
VALUE = b"v" * 3000
SHORT_LOG = {"snapshot_catchup_entries": 1}


async def _cut_power(stage: Stage, machine: Machine) -> None:
    machine.lose_power()
    machine.heal()
    stage.start_again(machine)
    await stage.serves(machine)


async def _check_a_later_write_survives(stage: Stage, machine: Machine) -> None:
    stage.start_again(machine)
    await stage.serves()
    revision = await stage.put(machine, KEY, VALUE)
    await _cut_power(stage, machine)
    assert (await stage.get(machine, KEY)).mod_revision == revision


async def writes_after_a_failed_sync_survive_a_power_cut(stage: Stage) -> None:
    [machine] = stage.machines
    for ending in (".wal", "/db", ".sum"):
        machine.disk.failing_sync = ending, 0
        await failure_of(stage.put(machine, KEY, VALUE))
        await stage.until(lambda: not machine.is_up, "it goes on")
        await _check_a_later_write_survives(stage, machine)


async def writes_after_an_unseen_failure_survive_a_power_cut(stage: Stage) -> None:
    [machine] = stage.machines
    machine.disk.hang("log")
    assert await failure_of(stage.put(machine, KEY, VALUE, seconds=1.0))
    machine.kill()
    machine.disk.fail_write_back()
    machine.disk.end_hang()
    await _check_a_later_write_survives(stage, machine)


async def the_commit_after_a_failed_one_survives_a_power_cut(stage: Stage) -> None:
    """It must not overwrite the pages of the last state that has reached the disk."""
    [machine] = stage.machines
    for changes in range(16):
        await asyncio.sleep(0.5)
        machine.disk.failing_sync = "/db", 1  # that of the meta page
        revision = await stage.put(machine, KEY, VALUE)
        await stage.until(lambda: not machine.is_up, "it goes on")
        await stage.serves()
        machine.disk.cut_after = changes
        await asyncio.sleep(0.5)
        await _cut_power(stage, machine)
        assert (await stage.get(machine, KEY)).mod_revision == revision


async def _leave_behind(stage: Stage, part: str) -> Machine:
    """Write for two and a half minutes past a follower that needs a snapshot, while this part hangs."""
    limits.apply(limits.tiny("member.replication.retention.COMPACT_EVERY_ENTRIES"))
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    links = stage.cut_off(follower)
    for _ in range(20):
        await stage.put(leader, KEY)
    follower.disk.hang(part)
    stage.heal(follower, links)
    for _ in range(150):
        await stage.put(leader, KEY)
        await asyncio.sleep(1.0)
    return follower


async def _check_one_copy(stage: Stage, follower: Machine) -> None:
    assert len(list(follower.disk.root.rglob("*.snap.db"))) == 1
    assert not follower.waits
    follower.disk.end_hang()
    await asyncio.sleep(1.0)
    await stage.all_alike()


async def a_member_whose_log_hangs_gets_one_snapshot(stage: Stage) -> None:
    await _check_one_copy(stage, await _leave_behind(stage, "log"))


async def a_frozen_member_keeps_one_copy_of_a_snapshot(stage: Stage) -> None:
    await _check_one_copy(stage, await _leave_behind(stage, "file system"))


async def a_member_whose_database_hangs_keeps_one_copy_of_a_snapshot(stage: Stage) -> None:
    await _check_one_copy(stage, await _leave_behind(stage, "database"))


async def the_database_waits_for_erratic_logs(stage: Stage) -> None:
    """Raft's rules check each commit. A follower that pauses gets committed and new entries in one append."""
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    for machine in stage.machines:
        machine.disk.log_delay_seconds = 0.4
    for _ in range(40):
        follower.around.suspend()
        await stage.put(leader, KEY)
        stage.world.after(0.02, follower.around.resume)
        for _ in range(3):
            await stage.put(leader, KEY)
    await stage.all_alike()


async def the_database_waits_for_a_log_that_hangs_for_minutes(stage: Stage) -> None:
    follower = stage.others(await stage.leader())[0]
    await asyncio.sleep(0.5)
    follower.disk.hang("log")
    await stage.put(follower, KEY, VALUE)
    await asyncio.sleep(200.0)
    await _cut_power(stage, follower)
    await stage.all_alike()


SCHEDULES = (
    Schedule(writes_after_a_failed_sync_survive_a_power_cut, size=1),
    Schedule(writes_after_an_unseen_failure_survive_a_power_cut, size=1),
    Schedule(the_commit_after_a_failed_one_survives_a_power_cut, size=1),
    Schedule(a_member_whose_log_hangs_gets_one_snapshot, settings=SHORT_LOG),
    Schedule(a_frozen_member_keeps_one_copy_of_a_snapshot, settings=SHORT_LOG),
    Schedule(a_member_whose_database_hangs_keeps_one_copy_of_a_snapshot, settings=SHORT_LOG),
    Schedule(the_database_waits_for_erratic_logs),
    Schedule(the_database_waits_for_a_log_that_hangs_for_minutes),
)
