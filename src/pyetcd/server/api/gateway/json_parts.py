"""Converts a response to JSON part by part, so that neither is ever in memory as a whole.

The fields must come in the order of their declaration. A part ends between two fields at any depth, or behind
the length of a nested message.
"""

from __future__ import annotations

from dataclasses import dataclass

from pyetcd.proto.splice import BYTES, read_varint
from pyetcd.server.api.gateway.encode import json_of
from pyetcd.server.api.gateway.fields import Field, Table
from pyetcd.store.mvcc.answer import finish


@dataclass(slots=True)
class _Open:
    """A message whose end, an offset in the response, has not come yet."""

    table: Table
    end: int
    last: Field | None = None

    def before(self, field: Field) -> bytes:
        """Return the text between the last value and the next, which belongs to `field`."""
        last, self.last = self.last, field
        if last is field:
            return b","
        closing = b"" if last is None else b"]," if last.is_repeated else b","
        return closing + field.head + (b"[" if field.is_repeated else b"")

    def closing(self) -> bytes:
        return b"]}" if self.last is not None and self.last.is_repeated else b"}"


class JsonParts:
    """The JSON of one response. Its text is that of all calls of `add`, and then of `end`."""

    def __init__(self, table: Table) -> None:
        self._open = [_Open(table, -1)]
        self._offset = 0  # of the next part

    def add(self, part: bytes) -> list[bytes]:
        text = [] if self._offset else [b"{"]
        at = 0
        while at < len(part):
            opened = self._open[-1]
            tag, value, end = _field_at(part, at)
            field = opened.table.by_number[tag >> 3]
            if end > len(part):
                assert field.message is not None, "a part ends only within a message"
                text += (opened.before(field), b"{")
                self._open.append(_Open(field.message, self._offset + end))
                at = value
                continue
            while end < len(part) and self._offset + end != opened.end:
                next_tag, _, next_end = _field_at(part, end)
                if next_tag != tag or next_end > len(part):
                    break
                end = next_end
            if values := _values(opened.table, field, part[at:end]):
                text += (opened.before(field), values)
            at = end
            while self._offset + at == self._open[-1].end:
                text.append(self._open.pop().closing())
        self._offset += len(part)
        return text

    def end(self) -> bytes:
        (outermost,) = self._open
        return outermost.closing()


def _field_at(part: bytes, at: int) -> tuple[int, int, int]:
    """Return a field's tag, and where its content begins and ends."""
    tag, at = read_varint(part, at)
    number, at = read_varint(part, at)
    return tag, at, at + number if tag & 7 == BYTES else at


def _values(table: Table, field: Field, run: bytes) -> bytes:
    """Return the JSON of consecutive values of one field, without its name and the brackets of a list."""
    text = b"".join(finish(json_of(table, run)))
    around = 2 if field.is_repeated else 1
    return text[len(field.head) + around : -around]
