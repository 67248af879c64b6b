"""Lets a keys-only read and a put do without the records of most keys.

They need a key's create revision, version and lease. Many keys were put once and have no lease, so their
revision number says it all, and they cost no memory here. `Origins` lists the others, at about 80 bytes each.
A start fills it in, and an update counts the version up. A key whose record has unusual numbers is unknown,
until a compaction finds a usual one. A put stores these numbers, so they must be exactly those of the record.

A long list also meets keys that were updated after its revision. Their former numbers follow from today's,
apart from a lease, so this is done only for keys that cannot have had one.

This saves two thirds of the CPU of a keys-only read of 100,000 keys. If the database exceeds the memory, it
also saves a read from the disk for each key.
"""

from __future__ import annotations

from typing import Final

from pyetcd.base.containers.shards import Shards
from pyetcd.proto.splice import Malformed, varint, view
from pyetcd.store.mvcc.record import key_end, tail
from pyetcd.store.mvcc.revision import SHIFT

UNKNOWN: Final = 0  # only the record can tell
VERSION_BITS: Final = 28
VERSION_MAX: Final = (1 << VERSION_BITS) - 1
_LEASE_SHIFT: Final = 64 + VERSION_BITS


class Origins:
    """The lease, create revision and version of live keys, as one number, from its high bits to its low
    ones. A dead key's entry means nothing."""

    __slots__ = ("listed", "unleased_at")

    def __init__(self) -> None:
        self.listed: Shards[bytes, int] = Shards()
        self.unleased_at = 0  # no put after this revision number has taken the lease off a known key

    def learn(self, key: bytes, revision: int, record: bytes) -> None:
        """Take in the latest record of a key."""
        main = revision >> SHIFT
        origin = _origin(main, record)
        if origin == main << VERSION_BITS | 1:
            self.listed.pop(key)
        else:
            self.listed[key] = origin

    def create_leased(self, key: bytes, revision: int, lease: int) -> None:
        """Take in the put of a new key that has a lease."""
        self.listed[key] = _with_lease(revision >> SHIFT << VERSION_BITS | 1, lease)

    def update(self, part: int, key: bytes, revision: int, old: int, lease: int) -> None:
        """Take in a put over the revision `old`. `part` is the key's shard."""
        listed = self.listed.parts[part]
        origin = listed.get(key)
        if origin is None:
            origin = old >> SHIFT << VERSION_BITS | 1
        elif not lease and origin >> _LEASE_SHIFT:
            self.unleased_at = revision
        is_known = origin != UNKNOWN and origin & VERSION_MAX != VERSION_MAX
        listed[key] = _with_lease(origin + 1, lease) if is_known else UNKNOWN

    def knows(self, key: bytes) -> bool:
        """Return whether `without_value` can encode a live key's record."""
        return self.listed.get(key) != UNKNOWN

    def without_value(self, key: bytes, revision: int) -> bytes | None:
        """Encode a key's latest record without its value, or return None if it must be read."""
        origin = self.listed.get(key)
        if origin is None:
            main = varint(revision >> SHIFT)
            return b"\x0a%b%b\x10%b\x18%b\x20\x01" % (varint(len(key)), key, main, main)
        return None if origin == UNKNOWN else _encoded(key, revision, origin)

    def former_without_value(self, key: bytes, revision: int, changes: int, bound: int) -> bytes | None:
        """Like `without_value`, for the record that a live key had at `bound`, so many `changes` ago."""
        origin = self.listed.get(key) or UNKNOWN
        was_recreated = origin & VERSION_MAX <= changes
        if was_recreated or origin >> _LEASE_SHIFT or bound < self.unleased_at:
            return None
        return _encoded(key, revision, origin - changes)


def _encoded(key: bytes, revision: int, origin: int) -> bytes:
    created, version = varint(_with_lease(origin, 0) >> VERSION_BITS), varint(origin & VERSION_MAX)
    main, lease = varint(revision >> SHIFT), tail(b"", origin >> _LEASE_SHIFT)
    return b"\x0a%b%b\x10%b\x18%b\x20%b%b" % (varint(len(key)), key, created, main, version, lease)


def _with_lease(origin: int, lease: int) -> int:
    """Replace the lease in an origin. A negative ID makes the origin negative."""
    old = origin >> _LEASE_SHIFT
    return origin if lease == old else origin + (lease - old << _LEASE_SHIFT)


def _origin(main: int, record: bytes) -> int:
    try:
        seen = view(record)
    except Malformed:  # a read of the record reports it
        return UNKNOWN
    created, version = seen.create_revision, seen.version
    if seen.mod_revision != main or created <= 0 or not 0 < version <= VERSION_MAX:
        return UNKNOWN
    return _with_lease(created << VERSION_BITS | version, seen.lease)


def is_first(key: bytes, revision: int, record: bytes) -> bool:
    """Whether this record created its key. The test is much cheaper than `Origins.learn`."""
    main, at = varint(revision >> SHIFT), key_end(key)
    numbers = b"\x10%b\x18%b\x20\x01" % (main, main)
    return record[at : at + len(numbers)] == numbers
