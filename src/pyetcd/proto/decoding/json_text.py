"""Writes messages and decoded objects as Go's encoding/json does."""

from __future__ import annotations

from binascii import b2a_base64
from collections.abc import Mapping, Sequence
from typing import TypeAlias

from pyetcd.base.gotext import json_string
from pyetcd.proto.lite import Message, fields

Json: TypeAlias = "bool | int | str | bytes | Message | Mapping[str, Json] | Sequence[Json] | None"


class Number(str):
    """A number in its original spelling."""

    __slots__ = ()


def dumps(value: Json) -> str:
    """Encode a value as encoding/json does."""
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
    if isinstance(value, Message):
        value = as_object(value)
    if hasattr(value, "items"):
        return "{" + ",".join([f"{json_string(name)}:{dumps(item)}" for name, item in value.items()]) + "}"
    return "[" + ",".join([dumps(item) for item in value]) + "]"


def as_object(message: Message) -> dict[str, Json]:
    """Return the non-zero fields of a message."""
    shown: dict[str, Json] = {}
    for field in fields(message.type):
        value = message.values.get(field.name)
        if value or isinstance(value, Message):
            shown[field.name] = value
    return shown
