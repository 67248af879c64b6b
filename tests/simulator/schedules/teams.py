"""Schedules in which the limits of prefixes and their keys reach a member in different ways."""

from __future__ import annotations

import asyncio

from tests.simulator.loads.teams import QUOTA, RATE, TEAM, Teams
from tests.simulator.schedules.stage import LIMITS, Schedule, Stage
from tests.simulator.world import limits


async def limits_follow_entries_and_snapshots(stage: Stage) -> None:
    limits.apply(LIMITS | limits.tiny("member.replication.snapshot_out.HOLD_SECONDS"))
    leader = await stage.leader()
    follower, teams = stage.others(leader)[0], Teams(stage.around, stage.machines)
    await stage.put(leader, QUOTA, b'{"max": 1000, "count_only": false}')
    for number in range(3):
        await stage.put(leader, TEAM + b"%d" % number, bytes(200))
    await asyncio.sleep(2.0)
    await stage.delete(follower, TEAM + b"0")
    await teams.judge(follower)

    index, links = follower.member.store.index, stage.cut_off(follower)
    await stage.put(leader, QUOTA, b'{"max": 1500, "count_only": false}')
    await stage.put(leader, RATE, b'{"max": 300, "count_only": false}')
    await stage.delete(leader, TEAM + b"1")
    for _ in range(25):
        await stage.put(leader, TEAM + b"3", bytes(500))
    stage.heal(follower, links)
    await stage.until(lambda: follower.member.store.index is not index, "no snapshot arrives")
    await asyncio.sleep(1.0)
    await teams.judge(follower)
    assert teams.judged == 2


SCHEDULES = (
    Schedule(
        limits_follow_entries_and_snapshots, settings={"snapshot_count": 10, "snapshot_catchup_entries": 5}
    ),
)
