"""Schedules that reproduce etcd's past bugs, as listed in the README of its tests/robustness.

Each links to etcd's issue.
"""

from __future__ import annotations

import asyncio

from pyetcd.proto.rpc_pb2 import (
    AuthEnableRequest,
    AuthEnableResponse,
    AuthUserAddRequest,
    AuthUserAddResponse,
    AuthUserGrantRoleRequest,
    AuthUserGrantRoleResponse,
    DefragmentRequest,
    DefragmentResponse,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
    TxnResponse,
)
from tests.simulator.schedules.stage import KV, MANY, Schedule, Stage, failure_of
from tests.simulator.world.client import CallFailed

AUTH = "/etcdserverpb.Auth/"


async def crash_under_load(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/13766: revisions differed after a crash."""
    leader = await stage.leader()
    victim = stage.others(leader)[0]

    async def write(number: int) -> None:
        for count in range(100):
            await stage.put(leader, b"key %d" % number, b"%d" % count)

    writing = asyncio.gather(*(write(number) for number in range(20)))
    for _ in range(4):
        await asyncio.sleep(0.15)
        victim.kill()
        stage.start_again(victim)
        await stage.serves(victim)
    await writing
    await stage.all_alike()


async def acknowledged_before_a_power_cut(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/14370: a single member lost a write that it had acknowledged."""
    [machine] = stage.machines
    for count in range(20):
        revision = await stage.put(machine, b"key", b"%d" % count)
        machine.lose_power()
        stage.start_again(machine)
        await stage.serves()
        found = await stage.get(machine, b"key")
        assert found is not None
        assert (found.value, found.mod_revision) == (b"%d" % count, revision)


async def crash_after_authentication_is_enabled(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/14571: a member that started again did not know the users, and
    applied what others refused."""
    first, victim = stage.machines[0], stage.machines[1]
    add = AuthUserAddRequest(name="root", password="r")
    await stage.ask(first, AUTH + "UserAdd", add, AuthUserAddResponse)
    grant = AuthUserGrantRoleRequest(user="root", role="root")
    await stage.ask(first, AUTH + "UserGrantRole", grant, AuthUserGrantRoleResponse)
    await stage.ask(first, AUTH + "AuthEnable", AuthEnableRequest(), AuthEnableResponse)
    victim.kill()
    stage.start_again(victim)
    await stage.serves()
    for machine in stage.machines:
        assert "user name is empty" in await failure_of(stage.put(machine, b"key"))
    indexes = {machine.member.store.revision for machine in stage.machines if machine.member is not None}
    assert indexes == {1}


async def crash_during_a_defragmentation(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/pull/14685: entries were applied twice, or not at all."""
    first, victim = stage.machines[0], stage.machines[1]
    for cut_after in range(0, 40, 4):
        for count in range(5):
            await stage.put(first, b"key %d" % count, b"%d" % cut_after)
        victim.disk.cut_after = cut_after
        path = "/etcdserverpb.Maintenance/Defragment"
        try:
            await stage.ask(victim, path, DefragmentRequest(), DefragmentResponse, 2.0)
        except CallFailed:
            pass
        victim.disk.cut_after = -1
        if not victim.is_up:
            stage.start_again(victim)
        await stage.serves()
        await stage.all_alike()


async def progress_behind_events(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/15220: a progress notification overtook its events."""
    machine = stage.machines[0]
    first = await stage.put(machine, b"key")
    watching = stage.watch(machine, b"key", first)
    last = first
    for _ in range(50):
        last = await stage.put(machine, b"key")
        watching.request_progress()
    await watching.told(last)
    await asyncio.sleep(0.5)
    seen, told_progress = first - 1, 0
    for answer in watching.answers:
        seen = max([seen, *(event.kv.mod_revision for event in answer.events)])
        if not answer.events and not answer.created:
            told_progress += 1
            assert answer.header.revision <= seen, "progress comes before events"
    assert told_progress


async def watch_behind_a_partition(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/15271: a watch went back in time when its member, which had
    been cut off for long, took a snapshot."""
    machine = stage.machines[2]
    last = await stage.put(machine, b"key")
    watching = stage.watch(machine, b"key", last)
    await watching.told(last)
    links = stage.cut_off(machine)
    await stage.leader(*stage.others(machine))
    for _ in range(100):
        last = await stage.put(stage.machines[0], b"key")
    stage.heal(machine, links)
    await watching.told(last)
    revisions = [revision for revision, _ in watching.events()]
    assert revisions == list(range(revisions[0], last + 1))


async def watch_across_a_commit(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/17247: a watch received an event twice because of a bug in the
    caching of transactions. Here watches catch up from both the database and the write buffer."""
    machine = stage.machines[0]
    first = await stage.revision(machine) + 1
    watches = []
    for count in range(40):
        await stage.put_many(machine, (count, count + 1))
        watches.append(stage.watch(machine, MANY, first))
        await asyncio.sleep(0.03)
    for watching in watches:
        await watching.told(first + 39)
        assert watching.events() == [(first + at // 2, False) for at in range(80)]


async def many_watchers_of_one_stream(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/17529: events were lost while a stream had too much to send."""
    machine = stage.machines[0]
    first = await stage.put(machine, b"key")
    watching = stage.watch(machine, b"key", first, watchers=50)
    last = first
    for _ in range(60):
        last = await stage.put(machine, b"key", bytes(10_000))
    for watcher in range(50):
        await watching.told(last, watcher)
        assert [revision for revision, _ in watching.events(watcher)] == list(range(first, last + 1))


async def crash_during_a_compaction(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/17780: the revision went back when the last ones were deletions
    that had been compacted."""
    machine = stage.machines[1]
    for cut_after in range(0, 24, 3):
        for count in range(10):
            await stage.put(machine, b"key %d" % count)
        for count in range(10):
            await stage.delete(machine, b"key %d" % count)
        revision = await stage.revision(machine)
        machine.disk.cut_after = cut_after
        try:
            await stage.compact(machine, revision)
        except CallFailed:
            pass
        await asyncio.sleep(0.3)
        machine.disk.cut_after = -1
        if machine.is_up:
            machine.kill()
        stage.start_again(machine)
        await stage.serves()
        assert await stage.revision(machine) == revision
    await stage.all_alike()


async def watch_of_a_compacted_deletion(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/18089 and 19179: a watch missed a deletion at the compacted
    revision."""
    machine = stage.machines[0]
    await stage.put(machine, b"key")
    deleted = await stage.delete(machine, b"key")
    before = stage.watch(machine, b"key", deleted)
    await stage.compact(machine, deleted)
    after = stage.watch(machine, b"key", deleted)
    for watching in (before, after):
        await watching.told(deleted)
        assert watching.events() == [(deleted, True)]


async def two_snapshots_at_once(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/18055: a member crashed on two snapshots in quick succession."""
    machine = stage.machines[2]
    for _ in range(5):
        links = stage.cut_off(machine)
        await stage.leader(*stage.others(machine))
        for _ in range(60):
            await stage.put(stage.machines[0], b"key")
        stage.heal(machine, links)
        await asyncio.sleep(0.3)
        for _ in range(3):
            await stage.put(machine, b"key")
    await stage.all_alike()
    assert machine.failure is None


async def transaction_that_reads_a_compacted_revision(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/18667: members that had compacted refused it, others wrote."""
    machine = stage.machines[0]
    for _ in range(10):
        revision = await stage.put(machine, b"key")
    links = stage.cut_off(stage.machines[2])
    await stage.leader(machine, stage.machines[1])
    await stage.compact(machine, revision)
    put = RequestOp(request_put=PutRequest(key=b"key", value=b"written"))
    read = RequestOp(request_range=RangeRequest(key=b"key", revision=revision - 5))
    writing = stage.ask(machine, KV + "Txn", TxnRequest(success=[put, read]), TxnResponse)
    assert "compacted" in await failure_of(writing)
    stage.cluster.network.mend(links)
    await stage.all_alike()


async def watch_of_a_future_revision(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/20221: such a watch got earlier events, or progress."""
    machine = stage.machines[1]
    revision = await stage.put(machine, b"key")
    watching = stage.watch(machine, b"key", revision + 5)
    for _ in range(8):
        watching.request_progress()
        last = await stage.put(machine, b"key")
    await watching.told(last)
    assert [told for told, _ in watching.events()] == list(range(revision + 5, last + 1))


async def paused_leader(stage: Stage) -> None:
    """https://github.com/etcd-io/etcd/issues/20418: a leader that had been paused answered reads before it
    knew of its successor."""
    leader = await stage.leader()
    others = stage.others(leader)
    await stage.put(leader, b"key", b"old")
    assert leader.around is not None
    leader.around.suspend()
    links = stage.cut_off(leader)  # so that it does not hear of its successor at once
    await stage.leader(*others)
    await stage.put(others[0], b"key", b"new")
    reading = [asyncio.ensure_future(stage.get(leader, b"key")) for _ in range(20)]
    await asyncio.sleep(0.1)
    leader.around.resume()
    for found in await asyncio.gather(*reading, return_exceptions=True):
        assert isinstance(found, CallFailed) or (found is not None and found.value == b"new")
    stage.cluster.network.mend(links)


FEW_ENTRIES = {"snapshot_count": 20, "snapshot_catchup_entries": 5}

SCHEDULES = (
    Schedule(crash_under_load),
    Schedule(acknowledged_before_a_power_cut, size=1),
    Schedule(crash_after_authentication_is_enabled, settings={"bcrypt_cost": 4}),
    Schedule(crash_during_a_defragmentation),
    Schedule(progress_behind_events),
    Schedule(watch_behind_a_partition, settings=FEW_ENTRIES),
    Schedule(watch_across_a_commit),
    Schedule(many_watchers_of_one_stream),
    Schedule(crash_during_a_compaction),
    Schedule(watch_of_a_compacted_deletion),
    Schedule(two_snapshots_at_once, settings=FEW_ENTRIES),
    Schedule(transaction_that_reads_a_compacted_revision),
    Schedule(watch_of_a_future_revision),
    Schedule(paused_leader),
)
