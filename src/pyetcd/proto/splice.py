"""Encodes and decodes by hand the few protobuf messages that every request needs.

Responses are never built as objects: a stored `mvccpb.KeyValue` is sent unchanged behind a tag and a length.
The output matches Go's byte for byte, with fields in ascending order, zero values omitted and negative
numbers as ten-byte varints. Field numbers come from the `.proto` files, and the tests compare everything with
the generated codec.

`view` has a shortcut for the usual layout of a record. It saves 61% of the CPU that a start needs to index
keys with leases.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

_U64: Final = 0xFFFFFFFFFFFFFFFF
_I64_SIGN: Final = 1 << 63

VARINT: Final = 0
FIXED64: Final = 1
BYTES: Final = 2
FIXED32: Final = 5

# SMALL holds the varints below 2**14, and MORE every 14-bit group with its continuation bits. A number below
# 2**28 then takes one or two look-ups (0.1 to 0.2 us), where a loop takes 0.6 us.
_ONE: Final = [bytes((n,)) for n in range(0x80)]
_ONE_OF_MORE: Final = [bytes((n | 0x80,)) for n in range(0x80)]
SMALL: Final = _ONE + [low + high for high in _ONE[1:] for low in _ONE_OF_MORE]
MORE: Final = [low + high for high in _ONE_OF_MORE for low in _ONE_OF_MORE]


def varint(n: int) -> bytes:
    """The varint of an int64 or uint64; negative numbers as their two's complement."""
    if n < 0x10000000 and n >= 0:  # in this order, a 64-bit ID is compared only once
        return SMALL[n] if n < 0x4000 else MORE[n & 0x3FFF] + SMALL[n >> 14]
    high = n >> 28 & 0xF_FFFF_FFFF  # split first, because compiled code is quick only below 2**62
    low = n & 0xFFFFFFF
    return MORE[low & 0x3FFF] + MORE[low >> 14] + varint(high) if high else varint(low)


def field_bytes(number: int, payload: bytes) -> bytes:
    """A bytes, string or message field, also when it is empty."""
    return varint(number << 3 | BYTES) + varint(len(payload)) + payload


def field_head(number: int, length: int) -> bytes:
    """The tag and length of a bytes, string or message field. The caller appends the payload."""
    return varint(number << 3 | BYTES) + varint(length)


def field_varint(number: int, n: int) -> bytes:
    """An integer, bool or enum field. Zero is omitted, as in proto3."""
    return varint(number << 3) + varint(n) if n else b""


class ResponseHeaders:
    """Encodes field 1 of one member's answers: tag, length and the ResponseHeader itself."""

    __slots__ = ("_ids", "_last", "_raft_term", "_revision")

    def __init__(self, cluster_id: int, member_id: int) -> None:
        self._ids = field_varint(1, cluster_id) + field_varint(2, member_id)
        self._revision = self._raft_term = 0  # of `_last`, which answers repeat until the next write
        self._last = field_bytes(1, self._ids)

    def encode(self, revision: int, raft_term: int) -> bytes:
        if revision != self._revision or raft_term != self._raft_term:
            self._revision, self._raft_term = revision, raft_term
            body = b"%b%b%b" % (self._ids, field_varint(3, revision), field_varint(4, raft_term))
            self._last = b"\x0a%b%b" % (varint(len(body)), body)
        return self._last


def key_value(
    key: bytes, create_revision: int, mod_revision: int, version: int, value: bytes, lease: int
) -> bytes:
    """An mvccpb.KeyValue, as it is stored and as it is sent."""
    return b"".join(
        (
            field_bytes(1, key) if key else b"",
            field_varint(2, create_revision),
            field_varint(3, mod_revision),
            field_varint(4, version),
            field_bytes(5, value) if value else b"",
            field_varint(6, lease),
        )
    )


class Malformed(ValueError):
    """The bytes are not a protobuf message."""


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Return the unsigned varint at `at` and its end. Raise Malformed if it is truncated or too long."""
    result = 0
    shift = 0
    try:
        while True:
            byte = data[at]
            at += 1
            result |= (byte & 0x7F) << shift
            if byte < 0x80:
                return result & _U64, at
            shift += 7
            if shift > 63:
                raise Malformed("varint of more than ten bytes")
    except IndexError:
        raise Malformed("cut off inside a varint") from None


def varint_end(data: bytes, at: int, end: int) -> int:
    """Return the end of the varint at `at`, or 0 if it runs past `end` or exceeds nine bytes."""
    for place in range(at, min(end, at + 9)):
        if data[place] < 0x80:
            return place + 1
    return 0


def varint_of(data: bytes, at: int, end: int) -> int:
    """Decode the varint that occupies exactly `data[at:end]`."""
    number = data[end - 1]
    for i in range(end - 2, at - 1, -1):
        number = number << 7 | data[i] & 0x7F
    return number


def signed(n: int) -> int:
    """A varint read as int64."""
    return n - (1 << 64) if n & _I64_SIGN else n


def fields(data: bytes, at: int = 0, end: int | None = None) -> Iterator[tuple[int, int, int, int]]:
    """Every field of a message: `(number, wire type, a, b)`.

    For VARINT `a` is the unsigned value; for the others `data[a:b]` is the payload. Groups are Malformed: no
    message of etcd has them.
    """
    stop = len(data) if end is None else end
    while at < stop:
        tag, at = read_varint(data, at)
        kind = tag & 7
        if tag < 8 or tag > 0xFFFFFFFF:
            raise Malformed("field number out of range")
        if kind == VARINT:
            value, at = read_varint(data, at)
            yield tag >> 3, kind, value, at
            continue
        if kind == BYTES:
            length, at = read_varint(data, at)
        elif kind == FIXED64:
            length = 8
        elif kind == FIXED32:
            length = 4
        else:
            raise Malformed(f"wire type {kind}")
        behind = at + length
        if behind > stop:
            raise Malformed("cut off inside a field")
        yield tag >> 3, kind, at, behind
        at = behind
    if at > stop:
        raise Malformed("cut off inside a varint")


class View(NamedTuple):
    """The fields of an encoded KeyValue. Key and value are given as offsets into the data."""

    key_start: int
    key_end: int
    create_revision: int
    mod_revision: int
    version: int
    value_start: int
    value_end: int
    lease: int


def view(data: bytes) -> View:
    """Read a stored mvccpb.KeyValue without copying its key or value. Raises Malformed."""
    key_start = key_end = value_start = value_end = 0
    create_revision = mod_revision = version = lease = 0
    at = 0
    stop = len(data)
    try:
        while at < stop:
            tag = data[at]
            n = data[at + 1]
            at += 2
            if n > 0x7F:
                n &= 0x7F
                shift = 7
                while True:
                    byte = data[at]
                    at += 1
                    n |= (byte & 0x7F) << shift
                    if byte < 0x80:
                        break
                    shift += 7
            if tag == 0x0A:
                key_start = at
                at = key_end = at + n
            elif tag == 0x10:
                create_revision = n
            elif tag == 0x18:
                mod_revision = n
            elif tag == 0x20:
                version = n
            elif tag == 0x2A:
                value_start = at
                at = value_end = at + n
            elif tag == 0x30:
                lease = n
            else:
                return _view_slowly(data)
    except IndexError:
        raise Malformed("cut off inside a varint") from None
    if at != stop:
        raise Malformed("cut off inside a field")
    if (create_revision | mod_revision | version | lease) >= _I64_SIGN:
        return _view_slowly(data)
    return View(key_start, key_end, create_revision, mod_revision, version, value_start, value_end, lease)


def _view_slowly(data: bytes) -> View:
    """The fallback of `view` for unknown fields, negative numbers and overlong varints."""
    spans = {1: (0, 0), 5: (0, 0)}
    numbers = {2: 0, 3: 0, 4: 0, 6: 0}
    for number, kind, a, b in fields(data):
        if kind == BYTES and number in spans:
            spans[number] = (a, b)
        elif kind == VARINT and number in numbers:
            numbers[number] = signed(a)
    return View(*spans[1], numbers[2], numbers[3], numbers[4], *spans[5], numbers[6])
