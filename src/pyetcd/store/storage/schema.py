"""The schema of an etcd 3.7 database: the names of buckets and keys, and the encoding of values.

| bucket | key | value |
| --- | --- | --- |
| `key` | revision: main (8, big-endian), `_`, sub (8), and `t` for a tombstone | mvccpb.KeyValue |
| `meta` | `consistent_index`, `term` | 8 bytes, big-endian: the last applied entry |
| | `confState` | raftpb.ConfState as JSON |
| | `scheduledCompactRev`, `finishedCompactRev` | a revision, as in `key` |
| | `storageVersion` | `3.7.0` |
| `lease` | lease ID, 8 bytes, big-endian | leasepb.Lease |
| `alarm` | etcdserverpb.AlarmMember | empty |
| `cluster` | `clusterVersion`, `downgrade` | `3.7.0`; JSON |
| `members` | member ID, hexadecimal without leading zeros | member as JSON |
| `members_removed` | the same | `removed` |
| `auth` | `authEnabled`, `authRevision` | one byte, 0 or 1; 8 bytes, big-endian |
| `authUsers`, `authRoles` | name | authpb.User, authpb.Role |

Source: etcd's server/storage/schema. The first start creates every bucket, even those that stay empty,
because the database hash covers the bucket names.
"""

from __future__ import annotations

import re
from typing import Final, Protocol

KEY: Final = b"key"
META: Final = b"meta"
LEASE: Final = b"lease"
ALARM: Final = b"alarm"
CLUSTER: Final = b"cluster"
MEMBERS: Final = b"members"
MEMBERS_REMOVED: Final = b"members_removed"
AUTH: Final = b"auth"
AUTH_USERS: Final = b"authUsers"
AUTH_ROLES: Final = b"authRoles"

ALL_BUCKETS: Final = (
    KEY, META, LEASE, ALARM, CLUSTER, MEMBERS, MEMBERS_REMOVED, AUTH, AUTH_USERS, AUTH_ROLES,
)  # fmt: skip

CONSISTENT_INDEX: Final = b"consistent_index"
TERM: Final = b"term"
CONF_STATE: Final = b"confState"
SCHEDULED_COMPACT: Final = b"scheduledCompactRev"
FINISHED_COMPACT: Final = b"finishedCompactRev"
STORAGE_VERSION: Final = b"storageVersion"
AUTH_ENABLED: Final = b"authEnabled"
AUTH_REVISION: Final = b"authRevision"
REMOVED: Final = b"removed"

# Keys of `meta` that the hash of a database leaves out: they may differ between members that agree.
NOT_HASHED: Final = frozenset({CONSISTENT_INDEX, TERM, STORAGE_VERSION})

_BEFORE_STORED: Final = (3, 5)  # the last version that did not store its storage version
_VERSION: Final = re.compile(r"(\d{1,9})\.(\d{1,9})\.(\d{1,9})(?:[-+].*)?")


class BucketReader(Protocol):
    """A `Backend` or a `Pin`."""

    def get(self, bucket: bytes, key: bytes) -> bytes | None: ...


class BucketWriter(BucketReader, Protocol):
    """A `Backend`."""

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None: ...
    def create_bucket(self, name: bytes) -> None: ...


def create_buckets(backend: BucketWriter) -> None:
    """Make the buckets that are missing."""
    for name in ALL_BUCKETS:
        backend.create_bucket(name)


def revision_key(main: int, sub: int = 0, tombstone: bool = False) -> bytes:
    """The key of a revision in `key`, and the value of the compaction keys in `meta`."""
    return main.to_bytes(8, "big") + b"_" + sub.to_bytes(8, "big") + (b"t" if tombstone else b"")


def parse_revision_key(key: bytes) -> tuple[int, int, bool]:
    """Return (main, sub, is tombstone). Raise ValueError if the key is not a revision."""
    if len(key) not in (17, 18) or key[8:9] != b"_" or (len(key) == 18 and key[17:] != b"t"):
        raise ValueError(f"{key!r} is not a revision")
    return int.from_bytes(key[:8], "big"), int.from_bytes(key[9:17], "big"), len(key) == 18


def uint64(value: bytes | None) -> int:
    """An 8-byte number; 0 when it is not there."""
    return int.from_bytes(value or b"", "big")


def lease_key(lease: int) -> bytes:
    """The key of a lease; IDs are signed 64-bit numbers."""
    return lease.to_bytes(8, "big", signed=True)


def parse_lease_key(key: bytes) -> int:
    return int.from_bytes(key, "big", signed=True)


def position(backend: BucketReader) -> tuple[int, int]:
    """Return the consistent index and term: the last entry applied. A new database has 0, 0."""
    return uint64(backend.get(META, CONSISTENT_INDEX)), uint64(backend.get(META, TERM))


def storage_version(backend: BucketReader) -> tuple[int, int] | None:
    """Return the schema's major and minor version.

    etcd 3.6 and later store it. A 3.5 database is recognized by its term. An older or empty database yields
    None.
    """
    stored = (backend.get(META, STORAGE_VERSION) or b"").decode("ascii", "replace")
    match = _VERSION.fullmatch(stored)
    if match is not None:
        return int(match[1]), int(match[2])
    return _BEFORE_STORED if uint64(backend.get(META, TERM)) else None
