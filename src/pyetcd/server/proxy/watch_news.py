"""Encodes an upstream watch response for the watchers that share it.

The watchers of a broadcast differ in their options (previous values, puts, deletions) and their positions.
Most are alike, so the events are encoded once for each combination.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyetcd._native import trimmed
from pyetcd.proto.kv_pb2 import Event
from pyetcd.proto.namespace import WATCH, remove_prefix
from pyetcd.proto.rpc_pb2 import ResponseHeader, WatchCreateRequest, WatchResponse
from pyetcd.proto.splice import field_bytes, field_varint

NO_PUTS: Final = 1
NO_DELETES: Final = 2
NO_WATCH_ID: Final = -1
_WITHOUT_PREVIOUS: Final = {WatchResponse.EVENTS_FIELD_NUMBER: {Event.PREV_KV_FIELD_NUMBER: False}}


def filters_of(request: WatchCreateRequest) -> int:
    """Return the request's filters as a mask of NO_PUTS and NO_DELETES."""
    mask = 0
    for each in request.filters:
        if each == WatchCreateRequest.NOPUT:
            mask |= NO_PUTS
        elif each == WatchCreateRequest.NODELETE:
            mask |= NO_DELETES
    return mask


class News:
    """One upstream watch response. `last_revision` is that of its last event, or 0 if it has none."""

    __slots__ = (
        "_forms",
        "_prefix",
        "_response",
        "canceled",
        "compact_revision",
        "created",
        "events",
        "header",
        "last_revision",
        "reason",
        "revision",
    )

    def __init__(self, response: WatchResponse, prefix: bytes) -> None:
        """Watchers get the keys without the `prefix` of the namespace."""
        self.header = encoded_header(response.header)
        self.revision = response.header.revision
        self.created = response.created
        self.canceled = response.canceled
        self.compact_revision = response.compact_revision
        self.reason = response.cancel_reason
        self.events = response.events
        self._response, self._prefix = response, prefix
        self.last_revision = self.events[-1].kv.mod_revision if self.events else 0
        self._forms: dict[tuple[bool, int, int], bytes] = {}

    @property
    def is_progress(self) -> bool:
        """Whether this is a progress notification."""
        return (
            not (self.events or self.created or self.canceled or self.compact_revision) and self.revision > 0
        )

    def changes(self) -> Iterator[tuple[bytes, int]]:
        """Yield each event's key, as watchers see it, and its revision."""
        return ((event.kv.key[len(self._prefix) :], event.kv.mod_revision) for event in self.events)

    def form(self, previous: bool, filters: int, first_revision: int) -> bytes:
        """Return the encoded events from `first_revision` on that pass the filters. It may be empty."""
        oldest = self.events[0].kv.mod_revision
        key = (previous, filters, max(first_revision, oldest))
        known = self._forms.get(key)
        if known is None:
            if filters or first_revision > oldest:
                later = (event for event in self.events if event.kv.mod_revision >= first_revision)
                response = WatchResponse(events=[each for each in later if not _is_filtered(each, filters)])
            else:
                response = _only_events(self._response)
            whole = response.SerializeToString()
            wanted = whole if previous else trimmed(whole, _WITHOUT_PREVIOUS, 0)
            known = self._forms[key] = remove_prefix(self._prefix, WATCH, wanted)
        return known


def message(
    header: bytes,
    watch_id: int,
    *,
    created: bool = False,
    canceled: bool = False,
    compact_revision: int = 0,
    reason: str = "",
    events: bytes = b"",
) -> list[bytes]:
    """Encode a WatchResponse as a list of parts. `header` includes its field tag."""
    said = field_varint(2, watch_id) + field_varint(3, created) + field_varint(4, canceled)
    if compact_revision or reason:
        said += field_varint(5, compact_revision)
        said += field_bytes(6, reason.encode()) if reason else b""
    return [header + said, events] if events else [header + said]


def encoded_header(header: ResponseHeader) -> bytes:
    """Encode a response's header with its field tag."""
    return field_bytes(1, header.SerializeToString())


def _is_filtered(event: Event, filters: int) -> bool:
    return bool(filters & (NO_DELETES if event.type == Event.DELETE else NO_PUTS))


def _only_events(response: WatchResponse) -> WatchResponse:
    """Copy a response's events, without making a Python object of each."""
    copy = WatchResponse()
    copy.CopyFrom(response)
    for field, _ in copy.ListFields():
        if field.name != "events":
            copy.ClearField(field.name)
    return copy
