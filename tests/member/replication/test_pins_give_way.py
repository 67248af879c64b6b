"""A snapshot that is not read ends before its pin raises NOSPACE, and only then."""

from __future__ import annotations

from contextlib import closing, suppress
from pathlib import Path

import pytest

from pyetcd.member.member import Member
from pyetcd.member.replication.snapshot_out import GaveWay
from pyetcd.member.upkeep.chores import compact_at
from pyetcd.proto import errors
from tests.member.member_seams import UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import configured, delete, put, serving, until

QUOTA, VALUE = 4_000_000, bytes(50_000)


async def compact(member: Member) -> None:
    await compact_at(member.writes, member.store.revision)
    await member.upkeep.used_bytes()


async def rewrite(member: Member, keys: int) -> None:
    for number in range(keys):
        await put(member, b"k%d" % number, VALUE)
        if number % 4 == 3:
            await compact(member)


@pytest.mark.parametrize(("keys", "gives_way"), [(48, True), (24, False)])
def test_a_transfer_ends_only_if_the_file_would_outgrow_the_quota(
    tmp_path: Path, keys: int, gives_way: bool
) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path, quota_backend_bytes=QUOTA), UnsyncedFiles()) as member:
            await rewrite(member, keys)
            with closing(await member.upkeep.open_database()) as database:
                before = await database.read(0, 4096)
                for _ in range(3):
                    await rewrite(member, keys)
                assert not member.alarms.no_space
                if gives_way:
                    with pytest.raises(GaveWay):
                        await database.read(0, 4096)
                else:
                    assert (await database.read(0, database.size))[:4096] == before

    run(scenario())


def test_under_the_alarm_a_transfer_finishes(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path, quota_backend_bytes=QUOTA), UnsyncedFiles()) as member:
            with suppress(errors.NO_SPACE):
                for number in range(100):
                    await put(member, b"k%d" % number, VALUE)
                    await member.backend.commit()
            await until(lambda: member.alarms.no_space)
            with closing(await member.upkeep.open_database()) as database:
                for number in range(70):
                    await delete(member, b"k%d" % number)
                    await compact(member)
                assert len(await database.read(0, database.size)) == database.size

    run(scenario())
