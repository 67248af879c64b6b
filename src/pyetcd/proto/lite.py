"""A small protobuf codec for command-line programs, which must start quickly.

Importing protobuf with etcd's descriptors costs about 60 ms. This module costs 1 ms, because it parses each
message's table in `lite_tables` on first use. The printers also take field names, types and order from there.

Only proto3 is supported. An unset field reads as zero or as an empty message, and unknown fields are dropped.
`encode` matches Go: it omits zero values and writes fields by number, with oneof fields last.

A list of keys or events may have millions of items. So the crate decodes it, and its items are *rows*: tuples
that cost a fraction of a `Message`'s time and memory.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache
from itertools import repeat
from typing import NamedTuple, cast

from pyetcd.proto.lite_tables import ENUMS, MESSAGES

type Scalar = int | bytes | str | Message | KeyValue | Event
type Items = list[int] | list[bytes] | list[str] | list[Message] | list[KeyValue] | list[Event]
type Value = Scalar | Items

VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5  # wire types

_U64 = 0xFFFFFFFFFFFFFFFF
_KEY_VALUE, _EVENT = "mvccpb.KeyValue", "mvccpb.Event"
_TAGS = {_KEY_VALUE: b"\x0a\x10\x18\x20\x2a\x30", _EVENT: b"\x08\x12\x1a"}  # of the fields of each row


class Malformed(ValueError):
    """The bytes are not a message."""


class Field:
    """One field of a message. `kind` is the type's name in a `.proto` file, or `message` or `enum`."""

    __slots__ = ("kind", "name", "number", "of_oneof", "repeated", "target")

    def __init__(self, text: str) -> None:
        number, name, kind = text.split(" ")
        self.number = int(number)
        self.repeated = name[0] == "*"
        self.of_oneof = name[0] == "?"
        self.name = name.lstrip("*?")
        self.target = ""
        self.kind = kind
        if "." in kind:
            self.target = kind.lstrip("#")
            self.kind = "enum" if kind[0] == "#" else "message"

    @property
    def is_number(self) -> bool:
        return self.kind not in ("bytes", "string", "message")


_fields: dict[str, tuple[Field, ...]] = {}
_by_number: dict[str, dict[int, Field]] = {}


def fields(message_type: str) -> tuple[Field, ...]:
    """The fields of a message, in the order of its declaration."""
    known = _fields.get(message_type)
    if known is None:
        line = MESSAGES[message_type]
        known = tuple(Field(text) for text in line.split("|")) if line else ()
        _fields[message_type] = known
        _by_number[message_type] = {field.number: field for field in known}
    return known


@cache
def enum_name(enum: str, number: int) -> str:
    """The name of an enum's value, or its number where it has none."""
    for text in ENUMS[enum].split(" "):
        value, _, name = text.partition("=")
        if int(value) == number:
            return name
    return str(number)


class KeyValue(NamedTuple):
    """A `mvccpb.KeyValue` as a row."""

    key: bytes = b""
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    value: bytes = b""
    lease: int = 0


NO_KEY = KeyValue()


class Event(NamedTuple):
    """A `mvccpb.Event` as a row. A key that it lacks equals NO_KEY."""

    type: int = 0
    kv: KeyValue = NO_KEY
    prev_kv: KeyValue = NO_KEY


class Message:
    """A message of the named type, with the fields given. The accessors name the type a field must have.

    `received` is the encoding that the message came in, if its receiver has kept that.
    """

    __slots__ = ("received", "type", "values")

    def __init__(self, message_type: str, **values: Value) -> None:
        self.type = message_type
        self.values: dict[str, Value] = values
        self.received = b""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Message) and (self.type, self.values) == (other.type, other.values)

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        inner = ", ".join(f"{name}={value!r}" for name, value in self.values.items())
        return f"{self.type}({inner})"

    def has(self, field: str) -> bool:
        return field in self.values

    def number(self, field: str) -> int:
        """An integer or enum field."""
        value = self.values.get(field, 0)
        assert isinstance(value, int), f"{field} is no number"
        return value

    def flag(self, field: str) -> bool:
        return bool(self.values.get(field, False))

    def data(self, field: str) -> bytes:
        value = self.values.get(field, b"")
        assert isinstance(value, bytes), f"{field} is no bytes"
        return value

    def text(self, field: str) -> str:
        value = self.values.get(field, "")
        assert isinstance(value, str), f"{field} is no text"
        return value

    def child(self, field: str) -> Message:
        """Return a message field. If it is unset, return an empty message that is not attached."""
        value = self.values.get(field)
        if value is None:
            value = Message(next(f.target for f in fields(self.type) if f.name == field))
        assert isinstance(value, Message), f"{field} is no message"
        return value

    def children(self, field: str) -> list[Message]:
        return [as_message(item) for item in self._list(field) if isinstance(item, Message | tuple)]

    def key_value(self, field: str) -> KeyValue:
        return _key_value(self.child(field))

    def key_values(self, field: str) -> list[KeyValue]:
        return [item if isinstance(item, KeyValue) else _key_value(item) for item in self._list(field)]

    def events(self) -> list[Event]:
        return [item if isinstance(item, Event) else _event(item) for item in self._list("events")]

    def datas(self, field: str) -> list[bytes]:
        return [item for item in self._list(field) if isinstance(item, bytes)]

    def texts(self, field: str) -> list[str]:
        return [item for item in self._list(field) if isinstance(item, str)]

    def _list(self, field: str) -> Items:
        value = self.values.get(field, [])
        assert isinstance(value, list), f"{field} is not repeated"
        return value

    def merge(self, other: Message) -> None:
        """Merge `other` as protobuf does: join lists, merge messages and replace scalars."""
        for name, value in other.values.items():
            mine = self.values.get(name)
            if isinstance(mine, list) and isinstance(value, list):
                mine.extend(value)  # type: ignore[arg-type]
            elif isinstance(mine, Message) and isinstance(value, Message):
                mine.merge(value)
            else:
                self.values[name] = value

    def encode(self) -> bytes:
        """Raises UnicodeEncodeError if a string is not valid Unicode, as a command-line argument may be."""
        out: list[bytes] = []
        for field in sorted(fields(self.type), key=lambda field: (field.of_oneof, field.number)):
            value = self.values.get(field.name)
            if isinstance(value, list):
                _encode_list(out, field, value)
            elif value is not None and (value or field.of_oneof or isinstance(value, Message)):
                _encode_one(out, field, value)
        return b"".join(out)


def as_message(item: Message | KeyValue | Event) -> Message:
    """Return a row as a message of its non-zero fields, and a message as it is."""
    if isinstance(item, Message):
        return item
    if isinstance(item, KeyValue):
        return Message(_KEY_VALUE, **{name: value for name, value in item._asdict().items() if value})
    keys = {name: as_message(kv) for name, kv in (("kv", item.kv), ("prev_kv", item.prev_kv)) if kv != NO_KEY}
    return Message(_EVENT, type=item.type, **keys)


def _key_value(kv: Scalar) -> KeyValue:
    assert isinstance(kv, Message), f"{kv!r} is no key"
    return KeyValue._make(map(kv.values.get, KeyValue._fields, NO_KEY, strict=True))


def _event(event: Scalar) -> Event:
    assert isinstance(event, Message), f"{event!r} is no event"
    return Event(event.number("type"), event.key_value("kv"), event.key_value("prev_kv"))


def _varint(n: int) -> bytes:
    n &= _U64
    out = bytearray()
    while n > 0x7F:
        out.append(n & 0x7F | 0x80)
        n >>= 7
    out.append(n)
    return bytes(out)


def _encode_one(out: list[bytes], field: Field, value: Scalar) -> None:
    if isinstance(value, int):
        out += (_varint(field.number << 3), _varint(value))
        return
    if isinstance(value, tuple):
        value = as_message(value)
    data = value if isinstance(value, bytes) else value.encode()
    out += (_varint(field.number << 3 | 2), _varint(len(data)), data)


def _encode_list(out: list[bytes], field: Field, values: Items) -> None:
    if field.is_number:
        packed = b"".join([_varint(value) for value in values if isinstance(value, int)])
        if packed:
            out += (_varint(field.number << 3 | 2), _varint(len(packed)), packed)
        return
    for value in values:
        _encode_one(out, field, value)


def decode(message_type: str, data: bytes) -> Message:
    """Decode a message, or raise Malformed."""
    fields(message_type)
    known = _by_number[message_type]
    message = Message(message_type)
    values = message.values
    unread = scan(data)
    while found := next(unread, None):
        number, kind, start, end, n = found
        field = known.get(number)
        if field is None:
            continue
        if field.is_number:
            if field.repeated:
                numbers = [n] if kind == VARINT else _packed(data[start:end])
                _append(values, field.name, [_typed(field, n) for n in numbers])
            elif kind == VARINT:
                values[field.name] = _typed(field, n)
        elif kind == VARINT:
            continue
        elif field.repeated and field.target in _TAGS:
            rows, end = _rows(field, data, start, end)
            _append(values, field.name, rows)
            unread = scan(data, end)
        else:
            _take(values, field, data[start:end])
    return message


def _rows(field: Field, data: bytes, start: int, end: int) -> tuple[Sequence[KeyValue | Event], int]:
    """Decode the item at `data[start:end]`, and as many of the next as the crate can. Also return their end.

    The crate stops before an item with an unknown or malformed field, which thus becomes a first item.
    """
    from pyetcd._native import flat_messages  # a command that makes no call does not load the crate

    first = decode(field.target, data[start:end])
    cells, end = flat_messages(data, end, field.number << 3 | BYTES, _TAGS[field.target])
    if field.target == _KEY_VALUE:
        return [_key_value(first), *map(tuple.__new__, repeat(KeyValue), cells)], end
    flat = cast("list[tuple[int, bytes, bytes]]", cells)
    kvs, prev_kvs = _nested([kv for _, kv, _ in flat]), _nested([prev_kv for _, _, prev_kv in flat])
    events = zip([kind for kind, _, _ in flat], kvs, prev_kvs, strict=True)
    return [_event(first), *map(tuple.__new__, repeat(Event), events)], end


def _nested(encoded: list[bytes]) -> list[KeyValue]:
    """Decode the keys that events hold, as if they were the list of one response."""
    from pyetcd._native import delimited

    if not any(encoded):
        return [NO_KEY] * len(encoded)
    return decode("etcdserverpb.RangeResponse", delimited(b"\x12", encoded)).key_values("kvs")


def _take(values: dict[str, Value], field: Field, data: bytes) -> None:
    item: Scalar
    if field.kind == "message":
        item = decode(field.target, data)
    elif field.kind == "string":
        item = data.decode("utf-8", "replace")
    else:
        item = data
    if field.repeated:
        _append(values, field.name, [item])
        return
    old = values.get(field.name)
    if isinstance(old, Message) and isinstance(item, Message):
        old.merge(item)
    else:
        values[field.name] = item


def _append(values: dict[str, Value], name: str, items: Sequence[Scalar]) -> None:
    kept = values.setdefault(name, [])
    assert isinstance(kept, list), f"{name} is repeated"
    kept.extend(items)  # type: ignore[arg-type]  # a field's items are all of one type


def _typed(field: Field, n: int) -> int:
    if field.kind == "bool":
        return n != 0
    if field.kind in ("int64", "int32", "enum"):
        return signed(n)
    return n


def signed(n: int) -> int:
    """A varint as int64."""
    return n - (1 << 64) if n >> 63 else n


def _packed(data: bytes) -> list[int]:
    numbers = []
    at = 0
    while at < len(data):
        n, at = _read_varint(data, at)
        numbers.append(n)
    return numbers


def scan(data: bytes, at: int = 0) -> Iterator[tuple[int, int, int, int, int]]:
    """Yield `(number, wire type, start, end, n)` for each field from `at` on, or raise Malformed. A varint
    has its value in `n`; other types have their payload in `data[start:end]`."""
    stop = len(data)
    while at < stop:
        tag, at = _read_varint(data, at)
        kind = tag & 7
        if kind == VARINT:
            n, at = _read_varint(data, at)
            yield tag >> 3, kind, 0, 0, n
            continue
        if kind == BYTES:
            length, at = _read_varint(data, at)
        elif kind in (FIXED64, FIXED32):
            length = 8 if kind == FIXED64 else 4
        else:
            raise Malformed(f"wire type {kind}")
        if at + length > stop:
            raise Malformed("cut off inside a field")
        yield tag >> 3, kind, at, at + length, 0
        at += length


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Return the varint at `at` and its end.

    This repeats `splice.read_varint`, because importing that would load all compiled modules into `etcdctl`.
    """
    result = shift = 0
    while True:
        if at >= len(data) or shift > 63:
            raise Malformed("cut off inside a varint" if at >= len(data) else "varint of more than ten bytes")
        byte = data[at]
        at += 1
        result |= (byte & 0x7F) << shift
        if byte < 0x80:
            return result & _U64, at
        shift += 7
