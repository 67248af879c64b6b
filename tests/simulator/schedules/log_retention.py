"""Schedules about what a member keeps of its log and its snapshots."""

from __future__ import annotations

import asyncio
from pathlib import Path

from tests.simulator.schedules.past_membership_bugs import added
from tests.simulator.schedules.stage import LIMITS, Schedule, Stage
from tests.simulator.world import limits

KEY = b"key"
RETENTION = "member.replication.retention."


async def a_start_keeps_entries_beyond_its_commit_index(stage: Stage) -> None:
    """A follower is killed before it learns of a commit, and then has the only copy of that write."""
    leader = await stage.leader()
    holder, other = stage.others(leader)
    other.kill()
    leader.disk.sync_seconds = lambda: 0.1
    stage.world.after(0.05, holder.kill)
    revision = await stage.put(leader, KEY)
    leader.kill()
    stage.start_again(holder)
    stage.start_again(other)
    await stage.serves(holder, other)
    assert await stage.revision(holder) == revision


async def the_first_write_to_a_segment_survives_a_power_cut(stage: Stage) -> None:
    """It shares one sync with the segment's head, so it is on disk before the segment has its name."""
    leader = await stage.leader()
    [follower] = stage.others(leader)
    follower.disk.sync_seconds = lambda: 0.1
    puts = []
    for value in (b"keeps the disk busy", bytes(follower.segment_bytes), b"in the next segment"):
        puts.append(asyncio.create_task(stage.put(leader, KEY, value)))
        await asyncio.sleep(0.02)
    revisions = await asyncio.gather(*puts)
    follower.lose_power()
    stage.start_again(follower)
    await stage.serves()
    assert await stage.revision(follower) == revisions[-1]


async def a_follower_catches_up_after_a_few_large_writes(stage: Stage) -> None:
    """Their size has pushed them out of the leader's cache, long before their number would."""
    limits.apply(LIMITS | limits.tiny(RETENTION + "CACHE_BYTES_MAX"))
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    follower.kill()
    for _ in range(5):
        revision = await stage.put(leader, KEY, bytes(1000))
    leader.check_snapshot()
    stage.start_again(follower)
    await stage.serves()
    assert await stage.revision(follower) == revision


async def received_databases_outlast_a_purge(stage: Stage) -> None:
    """A slow member has more of them waiting than `--max-snapshots` allows."""
    limits.apply(LIMITS | limits.tiny("member.replication.snapshot_out.HOLD_SECONDS"))
    leader = await stage.leader()
    slow = stage.others(leader)[0]
    await slow.member.backend.exchanging.acquire()  # as the last step of a defragmentation does
    await stage.put(slow, KEY)
    for _ in range(2):
        links = stage.cut_off(slow)
        for _ in range(25):
            revision = await stage.put(leader, KEY)
        stage.heal(slow, links)
        await asyncio.sleep(2.0)
    received = list(Path(slow.member.config.snap_dir).glob("*.snap.db"))
    assert len(received) == 2
    await asyncio.sleep(limits.real()[RETENTION + "PURGE_SECONDS"])
    assert all(path.exists() for path in received), "a database is purged before it is installed"
    slow.around.loop.call_soon(slow.member.backend.exchanging.release)
    assert await stage.revision(slow) == revision


async def a_forced_start_removes_a_member_that_only_its_log_knows(stage: Stage) -> None:
    leader = await stage.leader()
    survivor = stage.others(leader)[0]
    survivor.stall_applying()
    revision = await stage.put(survivor, KEY)
    await added(stage, leader, stage.cluster.pool[3], is_learner=True)
    await asyncio.sleep(0.5)  # the commit index reaches its log
    for machine in stage.machines:
        machine.kill()
    stage.cluster.begin_anew([survivor])
    survivor.settings["force_new_cluster"] = True
    stage.start_again(survivor)
    await stage.serves()
    assert await stage.revision(survivor) == revision
    assert len(survivor.member.cluster.list()) == 1, "another member is left"


SCHEDULES = (
    Schedule(a_start_keeps_entries_beyond_its_commit_index),
    Schedule(the_first_write_to_a_segment_survives_a_power_cut, size=2),
    Schedule(a_follower_catches_up_after_a_few_large_writes),
    Schedule(
        received_databases_outlast_a_purge,
        settings={"snapshot_count": 10, "snapshot_catchup_entries": 5, "max_snapshots": 1},
    ),
    Schedule(
        a_forced_start_removes_a_member_that_only_its_log_knows, settings={"strict_reconfig_check": False}
    ),
)
