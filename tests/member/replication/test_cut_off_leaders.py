"""A leader drops queued forwarded proposals when it loses leadership, unless it transfers leadership."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path

import pytest

from pyetcd.member.member import Member
from pyetcd.proto import errors
from tests.member.virtual_time import run
from tests.member.whole_members import ELECTION_MS, Voters, content, put, until, voting

KEYS = [b"k%d" % number for number in range(60)]


async def write(member: Member, value: bytes) -> list[str]:
    """Put `value` at one key after the other, each from a client of its own. Returns what they are told."""

    async def one(number: int, key: bytes) -> str:
        await asyncio.sleep(number * 0.001)
        try:
            await put(member, key, value)
        except errors.EtcdError as error:
            return error.message
        return "ok"

    return await asyncio.gather(*(one(number, key) for number, key in enumerate(KEYS)))


def values(member: Member) -> Sequence[bytes]:
    return sorted({kv.value for kv in content(member)})


async def part(voters: Voters) -> tuple[Member, Member, Member]:
    """Cut the leader and one follower off from the other three. Returns these two and one of the three."""
    leader = await voters.led()
    follower, *majority = voters.others(leader)
    voters.network.part([leader, follower], majority)
    return leader, follower, majority[0]


async def outlive_nothing(voters: Voters, through: Member, other: Member) -> None:
    """What is written through a member of the minority times out, and never happens later."""
    assert "ok" not in await write(through, b"old")
    assert set(await write(other, b"new")) == {"ok"}
    voters.network.heal()
    await put(await voters.led(), b"last", b"new")
    await asyncio.sleep(10.0)
    await until(lambda: len({member.applied_index for member in voters}) == 1)
    assert [values(member) for member in voters] == [[b"new"]] * 5
    assert [member.consensus.waiting_bytes for member in voters] == [0] * 5


@pytest.mark.parametrize("is_moving", [False, True])
def test_forwarded_writes_queued_at_a_partitioned_leader_are_never_applied(
    tmp_path: Path, is_moving: bool
) -> None:
    async def main() -> None:
        async with voting(tmp_path, 5) as voters:
            leader, follower, other = await part(voters)
            if is_moving:  # when it notices that it is cut off, to where nobody hears of it
                await asyncio.sleep(1.2 * ELECTION_MS / 1000)
                leader.consensus.node.transfer_leader(other.id)
            await outlive_nothing(voters, follower, other)

    run(main())


def test_local_writes_queued_at_a_partitioned_leader_are_never_applied(tmp_path: Path) -> None:
    async def main() -> None:
        async with voting(tmp_path, 5) as voters:
            leader, _, other = await part(voters)
            await outlive_nothing(voters, leader, other)

    run(main())


@pytest.mark.parametrize("disk_seconds", [0.005, 0.04, 0.1])
def test_writes_through_a_follower_go_on_while_leadership_moves(tmp_path: Path, disk_seconds: float) -> None:
    async def main() -> None:
        async with voting(tmp_path) as voters:
            leader = await voters.led()
            target, follower = voters.others(leader)
            for member in voters:
                voters.disk(member).seconds = disk_seconds
            writes = asyncio.create_task(write(follower, b"v"))
            await asyncio.sleep(0.02)
            await leader.transfer.move(target.id)
            assert target.consensus.node.is_leader
            assert set(await writes) == {"ok"}

    run(main())
