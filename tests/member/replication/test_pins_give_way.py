"""A snapshot that is read slowly raises no NOSPACE. It goes on from a copy, or else ends."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

import pytest

from pyetcd.member.member import Member
from pyetcd.member.replication import spooling
from pyetcd.member.replication.pinned_database import GaveWay, PinnedDatabase
from pyetcd.member.replication.spooling import Obstacle
from pyetcd.member.upkeep.chores import compact_at
from pyetcd.proto import errors
from pyetcd.store.storage import schema
from pyetcd.store.storage.bolt import Database
from pyetcd.store.storage.files import Data, Files, OsFiles, Volume
from pyetcd.store.storage.write_buffer import Row
from tests.member.member_seams import UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import configured, delete, put, serving, until

QUOTA, PAGE, VALUE = 4_000_000, 4096, bytes(50_000)


async def compact(member: Member) -> None:
    await compact_at(member.writes, member.store.revision)
    await member.upkeep.used_bytes()


async def rewrite(member: Member, keys: int, pause_seconds: float = 0.05) -> None:
    for number in range(keys):
        await put(member, b"k%d" % number, VALUE)
        if number % 4 == 3:
            await compact(member)
            await asyncio.sleep(pause_seconds)


class SmallDisk(UnsyncedFiles):
    def volume(self, path: str) -> Volume:
        return Volume(0, 0)


class ForgetfulDisk(UnsyncedFiles):
    """It writes other bytes to a file without a name."""

    def pwrite(self, fd: int, data: Data, offset: int) -> None:
        super().pwrite(fd, data if os.fstat(fd).st_nlink else bytes(len(data)), offset)


@asynccontextmanager
async def slow_transfer(
    directory: Path, files: Files, keys: int = 48
) -> AsyncIterator[tuple[Member, PinnedDatabase, list[Row]]]:
    """Yield a transfer that has rested after one page while all keys were rewritten, and the
    rows that it must have."""
    async with serving(configured(directory, quota_backend_bytes=QUOTA), files) as member:
        await rewrite(member, keys)
        with closing(await member.upkeep.open_database()) as database:
            rows = member.backend.scan(schema.KEY, b"")
            await database.read(0, PAGE)
            for _ in range(2):
                await rewrite(member, keys)
            assert not member.alarms.no_space
            yield member, database, rows


async def rows_of(database: PinnedDatabase, path: Path) -> list[Row]:
    path.write_bytes(await database.read(0, database.size))
    with closing(Database.open(OsFiles(), str(path), read_only=True)) as file, closing(file.pin()) as pinned:
        return pinned.scan(schema.KEY)


def test_a_slow_transfer_goes_on_from_a_copy_that_has_no_name(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with slow_transfer(tmp_path, UnsyncedFiles()) as (member, database, rows):
            assert not member.backend.pinned_size_bytes
            assert not list(tmp_path.rglob("tmp*"))
            assert await rows_of(database, tmp_path / "received") == rows

    run(scenario())


def test_a_copy_that_has_changed_on_disk_is_not_sent(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with slow_transfer(tmp_path, ForgetfulDisk()) as (_, database, _):
            with pytest.raises(OSError, match="has changed on disk"):
                await database.read(PAGE, database.size)

    run(scenario())


def test_a_copy_is_kept_only_while_it_is_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(spooling, "IDLE_SECONDS", 2.0)

    async def scenario() -> None:
        async with slow_transfer(tmp_path, UnsyncedFiles()) as (_, database, _):
            for page in range(1, 6):
                await database.read(page * PAGE, PAGE)
                await asyncio.sleep(1.0)
            await asyncio.sleep(4.0)
            with pytest.raises(GaveWay):
                await database.read(6 * PAGE, PAGE)

    run(scenario())


@pytest.mark.parametrize(("keys", "gives_way"), [(48, True), (24, False)])
def test_without_space_for_a_copy_a_transfer_ends_only_if_the_file_would_outgrow_the_quota(
    tmp_path: Path, keys: int, gives_way: bool
) -> None:
    async def scenario() -> None:
        async with slow_transfer(tmp_path, SmallDisk(), keys) as (member, database, rows):
            if gives_way:
                with pytest.raises(GaveWay):
                    await database.read(PAGE, PAGE)
            else:
                assert await rows_of(database, tmp_path / "received") == rows
            assert member.upkeep.spooling.obstacles == [Obstacle.DISK] * gives_way

    run(scenario())


def test_after_writes_that_were_too_quick_the_next_transfer_is_copied_at_once(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path, quota_backend_bytes=QUOTA), UnsyncedFiles()) as member:
            await rewrite(member, 48)
            for obstacles in ([Obstacle.WRITES], []):
                with closing(await member.upkeep.open_database()) as database, suppress(GaveWay):
                    await rewrite(member, 48, pause_seconds=0.0)
                    await database.read(0, database.size)
                await asyncio.sleep(0.1)
                assert member.upkeep.spooling.obstacles == obstacles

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
