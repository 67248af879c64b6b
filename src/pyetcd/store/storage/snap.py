"""Reads and writes the `.snap` files that etcd 3.7 still keeps in `member/snap`, one per raft snapshot.

A file is named `<term>-<index>.snap`, with 16 hexadecimal digits each. It holds a `snappb.Snapshot`: a
checksum and an encoded `raftpb.Snapshot`, whose data is the membership as v2 store text.

A start uses the log's snapshot markers instead, but older members and tools read these files. A file is
written atomically. A damaged one is skipped.

All calls block on the disk, so a server runs them in its executor.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from pyetcd._native import crc32c
from pyetcd.base import logs
from pyetcd.proto.splice import Malformed, fields, varint
from pyetcd.store.storage.failed_steps import logged
from pyetcd.store.storage.files import Files, named

_log = logs.get("storage")

_NAME = re.compile(r"[0-9a-f]{16}-[0-9a-f]{16}\.snap")
_DATABASE = re.compile(r"([0-9a-f]{16})\.snap\.db")
_UNFINISHED = "tmp-"  # etcd also removes `tmp*` files when it starts


class SnapError(Exception):
    """A snapshot file that cannot be read. The message says why, in etcd's words."""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """raftpb.Snapshot. `conf_state` is an encoded raftpb.ConfState."""

    index: int
    term: int
    conf_state: bytes
    data: bytes


class Saved(NamedTuple):
    """The path of a written snapshot file, and the durations of the write."""

    path: str
    encode_seconds: float
    sync_seconds: float
    total_seconds: float


def encode(snapshot: Snapshot) -> bytes:
    """Encode the content of a `.snap` file (snappb.Snapshot)."""
    metadata = b"\x0a%b%b\x10%b\x18%b" % (
        varint(len(snapshot.conf_state)),
        snapshot.conf_state,
        varint(snapshot.index),
        varint(snapshot.term),
    )
    raft = b"\x0a%b%b\x12%b%b" % (varint(len(snapshot.data)), snapshot.data, varint(len(metadata)), metadata)
    return b"\x08%b\x12%b%b" % (varint(crc32c(raft)), varint(len(raft)), raft)


def decode(content: bytes) -> Snapshot:
    """Decode the content of a `.snap` file. Raises SnapError."""
    if not content:
        raise SnapError("snap: empty snapshot")
    try:
        frame = _read(content)
        raft, crc = frame.get(2, b""), frame.get(1, 0)
        if not isinstance(raft, bytes) or not raft or not isinstance(crc, int) or crc == 0:
            raise SnapError("snap: empty snapshot")
        if crc32c(raft) != crc:
            raise SnapError("snap: crc mismatch")
        found = _read(raft)
        metadata = _read(_bytes(found, 2))
        return Snapshot(_number(metadata, 2), _number(metadata, 3), _bytes(metadata, 1), _bytes(found, 1))
    except Malformed as error:
        raise SnapError(f"snap: {error}") from None


def _read(message: bytes) -> dict[int, int | bytes]:
    return {number: a if kind == 0 else message[a:b] for number, kind, a, b in fields(message)}


def _bytes(found: dict[int, int | bytes], number: int) -> bytes:
    value = found.get(number, b"")
    if not isinstance(value, bytes):
        raise Malformed(f"field {number} is not bytes")
    return value


def _number(found: dict[int, int | bytes], number: int) -> int:
    value = found.get(number, 0)
    if not isinstance(value, int):
        raise Malformed(f"field {number} is not a number")
    return value


class Snapshots:
    """The `.snap` files of one member."""

    def __init__(self, files: Files, directory: str) -> None:
        self._files = files
        self._directory = directory

    def save(self, snapshot: Snapshot, clock: Callable[[], float] = lambda: 0.0) -> Saved:
        """Write a snapshot; it is durable when this returns."""
        started = clock()
        content = encode(snapshot)
        encoded = clock()
        name = f"{snapshot.term:016x}-{snapshot.index:016x}.snap"
        files, path = self._files, f"{self._directory}/{name}"
        unfinished = f"{self._directory}/{_UNFINISHED}{name}"
        try:
            fd = files.open(unfinished, create=True, truncate=True)
            try:
                files.pwrite(fd, content, 0)
                writing = clock()
                files.fsync(fd)
                synced = clock()
            finally:
                files.close(fd)
            files.rename(unfinished, path)
            files.fsync_dir(self._directory)
        except OSError as error:
            _log.warn("failed to write a snap file", {"path": path, "error": error})
            with logged(_log.warn, "failed to remove a broken snap file", {"path": unfinished}):
                if files.exists(unfinished):
                    files.unlink(unfinished)
            raise named(error, path) from None
        return Saved(path, encoded - started, synced - writing, clock() - started)

    def names(self) -> list[str]:
        """The names of all snapshot files, newest first."""
        return [name for name in reversed(self._files.listdir(self._directory)) if _NAME.fullmatch(name)]

    def load(self) -> Snapshot | None:
        """Return the newest readable snapshot, or None."""
        for name in self.names():
            path = f"{self._directory}/{name}"
            with logged(_log.warn, "failed to read a snap file", {"path": path}):
                content = self._files.read(path)
            try:
                return decode(content)
            except SnapError as error:
                _log.warn("failed to read a snap file", {"path": path, "error": error})
        return None

    def tidy(self) -> None:
        """At start: remove what an interrupted write or defragmentation left behind."""
        for name in self._files.listdir(self._directory):
            if name.startswith("db.tmp") or name == "db.replaced":
                path = f"{self._directory}/{name}"
                _log.info("found orphaned defragmentation file; deleting", {"path": path})
                with suppress(FileNotFoundError):  # an SMB share lists a deleted file until it is closed
                    self._files.unlink(path)
            elif name.startswith("tmp"):
                self._files.unlink(f"{self._directory}/{name}")

    def release_databases(self, index: int) -> None:
        """Remove databases received with snapshots older than `index`."""
        for name in self._files.listdir(self._directory):
            match = _DATABASE.fullmatch(name)
            if match is not None and int(match[1], 16) < index:
                path = f"{self._directory}/{name}"
                _log.info("found orphaned .snap.db file; deleting", {"path": path})
                with suppress(FileNotFoundError):  # a purge runs in another thread
                    self._files.unlink(path)

    def purge(self, keep: int) -> list[str]:
        """Remove the oldest files until `keep` (1 or more) are left. Returns the paths of those removed."""
        return self._purge(self.names()[keep:])

    def purge_databases(self, keep: int, below: int) -> list[str]:
        """Like `purge`, for received databases. Those from the index `below` on may still be installed."""
        names = [name for name in self._files.listdir(self._directory) if _DATABASE.fullmatch(name)]
        return self._purge([name for name in names[::-1][keep:] if int(name[:16], 16) < below])

    def _purge(self, names: list[str]) -> list[str]:
        gone = [f"{self._directory}/{name}" for name in reversed(names)]
        for path in gone:
            self._files.unlink(path)
            _log.info("purged", {"path": path})
        return gone
