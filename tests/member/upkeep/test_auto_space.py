"""`--auto-defrag`, `--auto-disarm` and `--auto-compaction-mode=size` on virtual time."""

from __future__ import annotations

import asyncio
import math
import random
from collections.abc import Coroutine
from itertools import pairwise

import pytest

from pyetcd.config.checks import ConfigError, compaction_retention_bytes
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.peer.defrag import DefragState
from pyetcd.member.upkeep.auto_defrag import AutoDefrag
from pyetcd.member.upkeep.auto_disarm import DISARM_CHECK_SECONDS, Disarming
from pyetcd.member.upkeep.compactor import Size
from pyetcd.proto.rpc_pb2 import AlarmMember, AlarmRequest
from tests.member.virtual_time import run

MB = 10**6


async def always_fits() -> bool:
    return True


def now() -> float:
    return asyncio.get_running_loop().time()


async def for_seconds(seconds: float, *loops: Coroutine[None, None, None]) -> None:
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(asyncio.gather(*loops), seconds)


class Database:
    def __init__(self, size: int = 100 * MB, in_use: int = 10 * MB, fails: bool = False) -> None:
        self.size_bytes, self.size_in_use_bytes, self.fails = size, in_use, fails
        self.packed_bytes = in_use
        self.starts: list[float] = []
        self.auto = AutoDefrag(self, lambda: asyncio.sleep(0), self.defragment)

    async def defragment(self) -> None:
        self.starts.append(now())
        await asyncio.sleep(10)
        if self.fails:
            raise OSError("no space left on device")
        self.size_bytes = self.size_in_use_bytes = self.packed_bytes


def defragment(databases: list[Database], leader: int | None, seed: int = 0) -> None:
    """Run members 1, 2, … for 290 s. With `leader` None they disagree about the leader all the time."""
    chance = random.Random(seed)
    members = dict(enumerate(databases, 1))

    async def member(id: int) -> None:
        async def ask_peers() -> dict[int, DefragState]:
            states = {other: each.auto.state for other, each in members.items() if other != id}
            await asyncio.sleep(chance.uniform(0, 3))
            return states

        await asyncio.sleep(chance.uniform(0, 2))
        leaders = list(members) if leader is None else [leader]
        await members[id].auto.for_ever(
            50, id, lambda: chance.choice(leaders), ask_peers, lambda: None, always_fits
        )

    run(for_seconds(290, *map(member, members)))


@pytest.mark.parametrize("leader", [1, 2, 3, None])
def test_members_defragment_one_at_a_time_and_the_leader_last(leader: int | None) -> None:
    for seed in range(40):
        databases = [Database() for _ in range(3)]
        defragment(databases, leader, seed)
        starts = sorted(start for each in databases for start in each.starts)
        assert len(starts) == 3
        assert all(later >= earlier + 10 for earlier, later in pairwise(starts))
        assert leader is None or databases[leader - 1].starts == starts[-1:]


def test_a_member_that_fails_rests_and_lets_the_others_go_on() -> None:
    databases = [Database(fails=True), Database()]
    defragment(databases, 2)
    assert [len(each.starts) for each in databases] == [1, 1]


@pytest.mark.parametrize(("size", "in_use", "leader"), [(100 * MB, 51 * MB, 1), (MB, 0, 1), (100 * MB, 0, 0)])
def test_nothing_is_defragmented_for_little_gain_or_without_a_leader(
    size: int, in_use: int, leader: int
) -> None:
    database = Database(size, in_use)
    defragment([database], leader)
    assert not database.starts


class NoTombstones:
    may_be_going = False

    async def size_bytes(self) -> int:
        return 0


class FullDatabase(Database):
    """Has raised NOSPACE at a quota of 100 MB. Writes overlap the first `in_vain` defragmentations."""

    def __init__(self, in_vain: int = 0, fails: bool = False) -> None:
        super().__init__(fails=fails)
        self.in_vain = in_vain
        self.cleared: list[float] = []

    async def defragment(self) -> None:
        await super().defragment()
        if len(self.starts) <= self.in_vain:
            self.size_bytes = 100 * MB

    def active(self, kind: int) -> list[AlarmMember]:
        return [AlarmMember(memberID=1)]

    async def clear_and_fill_again(self, request: AlarmRequest) -> None:
        self.cleared.append(now())
        self.size_bytes = 100 * MB

    async def disarm_for(self, seconds: float) -> None:
        disarming = Disarming(
            1,
            100 * MB,
            self,
            self,
            self.defragment,
            self.clear_and_fill_again,
            now,
            always_fits,
            lambda: False,
            NoTombstones(),
        )
        await for_seconds(seconds, disarming.for_ever(DISARM_CHECK_SECONDS, math.inf))


def test_a_defragmentation_that_made_no_room_does_not_keep_the_alarm_for_long() -> None:
    database = FullDatabase(in_vain=2)
    run(database.disarm_for(40))
    assert len(database.cleared) == 1


def test_the_alarm_is_cleared_if_no_page_is_free_but_all_are_half_empty() -> None:
    database = FullDatabase()
    database.size_in_use_bytes, database.packed_bytes = 100 * MB, 50 * MB
    run(database.disarm_for(15))
    assert len(database.cleared) == 1


@pytest.mark.parametrize(
    ("size", "in_use", "packed", "count"),
    [(82, 82, 40, 1), (92, 60, 60, 1), (79, 79, 40, 0), (88, 60, 60, 0), (88, 82, 81, 0), (99, 99, 92, 0)],
)
def test_only_a_gain_near_the_quota_is_worth_an_early_defragmentation(
    size: int, in_use: int, packed: int, count: int
) -> None:
    database = FullDatabase()
    database.size_bytes, database.size_in_use_bytes, database.packed_bytes = (
        size * MB,
        in_use * MB,
        packed * MB,
    )
    database.active = lambda kind: []
    disarming = Disarming(
        1,
        100 * MB,
        database,
        database,
        database.defragment,
        None,
        lambda: 0.0,
        always_fits,
        lambda: False,
        NoTombstones(),
    )
    run(for_seconds(600, disarming.for_ever(DISARM_CHECK_SECONDS, early_bytes=80 * MB)))
    assert len(database.starts) == count


def test_each_new_alarm_is_cleared_as_soon_as_the_first() -> None:
    database = FullDatabase()
    run(database.disarm_for(600))
    assert len(database.cleared) > 40


@pytest.mark.parametrize("fails", [False, True])
def test_useless_defragmentations_become_rare(fails: bool) -> None:
    database = FullDatabase(in_vain=1000, fails=fails)
    run(database.disarm_for(2000))
    pauses = [round(later - earlier) - 10 for earlier, later in pairwise(database.starts)]
    assert pauses[:11] == [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]
    assert not database.cleared


def compactions(live_bytes: int, leads: bool = True, alarmed: bool = False) -> list[tuple[int, int]]:
    """Write 1 MB a second for 300 s, with a limit of 100 MB. Return each compaction's second and revision."""
    done = [(0, 0)]

    async def compact(revision: int) -> None:
        done.append((round(now()), revision))

    async def used_bytes() -> int:
        return live_bytes + (round(now()) - done[-1][1]) * MB

    size = Size(
        lambda: round(now()),
        compact,
        lambda: leads,
        100 * MB,
        lambda: done[-1][1],
        used_bytes,
        lambda: alarmed,
        math.inf,
    )
    run(for_seconds(300, size.run()))
    return done[1:]


def test_the_leader_compacts_half_of_the_history_at_the_size() -> None:
    assert compactions(0) == [(101, 51), (152, 102), (203, 153), (254, 204)]
    assert compactions(0, leads=False) == []


def test_current_values_above_the_size_cost_neither_recent_history_nor_constant_work() -> None:
    done = compactions(1000 * MB)
    assert min(second - revision for second, revision in done) == 5
    assert len(done) < 45


def test_the_compactor_does_not_rest_during_the_alarm() -> None:
    seconds = [second for second, _ in compactions(1000 * MB, alarmed=True)]
    assert max(later - earlier for earlier, later in pairwise(seconds)) == 1


@pytest.mark.parametrize(
    ("text", "size"), [("0", 1 << 30), ("25%", 1 << 29), ("500MB", 500 * MB), ("1.5 gib", 3 << 29)]
)
def test_the_size_is_bytes_or_a_share_of_the_quota(text: str, size: int) -> None:
    assert compaction_retention_bytes(ServerConfig(auto_compaction_retention=text)) == size


@pytest.mark.parametrize(
    ("text", "quota", "why"),
    [("5m", 0, "not a size"), ("1000", 0, "at least"), ("100%", 0, "less than"), ("0", -1, "disabled")],
)
def test_a_useless_size_is_refused(text: str, quota: int, why: str) -> None:
    with pytest.raises(ConfigError, match=why):
        compaction_retention_bytes(ServerConfig(auto_compaction_retention=text, quota_backend_bytes=quota))
