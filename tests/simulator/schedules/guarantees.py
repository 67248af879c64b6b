"""Schedules that each test one guarantee."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Iterable
from functools import partial

from pyetcd.base import logs
from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
    MoveLeaderRequest,
    MoveLeaderResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from pyetcd.raft import Message, MessageType
from tests.simulator.schedules.stage import KV, Schedule, Stage, failure_of
from tests.simulator.world.client import CallFailed, Stream
from tests.simulator.world.machine import Machine

TTL = 5
FAR_APART = {"election_timeout_ms": 10_000}
PILOTED = {"autopilot": True}
QUOTA_BYTES = 2_000_000


async def one_leader_in_a_term(stage: Stage) -> None:
    """A term has at most one leader, even when messages between candidates are slow."""
    network = stage.cluster.network
    for one in stage.machines:
        for other in stage.others(one):
            network.slow_down((one.name, other.name), 0.1)
    leaders: dict[int, int] = {}
    for _ in range(25):
        leader = await stage.leader()
        assert leader.around is not None
        leader.around.suspend()
        for _ in range(100):
            await asyncio.sleep(0.03)
            for machine in stage.machines:
                node = machine.member.consensus.node if machine.member is not None else None
                if node is not None and node.is_leader:
                    assert leaders.setdefault(node.term, node.id) == node.id
        leader.around.resume()


def knows_no_leader(machine: Machine) -> bool:
    return machine.member is not None and not machine.member.leader


async def leader_with_the_whole_log(stage: Stage) -> None:
    """A member that lacks acknowledged writes is not elected, even if it campaigns first."""
    for _ in range(5):
        leader = await stage.leader()
        behind, other = stage.others(leader)
        links = stage.cut_off(behind)
        await stage.until(partial(knows_no_leader, behind), "it follows")
        revision = await stage.put(leader, b"key")
        leader.kill()
        stage.heal(behind, links)
        await stage.leader(behind, other)
        assert await stage.revision(other) == revision
        stage.start_again(leader)
        await stage.serves()


async def leased_key(stage: Stage, machine: Machine, ttl: int = TTL) -> int:
    """Put a key with a new lease, and return the lease's ID."""
    grant, path = LeaseGrantRequest(TTL=ttl), "/etcdserverpb.Lease/LeaseGrant"
    lease = (await stage.ask(machine, path, grant, LeaseGrantResponse)).ID
    await stage.ask(machine, KV + "Put", PutRequest(key=b"leased", lease=lease), PutResponse)
    return lease


async def renewed(stage: Stage, machine: Machine, lease: int, seconds: float = 0.5) -> int:
    """Renew a lease. Return the TTL, or 0 if there is no response."""
    stream = Stream(stage.around, machine.client_address, "/etcdserverpb.Lease/LeaseKeepAlive")
    stream.send(LeaseKeepAliveRequest(ID=lease))
    try:
        async with asyncio.timeout(seconds):
            return LeaseKeepAliveResponse.FromString(await stream.receive()).TTL
    except CallFailed, TimeoutError:
        return 0
    finally:
        stream.close()


async def renewal_at_a_paused_leader(stage: Stage) -> None:
    """A leader that was paused does not renew a lease that its successor has revoked."""
    leader = await stage.leader()
    others = stage.others(leader)
    grant, path = LeaseGrantRequest(TTL=600), "/etcdserverpb.Lease/LeaseGrant"
    lease = (await stage.ask(leader, path, grant, LeaseGrantResponse)).ID
    assert leader.around is not None
    leader.around.suspend()
    stage.cut_off(leader)
    await stage.leader(*others)
    revoke, path = LeaseRevokeRequest(ID=lease), "/etcdserverpb.Lease/LeaseRevoke"
    await stage.ask(others[0], path, revoke, LeaseRevokeResponse)
    leader.around.resume()
    assert await renewed(stage, leader, lease) == 0


def _take_over(heir: Machine, leader: Machine) -> None:
    """Begin an election at once, as in an early one, while the leader suspects nothing."""
    node = heir.member.consensus.node
    node.step(Message(MessageType.MsgTimeoutNow, to=node.id, from_=leader.member.id, term=node.term))


async def lease_at_a_cut_off_leader(stage: Stage) -> None:
    """A leader that has been replaced without knowing it does not deny a lease of its successor."""
    leader = await stage.leader()
    await stage.until(lambda: leader.member.is_certain, "no heartbeat is answered")
    heir = stage.others(leader)[0]
    assert leader.member is not None
    assert heir.member is not None
    stage.cluster.network.cut([(other.name, leader.name) for other in stage.others(leader)])
    _take_over(heir, leader)
    await stage.leader(*stage.others(leader))
    stage.cut_off(leader)
    lease = await leased_key(stage, heir)
    assert leader.member.consensus.node.is_leader
    stream = Stream(stage.around, leader.client_address, "/etcdserverpb.Lease/LeaseKeepAlive")
    stream.send(LeaseKeepAliveRequest(ID=lease))
    request, path = LeaseTimeToLiveRequest(ID=lease), "/etcdserverpb.Lease/LeaseTimeToLive"
    assert await failure_of(stage.ask(leader, path, request, LeaseTimeToLiveResponse, 0.1)), "it tells a TTL"
    assert await failure_of(stream.receive(0.1)), "it answers the renewal"


async def renewals_at_two_leaders(stage: Stage) -> None:
    """What a replaced leader promises holds, even if its successor has renewed the lease before that."""
    for _ in range(5):
        leader = await stage.leader()
        heir = stage.others(leader)[0]
        lease = await leased_key(stage, leader)
        assert leader.member is not None
        assert heir.member is not None
        await stage.revision(heir)
        await stage.revision(leader)  # its heartbeats make the leader certain
        links = [(other.name, leader.name) for other in stage.others(leader)]
        stage.cluster.network.cut(links)
        _take_over(heir, leader)
        await stage.leader(*stage.others(leader))
        assert await renewed(stage, heir, lease) == TTL
        until, asked = 0.0, stage.world.now
        while await renewed(stage, leader, lease):
            until = asked + TTL
            await asyncio.sleep(0.05)
            asked = stage.world.now
        assert until, "the replaced leader has promised nothing"
        await asyncio.sleep(until - 0.05 - stage.world.now)
        assert await renewed(stage, heir, lease) == TTL, "the lease has ended before its time"
        stage.cluster.network.mend(links)
        await asyncio.sleep(2.3)


async def answers_that_wait_for_a_replaced_leader(stage: Stage) -> None:
    """A leader is paused twice, and wakes up to answers from before its replacement. It renews nothing."""
    leader = await stage.leader()
    lease = await leased_key(stage, leader)
    assert leader.around is not None
    for other in stage.others(leader):
        stage.cluster.network.slow_down((other.name, leader.name), 0.1)
    leader.around.suspend()
    await asyncio.sleep(0.4)
    leader.around.resume()
    await asyncio.sleep(0.02)
    leader.around.suspend()
    await asyncio.sleep(0.3)
    stage.cut_off(leader)
    await stage.leader(*stage.others(leader))
    await asyncio.sleep(1.0)
    leader.around.resume()
    await asyncio.sleep(0.25)
    assert await renewed(stage, leader, lease) == 0


async def certainty_of_a_leader(stage: Stage) -> None:
    """It lasts while a quorum answers, and for an election timeout from the last heartbeat that one does."""
    leader, network = await stage.leader(), stage.cluster.network
    member, (one, other) = leader.member, stage.others(leader)
    assert member is not None
    await stage.revision(leader)
    other.kill()
    for _ in range(100):
        await asyncio.sleep(0.03)
        assert member.is_certain
    network.cut([(one.name, leader.name)])
    await asyncio.sleep(0.15)
    network.cut([(leader.name, one.name)])
    await asyncio.sleep(0.4)
    network.mend([(one.name, leader.name)])  # the answers come late
    await asyncio.sleep(0.45)
    assert member.is_certain
    await asyncio.sleep(0.2)
    assert not member.is_certain
    network.mend([(leader.name, one.name)])
    await asyncio.sleep(0.3)
    assert member.consensus.node.is_leader
    assert member.is_certain


async def renewals_in_time_at_an_uncertain_leader(stage: Stage) -> None:
    """The followers stall across the end of two leases. Their renewals came before it, on one stream."""
    leader = await stage.leader()
    member, (one, other) = leader.member, stage.others(leader)
    assert member is not None
    assert one.around is not None
    assert other.around is not None
    await asyncio.sleep(0.5)  # so that the stall covers none of the spans in which raft counts its quorum
    term, end = member.consensus.node.term, stage.world.now + TTL
    leases = [await leased_key(stage, leader) for _ in range(2)]
    await asyncio.sleep(end - 1.1 - stage.world.now)
    one.around.suspend()
    other.around.suspend()
    await stage.until(lambda: not member.is_certain, "it stays certain")
    assert stage.world.now < end - 0.05
    stream = Stream(stage.around, leader.client_address, "/etcdserverpb.Lease/LeaseKeepAlive")
    for lease in leases:
        stream.send(LeaseKeepAliveRequest(ID=lease))
    await asyncio.sleep(end + 0.2 - stage.world.now)
    one.around.resume()
    other.around.resume()
    assert [LeaseKeepAliveResponse.FromString(await stream.receive(1)).TTL for _ in leases] == [TTL] * 2
    assert await stage.get(leader, b"leased") is not None
    await asyncio.sleep(TTL + 0.2)
    assert await stage.get(leader, b"leased") is None
    assert member.consensus.node.term == term, "an election has extended the leases"


async def leases_through_a_distant_follower(stage: Stage) -> None:
    """A follower waits for the leader's answer for as long as the election timeout suggests."""
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    lease = await leased_key(stage, leader)
    stage.cluster.network.slow_down((follower.name, leader.name), 4.1)  # at least half of that
    request, path = LeaseTimeToLiveRequest(ID=lease), "/etcdserverpb.Lease/LeaseTimeToLive"
    told, *ttls = await asyncio.gather(
        stage.ask(follower, path, request, LeaseTimeToLiveResponse, 20.0),
        *(renewed(stage, follower, lease, 20.0) for _ in range(3)),
    )
    assert [told.grantedTTL, *ttls] == [45] * 4


async def renewal_past_a_leader_that_hangs(stage: Stage) -> None:
    """With a long election timeout too, a follower turns to the successor well within the shortest TTL."""
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    lease = await leased_key(stage, leader)
    assert leader.around is not None
    leader.around.suspend()
    await asyncio.sleep(9.0)
    renewal = asyncio.create_task(renewed(stage, follower, lease, 60.0))
    await stage.until(lambda: stage.cluster.leader() is not leader, "nobody takes over")
    assert await asyncio.wait_for(renewal, 5.5) == 15


async def founders_that_are_far_apart(stage: Stage) -> None:
    """Each must hear from another that it is new, however long that answer takes."""
    for machine in stage.machines:
        machine.kill()
        machine.empty()
        for other in stage.others(machine):
            stage.cluster.network.slow_down((machine.name, other.name), 1.0)
    stage.cluster.found()
    await stage.until(lambda: all(each.is_ready for each in stage.machines), "not all serve", 120.0)


async def lease_behind_a_change_of_leader(stage: Stage) -> None:
    """After a change of leader, a lease lasts at least as long as the old leader promised."""
    for _ in range(3):
        leader = await stage.leader()
        lease = await leased_key(stage, leader)
        await asyncio.sleep(TTL - 1)
        until = stage.world.now + await renewed(stage, leader, lease)
        leader.kill()
        other = await stage.leader(*stage.others(leader))
        while stage.world.now < until - 0.1:
            assert await stage.get(other, b"leased") is not None
            await asyncio.sleep(0.05)
        stage.start_again(leader)
        await stage.serves()


async def starts_behind_snapshots(stage: Stage) -> None:
    """A restarted member resumes from the end of its snapshot."""
    for count in range(6):
        victim = stage.machines[count % 3]
        for _ in range(15):
            await stage.put(stage.others(victim)[0], b"key")
        victim.kill()
        stage.start_again(victim)
        await stage.serves()
        await stage.leader()
    await stage.all_alike()
    assert [line for _, _, level, line in stage.cluster.journal.lines if level >= logs.ERROR] == []


async def read_at_the_compacted_revision(stage: Stage) -> None:
    """A compaction keeps the values that were current at its revision."""
    machine = stage.machines[0]
    await stage.put(machine, b"key", b"first")
    revision = await stage.put(machine, b"key", b"second")
    await stage.put(machine, b"key", b"third")
    await stage.compact(machine, revision)
    for each in stage.machines:
        await asyncio.sleep(0.5)
        each.kill()  # its memory may hide a loss on disk
        stage.start_again(each)
        await stage.serves()
        found = await stage.get(each, b"key", revision)
        assert found is not None
        assert found.value == b"second"


async def end_that_waits_for_a_disk(stage: Stage) -> None:
    """A stopping member finishes its pending writes before the next process starts on its disk."""
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    follower.disk.hangs = True
    await stage.put(leader, b"key", b"value")
    follower.stop()
    await asyncio.sleep(5.0)
    assert follower.is_up
    stage.start_again(follower)
    follower.disk.hangs = False
    await stage.until(lambda: not follower.is_up, "it does not end")
    await stage.serves()
    found = await stage.get(follower, b"key")
    assert found is not None
    assert found.value == b"value"


async def followers_whose_disks_hang(stage: Stage) -> None:
    """A write is not acknowledged while only the leader has it on disk."""
    leader = await stage.leader()
    await stage.put(leader, b"key")
    await asyncio.sleep(1.0)
    for follower in stage.others(leader):
        follower.disk.hangs = True
    assert await failure_of(stage.put(leader, b"key", seconds=0.5)), "it is acknowledged without a quorum"


async def follower_whose_files_are_deleted(stage: Stage) -> None:
    """Within seconds, a member that would forget its writes no longer completes a quorum."""
    leader = await stage.leader()
    victim, other = stage.others(leader)
    await stage.put(leader, b"key")
    other.kill()
    shutil.rmtree(victim.data_dir)
    await asyncio.sleep(2.5)
    assert await failure_of(stage.put(leader, b"key", seconds=0.5)), "it acknowledges"
    lines = [line for *_, line in stage.cluster.journal.lines if b"was deleted, moved" in line]
    assert len(lines) == 1


async def read_given_up_without_a_leader(stage: Stage) -> None:
    """A read whose client has gone while it waited for its index is not run."""
    follower = stage.others(await stage.leader())[0]
    assert follower.member is not None
    links = stage.cut_off(follower)
    request, before = RangeRequest(key=b"k", range_end=b"l"), follower.member.store.counts.ranges
    assert await failure_of(stage.ask(follower, KV + "Range", request, RangeResponse, seconds=0.05))
    await asyncio.sleep(0.05)
    stage.heal(follower, links)
    await stage.get(follower, b"k")
    assert follower.member.store.counts.ranges == before + 1


async def put_all(stage: Stage, machine: Machine, keys: Iterable[bytes]) -> str:
    """Put 400 bytes under each key in one transaction, and pause. Return the refusal, if any."""
    puts = [RequestOp(request_put=PutRequest(key=key, value=bytes(400))) for key in keys]
    refusal = await failure_of(stage.ask(machine, KV + "Txn", TxnRequest(success=puts), TxnResponse))
    await asyncio.sleep(0.2)
    return refusal


async def half_empty_pages_cost_no_write(stage: Stage) -> None:
    """New keys alternate with updates, whose compaction frees no page."""
    [machine] = stage.machines
    for round in range(240):
        keys = (b"hot/%d" % at if at % 3 else b"new/%d-%d" % (round, at) for at in range(30))
        assert not await put_all(stage, machine, keys)


async def only_a_large_prefix_is_blamed(stage: Stage) -> None:
    """A small one may grow beside it, though it has all of the newest keys."""
    [machine] = stage.machines
    rounds = iter(range(1000))

    async def grow(prefix: bytes) -> str:
        round = next(rounds)
        return await put_all(stage, machine, (b"%b%04d%02d" % (prefix, round, at) for at in range(10)))

    while not await grow(b"/app/large/"):
        continue
    for _ in range(20):
        assert not await grow(b"/app/small/")
    assert any([await grow(b"/app/large/") for _ in range(10)])
    assert not await grow(b"/app/small/")


async def follower_with_a_smaller_quota(stage: Stage) -> None:
    """It compacts for all, but not while the leader has a retention."""
    _, keeping, plain = stage.machines
    keeping.kill()
    keeping.own_settings["auto_compaction_retention"] = "1h"
    stage.start_again(keeping)
    await stage.serves()

    async def lead(heir: Machine) -> None:
        request, path = MoveLeaderRequest(targetID=heir.member_id), "/etcdserverpb.Maintenance/MoveLeader"
        await stage.ask(await stage.leader(), path, request, MoveLeaderResponse)
        await stage.leader()

    stage.cluster.look()
    await lead(keeping)
    first = await stage.put(keeping, b"key")
    for _ in range(32):
        await stage.put(keeping, b"key", bytes(QUOTA_BYTES // 40))
    await asyncio.sleep(10.0)
    assert await stage.get(keeping, b"key", first) is not None
    await lead(plain)
    await asyncio.sleep(10.0)
    assert "has been compacted" in await failure_of(stage.get(keeping, b"key", first))


SCHEDULES = (
    Schedule(follower_with_a_smaller_quota, settings=PILOTED, quotas=[QUOTA_BYTES]),
    Schedule(half_empty_pages_cost_no_write, size=1, settings=PILOTED, quotas=[QUOTA_BYTES]),
    Schedule(only_a_large_prefix_is_blamed, size=1, settings=PILOTED, quotas=[QUOTA_BYTES]),
    Schedule(read_given_up_without_a_leader),
    Schedule(followers_whose_disks_hang),
    Schedule(follower_whose_files_are_deleted),
    Schedule(end_that_waits_for_a_disk),
    Schedule(one_leader_in_a_term, size=5),
    Schedule(leader_with_the_whole_log),
    Schedule(renewal_at_a_paused_leader),
    Schedule(lease_at_a_cut_off_leader),
    Schedule(renewals_at_two_leaders),
    Schedule(answers_that_wait_for_a_replaced_leader),
    Schedule(certainty_of_a_leader),
    Schedule(renewals_in_time_at_an_uncertain_leader),
    Schedule(leases_through_a_distant_follower, settings={"election_timeout_ms": 30_000}),
    Schedule(renewal_past_a_leader_that_hangs, settings=FAR_APART),
    Schedule(founders_that_are_far_apart, settings=FAR_APART),
    Schedule(lease_behind_a_change_of_leader),
    Schedule(starts_behind_snapshots, settings={"snapshot_count": 10, "snapshot_catchup_entries": 5}),
    Schedule(read_at_the_compacted_revision),
)
