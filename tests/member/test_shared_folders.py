"""A member replaces its database on any kind of volume, and survives a power cut meanwhile."""

from __future__ import annotations

import asyncio
import errno
import os
import random
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from pyetcd.cli.etcdutl.check import as_text, look_at
from pyetcd.store.cluster.datadir import DataDir, Incomplete, place_received, prepare
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.bolt import Database, DatabaseLocked, database
from pyetcd.store.storage.defrag import Defragmentation, defragment_now
from pyetcd.store.storage.files import OsFiles
from tests.member.member_seams import InPlace, UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import configured, content, put, serving
from tests.support.power_loss import Image, place
from tests.support.recording_files import RecordingFiles
from tests.support.shared_folders import SmbShare, WindowsFolder

PUTS = 12
everywhere = pytest.mark.parametrize("kind", [RecordingFiles, SmbShare, WindowsFolder])


@pytest.fixture
def data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> DataDir:
    """A stopped member whose log cannot rebuild its database."""
    monkeypatch.setattr(database, "GROW_BYTES", 0)

    async def fill() -> None:
        async with serving(
            configured(tmp_path / "data", snapshot_count=3), UnsyncedFiles(), InPlace()
        ) as member:
            for number in range(PUTS):
                await put(member, b"%d" % number, bytes(500))
            await asyncio.sleep(1)
            assert member.retention.snapshot_index

    run(fill())
    return DataDir(str(tmp_path / "data"), "")


def databases(directory: str | Path) -> set[str]:
    return {name for name in os.listdir(directory) if name.startswith("db")} - {"db.sum"}


def after_power_cuts(files: RecordingFiles, left: Path) -> Iterator[tuple[int, int]]:
    """Cut the power at each change of names. Yield the number of operations, and of keys after a start."""

    async def count_keys() -> int:
        async with serving(configured(left), UnsyncedFiles(), InPlace()) as member:
            return len(content(member))

    image, rnd = Image(files.initial), random.Random(1)
    for done, operation in enumerate(files.operations, 1):
        image.advance(operation)
        if operation.name or done == len(files.operations):
            for how in ("none", "all", "some", "torn"):
                place(left, image.lose_power(rnd, how))
                yield done, run(count_keys())
                assert databases(left / "member/snap") == {"db"}
                shutil.rmtree(left)


@everywhere
def test_a_serving_member_defragments_and_cuts_its_log(
    kind: type[RecordingFiles], data: DataDir, tmp_path: Path
) -> None:
    files = kind(Path(data.path))
    acknowledged: list[int] = []

    async def work() -> None:
        async with serving(configured(Path(data.path), snapshot_count=2), files, InPlace()) as member:
            with closing(member.backend.pin()) as backup:
                for number in range(3):
                    if number < 2:
                        await member.upkeep.defragment()
                    await put(member, b"later-%d" % number, bytes(70_000))
                    acknowledged.append(len(files.operations))
                assert len(backup.scan(b"key")) == PUTS
            with pytest.raises(DatabaseLocked):
                Database.open(OsFiles(), data.database)

    run(work())
    assert databases(data.snap) == {"db"}
    assert sum(each.other.endswith(".wal") for each in files.operations) >= 2
    assert any(each.name == "db" for each in files.operations) == (kind is SmbShare), "elsewhere it is atomic"
    for done, keys in after_power_cuts(files, tmp_path / "left"):
        assert keys >= PUTS + sum(at <= done for at in acknowledged)


@everywhere
@pytest.mark.parametrize("is_received", [False, True])
def test_an_offline_copy_or_a_received_database_replaces_the_open_one(
    kind: type[RecordingFiles], is_received: bool, data: DataDir, tmp_path: Path
) -> None:
    received = shutil.copy(data.database, data.received_database(1))
    files = kind(Path(data.path))
    backend = Backend.open(files, data.database, None)
    if is_received:
        place_received(files, data, received)
    else:
        defragment_now(files, backend)
    assert not files.is_at(backend.database.fd, data.database)
    backend.discard()
    assert databases(data.snap) == {"db"}
    assert {keys for _, keys in after_power_cuts(files, tmp_path / "left")} == {PUTS}


def test_a_second_process_leaves_a_replacement_alone(data: DataDir) -> None:
    with closing(Database.open(OsFiles(), data.database)):
        os.rename(data.database, data.database + ".replaced")
        with pytest.raises(DatabaseLocked):
            prepare(OsFiles(), data)
    assert databases(data.snap) == {"db.replaced"}


def test_nobody_is_sent_to_a_backup_while_the_database_lies_aside(data: DataDir) -> None:
    async def count_keys() -> int:
        async with serving(configured(Path(data.path)), UnsyncedFiles(), InPlace()) as member:
            return len(content(member))

    aside = data.database + ".replaced"
    remedy = f"Rename {aside} to {data.database}"
    os.rename(data.database, aside)
    reports = [as_text(look_at(OsFiles(), data, 0))]
    Database.open(OsFiles(), data.database, checksums=False).close()  # as a start of Go etcd does
    reports.append(as_text(look_at(OsFiles(), data, 0)))
    for report in reports:
        assert remedy in report
        assert "snapshot restore" not in report
    with pytest.raises(Incomplete) as refused:
        run(count_keys())
    assert remedy in str(refused.value)
    os.rename(aside, data.database)
    assert run(count_keys()) == PUTS


def test_the_old_database_gets_its_name_back_if_the_copy_cannot(data: DataDir) -> None:
    class Refusing(SmbShare):
        def rename(self, old: str, new: str) -> None:
            if old.endswith("db.tmp.defrag"):
                raise OSError(errno.EBUSY, "a virus scanner has it")
            super().rename(old, new)

    files = Refusing(Path(data.path))
    backend = Backend.open(files, data.database, None)
    with pytest.raises(OSError, match="virus scanner"):
        defragment_now(files, backend)
    assert files.is_at(backend.database.fd, data.database)
    backend.discard()


def test_a_copy_that_cannot_be_opened_again_ends_writes_but_not_reads(data: DataDir) -> None:
    class Contested(WindowsFolder):
        def flock(self, fd: int, *, shared: bool = False) -> bool:
            return self._paths[fd] != data.database

    async def work() -> None:
        backend = Backend.open(OsFiles(), data.database, InPlace())
        with pytest.raises(DatabaseLocked):
            await Defragmentation(Contested(Path(data.path)), backend, InPlace(), sync=True).run()
        assert backend.failure is not None
        assert len(backend.scan(b"key", b"")) == PUTS
        await backend.close()

    run(work())
    assert databases(data.snap) == {"db"}
