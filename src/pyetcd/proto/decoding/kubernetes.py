"""Decodes values written by a Kubernetes API server into the objects that `kubectl get -o json` shows.

An API server stores most objects as `k8s\\0` followed by a protobuf message (runtime.Unknown: 1 typeMeta, 2
raw, 3 contentEncoding, 4 contentType). It stores custom resources as JSON. An encrypted value begins with
`k8s:enc:` and the names of the provider, version and key. `kubernetes_tables` has the field names of the
stable API groups. For other kinds only the metadata, which is always field 1, gets names.

With storage compression (KEP-6264), a value is a frame: `\\0k8s`, and then either the byte 0 and the plain
value, or the byte 1, the plain length as a varint, and a raw DEFLATE stream. The proposal has left
open whether a frame has a checksum, so a CRC-32C of all other bytes may follow the 0 or 1.

Decoding loses nothing. An unknown or ill-typed field appears under its number, as with `protoc --decode_raw`.
Its bytes are shown as text if they are printable, else as a message if they parse as one, else as `{"base64":
…}`. Zero values are omitted only where Kubernetes' own JSON omits them.

Values may be hostile. Nesting is bounded, and a field is decoded only after its whole message has been
parsed.
"""

from __future__ import annotations

import json
import re
import struct
import time
import zlib
from collections.abc import Callable

from pyetcd._native import crc32c
from pyetcd.proto.decoding.json_text import Json, Number
from pyetcd.proto.decoding.kubernetes_tables import KINDS, MESSAGES
from pyetcd.proto.lite import BYTES, FIXED32, FIXED64, VARINT, Malformed, scan, signed

Object = dict[str, Json]

ENVELOPE = b"k8s\0"
ENCRYPTED = b"k8s:enc:"
FRAME = b"\0k8s"
# The length has at most three bytes, so a frame inflates to less than 2 MiB.
_FRAME_LENGTH = re.compile(rb"[\x80-\xff]{0,2}[\x00-\x7f]")
ENCRYPTED_PARTS = 4  # provider, version, key, data
DEPTH_MAX = 100
OTHERCONVERTED = "1 metadata meta.ObjectMeta"
TYPE_META = "1 apiVersion -string|2 kind -string"
SCHEMA = "apiextensions.JSONSchemaProps"
YEARS_1_TO_9999 = range(-62135596800, 253402300800)  # seconds since 1970
EXACT = 1 << 53  # integers up to here are exact in a double


class NoObject(ValueError):
    """The value is not a Kubernetes object. The message says why."""


class _Unfit(ValueError):
    """A field does not match its declared type."""


class _Field:
    """A field's declaration in `kubernetes_tables`."""

    __slots__ = ("drops_zero", "inline", "is_list", "is_map", "kind", "name")

    def __init__(self, name: str, kind: str) -> None:
        self.name = name
        self.kind = kind.lstrip("-~*%")
        marks = kind[: -len(self.kind)]
        self.drops_zero = "-" in marks
        self.inline = "~" in marks
        self.is_list = "*" in marks
        self.is_map = "%" in marks


class _Item:
    """One occurrence of a field: its wire type, and its number (for a varint) or its bytes."""

    __slots__ = ("_data", "_n", "wire")

    def __init__(self, wire: int, n: int, data: bytes) -> None:
        self.wire = wire
        self._n = n
        self._data = data

    def n(self) -> int:
        if self.wire != VARINT:
            raise _Unfit
        return self._n

    def data(self, wire: int = BYTES) -> bytes:
        if self.wire != wire:
            raise _Unfit
        return self._data

    def text(self) -> str:
        try:
            return self.data().decode()
        except UnicodeDecodeError:
            raise _Unfit from None


def decode(value: bytes) -> Object:
    """Return the object in a value. Raises NoObject."""
    if value.startswith(FRAME):
        value = _unframed(value[len(FRAME) :])
    if value.startswith(ENVELOPE):
        try:
            return _enveloped(value[len(ENVELOPE) :])
        except Malformed as error:
            raise NoObject(f"damaged: {error}") from None
    if value.startswith(ENCRYPTED):
        return _encrypted(value[len(ENCRYPTED) :])
    if value.startswith(b"{"):
        found = _json(value)
        if isinstance(found, dict) and isinstance(found.get("kind"), str) and "apiVersion" in found:
            return found
    raise NoObject("not an object of Kubernetes")


def _unframed(rest: bytes) -> bytes:
    """Return the plain value of a frame. Raises NoObject."""
    algorithm, body = rest[:1], rest[1:]
    if body[:4] == crc32c(FRAME + algorithm + body[4:]).to_bytes(4, "little"):
        body = body[4:]
    if algorithm == b"\0":
        return body
    if algorithm != b"\1":
        raise NoObject("compressed with an unknown algorithm")
    varint = _FRAME_LENGTH.match(body)
    if varint is None:
        raise NoObject("damaged: the compressed object declares no length below 2 MiB")
    length = sum((byte & 0x7F) << (7 * at) for at, byte in enumerate(varint[0]))
    inflater = zlib.decompressobj(-zlib.MAX_WBITS)
    try:
        plain = inflater.decompress(body[varint.end() :], length + 1)
    except zlib.error as error:
        raise NoObject(f"damaged: {error}") from None
    if len(plain) != length or not inflater.eof or inflater.unused_data:
        raise NoObject("damaged: the compressed object does not end at its declared length")
    return plain


def _encrypted(rest: bytes) -> Object:
    parts = rest.split(b":", ENCRYPTED_PARTS - 1)
    if len(parts) < ENCRYPTED_PARTS:
        raise NoObject("encrypted, but not as Kubernetes does it")
    provider, version, key = (part.decode("utf-8", "replace") for part in parts[:-1])
    return {"encrypted": {"provider": provider, "version": version, "key": key, "data": parts[-1]}}


def _enveloped(data: bytes) -> Object:
    parts: dict[int, bytes] = {}
    others: Object = {}
    for number, item in _items(data, 0):
        if number <= 4 and item.wire == BYTES and number not in parts:
            parts[number] = item.data()
        else:
            _show_unknown(others, number, item, 1)
    shown = _message(TYPE_META, parts.get(1, b""), 1)
    if others:
        shown["envelope"] = others
    encoding, content = (parts.get(number, b"").decode("utf-8", "replace") for number in (3, 4))
    if encoding or content:
        return {**shown, "contentEncoding": encoding, "contentType": content, "raw": parts.get(2, b"")}
    kind = KINDS.get(f"{shown.get('apiVersion', '')} {shown.get('kind', '')}", "")
    table = MESSAGES.get(kind, OTHERCONVERTED)
    return {**shown, **_message(table, parts.get(2, b""), 1)}


_tables: dict[str, dict[int, _Field]] = {"": {}}


def _fields(table: str) -> dict[int, _Field]:
    known = _tables.get(table)
    if known is None:
        known = _tables[table] = {}
        for text in table.split("|"):
            number, name, kind = text.split(" ")
            known[int(number)] = _Field(name, kind)
    return known


def _items(data: bytes, depth: int) -> list[tuple[int, _Item]]:
    """Return the fields of a message in wire order. Raises Malformed."""
    if depth > DEPTH_MAX:
        raise Malformed("nested too deep")
    found = [(number, _Item(wire, n, data[start:end])) for number, wire, start, end, n in scan(data)]
    if any(number == 0 for number, _ in found):
        raise Malformed("field 0")
    return found


def _message(table: str, data: bytes, depth: int) -> Object:
    """Decode a message with the fields in `table`. Raise Malformed only if its top level is invalid."""
    known = _fields(table)
    shown: Object = {}
    for number, item in _items(data, depth):
        field = known.get(number)
        try:
            if field is None:
                raise _Unfit
            _show(shown, field, item, depth + 1)
        except _Unfit, Malformed:
            _show_unknown(shown, number, item, depth + 1)
    return shown


def _show(shown: Object, field: _Field, item: _Item, depth: int) -> None:
    """Add a known field to `shown`. If it is invalid, add nothing and raise _Unfit or Malformed."""
    kept = shown.get(field.name)
    if field.is_list:
        one = _value(field.kind, item, depth)
        if isinstance(kept, list):
            kept.append(one)
        else:
            shown[field.name] = [one]
    elif field.is_map:
        key, one = _entry(field.kind, item, depth)
        if isinstance(kept, dict):
            kept[key] = one
        else:
            shown[field.name] = {key: one}
    elif field.inline:
        inner = _message(MESSAGES[field.kind], item.data(), depth)
        if not shown.keys().isdisjoint(inner):
            raise _Unfit
        shown.update(inner)
    elif field.name in shown:
        raise _Unfit  # no server writes it twice
    else:
        one = _value(field.kind, item, depth)
        if one or not field.drops_zero:
            shown[field.name] = one


def _show_unknown(shown: Object, number: int, item: _Item, depth: int) -> None:
    name = str(number)
    one = _guess(item, depth)
    kept = shown.get(name)
    if isinstance(kept, list):
        kept.append(one)
    else:
        shown[name] = [kept, one] if name in shown else one


def _guess(item: _Item, depth: int) -> Json:
    if item.wire == VARINT:
        return item.n()
    if item.wire == FIXED64:
        return {"fixed64": int.from_bytes(item.data(FIXED64), "little")}
    if item.wire == FIXED32:
        return {"fixed32": int.from_bytes(item.data(FIXED32), "little")}
    data = item.data()
    text = printable(data)
    if text is not None and text[:1] not in ("\t", "\n", "\r"):  # messages also begin with these bytes
        return text
    try:
        return _message("", data, depth)
    except Malformed:
        return {"base64": data} if text is None else text


def printable(data: bytes) -> str | None:
    """Return the bytes as text, or None if they are not printable UTF-8."""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return None
    plain = text.replace("\n", "").replace("\t", "").replace("\r", "")
    return text if plain.isprintable() else None


def _entry(kind: str, item: _Item, depth: int) -> tuple[str, Json]:
    """Decode a map entry. Field 1 is the key and field 2 the value."""
    parts = _parts(item, depth, 2)
    key = parts[1][0].text() if parts[1] else ""
    value = parts[2][0] if parts[2] else _Item(BYTES, 0, b"")
    if len(parts[1]) > 1 or len(parts[2]) > 1:
        raise _Unfit
    return key, _value(kind, value, depth + 1)


def _parts(item: _Item, depth: int, last: int) -> dict[int, list[_Item]]:
    """Return the occurrences of the fields 1 to `last`. Raise _Unfit if there is another field."""
    parts: dict[int, list[_Item]] = {number: [] for number in range(1, last + 1)}
    for number, part in _items(item.data(), depth):
        if number not in parts:
            raise _Unfit
        parts[number].append(part)
    return parts


def _value(kind: str, item: _Item, depth: int) -> Json:
    """Decode a value of a type named in the tables. Raises _Unfit or Malformed."""
    table = MESSAGES.get(kind)
    if table is not None:
        return _message(table, item.data(), depth)
    return CONVERTED[kind](item, depth)


def _boolean(item: _Item, depth: int) -> Json:
    if item.n() > 1:
        raise _Unfit
    return item.n() == 1


def _double(item: _Item, depth: int) -> Json:
    (number,) = struct.unpack("<d", item.data(FIXED64))
    if number.is_integer() and abs(number) <= EXACT:
        return int(number)
    if number - number != 0:  # infinite or NaN
        raise _Unfit
    return Number(repr(number))


def _single(item: _Item, depth: int) -> _Item | None:
    """Return field 1 of a wrapper message, or None if the message is empty."""
    found = _parts(item, depth, 1)[1]
    if len(found) > 1:
        raise _Unfit
    return found[0] if found else None


def _quantity(item: _Item, depth: int) -> Json:
    only = _single(item, depth)
    return "" if only is None else only.text()


def _raw_json(item: _Item, depth: int) -> Json:
    """Decode a message that wraps JSON."""
    only = _single(item, depth)
    if only is None or not only.data():
        return None
    try:
        return _json(only.data())
    except NoObject:
        raise _Unfit from None


def _strings(item: _Item, depth: int) -> Json:
    return [each.text() for each in _parts(item, depth, 1)[1]]


def _moment(item: _Item, depth: int) -> tuple[int, int]:
    """Decode a timestamp into seconds since 1970 and nanoseconds."""
    parts = _parts(item, depth, 2)
    if len(parts[1]) > 1 or len(parts[2]) > 1:
        raise _Unfit
    seconds, nanos = (signed(found[0].n()) if found else 0 for found in parts.values())
    if seconds not in YEARS_1_TO_9999 or not 0 <= nanos < 1_000_000_000:
        raise _Unfit
    return seconds, nanos


def _shown_moment(seconds: int, nanos: int, digits: int) -> str:
    fraction = f"{nanos:09d}".rstrip("0").ljust(digits, "0")
    year, *rest = time.gmtime(seconds)[:6]
    date_time = "{:04d}-{:02d}-{:02d}T{:02d}:{:02d}:{:02d}".format(year, *rest)
    return f"{date_time}.{fraction}Z" if fraction else f"{date_time}Z"


def _time(item: _Item, depth: int) -> Json:
    seconds, nanos = _moment(item, depth)
    return _shown_moment(seconds, nanos, 0) if seconds or nanos else None


def _micro_time(item: _Item, depth: int) -> Json:
    seconds, nanos = _moment(item, depth)
    return _shown_moment(seconds, nanos, 6) if seconds or nanos else None


def _int_or_string(item: _Item, depth: int) -> Json:
    """Decode an IntOrString. Field 1 selects the number (field 2) or the string (field 3)."""
    parts = _parts(item, depth, 3)
    if any(len(found) > 1 for found in parts.values()):
        raise _Unfit
    kind, number = (signed(parts[at][0].n()) if parts[at] else 0 for at in (1, 2))
    text = parts[3][0].text() if parts[3] else ""
    if kind == 0 and not text:
        return number
    if kind == 1 and not number:
        return text
    raise _Unfit


def _schema_or(other: Callable[[list[_Item], int], Json]) -> Callable[[_Item, int], Json]:
    """Return a decoder for a message that holds either a schema or an alternative, which `other` decodes."""

    def value(item: _Item, depth: int) -> Json:
        parts = _parts(item, depth, 2)
        schema, rest = (parts[2], parts[1]) if other is _allowed else (parts[1], parts[2])
        if len(schema) > 1 or (schema and rest and other is not _allowed):
            raise _Unfit
        return _value(SCHEMA, schema[0], depth + 1) if schema else other(rest, depth + 1)

    return value


def _allowed(items: list[_Item], depth: int) -> Json:
    if len(items) > 1:
        raise _Unfit
    return _boolean(items[0], depth) if items else False


CONVERTED: dict[str, Callable[[_Item, int], Json]] = {
    "string": lambda item, depth: item.text(),
    "bytes": lambda item, depth: item.data(),
    "int": lambda item, depth: signed(item.n()),
    "bool": _boolean,
    "double": _double,
    "quantity": _quantity,
    "json": _raw_json,
    "strings": _strings,
    "time": _time,
    "microtime": _micro_time,
    "int-or-string": _int_or_string,
    "schema-or-bool": _schema_or(_allowed),
    "schema-or-list": _schema_or(lambda items, depth: [_value(SCHEMA, each, depth) for each in items]),
    "schema-or-strings": _schema_or(lambda items, depth: [each.text() for each in items]),
}


def _json(data: bytes) -> Json:
    """Parse JSON and preserve the spelling of its numbers. Raises NoObject."""
    try:
        found: Json = json.loads(data, parse_float=Number, parse_constant=_refuse)
    except ValueError, RecursionError:
        raise NoObject("neither an object of Kubernetes nor JSON") from None
    level: list[Json] = [found]
    for _ in range(DEPTH_MAX):
        level = [part for each in level for part in _within(each)]
        if not level:
            return found
    raise NoObject("nested too deep")


def _within(value: Json) -> list[Json]:
    if isinstance(value, dict):
        return list(value.values())
    return value if isinstance(value, list) else []


def _refuse(constant: str) -> Json:
    raise ValueError(f"{constant} is not valid JSON")
