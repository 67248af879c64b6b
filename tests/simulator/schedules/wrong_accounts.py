"""Schedules that leave the verdict to a check of the random runs. It must not believe a member's account."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from pyetcd.config.server_config import ArchiveConfig
from pyetcd.proto.rpc_pb2 import MemberListRequest, MemberListResponse, PutRequest
from tests.simulator.checks.archive_history import check_moment
from tests.simulator.checks.availability import Availability
from tests.simulator.loads.flood import POLL_SECONDS, Flood, _database_bytes, check_pipeline
from tests.simulator.loads.kept_leases import granted
from tests.simulator.loads.probes import Monitor
from tests.simulator.schedules.archive import archived, now_ms, write
from tests.simulator.schedules.stage import KV, MEMBERS, Schedule, Stage, failure_of
from tests.simulator.world import limits
from tests.simulator.world.client import Stream

KEY = b"key"
VALUE = bytes(20_000)


async def a_list_of_members_waits_for_the_entries(stage: Stage) -> None:
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    follower.stall_applying()
    for _ in range(2):
        await stage.put(leader, KEY)
    request = MemberListRequest(linearizable=True)
    await failure_of(stage.ask(follower, MEMBERS + "List", request, MemberListResponse, seconds=1.0))


async def a_put_without_a_deadline_is_cancelled(stage: Stage) -> None:
    follower = stage.others(await stage.leader())[0]
    links = stage.cut_off(follower)
    await stage.until(lambda: not follower.member.leader, "it follows")
    put = Stream(stage.around, follower.client_address, KV + "Put", (), PutRequest(key=KEY))
    await asyncio.sleep(0.05)
    put.close()
    await asyncio.sleep(0.05)
    stage.heal(follower, links)
    await stage.until(lambda: follower.member.leader, "it finds no leader")
    await asyncio.sleep(1.0)


async def bursts_at_a_leader_and_a_follower(stage: Stage) -> None:
    limits.apply(limits.tiny("member.replication.window.WINDOW_BYTES"))
    for machine in stage.machines:  # only a start reads those limits
        machine.kill()
        stage.start_again(machine)
    await stage.serves()
    leader = await stage.leader()
    for other in stage.others(leader):
        stage.cluster.network.link(leader.name, other.name).seconds = 0.05
    for machine in (leader, stage.others(leader)[0]):
        burst = asyncio.gather(*(stage.put(machine, KEY, VALUE) for _ in range(20)))
        while not burst.done():
            await asyncio.sleep(POLL_SECONDS)
            check_pipeline(machine.name, machine.member, stage.cluster.witnesses.of[machine.name])
        await burst


async def a_lease_that_nobody_renews(stage: Stage) -> None:
    await granted(stage.around, await stage.leader(), 2)
    with suppress(TimeoutError):
        await asyncio.wait_for(Availability(stage.around, stage.cluster).run(), 25.0)


async def the_status_of_a_slow_log_moves_on(stage: Stage) -> None:
    [machine] = stage.machines
    machine.disk.sync_seconds = lambda: 1.0
    monitoring = asyncio.create_task(Monitor(stage.around, stage.cluster).run())
    for _ in range(20):
        await stage.put(machine, KEY)
    assert not monitoring.done(), monitoring.exception()
    monitoring.cancel()


async def a_moment_between_two_bases(stage: Stage) -> None:
    [machine], store = stage.machines, stage.cluster.archive
    await archived(stage)
    revision = await write(stage, machine, 1)
    unix_ms, is_due = now_ms(stage), store.first_base_at() < stage.world.now
    await asyncio.sleep(0.1)
    await archived(stage, await write(stage, machine, 60))
    check_moment(store.catalogs(), unix_ms, revision, revision, is_due=is_due)


async def lists_that_are_not_read(stage: Stage) -> None:
    """The flood's bound on responses follows the database on the disk."""
    [machine] = stage.machines
    for number in range(10):
        await stage.put(machine, b"%d" % number, VALUE)
    await asyncio.sleep(1.0)
    for _ in range(3):
        await Flood(stage.around, stage.cluster, stage.around)._read(machine)
    assert _database_bytes(machine) == machine.member.backend.size_bytes


SCHEDULES = (
    Schedule(a_moment_between_two_bases, size=1, settings={"archive": ArchiveConfig("simulated", 1.0, 2.0)}),
    Schedule(lists_that_are_not_read, size=1),
    Schedule(a_list_of_members_waits_for_the_entries),
    Schedule(a_put_without_a_deadline_is_cancelled),
    Schedule(bursts_at_a_leader_and_a_follower, settings={"max_request_bytes": 2 * len(VALUE)}),
    Schedule(a_lease_that_nobody_renews, size=1),
    Schedule(the_status_of_a_slow_log_moves_on, size=1),
)
