"""The leader's snapshot replaces a member's state, whatever the member is doing at the time."""

from __future__ import annotations

import asyncio
import gc
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyetcd.member.member import Member
from pyetcd.member.replication import snapshot_out
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import (
    NOSPACE,
    AlarmRequest,
    CompactionRequest,
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseRevokeRequest,
    PutRequest,
    RangeRequest,
    RangeResponse,
)
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.index import KeyIndex
from pyetcd.store.storage import schema
from tests.member.member_seams import Network, UnsyncedFiles
from tests.member.watching_clients import Streams
from tests.member.whole_members import ask, leading, learner_of, level, put, running, until
from tests.support.member.snapshots import (
    BEHIND,
    KEYS,
    Journal,
    config,
    fall_behind,
    installed,
    same,
    with_two,
    write,
)

EVERYTHING = RangeRequest(key=b"\0", range_end=b"\0")


@pytest.fixture(autouse=True)
def _no_hold(monkeypatch: pytest.MonkeyPatch) -> None:
    """The log is compacted as soon as a snapshot has arrived."""
    monkeypatch.setattr(snapshot_out, "HOLD_SECONDS", 0.0)


async def grant(member: Member, id: int) -> None:
    await ask(member, LeaseGrantRequest(ID=id, TTL=1000))


def test_the_installed_state_equals_the_senders_and_watchers_miss_nothing(tmp_path: Path) -> None:
    async def work() -> None:
        network = Network()
        with ThreadPoolExecutor(4) as executor:
            async with leading(network, config(tmp_path / "1"), UnsyncedFiles(), executor=executor) as leader:
                await asyncio.gather(*(put(leader, b"key-%03d" % number, b"") for number in range(KEYS)))
                for lease in (1, 2, 3):
                    await grant(leader, lease)
                    await ask(leader, PutRequest(key=b"key-leased-%d" % lease, value=b"v", lease=lease))
                beginning = await learner_of(leader)
                async with running(
                    network, config(tmp_path / "2"), UnsyncedFiles(), beginning=beginning, executor=executor
                ) as other:
                    await level(leader, other)
                    await everything(network, leader, other)

    asyncio.run(work())


async def everything(network: Network, leader: Member, other: Member) -> None:
    streams, journal = Streams(other), Journal(leader)
    first = other.store.revision + 1
    streams.watch(1)
    streams.watch(2, prev_kv=True)
    streams.watch(3, first - KEYS // 2)  # which is still reading when the snapshot comes
    asleep = streams.watch(4, lazy=True)
    streams.watch(5, first + BEHIND)  # whose time has not come
    await write(leader, 60, seed=2)
    await level(leader, other)
    assert other.store.revision > first
    await fall_behind(network, leader, other)
    await ask(leader, LeaseRevokeRequest(ID=2))
    await grant(leader, 4)
    await ask(leader, PutRequest(key=b"key-leased-1", value=b"moved", lease=4))
    await ask(leader, AlarmRequest(memberID=7, action=AlarmRequest.ACTIVATE, alarm=NOSPACE))
    reading = [asyncio.ensure_future(read_all_along(leader, other, journal, each)) for each in (False, True)]
    network.is_open, network.pause_seconds = True, 0.002
    await until(lambda: network.snapshots == 1)
    await same(leader, other)
    assert [alarm.memberID for alarm in other.alarms.active()] == [7]
    await ask(leader, AlarmRequest(memberID=7, action=AlarmRequest.DEACTIVATE, alarm=NOSPACE))
    await write(leader, 40, seed=3)  # entries behind it
    await level(leader, other)
    for task in reading:
        task.cancel()
    stale, current = await asyncio.gather(*reading)
    assert stale > 5
    assert current > 1
    assert network.snapshots == 1
    await same(leader, other)
    streams.read_on(4, asleep)
    last = leader.store.revision
    for call, since in ((1, first), (2, first), (4, first), (5, first + BEHIND)):
        expected = [change for change in journal.changes if change[0] >= since]
        await until(lambda call=call: streams.told(call)[-1:] == expected[-1:])  # noqa: B023
        assert streams.told(call) == expected, call
    await until(lambda: streams.told(3)[-1][0] == last)
    seen = [revision for revision, _, _ in streams.told(3)]
    assert seen == sorted(seen)
    assert [change for change in streams.told(3) if change[0] >= first] == journal.changes
    for event in streams.events(2):
        before = dict(journal.states[event.kv.mod_revision - 1])
        assert (event.prev_kv.value if event.HasField("prev_kv") else None) == before.get(event.kv.key)


async def read_all_along(leader: Member, other: Member, journal: Journal, linearizable: bool) -> int:
    """Read everything from `other`, over and over: each answer is the state of its revision, and no older
    than it may be. How many there were."""
    count = newest = 0
    try:
        while True:
            await asyncio.sleep(0.001)
            due = leader.store.revision if linearizable else newest
            try:
                if linearizable:
                    await other.read_barrier()
                work = other.store.range(EVERYTHING)
                answer = work if isinstance(work, Answer) else await other.jobs.run(work)
            except errors.LEADER_CHANGED, errors.TIMEOUT:
                continue
            kvs = RangeResponse.FromString(b"".join(answer.body)).kvs
            is_right = tuple((kv.key, kv.value) for kv in kvs) == journal.states[answer.revision]
            assert is_right, f"a mixture at revision {answer.revision}"  # the difference would be huge
            assert answer.revision >= due
            newest = answer.revision
            count += 1
    except asyncio.CancelledError:
        return count


def test_a_compaction_under_way_does_not_touch_the_new_database(tmp_path: Path) -> None:
    async def act(network: Network, leader: Member, other: Member) -> None:
        await ask(leader, CompactionRequest(revision=leader.store.revision))
        await level(leader, other)
        told: list[bool] = []
        other.upkeep.after_compaction(lambda: told.append(True))
        await fall_behind(network, leader, other)
        await ask(leader, CompactionRequest(revision=leader.store.revision))
        await leader.store.compacted()
        [old] = other.store._compactor._tasks
        await installed(network, leader, other)
        await asyncio.wait([old])
        await until(lambda: told == [True])
        finished = leader.backend.get(schema.META, schema.FINISHED_COMPACT)
        assert other.backend.get(schema.META, schema.FINISHED_COMPACT) == finished
        assert (await other.upkeep.hash())[0] == (await leader.upkeep.hash())[0]

    slow = {"compaction_batch_limit": 1, "compaction_sleep_interval_seconds": 0.004}
    with_two(tmp_path, act, **slow)


def test_a_large_deletion_in_progress_is_abandoned(tmp_path: Path) -> None:
    async def act(network: Network, leader: Member, other: Member) -> None:
        await asyncio.gather(*(put(leader, b"key-%03d" % number, b"") for number in range(KEYS)))
        await level(leader, other)
        other.store._deletions._background = lambda job: None  # it takes for ever
        await ask(leader, DeleteRangeRequest(key=b"key-1", range_end=b"key-8"))
        await level(leader, other)
        assert other.store._deletions.pending
        await fall_behind(network, leader, other)
        await installed(network, leader, other)
        assert not other.backend.is_held
        await other.backend.commit()
        await write(leader, 20)
        await same(leader, other)

    with_two(tmp_path, act)


def test_a_range_whose_client_does_not_read_ends(tmp_path: Path) -> None:
    async def act(network: Network, leader: Member, other: Member) -> None:
        await asyncio.gather(*(put(leader, b"key-%03d" % number, bytes(5000)) for number in range(KEYS)))
        await level(leader, other)
        stream = other.store.range_stream(EVERYTHING, 1 << 20, lambda more: True)
        while next(stream) is None:
            continue
        await fall_behind(network, leader, other)
        await installed(network, leader, other)
        with pytest.raises(errors.LEADER_CHANGED):
            next(stream)

    with_two(tmp_path, act)


def test_the_old_index_is_not_kept(tmp_path: Path) -> None:
    async def act(network: Network, leader: Member, other: Member) -> None:
        await ask(leader, CompactionRequest(revision=leader.store.revision))
        streams = Streams(other)
        streams.watch(1)
        streams.watch(2, lazy=True)
        await fall_behind(network, leader, other)
        await installed(network, leader, other)
        gc.collect()
        indexes = [each for each in gc.get_objects() if type(each) is KeyIndex]
        assert {id(each) for each in indexes} == {id(leader.store._index), id(other.store._index)}

    gc.collect()
    with_two(tmp_path, act, compaction_batch_limit=1, compaction_sleep_interval_seconds=10.0)
