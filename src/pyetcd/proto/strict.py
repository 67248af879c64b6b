"""Accepts the same messages as Go's protobuf parser, and keeps the log to bytes that every etcd reads alike.

Our parser (upb) and Go's differ in two ways. Go rejects a ten-byte varint whose last byte exceeds 1, whereas
upb drops the excess bits. Go also accepts overlong tags, whereas upb allows at most five bytes, and we must
apply whatever a Go member has logged. One harmless difference remains: upb skips an unknown group even if a
field in it has the number 0.

etcd 3.6 has a third parser, and its members apply our entries too. To them, an empty `range_end` that is
spelled out means "all keys from here on". They replace a repeated member of a oneof, which the others merge.
They crash on a field with the wrong wire type, which the others skip. And they store a permission with its
unknown fields. So these rules hold:

* A request is logged in its canonical encoding: known fields only, in the order of their numbers, each once
  and as short as possible, without default values. `loggable` returns it, and `plain_put` recognizes it.
* `check` is free for a short payload, and otherwise costs one encoding (0.5 us for a put). Only a payload
  that differs from that encoding is inspected further.
* The inspection is limited to `MAX_FIELDS` fields (about 10 ms) and `MAX_DEPTH` levels; anything larger
  counts as malformed. Log entries have no field limit, because other members have applied them.
"""

from __future__ import annotations

import re
from typing import Final

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import DecodeError, Message

from pyetcd.proto.splice import BYTES, FIXED32, FIXED64, VARINT, field_bytes, varint

SHORTEST: Final = 11  # the shortest field that only Go rejects: a tag and a ten-byte varint
MAX_FIELDS: Final = 20_000
MAX_DEPTH: Final = 600
MAX_FIELD_NUMBER: Final = (1 << 29) - 1
GROUP, END_GROUP = 3, 4


_SUSPICIOUS: Final = re.compile(rb"[\x80-\xff]{9}[\x02-\xff]", re.DOTALL)
_ENUM, _BOOL, _MESSAGE = FieldDescriptor.TYPE_ENUM, FieldDescriptor.TYPE_BOOL, FieldDescriptor.TYPE_MESSAGE
_IN_BYTES: Final = (FieldDescriptor.TYPE_BYTES, FieldDescriptor.TYPE_STRING, _MESSAGE)


def parse[Parsed: Message](kind: type[Parsed], payload: bytes) -> Parsed:
    """Parse a request, and raise DecodeError if Go's parser would reject it."""
    try:
        request = kind.FromString(payload)
    except DecodeError:
        return again(kind, payload)
    check(request, payload)
    return request


def parse_logged[Parsed: Message](kind: type[Parsed], payload: bytes) -> tuple[Parsed, bytes]:
    """Like `parse`, but also return the bytes to put into the log."""
    try:
        request = kind.FromString(payload)
    except DecodeError:
        request = again(kind, payload)
        return request, request.SerializeToString()
    return request, loggable(request, payload)


def again[Parsed: Message](kind: type[Parsed], payload: bytes, fields_max: int = MAX_FIELDS) -> Parsed:
    """Parse a payload that upb has rejected, by Go's rules."""
    return kind.FromString(canonical(kind, payload, fields_max))


def check(request: Message, payload: bytes) -> None:
    """Raise DecodeError if Go would reject `payload`, the source of `request`. May drop unknown fields."""
    if len(payload) >= SHORTEST:
        loggable(request, payload)


def loggable(request: Message, payload: bytes) -> bytes:
    """Like `check`, but drop the unknown fields and return the canonical encoding. A transaction also needs
    `deep.loggable`."""
    request.DiscardUnknownFields()
    encoded = request.SerializeToString()
    if encoded != payload and _SUSPICIOUS.search(payload):
        canonical(type(request), payload)
    return encoded


def canonical(kind: type[Message], data: bytes, fields_max: int = MAX_FIELDS) -> bytes:
    """Re-encode the known fields minimally, for upb to parse. Raise DecodeError where Go would.

    The result keeps their order, repetitions and default values, so it is not yet fit for the log.
    """
    try:
        return _Reader(data, fields_max).message(_known(kind.DESCRIPTOR), 0, len(data), 0)
    except IndexError:
        raise DecodeError("cut off") from None


class _Reader:
    """Reads one payload by the rules of Go's protobuf library."""

    def __init__(self, data: bytes, fields_max: int) -> None:
        self._data = data
        self._at = 0
        self._fields_left = fields_max

    def message(self, kind: Descriptor, start: int, end: int, depth: int) -> bytes:
        if depth > MAX_DEPTH:
            raise DecodeError("messages too deep within each other")
        parts = []
        self._at = start
        while self._at < end:
            number, wire_type = self._tag()
            value = self._value(number, wire_type, end)
            field = kind.fields_by_number.get(number)
            if field is None:
                continue
            if wire_type == VARINT and field.type not in _IN_BYTES:
                parts.append(varint(number << 3) + varint(_fitting(field, value)))
            elif wire_type == BYTES:
                behind = self._at
                if field.type == _MESSAGE:  # inline, so that each level takes only one stack frame
                    inner = self.message(_known(field.message_type), behind - value, behind, depth + 1)
                    parts.append(field_bytes(number, inner))
                else:
                    parts.append(self._in_bytes(field, behind - value, behind))
                self._at = behind
        return b"".join(parts)

    def _in_bytes(self, field: FieldDescriptor, start: int, end: int) -> bytes:
        """Re-encode a length-delimited field: bytes, a string or packed numbers."""
        if field.type in _IN_BYTES:
            payload = self._data[start:end]
        elif field.is_repeated:
            payload = self._packed(field, start, end)
        else:
            return b""  # a field with the wrong wire type counts as unknown
        return field_bytes(field.number, payload)

    def _packed(self, field: FieldDescriptor, start: int, end: int) -> bytes:
        parts = []
        self._at = start
        while self._at < end:
            parts.append(varint(_fitting(field, self._varint())))
        if self._at > end:
            raise DecodeError("cut off")
        return b"".join(parts)

    def _tag(self) -> tuple[int, int]:
        self._fields_left -= 1
        if not self._fields_left:
            raise DecodeError("too many fields")
        tag = self._varint()
        if not 1 <= tag >> 3 <= MAX_FIELD_NUMBER:
            raise DecodeError("field number out of range")
        return tag >> 3, tag & 7

    def _value(self, number: int, wire_type: int, end: int) -> int:
        """Consume a value. Return a varint's number, or the length of the bytes that now end at `_at`."""
        value = 0
        if wire_type == VARINT:
            value = self._varint()
        elif wire_type == BYTES:
            value = self._varint()
            self._at += value
        elif wire_type == FIXED64:
            self._at += 8
        elif wire_type == FIXED32:
            self._at += 4
        elif wire_type == GROUP:
            self._group(number, end)
        else:
            raise DecodeError(f"wire type {wire_type}")
        if self._at > end:
            raise DecodeError("cut off")
        return value

    def _group(self, number: int, end: int) -> None:
        """Skip a group, including nested ones."""
        open_groups = [number]
        while open_groups:
            if self._at >= end or len(open_groups) > MAX_DEPTH:
                raise DecodeError("a group without an end")
            inner, wire_type = self._tag()
            if wire_type == GROUP:
                open_groups.append(inner)
            elif wire_type == END_GROUP:
                if open_groups.pop() != inner:
                    raise DecodeError("the end of another group")
            else:
                self._value(inner, wire_type, end)

    def _varint(self) -> int:
        """Read a varint. Unlike `splice.read_varint`, refuse one that exceeds 64 bits, as Go does."""
        value = shift = 0
        while True:
            byte = self._data[self._at]
            self._at += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                if value >> 64:
                    raise DecodeError("a varint of more than 64 bits")
                return value
            shift += 7
            if shift > 63:
                raise DecodeError("a varint of more than ten bytes")


def _known(kind: object) -> Descriptor:
    assert isinstance(kind, Descriptor), "upb's descriptors count as such"
    return kind


def _fitting(field: FieldDescriptor, value: int) -> int:
    """Truncate a number to the field's type as Go does. Enums and int32 keep the low 32 bits, signed."""
    if field.type == _BOOL:
        return int(value != 0)
    if field.type in (_ENUM, FieldDescriptor.TYPE_INT32):
        value &= 0xFFFFFFFF
        return value - (1 << 32) if value >> 31 else value
    if field.type == FieldDescriptor.TYPE_UINT32:
        return value & 0xFFFFFFFF
    return value
