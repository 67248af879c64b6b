"""Migrates the storage between versions.

The steps are etcd's (server/storage/schema). 3.6 introduced the storage version key, so an upgrade to 3.6
sets it and a downgrade from 3.6 removes it. Nothing else has changed up to 3.7. A downgrade is refused while
the log after the last snapshot has entries that the older version does not understand.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from typing import Final, Protocol

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import DecodeError, Message

from pyetcd.base import logs
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.version_marks import VERSIONS
from pyetcd.store.cluster.versions import STORAGE_FIRST, STORAGE_LAST, Version
from pyetcd.store.storage.schema import META, STORAGE_VERSION

# Raft's entry types for configuration changes, and the version that introduced each.
CONF_CHANGES: Final = {1: Version(3, 0), 2: Version(3, 4)}

_log = logs.get("cluster")


class CannotMigrate(Exception):
    """The migration is not possible. The message is etcd's."""


class MigratedBackend(Protocol):
    """The part of the backend that is needed here."""

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None: ...
    def delete(self, bucket: bytes, key: bytes) -> None: ...


class LogEntry(Protocol):
    """The part of an entry of the log that is needed here."""

    @property
    def index(self) -> int: ...
    @property
    def type(self) -> int: ...
    @property
    def data(self) -> bytes: ...


def change_version(
    backend: MigratedBackend, current: Version, target: Version, entries: Iterable[LogEntry]
) -> None:
    """Migrate from `current` to `target`. If that is impossible, change nothing and raise CannotMigrate."""
    steps = plan(current, target)
    if target < current:
        check_log(target, needed_version(entries))
    take(backend, steps)


def check_log(target: Version, needed: Version | None) -> None:
    """Raise CannotMigrate if the log needs a newer version than `target`."""
    if needed is not None and target < needed:
        raise CannotMigrate(
            "cannot downgrade storage, WAL contains newer entries, as the target version"
            f" ({target}) is lower than the version ({needed}) detected from WAL logs"
        )


def take(backend: MigratedBackend, steps: Iterable[Version]) -> None:
    for version in steps:
        set_version(backend, version)
        _log.info("updated storage version", {"new-storage-version": str(version)})


def plan(current: Version, target: Version) -> list[Version]:
    """Return the versions to step through, ending with the target. Raise CannotMigrate if unsupported."""
    if current.major != target.major:
        fields = {"storage-version": str(current), "target-storage-version": str(target)}
        _log.error("Changing major storage version is not supported", fields)
        raise CannotMigrate("cannot create migration plan: changing major storage version is not supported")
    way = 1 if current.minor < target.minor else -1
    steps = []
    for minor in range(current.minor, target.minor, way):
        # The higher of the two versions defines the step.
        higher = Version(current.major, max(minor, minor + way))
        if not STORAGE_FIRST <= higher <= STORAGE_LAST:
            raise CannotMigrate(f'cannot create migration plan: version "{higher}" is not supported')
        steps.append(Version(current.major, minor + way))
    return steps


def set_version(backend: MigratedBackend, version: Version) -> None:
    """Store the version, or delete the key for versions before 3.6."""
    if version < STORAGE_FIRST:
        backend.delete(META, STORAGE_VERSION)
    else:
        backend.put(META, STORAGE_VERSION, str(version).encode())


def needed_version(entries: Iterable[LogEntry]) -> Version | None:
    """Return the oldest etcd version that understands these entries, according to the `.proto` files."""
    newest: Version | None = None
    for entry in entries:
        for version in _versions_in_entry(entry):
            if newest is None or newest < version:
                newest = version
    return newest


def _versions_in_entry(entry: LogEntry) -> Iterable[Version]:
    if entry.type in CONF_CHANGES:
        return [CONF_CHANGES[entry.type]]
    try:
        request = InternalRaftRequest.FromString(entry.data)
    except DecodeError as error:
        raise CannotMigrate(f"failed to read wal: entry {entry.index}: {error}") from None
    found = _versions_in(request)
    if request.HasField("downgrade_version_test"):
        try:
            found.append(Version.parse(request.downgrade_version_test.ver))
        except ValueError as error:
            raise CannotMigrate(f"failed to read wal: entry {entry.index}: {error}") from None
    return found


def _versions_in(message: Message) -> list[Version]:
    """Return the versions that introduced a message, its set fields and its nested messages."""
    named = [_begun(message.DESCRIPTOR.full_name)]
    found: list[Version] = []
    for field, value in message.ListFields():
        named.append(_begun(field.full_name))
        if field.type == FieldDescriptor.TYPE_MESSAGE:
            for each in value if isinstance(value, Iterable) else [value]:
                found += _versions_in(each)
    return found + [version for version in named if version is not None]


@cache
def _begun(name: str) -> Version | None:
    """Return the version that introduced a message or field, if the `.proto` files give one."""
    return Version.parse(f"{VERSIONS[name]}.0") if name in VERSIONS else None
