"""Members whose log is on a disk that is slow, or hangs."""

from __future__ import annotations

import asyncio
from math import inf
from pathlib import Path

import pytest

from pyetcd.member.health.stalls import PATIENCE_TIMEOUTS
from pyetcd.member.member import Member
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import MessageType
from tests.member.virtual_time import run
from tests.member.whole_members import ELECTION_MS, Voters, content, put, until, voting

SECONDS = 10.0
ELECTION_SECONDS = ELECTION_MS / 1000


async def slowest_put(member: Member, seconds: float) -> float:
    """Put one value after the other for so long. Returns how many seconds the slowest took."""
    clock, slowest = asyncio.get_running_loop(), 0.0
    end = clock.time() + seconds
    while (began := clock.time()) < end:
        await put(member, b"k", b"v")
        slowest = max(slowest, clock.time() - began)
        await asyncio.sleep(0.01)
    return slowest


async def caught_up(voters: Voters) -> None:
    """All is well again; until all members have applied the same."""
    voters.repair()
    leader = await voters.led()
    await until(lambda: {member.applied_index for member in voters} == {leader.consensus.node.last_index})


@pytest.mark.parametrize("seconds", [0.15, 1.0, 3.0])
def test_a_sole_voter_leads_however_long_its_disk_takes(tmp_path: Path, seconds: float) -> None:
    """It needs its disk for its first entries, for its vote, and to commit; then it serves."""

    async def main() -> None:
        clock = asyncio.get_running_loop()
        async with voting(tmp_path, 1, disk_seconds=seconds) as voters:
            member = voters.members[0]
            assert clock.time() < 4 * seconds + 1.0
            assert member.consensus.node.term == 2
            began = clock.time()
            await put(member, b"k", b"v")
            assert clock.time() - began < 3 * seconds
            await asyncio.sleep(SECONDS)
            assert member.consensus.node.term == 2

    run(main())


@pytest.mark.parametrize("seconds", [0.15, 1.0])
def test_members_whose_disks_are_all_slow_elect_a_leader(tmp_path: Path, seconds: float) -> None:
    """Whoever campaigns needs its disk to vote, the others need theirs to answer, and then it is time for the
    next campaign only if that took longer than an election timeout."""

    async def main() -> None:
        async with voting(tmp_path, disk_seconds=seconds) as voters:
            leader = await voters.led()
            assert leader.consensus.node.term == 2

    run(main())


def test_a_leader_whose_disk_is_slow_stays_and_nobody_waits(tmp_path: Path) -> None:
    async def main() -> None:
        async with voting(tmp_path) as voters:
            leader = await voters.led()
            voters.disk(leader).seconds = 2 * ELECTION_SECONDS
            assert await slowest_put(voters.others(leader)[0], SECONDS) < 0.2
            assert voters.leader is leader

    run(main())


def test_a_leader_whose_disk_hangs_hands_leadership_over_and_nobody_waits(tmp_path: Path) -> None:
    async def main() -> None:
        async with voting(tmp_path) as voters:
            leader = await voters.led()
            follower = voters.others(leader)[0]
            voters.disk(leader).seconds = inf
            assert await slowest_put(follower, (PATIENCE_TIMEOUTS - 1) * ELECTION_SECONDS) < 0.2
            assert voters.leader is leader
            assert await slowest_put(follower, 2 * ELECTION_SECONDS) < 0.2
            # What is not on disk here is not applied here, whoever has committed it.
            assert (content(leader), len(content(follower))) == ([], 1)
            successor = await voters.led()
            assert successor is not leader
            assert await slowest_put(follower, SECONDS) < 0.2
            assert voters.leader is successor
            await caught_up(voters)
            assert voters.leader is successor

    run(main())


def test_a_stalled_leader_without_a_successor_steps_down(tmp_path: Path) -> None:
    async def main() -> None:
        async with voting(tmp_path) as voters:
            leader = await voters.led()
            voters.network.lost = {MessageType.MsgTimeoutNow}
            voters.disk(leader).seconds = inf
            await put(voters.others(leader)[0], b"k", b"v")
            await asyncio.sleep((PATIENCE_TIMEOUTS + 0.5) * ELECTION_SECONDS)
            assert leader.consensus.node.is_leader
            await asyncio.sleep(ELECTION_SECONDS)
            assert not leader.consensus.node.is_leader
            assert await voters.led() is not leader
            await caught_up(voters)

    run(main())


def test_leadership_stays_where_no_disk_is_better(tmp_path: Path) -> None:
    async def main() -> None:
        async with voting(tmp_path) as voters:
            leader = await voters.led()
            for member in voters:
                voters.disk(member).seconds = 2.0
            assert await slowest_put(leader, 30.0) < 7.0
            assert voters.leader is leader
            assert leader.consensus.node.term == 2

    run(main())


def test_a_leader_that_cannot_write_leaves_an_election_to_others_in_the_end(tmp_path: Path) -> None:
    """Its one companion needs a third member to be elected, and still reports a link to that."""

    async def main() -> None:
        async with voting(tmp_path) as voters:
            leader = await voters.led()
            companion, third = voters.others(leader)
            voters.network.part([third], [leader, companion])
            voters.disk(leader).seconds = inf
            put_in_time = asyncio.create_task(put(companion, b"k", b"v"))
            await asyncio.sleep(ELECTION_SECONDS)
            assert leader.consensus.node.is_leader
            await asyncio.sleep(3 * ELECTION_SECONDS)
            assert not leader.consensus.node.is_leader
            voters.network.heal()
            voters.network.part([third], [leader])
            await put_in_time
            assert voters.leader is companion
            await caught_up(voters)

    run(main())


def test_a_member_whose_disk_hangs_is_not_elected_and_disturbs_nobody_afterwards(tmp_path: Path) -> None:
    async def main() -> None:
        async with voting(tmp_path, 5) as voters:
            leader = await voters.led()
            hanging, *sound = voters.others(leader)
            voters.disk(hanging).seconds = inf
            with pytest.raises(EtcdError):
                await leader.transfer.move(hanging.id)
            assert voters.leader is leader
            voters.network.part([leader], voters.others(leader))
            await until(lambda: voters.leader in sound)
            await asyncio.sleep(SECONDS)
            voters.network.heal()
            successor, term = await voters.led(), voters.members[0].consensus.node.term
            await caught_up(voters)
            assert voters.leader is successor
            assert successor.consensus.node.term == term

    run(main())


def test_a_sole_voter_leads_on_while_its_disk_hangs(tmp_path: Path) -> None:
    async def main() -> None:
        async with voting(tmp_path, 1) as voters:
            member = voters.members[0]
            voters.disk(member).seconds = inf
            with pytest.raises(EtcdError):
                await put(member, b"k", b"v")
            await asyncio.sleep(20 * ELECTION_SECONDS)
            assert member.consensus.node.is_leader
            assert member.consensus.node.term == 2
            await caught_up(voters)

    run(main())


def test_a_leader_whose_database_hangs_hands_leadership_over_in_time(tmp_path: Path) -> None:
    """With ten writes to a commit it is full with forty that are not committed. Then nobody can write."""

    async def main() -> None:
        async with voting(tmp_path, segment_bytes=1 << 20, backend_batch_limit=10) as voters:
            leader = await voters.led()
            voters.aside(leader).hangs = True
            slowest = await slowest_put(voters.others(leader)[0], SECONDS)
            assert 4 * ELECTION_SECONDS < slowest < 6 * ELECTION_SECONDS
            assert voters.leader is not leader
            await caught_up(voters)

    run(main())
