"""Names, lists and locks the files of a write-ahead log.

A segment is named `<sequence>-<index>.wal`, with 16 hexadecimal digits each. Sequence numbers rise by one.
`index` is the first raft index that the segment may hold. The directory may also hold preallocated segments
(`ready-*.tmp`), and `.broken` copies of segments whose torn end was cut off.

The directory itself is never renamed or removed, because it may be a link or a mount point.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass

from pyetcd.base import logs
from pyetcd.store.storage.failed_steps import logged
from pyetcd.store.storage.files import Files, named
from pyetcd.store.storage.wal.errors import WalCorrupt, WalError, WalLocked, WalMissing

_log = logs.get("storage")

SEGMENT_BYTES = 64 * 1000 * 1000
# These names differ from etcd's 0.tmp and 1.tmp. etcd reuses such a file without emptying it, and an
# unfinished cut may have left records in it.
READY_NAMES = ("ready-0.tmp", "ready-1.tmp")
LEFTOVER_NAMES = (*READY_NAMES, "0.tmp", "1.tmp")
FIRST_NAME = ".first.tmp"  # hidden, because start scripts ask `ls` whether there is a log
ASIDE = ".aside-"  # in the names of a former member's files, which are kept
OF_THE_FILE_SYSTEM = ("lost+found", ".snapshot", ".zfs")  # found at the root of a volume
_NAME = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})\.wal")


@dataclass(slots=True)
class Segment:
    """One file of the log, and the descriptor by which we hold its lock (-1: not open)."""

    path: str
    sequence: int
    index: int
    fd: int = -1


def segment_name(sequence: int, index: int) -> str:
    return f"{sequence:016x}-{index:016x}.wal"


def list_segments(files: Files, directory: str) -> list[Segment]:
    """Return all segments, oldest first. Raise WalMissing if there are none."""
    try:
        names = files.listdir(directory)
    except FileNotFoundError:
        raise WalMissing(f"wal: {directory} does not exist") from None
    except NotADirectoryError:
        raise WalError(f"wal: {directory} is not a directory") from None
    found = []
    for name in names:
        match = _NAME.fullmatch(name)
        if match is not None:
            found.append(Segment(f"{directory}/{name}", int(match[1], 16), int(match[2], 16)))
        elif not name.endswith(".broken") and not _is_harmless(name):
            _log.warn("ignored file in WAL directory", {"path": name})
    if not found:
        raise WalMissing(f"wal: file not found: no segments in {directory}")
    return found


def exists(files: Files, directory: str) -> bool:
    """Whether the directory holds a log."""
    if not files.is_dir(directory):
        return False
    return any(_NAME.fullmatch(name) for name in files.listdir(directory))


def check_order(before: Segment, after: Segment) -> None:
    """Raise WalCorrupt unless the sequence numbers are consecutive.

    Indexes may fall, because a new leader can overwrite uncommitted entries.
    """
    if after.sequence != before.sequence + 1:
        why = f"file sequence numbers do not increase continuously: {after.sequence - 1:016x} is missing"
        raise WalCorrupt(after.path, None, why)


def open_locked(files: Files, segment: Segment) -> None:
    """Open a segment for writing and lock it. Raise WalLocked if another process holds the lock."""
    fd = files.open(segment.path, write=True)
    if not files.lock(fd):
        files.close(fd)
        raise WalLocked(f"wal: {segment.path}: fileutil: file already locked")
    segment.fd = fd


def make_segment_file(files: Files, path: str, length: int) -> int:
    """Create, lock and preallocate a file. If the disk is full, remove it and raise OSError."""
    fd = _create_locked(files, path)
    with logged(_log.error, "failed to preallocate space when creating a new WAL", {"size": length}):
        _preallocate(files, fd, path, length)
    return fd


def _create_locked(files: Files, path: str) -> int:
    """Create or empty a file, and lock it."""
    fd = files.open(path, create=True)
    try:
        if not files.lock(fd):
            raise WalLocked(f"wal: {path}: fileutil: file already locked")
        if files.size(fd):  # not before it is locked, since another process may be writing it
            files.truncate(fd, 0)
    except OSError as error:
        _discard(files, fd, path)
        raise named(error, path) from None
    except WalLocked:
        files.close(fd)
        raise
    return fd


def _preallocate(files: Files, fd: int, path: str, length: int) -> None:
    try:
        files.preallocate(fd, length)
    except OSError as error:
        _discard(files, fd, path)
        raise named(error, path) from None


def _discard(files: Files, fd: int, path: str) -> None:
    files.close(fd)
    files.unlink(path)


def make_first_segment(files: Files, directory: str, head: bytes, length: int) -> Segment:
    """Durably begin a log with `head`, and return its locked segment. A crash leaves all of it or no log.

    Raise FileExistsError if there is a log already, and WalError if the directory holds other files.
    """
    _check_unused(files, directory)
    remove_leftovers(files, directory + ".tmp")  # where etcd prepares a log
    if not files.exists(directory):
        files.mkdir(directory)
    parent, tmp = directory.rpartition("/")[0] or ".", f"{directory}/{FIRST_NAME}"
    fields = {"parent-dir-path": parent, "dir-path": directory}
    with logged(_log.warn, "failed to fsync the parent data directory file", fields):
        files.fsync_dir(parent)
    with logged(_log.warn, "failed to flock an initial WAL file", {"path": tmp}):
        fd = _create_locked(files, tmp)
    with logged(
        _log.warn, "failed to preallocate an initial WAL file", {"path": tmp, "segment-bytes": length}
    ):
        _preallocate(files, fd, tmp, length)
    first = Segment(f"{directory}/{segment_name(0, 0)}", 0, 0, fd)
    try:
        files.pwrite(first.fd, head, 0)
        files.fsync(first.fd)
        _check_unused(files, directory)  # another process may have been quicker
        files.rename(tmp, first.path)
        files.fsync_dir(directory)
    except OSError as error:
        close(files, first)
        raise (named(error, tmp) if error.errno else error) from None
    return first


def _check_unused(files: Files, directory: str) -> None:
    if exists(files, directory):
        raise FileExistsError(f"wal: {directory} holds a log already")
    check_leftovers(files, directory)


def close(files: Files, segment: Segment) -> None:
    """Close a segment, which releases its lock."""
    if segment.fd >= 0:
        files.close(segment.fd)
        segment.fd = -1


def locker(files: Files) -> Callable[[Segment], int]:
    """Return a function that opens and locks a segment on first use, and returns its descriptor."""

    def descriptor(segment: Segment) -> int:
        if segment.fd < 0:
            open_locked(files, segment)
        return segment.fd

    return descriptor


def _is_harmless(name: str) -> bool:
    return name.endswith(".tmp") or ASIDE in name or name in OF_THE_FILE_SYSTEM


def check_leftovers(files: Files, directory: str) -> None:
    """Raise WalError unless the directory is missing, or holds nothing that might be somebody's data."""
    if not files.exists(directory):
        return
    if not files.is_dir(directory):
        raise WalError(f"wal: {directory} is not a directory")
    for name in files.listdir(directory):
        if not directory.endswith(".tmp") and not _is_harmless(name):
            raise WalError(
                f"wal: {directory} holds no log, but {name}: not overwritten. Choose a directory of the "
                "log's own (--wal-dir), or move that file elsewhere"
            )


def remove_leftovers(files: Files, directory: str) -> None:
    """Remove a directory with the leftovers of an unfinished creation.

    If it holds anything else, raise WalError and remove nothing.
    """
    check_leftovers(files, directory)
    if not files.exists(directory):
        return
    for name in files.listdir(directory):
        files.unlink(f"{directory}/{name}")
    files.rmdir(directory)
