"""Encodes and decodes by hand the few protobuf messages that every request needs.

Responses are never built as objects: a stored `mvccpb.KeyValue` is sent unchanged behind a tag and a length.
The output matches Go's byte for byte, with fields in ascending order, zero values omitted and negative
numbers as ten-byte varints. Field numbers come from the `.proto` files, and the tests compare everything with
the generated codec.

Measured, everything included: `varint` 0.1 us (0.2 above 2**14), `key_value` 0.6, `event` 0.2, `view` 1.2,
`internal_request` 1.3 with a 64-bit id, `response_header` 1.9 (hence `ResponseHeaders`).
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


class AscendingVarint:
    """Encodes ascending numbers in 0.15 us instead of up to 0.8, by caching all but the two low bytes."""

    __slots__ = ("_high", "_tail")

    def __init__(self) -> None:
        self._high = -1
        self._tail = b""

    def __call__(self, n: int) -> bytes:
        return self.encode(n)

    def encode(self, n: int) -> bytes:
        """`n` is not negative. Compiled code calls a method five times as fast as an object."""
        high = n >> 14
        if not high:
            return SMALL[n]
        if high != self._high:
            self._high = high
            self._tail = varint(high)
        return MORE[n & 0x3FFF] + self._tail


def field_bytes(number: int, payload: bytes) -> bytes:
    """A bytes, string or message field, also when it is empty."""
    return varint(number << 3 | BYTES) + varint(len(payload)) + payload


def field_head(number: int, length: int) -> bytes:
    """The tag and length of a bytes, string or message field. The caller appends the payload."""
    return varint(number << 3 | BYTES) + varint(length)


def field_varint(number: int, n: int) -> bytes:
    """An integer, bool or enum field. Zero is omitted, as in proto3."""
    return varint(number << 3) + varint(n) if n else b""


def response_header(cluster_id: int, member_id: int, revision: int, raft_term: int) -> bytes:
    """Field 1 of every answer: tag, length and the ResponseHeader itself. Worth caching by its arguments."""
    body = (
        field_varint(1, cluster_id)
        + field_varint(2, member_id)
        + field_varint(3, revision)
        + field_varint(4, raft_term)
    )
    return b"\x0a" + SMALL[len(body)] + body


class ResponseHeaders:
    """`response_header` for one member: only the revision differs from answer to answer (0.5 us)."""

    __slots__ = ("_cluster_id", "_heads", "_last", "_member_id", "_raft_term", "_revision", "_tail")

    def __init__(self, cluster_id: int, member_id: int) -> None:
        self._cluster_id = cluster_id
        self._member_id = member_id
        self._raft_term = -1
        self._revision = 0  # of `_last`, which reads and lease requests repeat until the next write
        self._last = b""

    def __call__(self, revision: int, raft_term: int) -> bytes:
        return self.encode(revision, raft_term)

    def encode(self, revision: int, raft_term: int) -> bytes:
        if revision <= 0:
            return response_header(self._cluster_id, self._member_id, revision, raft_term)
        if raft_term != self._raft_term:
            self._begin_term(raft_term)
        elif revision == self._revision:
            return self._last
        number = varint(revision)
        self._revision = revision
        self._last = b"%b%b%b" % (self._heads[len(number)], number, self._tail)
        return self._last

    def _begin_term(self, raft_term: int) -> None:
        self._raft_term = raft_term
        ids = field_varint(1, self._cluster_id) + field_varint(2, self._member_id) + b"\x18"
        self._tail = field_varint(4, raft_term)
        fixed = len(ids) + len(self._tail)
        self._heads = [b"\x0a" + SMALL[fixed + length] + ids for length in range(11)]


def key_value(
    key: bytes, create_revision: int, mod_revision: int, version: int, value: bytes, lease: int
) -> bytes:
    """An mvccpb.KeyValue, as it is stored and as it is sent. 0.7 us."""
    if not (key and create_revision and mod_revision and version):
        return _odd_key_value(key, create_revision, mod_revision, version, value, lease)
    parts: tuple[bytes, ...] = (
        b"\x0a",
        varint(len(key)),
        key,
        b"\x10",
        varint(create_revision),
        b"\x18",
        varint(mod_revision),
        b"\x20",
        varint(version),
    )
    if value:
        parts += (b"\x2a", varint(len(value)), value)
    if lease:
        parts += (b"\x30", varint(lease))
    return b"".join(parts)


def _odd_key_value(
    key: bytes, create_revision: int, mod_revision: int, version: int, value: bytes, lease: int
) -> bytes:
    """`key_value` where fields are zero: tombstones and events of deletes."""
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


def event(deleted: bool, kv: bytes, prev_kv: bytes | None = None) -> bytes:
    """An mvccpb.Event around encoded KeyValues; `prev_kv` None leaves the field out."""
    head = b"\x08\x01\x12" if deleted else b"\x12"
    if prev_kv is None:
        return head + varint(len(kv)) + kv
    return b"".join((head, varint(len(kv)), kv, b"\x1a", varint(len(prev_kv)), prev_kv))


def internal_request(request_id: int, field_number: int, payload: bytes) -> bytes:
    """An InternalRaftRequest with header `ID` (no user) and one request, already encoded, as `field_number`.

    Fields are in ascending order, as in Go: the header (100) precedes auth requests and follows the others.
    """
    inner = b"\x08" + varint(request_id) if request_id else b""
    header = b"\xa2\x06" + SMALL[len(inner)] + inner
    request = varint(field_number << 3 | BYTES) + varint(len(payload)) + payload
    return request + header if field_number < 100 else header + request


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
