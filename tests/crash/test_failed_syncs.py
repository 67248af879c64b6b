"""After a failed write, Linux serves pages that the disk lacks. A start must not rely on them."""

from __future__ import annotations

import errno
import mmap
import os
import signal
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import grpc
import pytest

from pyetcd.server.port.tls.new_certificate import make
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.bolt import Database
from pyetcd.store.storage.files import OsFiles
from tests.crash.crash_member import Crashable
from tests.support.volumes import BLOCK, KINDS, Volume, extents_of, mounted

LOG = "member/wal/0000000000000000-0000000000000000.wal"
VALUE = b"v" * 30_000
DISK_ERROR = "No space left on device|Input/output error"
PARTS = {  # of a database: a file, and a range of it
    "meta pages": ("db", 0, 2 * BLOCK),
    "other pages": ("db", 2 * BLOCK),
    "checksums": ("db.sum",),
}


@pytest.fixture(params=KINDS)
def volume(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Volume]:
    with mounted(tmp_path, request.param) as made:
        yield made


@pytest.fixture
def member(volume: Volume, tmp_path: Path) -> Iterator[Crashable]:
    """A running member with one key. It commits its database only at a stop, and seldom ticks."""
    timing = {"backend_batch_interval": "1h", "heartbeat_interval": 10_000, "election_timeout": 50_000}
    with closing(Crashable(tmp_path, data=volume.path / "data", **timing)) as made:
        made.start()
        made.put(b"before", b"1")
        yield made


def fail_a_put(member: Crashable, volume: Volume, value: bytes = VALUE) -> None:
    with volume.failing(extents_of(member.data / LOG, 0, 4 << 20)):
        with pytest.raises(grpc.RpcError):
            member.put(b"failed", value)
        assert LOG in member.ending(60).fatal


def check_later_writes_survive_a_reboot(member: Crashable, volume: Volume) -> None:
    member.start()
    for number in range(5):
        member.put(b"after/%d" % number, VALUE * 8)
    served = member.range(b"\0", b"\0").kvs
    member.stop(signal.SIGKILL)
    volume.reboot()
    member.start()
    assert member.range(b"\0", b"\0").kvs == served
    assert b"before" in [kv.key for kv in served]


@pytest.mark.parametrize("size", [30_000, 1_000_000], ids=["written blocks", "reserved blocks"])
def test_writes_after_a_failed_sync_of_the_log_survive_a_reboot(
    member: Crashable, volume: Volume, size: int
) -> None:
    fail_a_put(member, volume, b"v" * size)
    check_later_writes_survive_a_reboot(member, volume)


@pytest.mark.parametrize("is_reported", [False, True])
def test_so_they_do_if_the_write_fails_after_the_member_was_killed(
    member: Crashable, volume: Volume, is_reported: bool
) -> None:
    """The test repeats a put's write without its sync. Linux reports the error only to the first who asks."""
    log = member.data / LOG
    member.put(b"unsynced", VALUE)
    member.stop(signal.SIGKILL)
    with log.open("r+b", buffering=0) as file:
        written = file.read(1 << 20)
        os.pwrite(file.fileno(), bytes(len(written) - BLOCK), BLOCK)
        with volume.failing(extents_of(log, BLOCK, len(written))):
            os.pwrite(file.fileno(), written[BLOCK:], BLOCK)
            if is_reported:
                with pytest.raises(OSError, match=DISK_ERROR):
                    os.fsync(file)
            else:
                with volume.frozen():  # which writes all pages back
                    pass
    check_later_writes_survive_a_reboot(member, volume)


def test_a_start_is_refused_while_another_program_holds_the_unwritten_pages(
    member: Crashable, volume: Volume
) -> None:
    with (member.data / LOG).open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as held:
        member.stop()
        assert b"before" in held[: 1 << 20]
        member.start()  # they are on the disk
        fail_a_put(member, volume)
        assert VALUE in held[: 1 << 20]
        assert "Stop the programs that have mapped this file" in member.refused().fatal
    check_later_writes_survive_a_reboot(member, volume)


@pytest.mark.parametrize("part", PARTS)
def test_writes_after_a_failed_commit_survive_a_reboot(member: Crashable, volume: Volume, part: str) -> None:
    name, *bounds = PARTS[part]
    member.stop()
    member.start()
    member.put(b"uncommitted", VALUE)
    with volume.failing(extents_of(member.data / "member/snap" / name, *bounds)):
        member.process.send_signal(signal.SIGTERM)
        assert f"member/snap/{name}" in member.ending(60).fatal
    check_later_writes_survive_a_reboot(member, volume)
    assert member.range(b"uncommitted").kvs


def commit(backend: Backend, value: bytes, rows: int) -> None:
    """Commit some rows, and close the database."""
    try:
        for number in range(rows):
            backend.put(b"bucket", b"%04d" % number, value * 30_000)
        backend.commit_now()
    finally:
        backend.discard()


def stored_values(path: Path) -> set[bytes]:
    with closing(Database.open(OsFiles(), str(path))) as database, closing(database.pin()) as pin:
        assert database.checked_sums
        return {value[:1] for _, value in pin.scan(b"bucket")}


@pytest.mark.parametrize("part", PARTS)
def test_a_database_opens_without_its_failed_commit_and_keeps_the_next(volume: Volume, part: str) -> None:
    """The failed commit fills free pages, and then grows the file."""
    path, (name, *bounds) = volume.path / "db", PARTS[part]
    for value in (b"0", b"1"):
        commit(Backend.open(OsFiles(), str(path), None), value, 100)
    backend = Backend.open(OsFiles(), str(path), None)
    os.posix_fallocate(backend.database.fd, 0, path.stat().st_size)
    with volume.failing(extents_of(volume.path / name, *bounds)), pytest.raises(OSError, match=DISK_ERROR):
        commit(backend, b"2", 300)
    assert stored_values(path) == {b"1"}
    assert path.read_bytes(), "a snapshot reads the free pages too"
    commit(Backend.open(OsFiles(), str(path), None), b"3", 300)
    volume.reboot()
    assert stored_values(path) == {b"3"}


def test_a_generated_certificate_gets_its_name_only_after_its_sync(tmp_path: Path) -> None:
    class Failing(OsFiles):
        def fsync(self, fd: int) -> None:
            raise OSError(errno.EIO, os.strerror(errno.EIO))

    with suppress(OSError):
        make(Failing(), f"{tmp_path}/cert.pem", f"{tmp_path}/key.pem", ["localhost"], 1, 0.0)
    assert not list(tmp_path.glob("*.pem"))
