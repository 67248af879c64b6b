"""A running member stops once its files are taken away, and for nothing that it does itself."""

from __future__ import annotations

import asyncio
import errno
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path
from unittest.mock import patch

import pytest

from pyetcd.member.health.lost_files import POLL_SECONDS, FilesLost
from pyetcd.member.member import Member
from pyetcd.store.storage.files import Files
from tests.member.member_seams import InPlace, UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import configured, put, serving

NOTICE_SECONDS = 2.1 * POLL_SECONDS


def failures_after(
    root: Path, act: Callable[[Member], Awaitable[object]], files: Files | None = None
) -> list[BaseException]:
    """Run a member whose data is in `root/data`, and whose log is in `root/log`."""
    failures: list[BaseException] = []
    config = configured(root / "data", wal_dir=str(root / "log"), max_wals=1, snapshot_count=5)

    async def work() -> None:
        async with serving(config, files or UnsyncedFiles(), InPlace(), failures=failures) as member:
            await put(member, b"key", b"value")
            await asyncio.sleep(POLL_SECONDS / 2)
            await act(member)
            await asyncio.sleep(NOTICE_SECONDS)

    run(work())
    return failures


def move(path: Path) -> None:
    path.rename(f"{path}.moved")


def replace_by_a_copy(path: Path) -> None:
    move(path)
    shutil.copytree(f"{path}.moved", path)


def replace_by_a_file(path: Path) -> None:
    move(path)
    path.touch()


@pytest.mark.parametrize(
    ("pattern", "mishap"),
    [
        *(
            (directory, mishap)
            for directory in ("data", "log")
            for mishap in (shutil.rmtree, move, replace_by_a_copy, replace_by_a_file)
        ),
        ("data/member/snap/db", Path.unlink),
        ("log/*.wal", Path.unlink),
    ],
)
def test_a_member_stops_and_names_the_file_that_it_has_lost(
    tmp_path: Path, pattern: str, mishap: Callable[[Path], object]
) -> None:
    async def act(member: Member) -> None:
        mishap(max(tmp_path.glob(pattern)))

    [failure] = failures_after(tmp_path, act)
    assert isinstance(failure, FilesLost)
    assert str(failure).startswith(f"{tmp_path}/{pattern.partition('/')[0]}/")
    assert "put them back" in str(failure)


def test_a_snapshot_that_trips_over_the_loss_names_it_too(tmp_path: Path) -> None:
    async def act(member: Member) -> None:
        shutil.rmtree(tmp_path / "data")
        member.retention.force()
        await put(member, b"key", b"value")

    assert isinstance(failures_after(tmp_path, act)[0], FilesLost)


def test_a_directory_that_is_away_for_moments_stops_nobody(tmp_path: Path) -> None:
    async def act(member: Member) -> None:
        for _ in range(10):
            move(tmp_path / "data")
            await asyncio.sleep(0.9 * POLL_SECONDS)
            (tmp_path / "data.moved").rename(tmp_path / "data")
            await asyncio.sleep(1.3 * POLL_SECONDS)

    assert not failures_after(tmp_path, act)


def test_a_directory_that_is_moved_behind_a_link_stops_nobody(tmp_path: Path) -> None:
    async def act(member: Member) -> None:
        move(tmp_path / "data")
        (tmp_path / "data").symlink_to("data.moved")

    assert not failures_after(tmp_path, act)


def test_a_path_that_cannot_be_examined_stops_nobody(tmp_path: Path) -> None:
    class Unsure(UnsyncedFiles):
        def is_at(self, fd: int, path: str) -> bool:
            raise OSError(errno.ETIMEDOUT, "the file server does not answer")

    assert not failures_after(tmp_path, lambda member: asyncio.sleep(5 * POLL_SECONDS), Unsure())


def test_an_open_file_that_cannot_be_examined_stops_nobody(tmp_path: Path) -> None:
    async def act(member: Member) -> None:
        with patch("os.fstat", side_effect=FileNotFoundError) as fstat:
            await asyncio.sleep(5 * POLL_SECONDS)
        assert fstat.called

    assert not failures_after(tmp_path, act)


def test_a_watch_that_gets_no_thread_ends_the_member_instead_of_itself(tmp_path: Path) -> None:
    refusal = RuntimeError("can't start new thread")

    class Limited(UnsyncedFiles):
        def is_at(self, fd: int, path: str) -> bool:
            raise refusal

    assert failures_after(tmp_path, lambda member: asyncio.sleep(5 * POLL_SECONDS), Limited()) == [refusal]


def test_cuts_purges_and_defragmentations_stop_nobody(tmp_path: Path) -> None:
    async def act(member: Member) -> None:
        for _ in range(30):
            await put(member, b"key", bytes(3000))
            await member.upkeep.defragment()
            await member.retention.purge()
            await asyncio.sleep(POLL_SECONDS / 3)

    assert not failures_after(tmp_path, act)
    assert not list(tmp_path.glob("log/0000000000000000-*"))


def test_a_snapshot_that_takes_long_to_load_stops_nobody(tmp_path: Path) -> None:
    """As in an installation, the new file has the name long before the member switches to it."""
    database = tmp_path / "data/member/snap/db"

    async def act(member: Member) -> None:
        async with member.backend.exchanging:
            move(database)
            database.touch()
            await asyncio.sleep(5 * POLL_SECONDS)
            Path(f"{database}.moved").rename(database)

    assert not failures_after(tmp_path, act)
