"""A file operation that fails is logged with etcd's message and fields for that step."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from pyetcd.store.storage.files import OsFiles
from pyetcd.store.storage.received import ReceivedDatabase
from pyetcd.store.storage.snap import Snapshot, Snapshots
from pyetcd.store.storage.wal import HardState, LogEntry, Wal
from pyetcd.store.storage.wal.segments import FIRST_NAME, make_first_segment, make_segment_file
from tests.support.direct_storage import DirectAppender, open_wal
from tests.support.log_lines import lines, warnings

Captured = pytest.CaptureFixture[str]
FULL = {"error": "no space left on device"}


def fails(work: Callable[[OsFiles], object], *operations: str) -> None:
    """Do the work on a disk that fails these operations. It must pass the error on."""

    def fail(*arguments: object, **options: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    with pytest.raises(OSError, match="No space left"):
        work(type("Failing", (OsFiles,), dict.fromkeys(operations, fail))())


def test_beginning_a_log(tmp_path: Path, capfd: Captured) -> None:
    directory = f"{tmp_path}/wal"
    first = {"path": f"{directory}/{FIRST_NAME}"}
    parent = {"parent-dir-path": str(tmp_path), "dir-path": directory}
    for operation, message, fields in (
        ("fsync_dir", "failed to fsync the parent data directory file", parent),
        ("lock", "failed to flock an initial WAL file", first),
        ("preallocate", "failed to preallocate an initial WAL file", {**first, "segment-bytes": 4096}),
    ):
        fails(lambda files: make_first_segment(files, directory, b"head", 4096), operation)
        assert lines(capfd) == [("warn", message, {**fields, **FULL})]
        assert os.listdir(directory) == []


def test_preparing_the_next_segment(tmp_path: Path, capfd: Captured) -> None:
    fails(lambda files: make_segment_file(files, f"{tmp_path}/0.tmp", 4096), "preallocate")
    message = "failed to preallocate space when creating a new WAL"
    assert lines(capfd) == [("error", message, {"size": 4096, **FULL})]


@pytest.mark.parametrize(
    ("operation", "message", "names"),
    [
        ("pwrite", "failed to copy", {"from", "to"}),
        ("truncate", "failed to truncate", {"path"}),
        ("fsync", "failed to fsync", {"path"}),
    ],
)
def test_repairing_a_torn_log(
    tmp_path: Path, capfd: Captured, operation: str, message: str, names: set[str]
) -> None:
    tear(tmp_path)
    fails(lambda files: open_wal(files, str(tmp_path), DirectAppender(files), entry=LogEntry), operation)
    [fields] = warnings(capfd, message)
    assert set(fields) == {*names, "error"}


def test_keeping_a_copy_of_a_torn_log(tmp_path: Path, capfd: Captured) -> None:
    broken = f"{tear(tmp_path)}.broken"
    os.mkdir(broken)
    with pytest.raises(IsADirectoryError):
        open_wal(OsFiles(), str(tmp_path), DirectAppender(OsFiles()), entry=LogEntry)
    assert warnings(capfd, "failed to create backup file") == [{"path": broken, "error": "is a directory"}]


def tear(directory: Path) -> Path:
    """Write a log that ends in the middle of a record, and return its segment."""
    wal = Wal.create(OsFiles(), str(directory), b"", DirectAppender(OsFiles()), segment_bytes=8192)
    wal.save(HardState(1, 0, 0), [LogEntry(1, 1, 0, b"x" * 4000)], sync=True)
    wal.close()
    [segment] = directory.glob("*.wal")
    os.truncate(segment, 2048)
    return segment


def test_snap_files(tmp_path: Path, capfd: Captured) -> None:
    snapshot = Snapshot(1, 1, b"", b"")
    fails(lambda files: Snapshots(files, str(tmp_path)).save(snapshot), "pwrite", "unlink")
    assert len(warnings(capfd, "failed to remove a broken snap file")) == 1

    path = Snapshots(OsFiles(), str(tmp_path)).save(snapshot).path
    fails(lambda files: Snapshots(files, str(tmp_path)).load(), "read")
    assert lines(capfd) == [("warn", "failed to read a snap file", {"path": path, **FULL})]


def test_naming_a_received_database(tmp_path: Path, capfd: Captured) -> None:
    def receive(files: OsFiles) -> None:
        received = ReceivedDatabase(files, str(tmp_path), 7, 1)
        received.sync()
        received.rename()

    fails(receive, "fsync_dir")
    message = "failed to fsync snap directory after saving database snapshot"
    assert lines(capfd) == [("warn", message, {"path": f"{tmp_path}/0000000000000007.snap.db", **FULL})]
