"""Encodes and decodes the frequent messages by their field numbers in `proto/rpc.proto`.

Importing protobuf takes longer than importing the whole client. `proto.lite`, which serves the rare messages,
looks up each field in a table, and so takes longer for a call than this module.
"""

from __future__ import annotations

from itertools import repeat

from pyetcd._native import flat_messages
from pyetcd.client.results import DeleteResult, Event, KeyValue, PutResult, RangeResult
from pyetcd.proto.splice import field_bytes, field_varint, fields, read_varint, view

_KVS_TAG = 0x12
_KEY_VALUE_TAGS = bytes([0x0A, 0x2A, 0x10, 0x18, 0x20, 0x30])  # in the order of KeyValue's attributes


def numbered(first: int, *numbers: int) -> bytes:
    """Encode integers as consecutive fields, starting at field `first`."""
    if not any(numbers):
        return b""
    return b"".join([field_varint(field, int(n)) for field, n in enumerate(numbers, first) if n])


def span(key: bytes, end: bytes) -> bytes:
    """Encode the first two fields of a range, delete or watch request."""
    return field_bytes(1, key) + field_bytes(2, end) if end else field_bytes(1, key)


def header_revision(data: bytes, start: int, end: int) -> int:
    for number, _, value, _ in fields(data, start, end):
        if number == 3:
            return value
    return 0


def key_value(data: bytes) -> KeyValue:
    key_start, key_end, created, modified, version, value_start, value_end, lease = view(data)
    values = (data[key_start:key_end], data[value_start:value_end], created, modified, version, lease)
    return tuple.__new__(KeyValue, values)  # skips the generated constructor, which is written in Python


def first_key_value(data: bytes) -> KeyValue | None:
    """Decode only the first key of a RangeResponse."""
    for number, _, start, end in fields(data):
        if number == 2:
            return key_value(data[start:end])
    return None


def range_result(data: bytes) -> RangeResult:
    revision, total, more, rest = 0, 0, False, 0
    items: list[KeyValue] = []
    if data.startswith(b"\x0a"):  # the header
        size, at = read_varint(data, 1)
        revision = header_revision(data, at, at + size)
        rows, rest = flat_messages(data, at + size, _KVS_TAG, _KEY_VALUE_TAGS)
        items = list(map(tuple.__new__, repeat(KeyValue), rows))
    for number, _, at, end in fields(data, rest):
        if number == 2:
            items.append(key_value(data[at:end]))
        elif number == 1:
            revision = header_revision(data, at, end)
        elif number == 3:
            more = bool(at)
        elif number == 4:
            total = at
    return RangeResult(revision, items, total, more)


def put_result(data: bytes) -> PutResult:
    revision, previous = 0, None
    for number, _, at, end in fields(data):
        if number == 1:
            revision = header_revision(data, at, end)
        elif number == 2:
            previous = key_value(data[at:end])
    return PutResult(revision, previous)


def delete_result(data: bytes) -> DeleteResult:
    revision = deleted = 0
    previous = []
    for number, _, at, end in fields(data):
        if number == 1:
            revision = header_revision(data, at, end)
        elif number == 2:
            deleted = at
        elif number == 3:
            previous.append(key_value(data[at:end]))
    return DeleteResult(revision, deleted, previous)


PROGRESS_REQUEST = field_bytes(3, b"")
EVERY_WATCH = (1 << 64) - 1  # the watch ID -1


def watch_request(key: bytes, end: bytes, start_revision: int, omit: int | None, previous: bool) -> bytes:
    """Encode a request for a watch with progress notifications. `omit` is a FilterType."""
    filters = b"" if omit is None else field_bytes(5, bytes([omit]))
    options = numbered(3, start_revision, True) + filters + numbered(6, previous)
    return field_bytes(1, span(key, end) + options)


def with_watch_id(request: bytes, watch_id: int) -> bytes:
    """Add the ID that the watch should have to a `watch_request`."""
    _, _, start, end = next(fields(request))
    return field_bytes(1, request[start:end] + numbered(7, watch_id))


def with_start_revision(request: bytes, revision: int) -> bytes:
    """Override the start of a `watch_request`: of two values for a field, the last one counts."""
    _, _, start, end = next(fields(request))
    return field_bytes(1, request[start:end] + numbered(3, revision))


def watch_cancellation(watch_id: int) -> bytes:
    return field_bytes(2, numbered(1, watch_id))


class WatchResponse:
    """A message of a watch stream. Its events are decoded when they are read."""

    def __init__(self, data: bytes) -> None:
        self.size = len(data)
        self.cluster_id = self.revision = self.watch_id = self.compact_revision = 0
        self.created = self.canceled = False
        self.cancel_reason = ""
        self._data = data
        self._events: list[tuple[int, int]] = []
        for number, _, at, end in fields(data):
            if number == 11:
                self._events.append((at, end))
            elif number == 1:
                header = {field: value for field, _, value, _ in fields(data, at, end)}
                self.cluster_id, self.revision = header.get(1, 0), header.get(3, 0)
            elif number == 2:
                self.watch_id = at & EVERY_WATCH
            elif number == 3:
                self.created = bool(at)
            elif number == 4:
                self.canceled = bool(at)
            elif number == 5:
                self.compact_revision = at
            elif number == 6:
                self.cancel_reason = data[at:end].decode(errors="replace")

    @property
    def events(self) -> list[Event]:
        return [_event(self._data, at, end) for at, end in self._events]

    @property
    def event_count(self) -> int:
        return len(self._events)

    @property
    def is_progress(self) -> bool:
        """Whether it only says that no event up to its revision will follow."""
        return not (self._events or self.created or self.canceled or self.compact_revision)

    @property
    def passed_revision(self) -> int:
        """The revision of the last event, or else the header's."""
        return _event(self._data, *self._events[-1]).revision if self._events else self.revision

    def progress_before(self) -> WatchResponse | None:
        """Return a notice of progress up to the revision before the first event, if there is one."""
        if not self._events:
            return None
        progress = WatchResponse(b"")
        progress.revision = _event(self._data, *self._events[0]).revision - 1
        return progress


def _event(data: bytes, start: int, stop: int) -> Event:
    deleted, current, previous = False, b"", None
    for number, _, at, end in fields(data, start, stop):
        if number == 1:
            deleted = bool(at)
        elif number == 2:
            current = data[at:end]
        elif number == 3:
            previous = key_value(data[at:end])
    return Event("delete" if deleted else "put", key_value(current), previous)
