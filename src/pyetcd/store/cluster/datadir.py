"""Defines the layout of a member's data directory and checks that its files belong together.

    <data-dir>/member/snap/db              the database
    <data-dir>/member/snap/*.snap, .snap.db  raft snapshots, databases received with them
    <data-dir>/member/wal/*.wal            the log (elsewhere with --wal-dir)
    <data-dir>/member/identity             whose data this is; see `identity`
    <data-dir>/member/{unanswered,doubted,forgotten}  markers of its state; see `side_files`
    <data-dir>/member/restored-from        if present, the archive's timeline that the data came from
    <data-dir>/member.aside-<time>/        what `member` held before the autopilot healed this member
    <data-dir>/seen-cluster                the autopilot's notes while this member is being healed

The log records the member's identity and the newest snapshot marker. The database records the last applied
index. A log without a database can be replayed only if it reaches back to the first entry. A database without
its log has lost its identity and the latest commits, so it is refused; etcd would start a new cluster on the
old data. A refused directory keeps all its data.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from pyetcd.base import logs
from pyetcd.base.gotext import os_error
from pyetcd.store.cluster.standing.errors import Unfit
from pyetcd.store.cluster.standing.table import Standing, remedy
from pyetcd.store.storage import wal
from pyetcd.store.storage.files import DIRECTORY_MODE, Files
from pyetcd.store.storage.replacing import put_back, remove_replaced, rename_over, way_back
from pyetcd.store.storage.wal.segments import ASIDE, SEGMENT_BYTES

_log = logs.get("cluster")

SEEN_CLUSTER = "seen-cluster"
_PROBE = ".touch.tmp"  # a log is still created beside a leftover with this ending
_RECEIVED = re.compile(r"([0-9a-f]{16})\.snap\.db")


class DataDirError(Unfit):
    """The directory cannot be used as it is. Nothing was changed."""


class Forgotten(DataDirError):
    """The member must never run under its ID again, as when it has lost entries that it had acknowledged."""

    standing = Standing.BARRED


class Incomplete(DataDirError):
    """The log or the database is missing, or they do not fit together."""

    standing = Standing.DAMAGED


class FalseFounding(DataDirError):
    """The member has founded a cluster although the others had one. `why` says how that shows."""

    standing = Standing.FALSE_FOUNDER

    def __init__(self, why: str, data_dir: DataDir) -> None:
        advice = remedy(self.standing, data_dir.path)
        super().__init__(f"this member has founded a cluster while no peer answered, but {why}. {advice}")


class OtherIncarnation(DataDirError):
    """The other members have another cluster with the same ID. `why` says how that shows."""

    standing = Standing.OTHER_INCARNATION

    def __init__(self, why: str, data_dir: DataDir) -> None:
        super().__init__(f"{why}. Their data must not be mixed. {remedy(self.standing, data_dir.path)}")


class DataDir(NamedTuple):
    """The paths of one member's files. `wal_dir` is set if the log lives elsewhere."""

    path: str
    wal_dir: str = ""

    @property
    def member(self) -> str:
        return f"{self.path}/member"

    @property
    def snap(self) -> str:
        return f"{self.path}/member/snap"

    @property
    def database(self) -> str:
        return f"{self.path}/member/snap/db"

    @property
    def wal(self) -> str:
        return self.wal_dir.rstrip("/") or f"{self.path}/member/wal"

    @property
    def identity(self) -> str:
        return f"{self.path}/member/identity"

    @property
    def unanswered(self) -> str:
        return f"{self.path}/member/unanswered"

    @property
    def doubted(self) -> str:
        return f"{self.path}/member/doubted"

    @property
    def forgotten(self) -> str:
        return f"{self.path}/member/forgotten"

    @property
    def restored_from(self) -> str:
        return f"{self.path}/member/restored-from"

    @property
    def seen_cluster(self) -> str:
        return f"{self.path}/{SEEN_CLUSTER}"

    def received_database(self, index: int) -> str:
        """The database that came with a snapshot of `index`."""
        return f"{self.snap}/{index:016x}.snap.db"


class Found(NamedTuple):
    """Which files already exist. An empty database file, left by a crash or data loss, counts as missing."""

    has_log: bool
    has_database: bool


def prepare(files: Files, data_dir: DataDir) -> Found:
    """Create missing directories (0700), check that they are writable, and report which files exist.

    Raise DataDirError if a directory is unusable or the database has no log, and DatabaseLocked while
    another process replaces the database.
    """
    _touch(files, data_dir.path, "data directory")
    _touch(files, data_dir.member, "member directory")
    _touch(files, data_dir.snap, "snapshot directory")
    log_directory = _log_directory(files, data_dir)
    put_back(files, data_dir.database)
    found = find_files(files, data_dir)
    if found.has_log:
        _touch(files, data_dir.wal, "WAL directory")
    elif data_dir.wal_dir:
        _check_room_for_log(files, log_directory)
    return found


def find_files(files: Files, data_dir: DataDir) -> Found:
    """Report which files exist. Raise Incomplete if the database has no log.

    Raise DataDirError if the file system cannot tell, because a member would replace what seems missing.
    """
    found = Found(has_log(files, data_dir), bool(_size(files, data_dir.database)))
    if found.has_database and not found.has_log:
        raise Incomplete(
            f"the database {data_dir.database} is there, but its write-ahead log {data_dir.wal} is missing: "
            "refusing to start a new cluster with old data. Put the log back, or restore a snapshot "
            "elsewhere. Without either, this recovers all but the latest writes: "
            f"etcdutl snapshot restore {data_dir.database} --skip-hash-check --data-dir NEW-DIRECTORY"
        )
    return found


def has_log(files: Files, data_dir: DataDir) -> bool:
    """Return whether there is a log. Raise DataDirError if the file system cannot tell."""
    try:
        return wal.exists(files, data_dir.wal)
    except OSError as error:
        raise _inaccessible(data_dir.wal, error) from None


def _size(files: Files, path: str) -> int | None:
    """Return the size of what is at `path`, or None if there is certainly nothing."""
    try:
        return files.file_size(path)
    except FileNotFoundError, NotADirectoryError:
        return None
    except OSError as error:
        raise _inaccessible(path, error) from None


def _inaccessible(path: str, error: OSError) -> DataDirError:
    why = f"cannot access data directory: {path}: {os_error(error)}"
    return DataDirError(f"{why}. Check its volume and its permissions")


def check_reachable(files: Files, data_dir: DataDir) -> list[str]:
    """Raise DataDirError unless a member could write its files. Return the directories that were tried.

    Unlike `prepare`, this leaves an empty data directory empty, so that a snapshot can be restored there.
    """
    _touch(files, data_dir.path, "data directory")
    inner = [path for path in (data_dir.member, data_dir.snap, data_dir.wal) if files.exists(path)]
    outer = [_log_directory(files, data_dir)] if data_dir.wal_dir else []
    for path in inner:
        _touch(files, path, "member directory")
    for path in outer:
        _check_room_for_log(files, path)
    return [data_dir.path, *inner, *outer]


def check_durable(files: Files, data_dir: DataDir) -> None:
    """Write and sync a file as large as a log segment in each directory. Raises DataDirError or OSError."""
    for directory in dict.fromkeys(check_reachable(files, data_dir)):
        fd = files.open(probe := f"{directory}/{_PROBE}", create=True)
        try:
            files.preallocate(fd, SEGMENT_BYTES)
            files.pwrite(fd, b"probe", 0)
            files.fsync(fd)
        finally:
            files.close(fd)
            files.unlink(probe)
        files.fsync_dir(directory)


def overview(files: Files, data_dir: DataDir) -> object:
    """Return something that changes when the member's files are removed, replaced or mounted."""
    names = [files.listdir(path) if files.is_dir(path) else [] for path in (data_dir.snap, data_dir.wal)]
    sizes = [files.exists(path) and files.file_size(path) for path in (data_dir.database, data_dir.identity)]
    return [name for each in names for name in each if name != _PROBE], sizes


def _log_directory(files: Files, data_dir: DataDir) -> str:
    """Return the log's directory if that exists, and otherwise the one above it, which is made if missing."""
    above = data_dir.wal.rpartition("/")[0]
    if above and not files.exists(above):
        _touch(files, above, "directory of the WAL directory")
    if files.exists(data_dir.wal) and not files.is_dir(data_dir.wal):
        raise DataDirError(f"cannot access WAL directory: {_why_no_directory(files, data_dir.wal)}")
    return data_dir.wal if files.exists(data_dir.wal) else above or "."


def restored_from(files: Files, data_dir: DataDir) -> str:
    """Return the name of the timeline that the directory was restored from, or an empty one."""
    if not files.exists(data_dir.restored_from):
        return ""
    return files.read(data_dir.restored_from)[:64].decode("ascii", "ignore").strip()


def clear_note(files: Files, path: str) -> None:
    if files.exists(path):
        files.unlink(path)
        files.fsync_dir(path.rpartition("/")[0])


def note(files: Files, path: str, text: str) -> None:
    """Durably write a marker file, such as `forgotten`."""
    _write(files, path, text)
    files.fsync_dir(path.rpartition("/")[0])


def note_whole(files: Files, path: str, text: str) -> None:
    """Durably write a small file. A crash leaves the old text or the new one."""
    _write(files, path + ".tmp", text)
    files.rename(path + ".tmp", path)
    files.fsync_dir(path.rpartition("/")[0])


def note_seen_cluster(files: Files, data_dir: DataDir, text: str) -> None:
    """Write `seen_cluster`, perhaps as the first file. Raises DataDirError and OSError."""
    _touch(files, data_dir.path, "data directory")
    note_whole(files, data_dir.seen_cluster, text)


def _write(files: Files, path: str, text: str) -> None:
    fd = files.open(path, create=True, truncate=True)
    try:
        files.pwrite(fd, f"{text}\n".encode(), 0)
        files.fsync(fd)
    finally:
        files.close(fd)


def check_database(
    files: Files, data_dir: DataDir, found: Found, marker_index: int, consistent_index: int
) -> str | None:
    """Check that the database is at least as new as the log's newest snapshot marker, `marker_index`.

    `consistent_index` is the database's applied index, or 0 for a new one. Return None if the database fits.
    Otherwise return the path of a received database, which the caller must rename to `data_dir.database` and
    open. Raise DataDirError if there is none.
    """
    fields = {"consistent-index": consistent_index, "snapshot-index": marker_index}
    if marker_index <= consistent_index:
        if marker_index:
            _log.info("Skipping snapshot backend", fields)
        return None
    _log.info("Recovering from snapshot backend", fields)
    received = data_dir.received_database(marker_index)
    if files.exists(received):
        return received
    _log.warn(
        "failed to find [SNAPSHOT-INDEX].snap.db",
        {"snapshot-index": marker_index, "snapshot-file-path": received},
    )
    missing = "failed to find database snapshot file (snap: snapshot file doesn't exist)"
    if found.has_database:
        stale = f"{data_dir.database} index {consistent_index}"
        why = f"{stale} does not match with snapshot (index {marker_index})"
    else:
        gone = f"database file ({data_dir.database}) of the backend is missing or empty"
        why = f"{gone}; the log needs it from {marker_index} on"
    if remedy := way_back(files, data_dir.database):
        why = f"{why}. {remedy}"
    raise Incomplete(f"{missing}: {why}")


def received_databases(files: Files, data_dir: DataDir) -> list[int]:
    """Return the snapshot indexes of the received databases that are still in the directory."""
    return [
        int(match[1], 16) for name in files.listdir(data_dir.snap) if (match := _RECEIVED.fullmatch(name))
    ]


def place_received(files: Files, data_dir: DataDir, received: str) -> None:
    """Durably replace the current database with a received one."""
    rename_over(files, received, data_dir.database)
    for sums in (received + ".sum", data_dir.database + ".sum"):
        if files.exists(sums):
            files.unlink(sums)  # the checksums will be recomputed
    files.fsync_dir(data_dir.snap)
    remove_replaced(files, received, data_dir.database)


def discard_unused(files: Files, data_dir: DataDir) -> None:
    """Durably remove a log without a hard state, and its database.

    The database goes first, because a start refuses one without a log.
    """
    for path in (data_dir.database + ".sum", data_dir.database):
        if files.exists(path):
            files.unlink(path)
    files.fsync_dir(data_dir.snap)
    for name in files.listdir(data_dir.wal):
        if name.endswith(".wal"):
            files.unlink(f"{data_dir.wal}/{name}")
    files.fsync_dir(data_dir.wal)


def move_aside(files: Files, data_dir: DataDir, unix_seconds: int) -> str | None:
    """Durably rename the member's files, so that the next start finds none. Return their new directory.

    Nothing leaves its directory, because either may be a mount point. The member directory goes last, with
    the marker files that keep a start from using the rest.
    """
    while files.exists(f"{data_dir.member}{ASIDE}{unix_seconds}"):
        unix_seconds += 1
    suffix = f"{ASIDE}{unix_seconds}"
    if data_dir.wal_dir and files.is_dir(data_dir.wal):
        for name in files.listdir(data_dir.wal):
            if name.endswith((".wal", ".tmp", ".broken")):
                files.rename(f"{data_dir.wal}/{name}", f"{data_dir.wal}/{name}{suffix}")
        files.fsync_dir(data_dir.wal)
    if not files.exists(data_dir.member):
        return None
    files.rename(data_dir.member, data_dir.member + suffix)
    files.fsync_dir(data_dir.path)
    return data_dir.member + suffix


def kept_aside(files: Files, data_dir: DataDir) -> int:
    """Count the directories that `move_aside` has made."""
    return sum(ASIDE in name for name in files.listdir(data_dir.path)) if files.is_dir(data_dir.path) else 0


def _touch(files: Files, path: str, what: str) -> None:
    try:
        if not files.exists(path):
            make_directory(files, path.rstrip("/"))
        elif not files.is_dir(path):
            raise DataDirError(f"cannot access {what}: {_why_no_directory(files, path)}")
        elif files.mode(path) != DIRECTORY_MODE:
            _log.warn("check file permission", {"error": _permission_text(path, files.mode(path))})
        _probe(files, path)
    except OSError as error:
        text = os_error(error)
        raise DataDirError(f"cannot access {what}: {path}: {text}") from None


def _why_no_directory(files: Files, path: str) -> str:
    try:
        files.mode(path)
    except FileNotFoundError:
        return f"{path} is a link to a directory that does not exist. Create or mount that directory"
    return f"mkdir {path}: not a directory"


def _check_room_for_log(files: Files, path: str) -> None:
    try:
        _probe(files, path)
    except OSError as error:
        raise DataDirError(
            f"cannot access WAL directory: {path}: {os_error(error)}. Let the user that runs etcd write "
            "there, or choose another --wal-dir"
        ) from None


def _probe(files: Files, directory: str) -> None:
    probe = f"{directory}/{_PROBE}"
    files.close(files.open(probe, create=True))
    files.unlink(probe)


def make_directory(files: Files, path: str) -> None:
    """Create a directory and its missing parents, and sync their entries.

    Without the sync, a power loss could drop the directory along with the synced files in it.
    """
    parent = path.rpartition("/")[0] or ("/" if path.startswith("/") else ".")
    if not files.exists(parent):
        make_directory(files, parent)
    files.mkdir(path, parents=True)  # it exists by now if it is `a/.`, or if another member shares it
    files.fsync_dir(parent)


def _permission_text(path: str, mode: int) -> str:
    shown = "d" + "".join(letter if mode >> 8 - bit & 1 else "-" for bit, letter in enumerate("rwxrwxrwx"))
    return (
        f'directory "{path}" exist, but the permission is "{shown}". The recommended permission is '
        '"-rwx------" to prevent possible unprivileged access to the data'
    )
