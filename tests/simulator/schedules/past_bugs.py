"""Schedules that reproduce pyetcd's past bugs."""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from unittest import mock

from pyetcd.member.health.stalls import PATIENCE_TIMEOUTS
from pyetcd.proto.auth_pb2 import Permission
from pyetcd.proto.lock_pb2 import LockRequest, LockResponse
from pyetcd.proto.rpc_pb2 import (
    AlarmRequest,
    AlarmResponse,
    AuthRoleGrantPermissionRequest,
    AuthRoleGrantPermissionResponse,
    AuthRoleRevokePermissionRequest,
    AuthRoleRevokePermissionResponse,
    Compare,
    DefragmentRequest,
    DefragmentResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    HashKVRequest,
    HashKVResponse,
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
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
from tests.simulator.schedules.failover import AS_ETCD
from tests.simulator.schedules.stage import KV, LIMITS, MANY, MANY_END, Schedule, Stage, failure_of
from tests.simulator.world import limits
from tests.simulator.world.client import CallFailed
from tests.simulator.world.cluster import CLIENTS
from tests.simulator.world.pages import ColdMap, watched_lookups
from tests.support.panics import panic


async def new_member_whose_disk_hangs(stage: Stage) -> None:
    """A new member that loses power before acknowledging anything may start again."""
    machine = stage.machines[2]
    await stage.remove(machine)
    await stage.add(stage.machines[0], machine)
    stage.cluster.start(machine)
    await stage.until(lambda: machine.member is not None, "it does not begin")
    machine.disk.hangs = True
    await asyncio.sleep(10.0)
    machine.lose_power()
    machine.disk.hangs = False
    stage.start_again(machine)
    await stage.serves()


async def answers_that_get_lost(stage: Stage) -> None:
    """A forwarded write takes effect at most once, however often connections break."""
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    first = await stage.put(leader, b"key", b"first")
    watching = stage.watch(leader, b"key", first)
    frail = stage.cluster.network.frail
    frail[follower.name, leader.name] = frail[leader.name, follower.name] = 0.2
    for count in range(40):
        await failure_of(stage.put(follower, b"key", b"%d" % count, 0.3))
    frail.clear()
    await stage.leader()
    await watching.told(await stage.put(leader, b"key", b"last"))
    values = watching.values()
    assert len(set(values)) == len(values)


async def quota_of_one_member(stage: Stage) -> None:
    """A member applies a write that exceeds its own quota, even one that takes several turns."""
    leader = await stage.leader()
    for first in range(0, 5040, 120):
        await stage.put_many(leader, range(first, first + 120))
    condition = Compare(
        key=MANY, range_end=MANY_END, target=Compare.VERSION, result=Compare.GREATER, version=0
    )
    for count in range(40):
        put = RequestOp(request_put=PutRequest(key=b"key", value=bytes(3000) + b"%d" % count))
        request = TxnRequest(compare=[condition], success=[put])
        await failure_of(stage.ask(leader, KV + "Txn", request, TxnResponse))
        await asyncio.sleep(0.05)  # its size counts only after a commit
    await stage.all_alike()


async def keys_that_are_being_deleted(stage: Stage) -> None:
    """Keys that are still being deleted in the background do not bar a user from their lease."""
    leader = await stage.leader()
    slow = stage.others(leader)[0]
    await stage.enable_users(own=b"own")
    assert slow.around is not None
    slow.around.loop.turn_seconds = 0.01
    for _ in range(3):
        grant = LeaseGrantRequest(TTL=60)
        lease = (await stage.ask(leader, "/etcdserverpb.Lease/LeaseGrant", grant, LeaseGrantResponse)).ID
        for first in range(0, 1200, 120):
            await stage.put_many(leader, range(first, first + 120), lease)
        delete = DeleteRangeRequest(key=MANY, range_end=MANY_END)
        await stage.ask(leader, KV + "DeleteRange", delete, DeleteRangeResponse)
        own = PutRequest(key=b"own", lease=lease)
        for _ in range(20):
            await stage.ask(leader, KV + "Put", own, PutResponse, user=True)
    slow.around.loop.turn_seconds = 1e-5
    await stage.all_alike()


async def vote_on_a_slow_disk(stage: Stage) -> None:
    """A candidate does not lead until its own vote is on disk."""
    leader = await stage.leader()
    heir = stage.others(leader)[0]
    assert heir.member is not None
    heir.disk.sync_seconds = lambda: 4.0
    move = MoveLeaderRequest(targetID=heir.member.id)
    moving = asyncio.ensure_future(
        failure_of(stage.ask(leader, "/etcdserverpb.Maintenance/MoveLeader", move, MoveLeaderResponse))
    )
    for _ in range(30):
        await asyncio.sleep(0.1)
        assert heir.member.leader != heir.member.id
    heir.disk.be_quick()
    await moving


async def power_cuts_of_a_follower(stage: Stage) -> None:
    """A follower restarts after a power cut, whatever is left of its unsynced data."""
    leader = await stage.leader()
    victim = stage.others(leader)[0]
    victim.disk.sync_seconds = lambda: 0.03  # so that many writes share a sync

    async def write(key: bytes) -> None:
        for _ in range(60):
            await stage.put(leader, key, bytes(700))

    for _ in range(10):
        writing = asyncio.gather(*(write(b"key %d" % number) for number in range(6)))
        await asyncio.sleep(0.08)
        victim.lose_power()
        await writing
        stage.start_again(victim)
        await stage.serves(victim)
    await stage.all_alike()


async def deletion_that_nobody_waits_for(stage: Stage) -> None:
    """A large deletion does not block compaction on the members where no client waits for it."""
    leader = await stage.leader()
    for first in range(0, 1200, 120):
        await stage.put_many(leader, range(first, first + 120))
    delete = DeleteRangeRequest(key=MANY, range_end=MANY_END, prev_kv=True)
    await stage.ask(leader, KV + "DeleteRange", delete, DeleteRangeResponse)
    await stage.compact(leader, await stage.put(leader, b"key"))
    await stage.all_alike()


async def single_member_on_a_slow_disk(stage: Stage) -> None:
    """A sole member becomes leader even if syncing its vote takes longer than a tick."""
    [machine] = stage.machines
    machine.kill()
    # Slow syncs of the start itself would hold back the ticks until the vote is on disk.
    machine.disk.sync_seconds = lambda: 0.001 if machine.member is None else 0.15
    stage.start_again(machine)
    await stage.serves()


async def member_that_does_not_know_the_new_one(stage: Stage) -> None:
    """A member accepts messages from an unknown new member when only the two of them are left."""
    new = stage.machines[2]
    await stage.remove(new)
    leader = await stage.leader(*stage.machines[:2])
    [follower] = [machine for machine in stage.machines[:2] if machine is not leader]
    stage.cluster.network.slow_down((leader.name, follower.name), 0.02)
    adding = asyncio.ensure_future(stage.add(leader, new))
    assert leader.member is not None
    cluster = leader.member.cluster
    await stage.until(lambda: len(cluster.list()) == 3, "nobody is added", step=20e-6)
    follower.kill()  # it has the addition in its log, and has not heard that it is committed
    await adding
    stage.cluster.start(new)
    await stage.serves(leader, new)
    leader.kill()
    stage.start_again(follower)
    await stage.leader(follower, new)


async def comparison_without_a_key(stage: Stage) -> None:
    """Members without any keys are not reported as corrupt when one of them compacts late."""
    leader = await stage.leader()
    victim = stage.others(leader)[0]
    for _ in range(3):
        await stage.compact(leader, await stage.put(leader, b"key"))
        await stage.revision(victim)
        victim.stall_applying()
        deleted = await stage.delete(leader, b"key")
        await stage.compact(leader, deleted)
        path, request = "/etcdserverpb.Maintenance/HashKV", HashKVRequest(revision=deleted)
        early, late = [await stage.ask(each, path, request, HashKVResponse) for each in (leader, victim)]
        assert early.compact_revision == late.compact_revision, "the hashes are not compared"
        assert early.hash != late.hash, "nothing looks like corruption"
        await asyncio.sleep(4.0)
        victim.apply_again()
        await asyncio.sleep(2.0)
        stage.cluster.journal.check_errors()  # a member that is found to differ stops without an alarm


async def start_during_a_compaction(stage: Stage) -> None:
    """A member stopped during a compaction passes the initial corruption check and starts."""
    leader = await stage.leader()
    victim = stage.others(leader)[0]
    for first in [*range(0, 600, 120), *range(0, 1200, 120)]:
        await stage.put_many(leader, range(first, first + 120))
    revision = await stage.put(leader, b"key")
    compacting = asyncio.ensure_future(failure_of(stage.compact(victim, revision)))
    await asyncio.sleep(0.3)
    victim.stop()
    await stage.until(lambda: not victim.is_up, "it does not stop")
    stage.start_again(victim)
    await stage.serves()
    await compacting


async def old_leader_with_a_follower(stage: Stage) -> None:
    """Writes sent to a partitioned leader and its follower do not overwrite newer values later."""
    limits.apply(LIMITS | limits.tiny("member.replication.window.WINDOW_BYTES"))
    await asyncio.sleep(2.0)  # until the idle windows have returned to that size
    leader = await stage.leader()
    follower, *others = stage.others(leader)
    links = [(one.name, other.name) for one in (leader, follower) for other in others]
    links += [(other, one) for one, other in links]
    stage.cluster.network.cut(links)
    leader.disk.hangs = True
    first = asyncio.ensure_future(failure_of(stage.put(leader, b"first", bytes(40_000))))
    await asyncio.sleep(0.05)  # that one fills the window, so all others wait in the leader's queue
    keys = [b"key %d" % count for count in range(60)]
    olds = [asyncio.ensure_future(failure_of(stage.put(follower, key, b"old"))) for key in keys]
    await asyncio.sleep(7.5)
    assert "" not in [await old for old in (first, *olds)]
    for key in keys:
        await stage.put(others[0], key, b"new")
    leader.disk.hangs = False
    stage.cluster.network.mend(links)
    await asyncio.sleep(5.0)
    for key in keys:
        found = await stage.get(others[0], key)
        assert found is not None
        assert found.value == b"new"


async def old_leader_with_unbound_proposals(stage: Stage) -> None:
    """The same holds for proposals that are bound to no term, like those of an etcd follower."""
    await old_leader_with_a_follower(stage)


async def write_that_was_given_up(stage: Stage) -> None:
    """A member that regains a leader does not propose a write that its client has abandoned."""
    leader = await stage.leader()
    follower, other = stage.others(leader)
    for _ in range(3):
        links = stage.cut_off(follower)
        await stage.until(lambda: follower.member is not None and not follower.member.leader, "it follows")
        assert await failure_of(stage.put(follower, b"key", b"old", 0.7))
        await stage.put(other, b"key", b"new")
        stage.cluster.network.mend(links)
        await asyncio.sleep(5.0)
        found = await stage.get(other, b"key")
        assert found is not None
        assert found.value == b"new"


async def given_up_as_the_leader_returns(stage: Stage) -> None:
    """A busy member that finds both news of a leader and a cancellation drops the abandoned write."""
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    for _ in range(15):
        links = stage.cut_off(follower)
        await stage.until(lambda: follower.member is not None and not follower.member.leader, "it follows")
        writing = asyncio.ensure_future(stage.put(follower, b"key", b"old", 3.0))
        await asyncio.sleep(0.5)
        assert follower.around is not None
        follower.around.loop.hold_up(0.13)
        stage.cluster.network.mend(links)
        await asyncio.sleep(0.12)
        writing.cancel()
        await asyncio.sleep(1.0)
        assert await stage.get(leader, b"key") is None


async def write_that_was_given_up_in_silence(stage: Stage) -> None:
    """An abandoned write is dropped even if the cancellation is lost, because the member has its deadline."""
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    silence = [(CLIENTS, follower.name)]
    for count in range(30):
        links = stage.cut_off(follower)
        await stage.until(lambda: follower.member is not None and not follower.member.leader, "it follows")
        writing = asyncio.ensure_future(failure_of(stage.put(follower, b"key", b"%d" % count, 0.7)))
        await asyncio.sleep(0.5)
        stage.cluster.network.cut(silence)
        assert await writing
        stage.cluster.network.mend(links)
        await asyncio.sleep(2.0)
        stage.cluster.network.mend(silence)
        await asyncio.sleep(0.5)
        assert await stage.get(leader, b"key") is None


async def lock_that_was_given_up_while_a_role_changed(stage: Stage) -> None:
    """The member releases an abandoned place even if the caller's auth revision has become outdated."""
    await stage.enable_users(b"own")
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    lock = "/v3lockpb.Lock/Lock"
    held = await stage.ask(leader, lock, LockRequest(name=b"lock"), LockResponse)
    waiting = []
    for count in range(40):
        path = "/etcdserverpb.Lease/LeaseGrant"
        lease = (await stage.ask(leader, path, LeaseGrantRequest(TTL=600), LeaseGrantResponse)).ID
        request = LockRequest(name=b"lock", lease=lease)
        asking = stage.ask(follower, lock, request, LockResponse, 0.7 + 0.0005 * count)
        waiting.append(asyncio.ensure_future(failure_of(asking)))
    await asyncio.sleep(0.2)  # until all have their places
    while not all(asking.done() for asking in waiting):
        grant = AuthRoleGrantPermissionRequest(name="some", perm=Permission(key=b"key"))
        path = "/etcdserverpb.Auth/RoleGrantPermission"
        await stage.ask(leader, path, grant, AuthRoleGrantPermissionResponse)
        revoke = AuthRoleRevokePermissionRequest(role="some", key=b"key")
        path = "/etcdserverpb.Auth/RoleRevokePermission"
        await stage.ask(leader, path, revoke, AuthRoleRevokePermissionResponse)
    await asyncio.sleep(3.0)  # a place that has become first is not released
    await stage.delete(leader, held.key)
    await stage.ask(leader, lock, LockRequest(name=b"lock"), LockResponse)


async def power_cuts_in_a_write(stage: Stage) -> None:
    """Acknowledged writes survive a power cut at any step of a database commit."""
    [machine] = stage.machines
    for count in range(60):
        await stage.put_many(machine, range(20))  # so that the commit changes many sectors
        await stage.put(machine, b"key", b"%d" % count)
        machine.disk.cut_after = count % 10  # disk changes into the commit
        await asyncio.sleep(0.3)
        if machine.is_up:
            machine.lose_power()
        stage.start_again(machine)
        await stage.serves()
        found = await stage.get(machine, b"key")
        assert found is not None
        assert found.value == b"%d" % count


async def member_without_its_disk(stage: Stage) -> None:
    """A member that lost its disk does not help to elect a leader that lacks acknowledged writes."""
    first, second, third = stage.machines
    await asyncio.sleep(2.0)  # by then everybody knows, on disk, that the others have served
    second.kill()
    await stage.leader(first, third)
    revision = await stage.put(first, b"key")
    third.kill()
    third.empty()
    first.kill()
    stage.start_again(second)
    stage.start_again(third)
    await asyncio.sleep(15.0)
    assert not any(machine.is_ready for machine in (second, third))
    stage.start_again(first)
    await stage.serves(first, second)
    assert await stage.revision(second) == revision


async def leader_whose_disk_hangs(stage: Stage) -> None:
    """Another member takes over from a leader whose disk hangs."""
    leader = await stage.leader()
    leader.disk.hangs = True
    other = stage.others(leader)[0]
    await stage.put(other, b"key")
    await asyncio.sleep((PATIENCE_TIMEOUTS + 0.5) * stage.cluster.election_seconds)
    await stage.put(other, b"key")
    assert other.member is not None
    assert leader.member is not None
    assert other.member.leader != leader.member.id


async def slow_file_of_the_log(stage: Stage) -> None:
    """Writing log lines never blocks the loop on the disk."""
    leader = await stage.leader()
    for machine in stage.others(leader):
        machine.kill()
    await asyncio.sleep(5.0)
    assert not leader.waits


async def end_of_a_lease_with_many_keys(stage: Stage) -> None:
    """The leader keeps serving while it deletes the keys."""
    leader = await stage.leader()
    member, around, path = leader.member, leader.around, "/etcdserverpb.Lease/Lease"
    assert member is not None
    assert around is not None
    await stage.ask(leader, path + "Grant", LeaseGrantRequest(ID=7, TTL=60), LeaseGrantResponse)
    for first in range(0, 2400, 120):
        await stage.put_many(leader, range(first, first + 120), 7)
    around.loop.turn_seconds = 0.01
    revoke = stage.ask(leader, path + "Revoke", LeaseRevokeRequest(ID=7), LeaseRevokeResponse)
    revoking, served = asyncio.ensure_future(revoke), 0
    while not revoking.done():
        await stage.ask(leader, KV + "Range", RangeRequest(key=b"key", serializable=True), RangeResponse)
        served += member.state.is_unfinished
    await revoking
    assert served >= 10, f"only {served} reads were served during the revocation"
    assert await stage.get(leader, MANY + b"000000") is None
    await stage.all_alike()


async def database_that_is_not_in_memory(stage: Stage) -> None:
    """Threads fetch the missing pages, so that the loop never waits for a page fault."""
    [machine] = stage.machines
    for first in range(0, 1200, 120):
        await stage.put_many(machine, range(first, first + 120))
    await asyncio.sleep(2.0)
    machine.kill()
    machine.disk.map_type = ColdMap
    stage.start_again(machine)
    await stage.serves()
    await asyncio.sleep(2.0)
    assert machine.member is not None
    map = machine.member.backend.database.pages.map
    assert isinstance(map, ColdMap)
    map.chill()
    await asyncio.sleep(2.0)  # the member looks for missing pages once a second
    cold = map.cold
    with watched_lookups():
        for number in range(0, 1200, 50):
            assert await stage.get(machine, MANY + b"%06d" % number) is not None
    assert not map.touched, "the loop has read pages that were not in memory"
    assert map.cold < cold


async def power_cuts_on_an_smb_share(stage: Stage) -> None:
    """A member installs a snapshot there. Then its power fails at each step of a defragmentation."""
    leader = await stage.leader()
    victim = stage.others(leader)[0]
    victim.kill()
    victim.disk.is_smb_share = True
    for number in range(60):
        await stage.put(leader, b"%d" % number)
    lacked_database = False
    for cut_after in range(100):
        stage.start_again(victim)
        await stage.serves()
        await stage.all_alike()
        victim.disk.cut_after = cut_after
        path = "/etcdserverpb.Maintenance/Defragment"
        with suppress(CallFailed):
            await stage.ask(victim, path, DefragmentRequest(), DefragmentResponse, 1.0)
            if victim.is_up:  # the cut may hit the next commit while the response travels
                break
        lacked_database |= not os.path.exists(f"{victim.data_dir}/member/snap/db")
    victim.disk.cut_after = -1
    assert victim.is_up, "no defragmentation has succeeded"
    assert lacked_database, "the power never failed between the two renames"
    await stage.all_alike()


async def panic_during_a_start(stage: Stage) -> None:
    """It is reported like any other unforeseen error, and the next start works."""
    [machine] = stage.machines
    machine.kill()
    with mock.patch("pyetcd.server.assembly.Member", panic):
        stage.start_again(machine)
        await stage.until(lambda: "PanicException" in repr(machine.failure), "it reports no panic")
    await stage.serves()


async def alarm_of_an_unknown_type(stage: Stage) -> None:
    """It is not raised. It can be cleared, because a Go member may have raised it."""
    [machine], path = stage.machines, "/etcdserverpb.Maintenance/Alarm"
    request = AlarmRequest(action=AlarmRequest.ACTIVATE, alarm=9)
    assert "unknown alarm type 9" in await failure_of(stage.ask(machine, path, request, AlarmResponse))
    assert not machine.member.alarms.seen
    request.action = AlarmRequest.DEACTIVATE
    await stage.ask(machine, path, request, AlarmResponse)


SCHEDULES = (
    Schedule(alarm_of_an_unknown_type, size=1),
    Schedule(panic_during_a_start, size=1),
    Schedule(power_cuts_on_an_smb_share, settings={"snapshot_count": 20, "snapshot_catchup_entries": 5}),
    Schedule(end_of_a_lease_with_many_keys),
    Schedule(database_that_is_not_in_memory, size=1),
    Schedule(new_member_whose_disk_hangs),
    Schedule(answers_that_get_lost),
    Schedule(quota_of_one_member, quotas=(360_000, 10_000_000, 10_000_000)),
    Schedule(keys_that_are_being_deleted, settings={"bcrypt_cost": 4}),
    Schedule(vote_on_a_slow_disk),
    Schedule(power_cuts_of_a_follower),
    Schedule(deletion_that_nobody_waits_for),
    Schedule(single_member_on_a_slow_disk, size=1),
    Schedule(member_that_does_not_know_the_new_one),
    Schedule(comparison_without_a_key, settings={"compact_hash_check_time_seconds": 1.0}),
    Schedule(
        start_during_a_compaction,
        settings={"compaction_batch_limit": 10, "compaction_sleep_interval_seconds": 0.3},
    ),
    Schedule(old_leader_with_a_follower, size=5),
    Schedule(old_leader_with_unbound_proposals, size=5, settings=AS_ETCD),
    Schedule(write_that_was_given_up),
    Schedule(write_that_was_given_up_in_silence),
    Schedule(given_up_as_the_leader_returns),
    Schedule(lock_that_was_given_up_while_a_role_changed, settings={"bcrypt_cost": 4}),
    Schedule(power_cuts_in_a_write, size=1),
    Schedule(slow_file_of_the_log),
    Schedule(member_without_its_disk),
    Schedule(leader_whose_disk_hangs),
)
