"""Writes messages and decoded objects as Go's encoding/json does."""

from __future__ import annotations

from binascii import b2a_base64
from collections.abc import Iterator, Mapping, Sequence

from pyetcd.base.gotext import json_string
from pyetcd.proto.lite import NO_KEY, Event, KeyValue, Message, fields

type Json = bool | int | str | bytes | Message | Mapping[str, Json] | Sequence[Json] | None

PIECE_ITEMS = 256  # of a list


class Number(str):
    """A number in its original spelling."""

    __slots__ = ()


def dumps(value: Json) -> str:
    """Encode a value as encoding/json does."""
    if isinstance(value, KeyValue):
        return _key_value(value)
    if isinstance(value, Event):
        return _event(value)
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int):
        return str(value)
    if isinstance(value, Number):
        return str(value)
    if isinstance(value, str):
        return json_string(value)
    if isinstance(value, bytes):
        return f'"{b2a_base64(value, newline=False).decode()}"'
    return "".join(pieces(value))


def pieces(value: Message | Mapping[str, Json] | Sequence[Json]) -> Iterator[str]:
    """Encode an object or a list piece by piece, so that a caller need not hold the text of a long list."""
    if isinstance(value, Message):
        value = as_object(value)
    if hasattr(value, "items"):
        yield "{"
        for at, (name, item) in enumerate(value.items()):
            yield f"{',' if at else ''}{json_string(name)}:"
            yield from pieces(item) if isinstance(item, list) else [dumps(item)]
        yield "}"
        return
    yield "["
    for at in range(0, len(value), PIECE_ITEMS):
        if at:
            yield ","
        yield ",".join(map(dumps, value[at : at + PIECE_ITEMS]))
    yield "]"


def _key_value(kv: KeyValue) -> str:
    """Encode a row as its message would be. Going by the message's table takes several times as long."""
    key, created, modified, version, value, lease = kv
    shown = (
        f',"key":"{b2a_base64(key, newline=False).decode()}"' if key else "",
        f',"create_revision":{created}' if created else "",
        f',"mod_revision":{modified}' if modified else "",
        f',"version":{version}' if version else "",
        f',"value":"{b2a_base64(value, newline=False).decode()}"' if value else "",
        f',"lease":{lease}' if lease else "",
    )
    return f"{{{''.join(shown)[1:]}}}"


def _event(event: Event) -> str:
    kind, kv, prev_kv = event
    shown = (
        f',"type":{kind}' if kind else "",
        f',"kv":{_key_value(kv)}' if kv != NO_KEY else "",
        f',"prev_kv":{_key_value(prev_kv)}' if prev_kv != NO_KEY else "",
    )
    return f"{{{''.join(shown)[1:]}}}"


def as_object(message: Message) -> dict[str, Json]:
    """Return the non-zero fields of a message."""
    shown: dict[str, Json] = {}
    for field in fields(message.type):
        value = message.values.get(field.name)
        if value or isinstance(value, Message):
            shown[field.name] = value
    return shown
