"""Schedules in which a member applies entries that its own disk does not have yet."""

from __future__ import annotations

import asyncio
import hashlib
from itertools import product
from pathlib import Path

from pyetcd.config.features import FeatureGates
from pyetcd.config.server_config import MEMORY_BUDGET_BYTES_MIN
from pyetcd.proto.rpc_pb2 import (
    DeleteRangeRequest,
    DeleteRangeResponse,
    MemberAddRequest,
    MemberAddResponse,
    SnapshotRequest,
    SnapshotResponse,
)
from pyetcd.raft import Message, MessageType
from pyetcd.store.storage import schema
from pyetcd.store.storage.bolt import Database
from pyetcd.store.storage.files import OsFiles
from tests.simulator.schedules.stage import KV, MANY, MANY_END, MEMBERS, Schedule, Stage, failure_of
from tests.simulator.world.client import Stream
from tests.simulator.world.machine import Machine

KEY = b"key"
PROMPT_SECONDS = 0.25
OFF = FeatureGates({"ApplyAheadOfDisk": False})
SMALL_BUFFER = {"backend_batch_limit": 100, "compaction_batch_limit": 50}


async def _settled(stage: Stage) -> tuple[Machine, Machine, Machine]:
    """Return the leader and both followers."""
    leader = await stage.leader()
    await asyncio.sleep(0.5)
    return leader, *stage.others(leader)


async def _check_serves(stage: Stage, machine: Machine, calls: int = 20) -> int:
    """Write, read and watch through a member, each promptly. Return the last revision."""
    watch = stage.watch(machine, KEY)
    await asyncio.sleep(0.01)
    for _ in range(calls):
        revision = await stage.put(machine, KEY, seconds=PROMPT_SECONDS)
        assert (await asyncio.wait_for(stage.get(machine, KEY), PROMPT_SECONDS)).mod_revision == revision
        await asyncio.sleep(0.02)
    assert watch.events()[-1] == (revision, False)
    return revision


async def _cut_power(stage: Stage, machine: Machine) -> None:
    machine.lose_power()
    machine.disk.end_hang()
    machine.power_back()
    stage.start_again(machine)
    await stage.serves(machine)


async def a_member_serves_while_its_disk_hangs(stage: Stage) -> None:
    """For more entries than a leader's window holds, and through its own loss of the leadership."""
    leader, follower, _ = await _settled(stage)
    for machine in (follower, leader):
        machine.disk.hangs = True
        await _check_serves(stage, machine, 700)
        assert machine.member.stalls.log.seconds > 10
        assert not machine.member.consensus.node.is_leader
        machine.disk.hangs = False
        await stage.all_alike()


async def a_member_serves_while_its_file_system_is_frozen(stage: Stage) -> None:
    _, follower, _ = await _settled(stage)
    follower.disk.hang("file system")
    await _check_serves(stage, follower)
    follower.disk.end_hang()
    await stage.all_alike()
    assert not follower.waits


async def a_member_whose_disk_hangs_serves_after_a_broken_stream(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    follower.disk.hangs = True
    await _check_serves(stage, follower)
    links = stage.cut_off(follower)
    await stage.put(leader, KEY)
    stage.heal(follower, links)
    await asyncio.sleep(0.5)
    await _check_serves(stage, follower)


async def a_deposed_leader_whose_disk_hangs_drops_its_own_entries(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    leader.disk.hangs = True
    links = stage.cut_off(leader)
    assert await failure_of(stage.put(leader, b"lost", seconds=0.1))
    await stage.put(await stage.leader(*stage.others(leader)), KEY)
    stage.heal(leader, links)
    await asyncio.sleep(1.0)
    revision = await _check_serves(stage, leader)
    await _cut_power(stage, leader)
    assert leader.member.store.revision == await stage.revision(follower) == revision


async def a_member_that_was_ahead_of_its_disk_starts_after_a_power_cut(stage: Stage) -> None:
    """It is not taken for one that has lost its log, and serves only once it has caught up."""
    leader, follower, _ = await _settled(stage)
    for machine, part in product((follower, leader), ("disk", "log")):
        machine.disk.hang(part)
        revision = await _check_serves(stage, machine)
        await _cut_power(stage, machine)
        assert machine.member.store.revision == revision
        await stage.all_alike()
    assert not [line for *_, line in stage.cluster.journal.lines if b"may have lost entries" in line]


async def a_write_needs_the_disks_of_a_quorum(stage: Stage) -> None:
    leader, one, other = await _settled(stage)
    for pair in ((one, other), (leader, one)):
        for machine in pair:
            machine.disk.hangs = True
        assert await failure_of(stage.put(one, KEY, seconds=2.0)), "it is answered with one disk"
        for machine in pair:
            machine.disk.hangs = False
        await stage.put(one, KEY)


async def a_change_of_members_waits_for_the_own_disk(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    await asyncio.sleep(5.0)  # strict reconfiguration
    follower.disk.hangs = True
    learner = MemberAddRequest(peerURLs=["http://10.0.0.99:2380"], isLearner=True)
    await stage.ask(leader, MEMBERS + "Add", learner, MemberAddResponse)
    await asyncio.sleep(4.0)
    assert len(follower.member.cluster.members) == 3
    assert follower.member.stranding.cause.name == "HUNG_LOG"
    follower.disk.hangs = False
    await asyncio.sleep(0.2)
    assert len(follower.member.cluster.members) == 4


async def a_disk_that_stays_hung_strands_its_member(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    follower.disk.hangs = True
    written_before = follower.member.log_bytes_written
    for _ in range(120):
        await stage.put(leader, KEY, bytes(100_000))
        await asyncio.sleep(0.04)
    assert follower.member.stranding.cause.name == "HUNG_LOG"
    assert follower.member.log_bytes_written - written_before < 10 << 20, "its share, and the leader's window"
    follower.disk.hangs = False
    await asyncio.sleep(1.0)
    await _check_serves(stage, follower)


async def _saved_snapshot(stage: Stage, machine: Machine, path: Path) -> Database:
    stream = Stream(stage.around, machine.client_address, "/etcdserverpb.Maintenance/Snapshot")
    stream.send(SnapshotRequest())
    stream.call.half_close()
    parts = [SnapshotResponse.FromString(await stream.receive(2.0))]
    while parts[-1].remaining_bytes:
        parts.append(SnapshotResponse.FromString(await stream.receive(2.0)))
    data = b"".join(part.blob for part in parts)
    assert SnapshotResponse.FromString(await stream.receive(2.0)).blob == hashlib.sha256(data).digest()
    path.write_bytes(data)
    return Database.open(OsFiles(), str(path), read_only=True, checksums=False)


async def a_snapshot_has_the_writes_that_a_hung_disk_lacks(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    await stage.put_many(follower, range(100))
    await asyncio.sleep(0.5)
    follower.disk.hangs = True
    await stage.put_many(follower, range(50, 150))
    await asyncio.sleep(0.5)
    await stage.ask(
        follower, KV + "DeleteRange", DeleteRangeRequest(key=MANY, range_end=MANY_END), DeleteRangeResponse
    )
    await stage.put(follower, KEY, bytes(20_000))
    await asyncio.sleep(0.1)
    contents = []
    for machine in (follower, leader):
        pin = (await _saved_snapshot(stage, machine, Path(machine.data_dir).with_name("saved"))).pin()
        contents.append({bucket: pin.scan(bucket) for bucket in pin.buckets()})
        assert schema.position(pin)[0] == leader.member.applied_index
    assert contents[0] == contents[1]
    follower.disk.hangs = False
    await stage.all_alike()


async def only_a_leader_that_announces_it_gets_receipts(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    leader.kill()
    leader.own_settings["features"] = OFF
    stage.start_again(leader)
    await stage.serves()
    (await stage.leader()).member.consensus.node.transfer_leader(leader.member.id)
    await stage.until(lambda: follower.member.leader == leader.member.id, "it does not lead")
    sent: list[Message] = []
    follower.intercept(lambda message, send: (sent.append(message), send()))
    follower.disk.hangs = True
    await _check_serves(stage, follower)
    assert {each.index for each in sent if each.type is MessageType.MsgHeartbeatResp} == {0}


async def a_compaction_leaves_the_buffer_to_the_clients(stage: Stage) -> None:
    leader, follower, _ = await _settled(stage)
    for _ in range(6):
        await stage.put_many(leader, range(100))
    await asyncio.sleep(0.5)
    follower.disk.hangs = True
    await stage.compact(leader, await stage.put(follower, KEY))
    await asyncio.sleep(1.0)
    await _check_serves(stage, follower)


async def a_full_buffer_behind_a_hung_log_strands_its_member(stage: Stage) -> None:
    _, follower, _ = await _settled(stage)
    follower.disk.hangs = True
    while not follower.member.backend.full:
        await stage.put_many(follower, range(100))
    assert await failure_of(stage.put(follower, KEY, seconds=6.0))
    assert follower.member.stranding.cause


async def a_leader_that_stops_passes_over_a_member_whose_disk_hangs(stage: Stage) -> None:
    leader = await stage.leader()
    await asyncio.sleep(0.5)
    since = leader.member.transport.active_since
    oldest, sound, *_ = sorted(stage.others(leader), key=lambda each: (since(each.member.id), each.member.id))
    oldest.disk.hangs = True
    await stage.put(leader, KEY)
    await asyncio.sleep(0.1)
    leader.stop()
    await _check_serves(stage, sound)


async def without_the_gate_a_member_waits_for_its_disk(stage: Stage) -> None:
    _, follower, _ = await _settled(stage)
    follower.disk.hangs = True
    assert await failure_of(stage.put(follower, KEY, seconds=2.0))


SCHEDULES = (
    Schedule(a_member_serves_while_its_disk_hangs, settings={"disk_stall_limit_seconds": 60.0}),
    Schedule(a_member_serves_while_its_file_system_is_frozen),
    Schedule(a_member_whose_disk_hangs_serves_after_a_broken_stream),
    Schedule(a_deposed_leader_whose_disk_hangs_drops_its_own_entries),
    Schedule(a_member_that_was_ahead_of_its_disk_starts_after_a_power_cut),
    Schedule(a_write_needs_the_disks_of_a_quorum),
    Schedule(a_change_of_members_waits_for_the_own_disk),
    Schedule(
        a_disk_that_stays_hung_strands_its_member, settings={"memory_budget_bytes": MEMORY_BUDGET_BYTES_MIN}
    ),
    Schedule(a_snapshot_has_the_writes_that_a_hung_disk_lacks),
    Schedule(only_a_leader_that_announces_it_gets_receipts),
    Schedule(a_compaction_leaves_the_buffer_to_the_clients, settings=SMALL_BUFFER),
    Schedule(a_full_buffer_behind_a_hung_log_strands_its_member, settings=SMALL_BUFFER),
    Schedule(a_leader_that_stops_passes_over_a_member_whose_disk_hangs, size=5),
    Schedule(without_the_gate_a_member_waits_for_its_disk, settings={"features": OFF}),
)
