"""A member that lacks more than the leader's cache holds is served from the leader's log on disk."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from pyetcd.member.member import Member
from pyetcd.member.peer.announcement import NOTHING
from pyetcd.member.replication import retention, snapshot_out
from pyetcd.member.replication.spooling import Obstacle
from pyetcd.member.upkeep.chores import compact_at
from pyetcd.proto.rpc_pb2 import AlarmRequest, DeleteRangeRequest
from pyetcd.raft import Compacted, Message, MessageType
from pyetcd.store.storage.wal import places
from tests.member.member_seams import Network, UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import (
    Voters,
    ask,
    configured,
    content,
    delete,
    leading,
    learner_of,
    level,
    put,
    running,
    until,
    voting,
)

MISSED = 30
VALUE = bytes(500)  # several fill a segment

Scene = Callable[[Voters, Member, Member], Awaitable[None]]


@pytest.fixture(autouse=True)
def _small_cache(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retention, "CACHE_BYTES_MAX", 2000)
    monkeypatch.setattr(retention, "CACHE_BYTES_KEPT", 1000)
    monkeypatch.setattr(places, "PIECE_BYTES", 1000)


async def write(leader: Member, count: int = MISSED) -> None:
    for number in range(count):
        await put(leader, b"key-%d" % number, VALUE)


async def add_ballast(leader: Member) -> None:
    """Make the database larger than the log that a test writes, so that a snapshot is not cheaper."""
    await put(leader, b"ballast", bytes(100_000))
    await leader.backend.commit()


def with_one_behind(directory: Path, scene: Scene, count: int = 3, **settings: object) -> None:
    """Play a scene in which an isolated follower has missed more than the cache holds."""

    async def work() -> None:
        async with voting(directory, count, **settings) as voters:
            leader = await voters.led()
            await add_ballast(leader)
            await write(leader, 5)
            behind = voters.others(leader)[0]
            await level(leader, behind)
            voters.network.isolated.add(behind.id)
            await write(leader)
            assert leader.log_cache.first_index() > behind.consensus.node.last_index + MISSED // 2
            await scene(voters, leader, behind)

    run(work())


async def snapshots_until_level(voters: Voters, leader: Member, behind: Member) -> int:
    voters.network.heal()
    await level(leader, behind)
    assert content(behind) == content(leader)
    return voters.network.snapshots


def segment_for(leader: Member, behind: Member) -> Path:
    piece = leader._opened.wal.places.find(behind.consensus.node.last_index + MISSED // 2)
    assert piece is not None
    return Path(piece.segment.path)


def test_two_followers_are_served_at_once_and_nothing_is_kept_for_them(tmp_path: Path) -> None:
    async def scene(voters: Voters, leader: Member, behind: Member) -> None:
        second = voters.others(leader, behind)[0]
        voters.network.isolated.add(second.id)
        await write(leader)
        assert leader.catch_up.sent_entries == 0, "nothing is read for a member that does not answer"
        assert await snapshots_until_level(voters, leader, behind) == 0
        assert await snapshots_until_level(voters, leader, second) == 0
        assert 2 * MISSED < leader.catch_up.sent_entries <= 3 * MISSED
        await until(lambda: not leader.catch_up._followers)

    with_one_behind(tmp_path, scene, count=5)


@pytest.mark.parametrize(("bound", "snapshots"), [(MISSED - 1, 1), (MISSED, 0)])
def test_a_given_number_of_entries_is_the_bound(tmp_path: Path, bound: int, snapshots: int) -> None:
    async def scene(voters: Voters, leader: Member, behind: Member) -> None:
        assert await snapshots_until_level(voters, leader, behind) == snapshots

    with_one_behind(tmp_path, scene, snapshot_catchup_entries=bound)


def test_a_database_that_is_smaller_than_the_missing_log_is_sent_instead(tmp_path: Path) -> None:
    async def scene(voters: Voters, leader: Member, behind: Member) -> None:
        for _ in range(4):
            await ask(leader, DeleteRangeRequest(key=bytes(leader.backend.size_bytes // 3)))
        assert await snapshots_until_level(voters, leader, behind) == 1
        assert leader.catch_up.sent_entries == 0

    with_one_behind(tmp_path, scene)


@pytest.mark.parametrize(
    ("is_go", "room_bytes", "snapshots"), [(True, 20_000, 1), (True, 80_000, 0), (False, 20_000, 0)]
)
def test_a_go_follower_gets_a_snapshot_if_the_missing_log_might_exceed_the_quota(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_go: bool, room_bytes: int, snapshots: int
) -> None:
    async def scene(voters: Voters, leader: Member, behind: Member) -> None:
        await leader.backend.commit()
        leader.quota.limit_bytes = leader.backend.size_bytes + room_bytes
        if is_go:
            monkeypatch.setattr(leader.transport, "announcement", lambda id: NOTHING)
        assert await snapshots_until_level(voters, leader, behind) == snapshots

    with_one_behind(tmp_path, scene)


def test_tombstones_that_keep_the_database_full_make_no_room_for_a_go_follower(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scene(voters: Voters, leader: Member, behind: Member) -> None:
        await put(leader, b"large", bytes(1_000_000))
        await compact_at(leader.writes, await delete(leader, b"key-0"))
        leader.quota.limit_bytes = await leader.upkeep.used_bytes() + 100_000
        assert leader.store.keeps_latest_tombstones
        monkeypatch.setattr(leader.transport, "announcement", lambda id: NOTHING)
        assert await snapshots_until_level(voters, leader, behind) == 1

    with_one_behind(tmp_path, scene)


def test_a_member_that_has_missed_the_cure_of_a_full_quota_raises_no_alarm(tmp_path: Path) -> None:
    async def work() -> None:
        async with voting(tmp_path, 3, quota_backend_bytes=1_000_000) as voters:
            leader = await voters.led()
            behind, other = voters.others(leader)
            for _ in range(7):
                await put(leader, b"ballast-%d" % leader.store.revision, bytes(100_000))
            for _ in range(3):
                await put(leader, b"scratch", bytes(100_000))
            await leader.backend.commit()
            await put(leader, b"scratch", VALUE)
            await until(lambda: behind.alarms.no_space)
            await behind.backend.commit()
            voters.network.isolated.add(behind.id)
            await compact_at(leader.writes, await delete(leader, b"scratch"))
            await level(leader, other)
            for member in (other, leader):
                await member.upkeep.used_bytes()
                await member.upkeep.defragment()
            for alarm in leader.alarms.active():
                await ask(leader, AlarmRequest(action="DEACTIVATE", memberID=alarm.memberID, alarm="NOSPACE"))
            await write(leader)
            await snapshots_until_level(voters, leader, behind)
            await asyncio.sleep(0.1)
            assert not leader.alarms.active()

    run(work())


def test_a_follower_that_needs_a_snapshot_right_after_another_is_reported(tmp_path: Path) -> None:
    async def scene(voters: Voters, leader: Member, behind: Member) -> None:
        assert await snapshots_until_level(voters, leader, behind) == 1
        assert not leader.upkeep.spooling.obstacles
        voters.network.isolated.add(behind.id)
        await asyncio.sleep(snapshot_out.HOLD_SECONDS)
        await write(leader)
        assert await snapshots_until_level(voters, leader, behind) == 2
        assert leader.upkeep.spooling.obstacles == [Obstacle.LOG]

    with_one_behind(tmp_path, scene, snapshot_catchup_entries=5)


@pytest.mark.parametrize("harm", [Path.unlink, lambda path: path.write_bytes(b"\xff" * 4096)])
def test_a_segment_that_cannot_be_read_leads_to_a_snapshot(
    tmp_path: Path, harm: Callable[[Path], object]
) -> None:
    async def scene(voters: Voters, leader: Member, behind: Member) -> None:
        harm(segment_for(leader, behind))
        assert await snapshots_until_level(voters, leader, behind) == 1
        assert leader.catch_up.sent_entries > 0

    with_one_behind(tmp_path, scene)


def test_a_follower_that_is_slower_than_the_purge_holds_nothing_back(tmp_path: Path) -> None:
    async def scene(voters: Voters, leader: Member, behind: Member) -> None:
        def cut_off_again(message: Message) -> None:
            if message.to == behind.id and message.entries:
                voters.network.isolated.add(behind.id)

        needed = segment_for(leader, behind)
        voters.network.on_sent = cut_off_again
        voters.network.heal()
        await until(lambda: leader.catch_up.sent_entries > 0)
        await leader.retention.purge()
        assert not needed.exists()
        voters.network.on_sent = lambda message: None
        assert await snapshots_until_level(voters, leader, behind) == 1

    with_one_behind(tmp_path, scene, snapshot_count=5, max_wals=1)


def test_a_read_that_hangs_holds_up_neither_writes_nor_a_change_of_leader(tmp_path: Path) -> None:
    async def scene(voters: Voters, leader: Member, behind: Member) -> None:
        [other] = voters.others(leader, behind)
        async with leader.catch_up._reading:
            voters.network.heal()
            await until(lambda: bool(leader.catch_up._followers))
            await write(leader, 3)
            leader.consensus.node.transfer_leader(other.id)
            await until(lambda: other.consensus.node.is_leader)
        assert await snapshots_until_level(voters, other, behind) == 0
        await until(lambda: not leader.catch_up._followers)
        assert leader.catch_up.sent_entries == 0

    with_one_behind(tmp_path, scene)


def test_a_follower_reaches_a_cache_that_moves_on_during_each_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retention, "CACHE_BYTES_MAX", 7000)
    monkeypatch.setattr(retention, "CACHE_BYTES_KEPT", 7000)
    monkeypatch.setattr(places, "PIECE_BYTES", 4000)

    async def scene(voters: Voters, leader: Member, behind: Member) -> None:
        read, reads = leader.catch_up._read, 0

        async def read_during_a_write(*arguments: object) -> None:
            nonlocal reads
            reads += 1
            if reads < MISSED:
                await write(leader, 1)
            await read(*arguments)

        monkeypatch.setattr(leader.catch_up, "_read", read_during_a_write)
        assert await snapshots_until_level(voters, leader, behind) == 0
        assert 0 < reads < MISSED // 3

    with_one_behind(tmp_path, scene)


def test_a_long_stale_tail_is_passed_in_one_probe(tmp_path: Path) -> None:
    async def scene(voters: Voters, old: Member, behind: Member) -> None:
        await snapshots_until_level(voters, old, behind)
        voters.network.isolated.add(old.id)
        old.consensus.node.propose([b"never committed"] * MISSED)
        await until(lambda: voters.leader not in (old, None))
        second = await voters.led(but=old)
        await write(second, 2 * MISSED)
        [third] = voters.others(old, second)
        second.consensus.node.transfer_leader(third.id)  # which first probes at the end of its log
        await until(lambda: third.consensus.node.is_leader)
        sent: list[Message] = []
        voters.network.on_sent = sent.append
        assert await snapshots_until_level(voters, third, old) == 0
        assert sum(each.type is MessageType.MsgAppResp and each.reject for each in sent) <= 2

    with_one_behind(tmp_path, scene)


def test_a_new_member_gets_a_snapshot_though_the_disk_has_the_whole_log(tmp_path: Path) -> None:
    async def work() -> None:
        network = Network()
        async with leading(network, configured(tmp_path / "1"), UnsyncedFiles()) as leader:
            await write(leader)
            leader.catch_up._backend = SimpleNamespace(size_bytes=1 << 30, database=leader.backend.database)
            with pytest.raises(Compacted):
                leader.catch_up.term(7, 1)  # a founder that has only its founding entries is new too
            assert leader.catch_up.term(7, 2) == 2
            beginning = await learner_of(leader)
            async with running(
                network, configured(tmp_path / "2"), UnsyncedFiles(), beginning=beginning
            ) as new:
                await level(leader, new)
            assert (network.snapshots, leader.catch_up.sent_entries) == (1, 0)

    run(work())
