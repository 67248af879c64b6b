"""Schedules in which the leader's disk is slow, and the autopilot has to judge it."""

from __future__ import annotations

import asyncio

from pyetcd.proto.rpc_pb2 import MoveLeaderRequest, MoveLeaderResponse
from tests.simulator.schedules.healing import PILOTED, settled
from tests.simulator.schedules.stage import Schedule, Stage
from tests.simulator.world.machine import Machine

PAUSE_SECONDS = 1.0  # after each put, so that the leader probes every one
QUICK_SECONDS = 0.0002


async def leads_on(
    stage: Stage, leader: Machine, puts: int, own: float, others: float = QUICK_SECONDS
) -> bool:
    """Write while the syncs take so many seconds. Return whether the leader has stayed."""
    leader.disk.sync_seconds = lambda: own
    for machine in stage.others(leader):
        machine.disk.sync_seconds = lambda: others
    for _ in range(puts):
        await stage.put(leader, b"key")
        await asyncio.sleep(PAUSE_SECONDS + stage.around.chance.random() / 10)
    return stage.cluster.leader() is leader


async def a_leader_leaves_only_a_disk_that_stays_much_slower(stage: Stage) -> None:
    former, chance = await settled(stage), stage.around.chance
    stage.cluster.look()
    leader = chance.choice(stage.others(former))  # it begins without probes
    request = MoveLeaderRequest(targetID=leader.member_id)
    await stage.ask(former, "/etcdserverpb.Maintenance/MoveLeader", request, MoveLeaderResponse)
    await asyncio.sleep(PAUSE_SECONDS)
    slow = chance.uniform(0.2, 0.3)
    assert await leads_on(stage, leader, 8, slow), "it has too few probes"
    assert await leads_on(stage, leader, 4, QUICK_SECONDS), "its disk has recovered"
    assert await leads_on(stage, leader, 2, slow), "its disk was slow for a moment"
    assert await leads_on(stage, leader, 10, slow, others=slow / 2), "the others are hardly quicker"
    assert await leads_on(stage, leader, 14, 0.098), "its disk is quick enough"
    assert not await leads_on(stage, leader, 10, slow), "it stays on a slow disk"


SCHEDULES = (Schedule(a_leader_leaves_only_a_disk_that_stays_much_slower, settings=PILOTED),)
