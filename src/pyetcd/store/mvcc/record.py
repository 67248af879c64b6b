"""Reads and writes stored `mvccpb.KeyValue` records directly as bytes.

A record holds key (1), create_revision (2), mod_revision (3), version (4), value (5) and lease (6), in this
order and without zero values. Successive records of a key therefore share their bytes up to mod_revision.
Create revision and version are read from the bytes after the key, so the index need not hold them.

No etcd writes another layout, but the slower `splice.view` handles one. Without the shortcut of
`next_record`, transactions of 128 puts would take about a fifth more CPU.
"""

from __future__ import annotations

from typing import Final

from pyetcd._native import delimited, delimited_without
from pyetcd.proto.splice import View, key_value, varint, varint_of, view

JOINED_BYTES = 256 << 10
COUNT_ONE: Final = b"\x20\x01"  # RangeResponse.count = 1
MORE: Final = b"\x18\x01"  # RangeResponse.more = true
_TAGS: Final = b"\x0a\x10\x18\x20\x2a\x30"  # of a record's fields
_VALUE_TAG: Final = 0x2A


class Heads:
    """Encodes the tag and length that precede a KeyValue in a response."""

    __slots__ = ("_tag",)

    def __init__(self, tag: bytes) -> None:
        self._tag = tag

    def __call__(self, length: int) -> bytes:
        return self._tag + varint(length)

    def pack(self, records: list[bytes]) -> list[bytes]:
        """Prefix each record with its tag and length.

        A small result is joined, so that the wire gets fewer parts and the records are not kept alive.
        """
        if len(records) > 1 and sum(len(record) for record in records) <= JOINED_BYTES:
            return [delimited(self._tag, records)]
        return [part for record in records for part in (self(len(record)), record)]

    def packed_size(self, length: int) -> int:
        """The number of bytes that `pack` makes of a record of this length."""
        return len(self._tag) + len(varint(length)) + length

    def pack_without_values(self, records: list[bytes]) -> list[bytes]:
        """Like `pack`, for keys_only (0.05 us a record, against 0.9 us through `without_value`)."""
        packed = delimited_without(self._tag, records, _TAGS, _VALUE_TAG)
        return [packed] if packed else self.pack([without_value(record) for record in records])


KVS: Final = Heads(b"\x12")  # RangeResponse.kvs
PREV_KVS: Final = Heads(b"\x1a")  # DeleteRangeResponse.prev_kvs
PREV_KV: Final = Heads(b"\x12")  # PutResponse.prev_kv


def tail(value: bytes, lease: int) -> bytes:
    """Encode the value (field 5) and the lease (field 6)."""
    if value:
        if lease:
            return b"\x2a%b%b\x30%b" % (varint(len(value)), value, varint(lease))
        return b"\x2a%b%b" % (varint(len(value)), value)
    return b"\x30" + varint(lease) if lease else b""


def first_record(key: bytes, main: bytes, value: bytes, lease: int) -> bytes:
    """The record of a key that did not exist; `main` is the varint of the revision (0.3 us)."""
    return b"\x0a%b%b\x10%b\x18%b\x20\x01%b" % (varint(len(key)), key, main, main, tail(value, lease))


def key_end(key: bytes) -> int:
    """Return the offset of the first field after the key."""
    length = len(key)
    if length < 0x80:
        return length + 2 if length else 0
    return length + 1 + len(varint(length))


def next_record(old: bytes, key: bytes, main: bytes, value: bytes, lease: int) -> bytes:
    """The record that follows `old` of the same key (0.3 us, against 1.4 us through `view`)."""
    at = key_end(key)
    if old[at] != 0x10:
        return _next_slowly(old, main, value, lease)
    at += 1
    while old[at] > 0x7F:
        at += 1
    head_end = at + 2
    at += 1
    if old[at] != 0x18:
        return _next_slowly(old, main, value, lease)
    at += 1
    while old[at] > 0x7F:
        at += 1
    if old[at + 1] != 0x20:
        return _next_slowly(old, main, value, lease)
    at += 2
    n = old[at]
    if n > 0x7F:
        n &= 0x7F
        shift = 7
        while True:
            at += 1
            byte = old[at]
            n |= (byte & 0x7F) << shift
            if byte < 0x80:
                break
            shift += 7
    if lease or not value:
        return b"%b%b\x20%b%b" % (old[:head_end], main, varint(n + 1), tail(value, lease))
    return b"%b%b\x20%b\x2a%b%b" % (old[:head_end], main, varint(n + 1), varint(len(value)), value)


def _next_slowly(old: bytes, main: bytes, value: bytes, lease: int) -> bytes:
    seen = view(old)
    key = old[seen.key_start : seen.key_end]
    number = varint_of(main, 0, len(main))
    return key_value(key, seen.create_revision, number, seen.version + 1, value, lease)


def tombstone_record(key: bytes) -> bytes:
    """Encode the stored form of a deletion: a KeyValue with only the key."""
    return b"\x0a" + varint(len(key)) + key if key else b""


def deleted_kv(tombstone: bytes, main: int) -> bytes:
    """A deletion as watchers see it: key and mod_revision."""
    return tombstone + b"\x18" + varint(main)


def value_of(record: bytes) -> bytes:
    seen = view(record)
    return record[seen.value_start : seen.value_end]


def without_value(record: bytes, keep_lease: bool = True) -> bytes:
    """A record for keys_only."""
    seen = view(record)
    key = record[seen.key_start : seen.key_end]
    lease = seen.lease if keep_lease else 0
    return key_value(key, seen.create_revision, seen.mod_revision, seen.version, b"", lease)


def key_of(record: bytes) -> bytes:
    """The key of a stored record (0.1 us, against 0.5 us through `view`)."""
    if record and record[0] == 0x0A:
        length = record[1]
        if length < 0x80:
            return record[2 : 2 + length]
    seen = view(record)
    return record[seen.key_start : seen.key_end]


__all__ = [
    "COUNT_ONE",
    "KVS",
    "MORE",
    "PREV_KV",
    "PREV_KVS",
    "View",
    "deleted_kv",
    "first_record",
    "key_end",
    "key_of",
    "next_record",
    "tail",
    "tombstone_record",
    "value_of",
    "view",
    "without_value",
]
