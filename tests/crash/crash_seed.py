"""Builds data directories for the crash tests: small, with some history, and quick to copy."""

from __future__ import annotations

import os
import shutil
import signal
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    CompactionResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    PutResponse,
)
from pyetcd.raft import ConfState
from pyetcd.raft.codec import encode_conf_state
from pyetcd.store.cluster.bootstrap import read_metadata
from pyetcd.store.mvcc.answer import finish
from pyetcd.store.mvcc.restore import restore
from pyetcd.store.mvcc.seams import NoLeases
from pyetcd.store.mvcc.store import Store
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.bolt import Database
from pyetcd.store.storage.files import OsFiles
from pyetcd.store.storage.wal import HardState, LogEntry, Wal, read_only
from tests.crash.crash_member import Crashable
from tests.support.direct_storage import DirectAppender, close_now, open_wal

KEYS = 1500
LATE_KEYS = 40
SEGMENT_BYTES = 64 << 10
MANY_KEYS = 200_000
REVISED_KEYS = 2_000
REVISIONS = 30_000
COMMIT_EVERY = 20_000
Keys = dict[bytes, bytes]


@dataclass(frozen=True, slots=True)
class Seed:
    """Two states of one member. `early` was stopped cleanly; `late` got more writes and was then killed. The
    early database with the late log always has entries to replay, regardless of commit timing."""

    early: Path
    late: Path
    early_keys: Keys
    late_keys: Keys
    revision: int

    def place(self, target: Path) -> None:
        """Copy the early database and the late log, which has small segments, to `target`."""
        copy(self.late, target)
        for name in ("db", "db.sum"):
            copy_file(self.early / "member/snap" / name, target / "member/snap" / name)


def make_seed(directory: Path) -> Seed:
    member = Crashable(directory, snapshot_count=1_000_000)
    member.start()
    put = member.channel.unary_unary(
        "/etcdserverpb.KV/Put",
        request_serializer=PutRequest.SerializeToString,
        response_deserializer=PutResponse.FromString,
    )
    keys = {b"key-%05d" % number: b"%05d " % number * 40 for number in range(KEYS)}
    calls = [put.future(PutRequest(key=key, value=value), timeout=60) for key, value in keys.items()]
    for call in calls:
        call.result()
    gone = DeleteRangeRequest(key=b"key-00100", range_end=b"key-00200")
    member.call("KV/DeleteRange", gone, DeleteRangeResponse)
    early = {key: value for key, value in keys.items() if not b"key-00100" <= key < b"key-00200"}
    member.call("KV/Compact", CompactionRequest(revision=500, physical=True), CompactionResponse)
    member.stop(signal.SIGTERM)
    copy(member.data, directory / "early")
    member.start()
    late = dict(early)
    for number in range(LATE_KEYS):
        key, value = b"late-%05d" % number, b"%02d" % number * 450
        revision = member.put(key, value)
        late[key] = value
    member.stop(signal.SIGKILL)
    recut(member.data / "member/wal", SEGMENT_BYTES)
    return Seed(directory / "early", member.data, early, late, revision)


def filled(directory: Path, puts: Iterator[tuple[bytes, bytes]]) -> Path:
    """Return a stopped member's data directory, with `puts` written directly through the store."""
    member = Crashable(directory)
    member.start()
    member.stop()
    backend = Backend.open(OsFiles(), str(member.data / "member/snap/db"), None)
    store = Store(backend, NoLeases(), lambda job: None, finish(restore(backend)))
    for number, (key, value) in enumerate(puts):
        store.put_simple(key, value)
        if number % COMMIT_EVERY == 0:
            backend.commit_now()
    close_now(backend)
    return member.data


def many_keys(directory: Path) -> Path:
    return filled(directory, ((b"many/%06d" % number, b"value") for number in range(MANY_KEYS)))


def many_revisions(directory: Path) -> Path:
    puts = ((b"k%04d" % (number * 7 % REVISED_KEYS), b"%d" % number) for number in range(REVISIONS))
    return filled(directory, puts)


def copy(source: Path, target: Path) -> None:
    """Copy a directory, keeping sparse files sparse."""
    for path in [source, *sorted(source.rglob("*"))]:
        new = target / path.relative_to(source)
        if path.is_dir():
            new.mkdir(parents=True)
            new.chmod(path.stat().st_mode)
        else:
            copy_file(path, new)


def copy_file(source: Path, target: Path) -> None:
    with source.open("rb") as old, target.open("wb") as new:
        target.chmod(0o600)
        for start, end in data_of(old.fileno()):
            old.seek(start)
            new.seek(start)
            new.write(old.read(end - start))
        new.truncate(source.stat().st_size)


def data_of(fd: int) -> Iterator[tuple[int, int]]:
    """Yield the ranges of a file that are not holes."""
    size = os.fstat(fd).st_size
    at = 0
    while at < size:
        try:
            start = os.lseek(fd, at, os.SEEK_DATA)
        except OSError:  # ENXIO: a hole up to the end
            return
        at = os.lseek(fd, start, os.SEEK_HOLE)
        yield start, at


def recut(directory: Path, segment_bytes: int, marker_at: int = 0) -> None:
    """Rewrite a log in small segments, with a snapshot marker after index `marker_at` if given."""
    files = OsFiles()
    replay = read_only(files, str(directory), entry=LogEntry)
    assert replay.hard_state is not None
    member_id, _ = read_metadata(replay.metadata)
    shutil.rmtree(directory)
    appender = DirectAppender(files)
    wal = Wal.create(files, str(directory), replay.metadata, appender, segment_bytes=segment_bytes)
    for entry in replay.entries:
        state = HardState(replay.hard_state.term, replay.hard_state.vote, entry.index - 1)
        wal.save(state if entry.index > 1 else HardState(1, 0, 0), [entry], False)
        wal.completed()
        if entry.index == marker_at:
            wal.save(HardState(state.term, state.vote, entry.index), [], False)
            wal.save_snapshot(entry.index, entry.term, encode_conf_state(ConfState(voters=(member_id,))))
            wal.completed()
    wal.save(replay.hard_state, [], True)
    wal.close()


def edit(data: Path, bucket: bytes, key: bytes, value: bytes) -> None:
    """Put something into the database of a member that is not running."""
    database = Database.open(OsFiles(), str(data / "member/snap/db"))
    commit = database.begin()
    for _ in commit.apply(bucket, [key], {key: value}):
        pass
    database.commit(commit)
    database.close()


def append(data: Path, entries: list[tuple[int, bytes]]) -> None:
    """Append committed (type, data) entries to the log of a stopped member."""
    files = OsFiles()
    wal, replay = open_wal(files, str(data / "member/wal"), DirectAppender(files), entry=LogEntry)
    hard = replay.hard_state
    assert hard is not None
    first = replay.last_index + 1
    made = [LogEntry(hard.term, first + at, kind, content) for at, (kind, content) in enumerate(entries)]
    wal.save(HardState(hard.term, hard.vote, made[-1].index), made, True)
    wal.completed()
    wal.close()


def keys_of(member: Crashable) -> Keys:
    """All keys with their values."""
    return {kv.key: kv.value for kv in member.range(b"\0", b"\0").kvs}
