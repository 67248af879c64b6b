"""Converts JSON to the bytes of a message, with the rules and errors of Go's protojson.

A field may use its declared name or its JSON name. 64-bit integers may be numbers or strings, enums names or
numbers, and bytes in either base64 alphabet, padded or not. The output is what Go would marshal: fields in
ascending order, zero values left out. Unknown fields and names of enums are skipped, unless a transaction
would lose one of its `conditions` by that.

The decoder does not recurse, because transactions may nest as deep as encoding/json allows. It yields after
about `SLICE` tokens.
"""

from __future__ import annotations

import binascii
from collections.abc import Generator
from typing import Final

from pyetcd.proto.splice import varint
from pyetcd.server.api.gateway import conditions
from pyetcd.server.api.gateway import json_tokens as tokens_of
from pyetcd.server.api.gateway.fields import BOOL, ENUM, INT, MESSAGE, RAW, STRING, UINT, Field, Table
from pyetcd.server.api.gateway.json_tokens import PROTO, JsonReader, UnfitValue
from pyetcd.server.api.gateway.json_values import DEPTH_MAX, SLICE
from pyetcd.server.api.gateway.numbers import integer, integer_in

_LETTERS: Final = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
_STANDARD: Final = _LETTERS + b"+/"
_URL: Final = _LETTERS + b"-_"
_TO_STANDARD: Final = bytes.maketrans(b"-_", b"+/")
_TOO_DEEP: Final = PROTO + "exceeded max recursion depth"


class _Run:
    """The encoded values of a repeated field, joined as they come: a list may have a million."""

    __slots__ = ("_joined", "_last")

    def __init__(self) -> None:
        self._joined: list[bytes] = []
        self._last: list[bytes] = []

    def append(self, value: bytes) -> None:
        self._last.append(value)
        if len(self._last) == SLICE:
            self._joined.append(b"".join(self._last))
            self._last.clear()

    def value(self) -> bytes:
        return b"".join((*self._joined, *self._last))


class _Open:
    """A message being read."""

    __slots__ = ("fields", "in_list", "oneofs", "seen", "table", "unknown", "within")

    def __init__(self, table: Table, within: Field | None, in_list: bool) -> None:
        self.table = table
        self.within = within  # the field of the outer message that it belongs to
        self.in_list = in_list
        self.fields: dict[int, bytes | _Run] = {}  # encoded, by number
        self.seen: set[int] = set()
        self.oneofs: set[str] = set()
        self.unknown = ""  # the name of a field that was skipped, and was not null

    def encoded(self) -> bytes:
        fields = (self.fields[number] for number in sorted(self.fields))
        return b"".join([field if isinstance(field, bytes) else field.value() for field in fields])

    def add(self, field: Field, encoded: bytes) -> None:
        if field.is_repeated:
            self.run(field).append(encoded)
        else:
            self.fields[field.number] = encoded

    def run(self, field: Field) -> _Run:
        found = self.fields.setdefault(field.number, _Run())
        assert isinstance(found, _Run), "a repeated field is a run"
        return found


def message(table: Table, text: bytes) -> Generator[None, None, bytes]:
    """Return the encoded message that the JSON value `text` describes. Raises UnfitValue."""
    tokens = JsonReader(text)
    if tokens.next() != tokens_of.OPEN_OBJECT:
        if tokens.is_unfinished:
            yield from tokens.finish()
        _check(tokens)
        raise tokens.unexpected()
    stack = [_Open(table, None, False)]
    steps = 0
    while True:
        steps += 1
        if steps >= SLICE:
            steps = 0
            yield
        opened = stack[-1]
        if tokens.next() == tokens_of.CLOSE_OBJECT:
            stack.pop()
            if not stack:
                return opened.encoded()
            body = opened.encoded()
            if opened.table.name == conditions.COMPARE:
                _refuse_if(tokens, tokens.start, conditions.of_comparison(body, opened.unknown))
            within = opened.within
            assert within is not None, "only the outermost is within nothing"
            stack[-1].add(within, within.tag + varint(len(body)) + body)
            if opened.in_list:
                yield from _next_of_list(tokens, stack, within)
            continue
        if tokens.is_unfinished:
            yield from tokens.finish()
        name = tokens.string()
        field = opened.table.by_name.get(name)
        if field is None:
            yield from _unknown_field(tokens, opened, name)
            continue
        if field.number in opened.seen:
            raise tokens.error(tokens.start, f"duplicate field {tokens.raw}")
        opened.seen.add(field.number)
        named, shown = tokens.start, tokens.raw
        kind = tokens.next()
        if kind == tokens_of.NULL:
            continue
        if tokens.is_unfinished:
            yield from tokens.finish()
        if field.is_repeated:
            if kind != tokens_of.OPEN_LIST:
                _check(tokens)
                raise tokens.unexpected()
            if field.kind == MESSAGE:
                yield from _next_of_list(tokens, stack, field)
            else:
                yield from _scalars(tokens, opened, field)
            continue
        if field.oneof:
            if field.oneof in opened.oneofs:
                raise tokens.error(named, f"error parsing {shown}, oneof {field.oneof} is already set")
            opened.oneofs.add(field.oneof)
        if field.kind == MESSAGE:
            _open(tokens, stack, field, False)
        else:
            encoded = _scalar(tokens, field, omits_zero=not field.has_presence)
            if field.kind == ENUM and opened.table.name == conditions.COMPARE:
                _check_known(tokens, field)
            if encoded is not None:
                opened.add(field, field.tag + encoded)


def _open(tokens: JsonReader, stack: list[_Open], field: Field, in_list: bool) -> None:
    """Begin a message whose first token has been read."""
    if len(stack) >= DEPTH_MAX:
        raise UnfitValue(_TOO_DEEP)
    if tokens.kind != tokens_of.OPEN_OBJECT:
        _check(tokens)
        raise tokens.unexpected()
    assert field.message is not None, "a message field has its table"
    stack.append(_Open(field.message, field, in_list))


def _next_of_list(tokens: JsonReader, stack: list[_Open], field: Field) -> Generator[None]:
    """Begin the next message of a list, or end the list."""
    if tokens.next() != tokens_of.CLOSE_LIST:
        if tokens.is_unfinished:
            yield from tokens.finish()
        _open(tokens, stack, field, True)


def _scalars(tokens: JsonReader, opened: _Open, field: Field) -> Generator[None]:
    """Read a list of scalars. Numbers are packed."""
    values = _Run()
    steps = 0
    while tokens.next() != tokens_of.CLOSE_LIST:
        if tokens.is_unfinished:
            yield from tokens.finish()
        encoded = _scalar(tokens, field, omits_zero=False)
        if encoded is not None:
            values.append(encoded if field.is_packed else field.tag + encoded)
        steps += 1
        if steps >= SLICE:
            steps = 0
            yield
    if field.is_packed:
        packed = values.value()
        if packed:
            opened.add(field, field.tag + varint(len(packed)) + packed)
    else:
        opened.fields[field.number] = values


def _refuse_if(tokens: JsonReader, at: int, mistake: str) -> None:
    if mistake:
        raise tokens.error(at, conditions.REFUSAL + mistake)


def _check_known(tokens: JsonReader, field: Field) -> None:
    """Refuse a comparison whose result or target is a name or a number that the enum lacks."""
    if tokens.kind == tokens_of.STRING:
        is_known = tokens.string() in field.numbers
    else:
        is_known = integer(tokens.raw, 32, signed=True) in field.names
    if not is_known:
        words = ", ".join(field.numbers)
        _refuse_if(tokens, tokens.start, f"the {field.json_name} {tokens.raw} is none of {words}")


def _unknown_field(tokens: JsonReader, opened: _Open, name: str) -> Generator[None]:
    """Skip a field whose name has been read, or refuse it."""
    named, shown = tokens.start, tokens.raw
    names_a_key = yield from _pass_over(tokens)
    if tokens.kind != tokens_of.NULL:
        opened.unknown = shown
        text = tokens.string() if tokens.kind == tokens_of.STRING else ""
        mistake = conditions.of_unknown_field(opened.table.name, name, text, names_a_key=names_a_key)
        _refuse_if(tokens, named, mistake and f"unknown field {shown}; {mistake}")


def _pass_over(tokens: JsonReader) -> Generator[None, None, bool]:
    """Skip a value. Return whether it is an object with the field `key`, or a list with such an object."""
    depth = objects = steps = 0
    names_a_key = False
    while True:
        kind = tokens.next()
        if kind == tokens_of.STRING:
            if tokens.is_unfinished:
                yield from tokens.finish()
            names_a_key |= tokens.string() in ("key", "Key") and objects == 1 and tokens.is_name
        elif kind in (tokens_of.OPEN_OBJECT, tokens_of.OPEN_LIST):
            depth += 1
            objects += kind == tokens_of.OPEN_OBJECT
        elif kind in (tokens_of.CLOSE_OBJECT, tokens_of.CLOSE_LIST):
            depth -= 1
            objects -= kind == tokens_of.CLOSE_OBJECT
        if not depth:
            return names_a_key
        steps += 1
        if steps >= SLICE:
            steps = 0
            yield


def _check(tokens: JsonReader) -> None:
    """Validate a misplaced string: a syntax error in it takes precedence over "unexpected token"."""
    if tokens.kind == tokens_of.STRING:
        tokens.string()


def _scalar(tokens: JsonReader, field: Field, *, omits_zero: bool) -> bytes | None:
    """Return the token's value encoded without a tag, or None to leave the field unset. Raises UnfitValue."""
    kind = tokens.kind
    text = tokens.string() if kind == tokens_of.STRING else ""
    number: int | None = None
    if field.kind == RAW or field.kind == STRING:
        if kind == tokens_of.STRING:
            value = base64_of(text) if field.kind == RAW else text.encode()
            if value is not None:
                return None if omits_zero and not value else varint(len(value)) + value
    elif field.kind == INT or field.kind == UINT:
        if kind == tokens_of.NUMBER:
            number = integer(tokens.raw, field.bits, signed=field.kind == INT)
        elif kind == tokens_of.STRING:
            number = integer_in(text, field.bits, signed=field.kind == INT)
    elif field.kind == BOOL:
        if kind == tokens_of.BOOL:
            number = tokens.raw == "true"
    else:
        assert field.kind == ENUM, "there are no others"
        if kind == tokens_of.STRING:
            if text not in field.numbers:
                return None
            number = field.numbers[text]
        elif kind == tokens_of.NUMBER:
            number = integer(tokens.raw, 32, signed=True)
    if number is None:
        what = f"invalid value for {field.type_name} field {field.json_name}: {tokens.raw}"
        raise tokens.error(tokens.start, what)
    return None if omits_zero and not number else varint(number)


def base64_of(text: str) -> bytes | None:
    """Decode base64, or return None if it is invalid. Like Go, ignore newlines and leftover bits."""
    if not text.isascii():
        return None
    data = text.encode()
    is_url = b"-" in data or b"_" in data
    is_padded = len(data) % 4 == 0
    if b"\n" in data or b"\r" in data:
        data = data.translate(None, b"\r\n")
    others = data.translate(None, _URL if is_url else _STANDARD)
    if others.strip(b"=") or not data.endswith(others) or len(others) > (2 if is_padded else 0):
        return None
    if is_padded:
        if len(data) % 4:
            return None
    elif len(data) % 4 == 1:
        return None
    else:
        data += b"=" * (-len(data) % 4)
    return binascii.a2b_base64(data.translate(_TO_STANDARD) if is_url else data)
