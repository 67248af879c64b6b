"""`snapshot restore`: turns a database file into the data directory of a member of a new cluster.

The log has one entry per member and a snapshot marker, and there is a `.snap` file. The database lists the
new members instead of the old ones and counts those entries as applied. Keys, leases, users and alarms do not
change. Nor does the former cluster's `confState`, which the first start replaces
(`member/bootstrap/old_members.py`).

Without a bump, the result matches etcd's restore, IDs included. By default the revision is raised, so that
no client sees one twice. Members with different revisions must not meet, so that changes the ID of a cluster
of several members (`store/cluster/incarnation.py`).

The order of steps keeps a server from starting on a half-restored directory. First the database is copied and
changed in one commit, then the `.snap` file is written, and the log comes last. pyetcd refuses a database
that has no log or has applied more than its log holds. A damaged snapshot leaves nothing behind, because its
hash and pages are verified before the log is created.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final

from pyetcd.base import logs
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdutl import log_setup
from pyetcd.cli.etcdutl.mangled import ADVICE
from pyetcd.cli.etcdutl.new_member import BadStart, NewMember, new_member
from pyetcd.cli.etcdutl.paths import database_in, join, reason, said, verified
from pyetcd.cli.etcdutl.progress import ByteProgress
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit
from pyetcd.proto.raft_pb2 import ConfChange, ConfState, EntryType
from pyetcd.store.cluster.bootstrap import BOOTSTRAP_TERM, metadata
from pyetcd.store.cluster.datadir import SEEN_CLUSTER, DataDir, note
from pyetcd.store.cluster.incarnation import raised_id
from pyetcd.store.cluster.membership import MEMBERS, REMOVED, Membership
from pyetcd.store.cluster.v2store import membership_json
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.bolt import DatabaseError
from pyetcd.store.storage.files import Files, OsFiles
from pyetcd.store.storage.snap import Snapshot, Snapshots
from pyetcd.store.storage.streaming import StreamedFile
from pyetcd.store.storage.wal import HardState, LogEntry, Wal, WalError
from pyetcd.store.storage.wal.segments import ASIDE, OF_THE_FILE_SYSTEM

if TYPE_CHECKING:
    from pyetcd.cli.etcdutl.archive import Rebuilt

HASH_BYTES: Final = 32
SECTOR_BYTES: Final = 512  # a database is a whole number of sectors, so the size reveals an appended hash
COPY_BYTES: Final = 1 << 20
DEFAULT_BUMP: Final = 1_000_000_000  # more revisions than a cluster makes in a week at 1,500 writes a second
RAISED_REVISION_MAX: Final = 1 << 62  # half of those that a signed 64-bit number can hold

_log = logs.get("etcdutl")


@dataclass(frozen=True, slots=True)
class Wanted:
    """Where to restore from and to, and what to change on the way."""

    snapshot: str
    data_dir: str
    wal_dir: str
    skip_hash_check: bool
    map_bytes: int
    bump: int

    @property
    def log_dir(self) -> str:
        return join(self.wal_dir)

    @property
    def snap_dir(self) -> str:
        return join(self.data_dir, "member", "snap")

    def fields(self) -> dict[str, object]:
        """Return the fields for log lines."""
        return {
            "path": self.snapshot,
            "wal-dir": self.wal_dir,
            "data-dir": self.data_dir,
            "snap-dir": self.snap_dir,
            "initial-memory-map-size": self.map_bytes,
        }


def restore(call: Invocation) -> None:
    names_archive, is_given = _names_archive(call), call.flags["bump-revision"].changed
    bump = call.number("bump-revision") if is_given else DEFAULT_BUMP
    if call.flags["mark-compacted"].changed and call.on("mark-compacted") != (bump > 0):
        hint = "" if is_given else "; to keep the revision, add --bump-revision 0"
        raise Exit(BAD_ARGS, "--mark-compacted required if --revision-bump > 0" + hint)
    if call.flags["data-dir"].changed and not call.text("data-dir"):
        raise Exit(BAD_ARGS, "--data-dir is empty: name a directory, or leave it out for <name>.etcd")
    data_dir = call.text("data-dir") or call.text("name") + ".etcd"
    wanted = Wanted(
        call.args[0],
        data_dir,
        call.text("wal-dir") or join(data_dir, "member", "wal"),
        call.on("skip-hash-check"),
        call.number("initial-memory-map-size"),
        bump,
    )
    log_setup.to_console()
    try:
        new = new_member(
            call.text("name"),
            call.text("initial-advertise-peer-urls"),
            call.text("initial-cluster"),
            call.text("initial-cluster-token"),
        )
        rebuild = None
        if names_archive:
            from pyetcd.cli.etcdutl.archive import rebuilder

            rebuild = rebuilder(call, new)
        with nullcontext() if rebuild else _open_stream(wanted.snapshot) as stream:
            Restoration(OsFiles(), wanted, new, rebuild, stream).run()
    except (BadStart, CannotRestore, WalError) as error:
        raise Exit(ERROR, str(error)) from None
    except OSError as error:
        if notes := getattr(error, "__notes__", None):
            raise Exit(ERROR, notes[0]) from None
        action = "open" if error.filename else "write"
        raise Exit(ERROR, said(action, error.filename or wanted.data_dir, error)) from None


def _open_stream(path: str) -> AbstractContextManager[BinaryIO | None]:
    """Open standard input or a pipe, which can be read only once. Provide None for any other path."""
    if path == "-" and os.path.exists(path):  # Go's `etcdctl snapshot save -` creates it
        _log.warn('restoring the file named "-"; to read standard input, name /dev/stdin')
    elif path in ("-", "/dev/stdin"):
        if os.isatty(0):
            raise Exit(BAD_ARGS, "standard input is a terminal; pipe a snapshot into it, or name a file")
        return open(0, "rb", closefd=False)
    return open(path, "rb") if os.path.exists(path) and Path(path).is_fifo() else nullcontext()


def _names_archive(call: Invocation) -> bool:
    if any(call.flags[name].changed for name in ("to-revision", "to-time", "timeline", "archive-key-file")):
        return True
    files, path = OsFiles(), call.args[0]
    if path.startswith(("s3://", "az://", "gs://")):
        return True
    try:
        if path == "-" or not files.is_dir(path):
            return False
        names = [name for name in files.listdir(path) if name not in OF_THE_FILE_SYSTEM]
        return any(files.exists(f"{path}/{name}/bases") for name in names)
    except OSError as error:
        raise Exit(ERROR, said("open", error.filename or path, error)) from None


class CannotRestore(Exception):
    """The snapshot or the target directory cannot be used. The message is etcd's."""


class Restoration:
    """One restore. `run` it once.

    In place of a snapshot's copy, `rebuild` writes the database to a path, and chooses the bump.
    A `stream` is read in place of the snapshot's path.
    """

    def __init__(
        self,
        files: Files,
        wanted: Wanted,
        new: NewMember,
        rebuild: Callable[[str], Rebuilt] | None = None,
        stream: BinaryIO | None = None,
    ) -> None:
        self._stream = stream
        self._rebuild = rebuild
        self._files = files
        self._wanted = wanted
        self._new = new
        self._made: list[str] = []  # directories, in the order they were made

    def run(self) -> None:
        """Raise CannotRestore, WalError or OSError. A failure before the log is written removes new files."""
        files, wanted = self._files, self._wanted
        if files.exists(wanted.data_dir) and not self._is_empty(wanted.data_dir):
            raise CannotRestore(f'data-dir "{wanted.data_dir}" not empty or could not be read')
        if files.exists(wanted.wal_dir) and not self._is_empty(wanted.wal_dir):
            raise CannotRestore(f'wal-dir "{wanted.wal_dir}" exists')
        _log.info("restoring snapshot", wanted.fields())
        database, rebuilt = database_in(wanted.data_dir), None
        try:
            if self._stream is not None:
                self._receive(self._stream, database)
            elif self._rebuild is None:
                self._copy(database)
            else:
                self._make_directory(wanted.snap_dir)
                rebuilt = self._rebuild(database)
            self._change(database, rebuilt)
        except DatabaseError as error:
            refusal = CannotRestore(reason(error).replace(database, wanted.snapshot) + ADVICE)
            self._undo(database)
            raise refusal from None
        except BaseException:
            self._undo(database)
            raise
        if rebuilt:
            note(files, DataDir(wanted.data_dir).restored_from, rebuilt.timeline)
        self._write_log()
        _log.info("restored snapshot", wanted.fields())
        if wanted.bump and not rebuilt:
            _log.info(
                "the revision was raised and the history dropped, so that watchers list again. "
                "If clients have used an earlier restore of this file, it needs a larger --bump-revision",
                {"bump-amount": wanted.bump},
            )

    def _is_empty(self, directory: str) -> bool:
        """Whether it holds no more than a newly mounted volume does, beside what the autopilot has left."""
        try:
            names = self._files.listdir(directory)
        except FileNotFoundError, NotADirectoryError:  # a dangling link, or a file
            return False
        return all(name in (*OF_THE_FILE_SYSTEM, SEEN_CLUSTER) or ASIDE in name for name in names)

    def _make_directory(self, path: str) -> None:
        """Create the directory and its missing parents, and sync their entries."""
        if not path or self._files.exists(path):
            return
        above = path.rpartition("/")[0] or ("/" if path.startswith("/") else "")
        self._make_directory(above)
        try:
            self._files.mkdir(path)
        except FileExistsError:
            return  # it is `a/.`, or another restore shares it
        except OSError as error:
            error.add_note(said("mkdir", above if isinstance(error, NotADirectoryError) else path, error))
            raise
        self._made.append(path)
        self._files.fsync_dir(above or ".")

    def _undo(self, database: str) -> None:
        for path in (database, database + ".sum"):
            if self._files.exists(path):
                self._files.unlink(path)
        for directory in reversed(self._made):
            self._files.rmdir(directory)

    # The database

    def _copy(self, target: str) -> None:
        """Copy the snapshot without its trailing hash, and verify that hash."""
        files, wanted = self._files, self._wanted
        source = files.open(wanted.snapshot)
        try:
            length, stored = self._length_and_hash(source)
            self._make_directory(wanted.snap_dir)
            found = self._copy_bytes(source, target, length)
        finally:
            files.close(source)
        self._check_hash(stored, found)

    def _receive(self, stream: BinaryIO, target: str) -> None:
        """Write a stream to the database's place, verify its trailing hash, and cut that off."""
        files, digest = self._files, hashlib.sha256()
        self._make_directory(self._wanted.snap_dir)
        copy = files.open(target, create=True, truncate=True)
        try:
            file, tail = StreamedFile(files, copy), b""
            while data := stream.read(COPY_BYTES):
                file.write(data)
                unhashed = tail + data
                digest.update(unhashed[:-HASH_BYTES])
                tail = unhashed[-HASH_BYTES:]
            length, stored = self._length_and_hash(copy)
            self._check_hash(stored, digest.digest())
            files.truncate(copy, length)
            files.fdatasync(copy)
        finally:
            files.close(copy)

    def _length_and_hash(self, source: int) -> tuple[int, bytes | None]:
        """Return the length of a snapshot's database, and the hash that follows it."""
        files, wanted = self._files, self._wanted
        size = files.size(source)
        stored = self._read(source, HASH_BYTES, max(size - HASH_BYTES, 0))
        if size < HASH_BYTES:
            raise CannotRestore(f"seek {wanted.snapshot}: invalid argument{ADVICE}")
        if size % SECTOR_BYTES == HASH_BYTES:
            return size - HASH_BYTES, stored
        if not wanted.skip_hash_check:
            raise CannotRestore(f"snapshot missing hash but --skip-hash-check=false{ADVICE}")
        return size, None

    def _check_hash(self, stored: bytes | None, found: bytes) -> None:
        if stored is not None and not self._wanted.skip_hash_check and found != stored:
            raise CannotRestore(f"expected sha256 {_numbers(stored)}, got {_numbers(found)}{ADVICE}")

    def _read(self, source: int, size: int, at: int) -> bytes:
        try:
            return self._files.pread(source, size, at)
        except OSError as error:
            error.add_note(said("read", self._wanted.snapshot, error))  # the message for the user
            raise

    def _copy_bytes(self, source: int, target: str, length: int) -> bytes:
        """Copy `length` bytes and return their SHA-256, which a second thread computes meanwhile."""
        files, digest = self._files, hashlib.sha256()
        progress = ByteProgress("copying the snapshot", length)
        copy = files.open(target, create=True, truncate=True)
        try:
            file = StreamedFile(files, copy)
            with ThreadPoolExecutor(1) as thread:
                for at in range(0, length, COPY_BYTES):
                    data = self._read(source, min(COPY_BYTES, length - at), at)
                    hashing = thread.submit(digest.update, data)
                    file.write(data)
                    hashing.result()
                    progress.reached(file.size)
            files.fdatasync(copy)
        finally:
            progress.close()
            files.close(copy)
        return digest.digest()

    def _change(self, path: str, rebuilt: Rebuilt | None) -> None:
        """Write the new cluster's membership into the database, in one commit."""
        backend = Backend(verified(self._files, path), None)
        try:
            _log.info("Trimming membership information from the backend...")
            for bucket in (MEMBERS, REMOVED):
                backend.create_bucket(bucket)
                for key, _ in backend.scan(bucket, b""):
                    backend.delete(bucket, key)
            if rebuilt:
                self._raise(backend, rebuilt.revision, rebuilt.bump)
            else:
                self._raise(backend, _latest_revision(backend), self._wanted.bump)
            membership = Membership(backend, 0, self._new.cluster.id)
            for data in self._new.cluster.entry_data():
                membership.apply(ConfChange.FromString(data))
            applied = len(self._new.cluster.members)
            backend.put(schema.META, schema.CONSISTENT_INDEX, applied.to_bytes(8, "big"))
            backend.put(schema.META, schema.TERM, BOOTSTRAP_TERM.to_bytes(8, "big"))
            backend.commit_now()
        except BaseException:
            backend.discard()
            raise
        backend.discard()

    def _raise(self, backend: Backend, latest: int, amount: int) -> None:
        """Raise the `latest` revision by `amount`, and give a cluster of several members the ID for that."""
        if not amount:
            _log.warn(
                "keeping the revision and the history. Restart the clients that watch or cache, "
                "because they can miss changes without an error"
            )
            return
        if latest + amount > RAISED_REVISION_MAX:
            most = RAISED_REVISION_MAX - latest
            raise CannotRestore(f"--bump-revision would leave too few revisions; it may be at most {most}")
        bump_revision(backend, latest, amount)
        cluster = self._new.cluster
        if len(cluster.members) > 1:
            cluster = cluster._replace(id=raised_id(cluster.id, latest + amount))
            self._new = NewMember(cluster, self._new.member)

    # The log

    def _write_log(self) -> None:
        files, wanted, cluster = self._files, self._wanted, self._new.cluster
        ids = [member.id for member in cluster.members]
        data = cluster.entry_data()
        kind = EntryType.EntryConfChange
        entries = [LogEntry(BOOTSTRAP_TERM, index, kind, each) for index, each in enumerate(data, 1)]
        last = len(entries)
        conf_state = ConfState(voters=ids).SerializeToString()
        snapshot = Snapshot(last, BOOTSTRAP_TERM, conf_state, membership_json(cluster.members, (), None))
        Snapshots(files, wanted.snap_dir).save(snapshot)  # this also syncs the database's directory entry
        self._make_directory(wanted.log_dir.rpartition("/")[0])
        wal = Wal.create(files, wanted.log_dir, metadata(self._new.member.id, cluster.id), Immediate(files))
        try:
            wal.save(HardState(BOOTSTRAP_TERM, ids[0], last), entries, True)
            wal.save_snapshot(last, BOOTSTRAP_TERM, conf_state)
        finally:
            wal.close()


def _latest_revision(backend: Backend) -> int:
    """Return the revision of the last record, or of a compaction that has removed later ones."""
    keys = backend.last_key, backend.get(schema.META, schema.SCHEDULED_COMPACT)
    return max((schema.parse_revision_key(key)[0] for key in keys if key), default=0)


def bump_revision(backend: Backend, latest: int, amount: int) -> None:
    """Advance the `latest` revision by `amount` and mark all earlier revisions as compacted.

    Watchers of the old cluster then learn that they missed events. Like etcd, this writes an empty record.
    """
    fields = {"latest-revision": latest, "bump-amount": amount, "new-latest-revision": latest + amount}
    _log.info("bumping latest revision", fields)
    backend.put(schema.KEY, schema.revision_key(latest + amount), b"")
    _log.info("marking revision compacted", {"revision": latest + amount})
    backend.put(schema.META, schema.SCHEDULED_COMPACT, schema.revision_key(latest + amount))


class Immediate:
    """An appender that has written and synced when `append` returns."""

    def __init__(self, files: Files) -> None:
        self._files = files
        self._sequence = 0

    def append(self, fd: int, offset: int, data: bytes | Sequence[bytes], sync: bool = True) -> int:
        self._files.pwritev(fd, [data] if isinstance(data, bytes) else data, offset)
        if sync:
            self._files.fdatasync(fd)
        self._sequence += 1
        return self._sequence

    def completed(self) -> int:
        return self._sequence


def _numbers(data: bytes) -> str:
    """Bytes as Go prints a slice of them."""
    return "[" + " ".join(map(str, data)) + "]"
