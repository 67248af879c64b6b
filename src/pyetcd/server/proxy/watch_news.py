"""Encodes an upstream watch response for the watchers that share it.

The watchers of a broadcast differ in their options (previous values, puts, deletions) and their positions.
Most are alike, so the events are encoded once for each combination.
"""

from __future__ import annotations

from typing import Final

from pyetcd.proto.kv_pb2 import Event
from pyetcd.proto.rpc_pb2 import WatchCreateRequest, WatchResponse
from pyetcd.proto.splice import field_bytes, field_varint, varint

NO_PUTS: Final = 1
NO_DELETES: Final = 2
NO_WATCH_ID: Final = -1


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
        "_events",
        "_forms",
        "canceled",
        "compact_revision",
        "created",
        "events",
        "header",
        "last_revision",
        "reason",
        "revision",
    )

    def __init__(self, response: WatchResponse, hidden: int) -> None:
        """`hidden` is the length of the namespace prefix, which is removed from every key."""
        self.header = field_bytes(1, response.header.SerializeToString())
        self.revision = response.header.revision
        self.created = response.created
        self.canceled = response.canceled
        self.compact_revision = response.compact_revision
        self.reason = response.cancel_reason
        self.events: list[Event] = list(response.events)
        if hidden:
            for event in self.events:
                event.kv.key = event.kv.key[hidden:]
                if event.HasField("prev_kv"):
                    event.prev_kv.key = event.kv.key
        self.last_revision = self.events[-1].kv.mod_revision if self.events else 0
        self._forms: dict[tuple[bool, int, int], bytes] = {}

    @property
    def is_progress(self) -> bool:
        """Whether this is a progress notification."""
        return (
            not (self.events or self.created or self.canceled or self.compact_revision) and self.revision > 0
        )

    def form(self, previous: bool, filters: int, first_revision: int) -> bytes:
        """Return the encoded events from `first_revision` on that pass the filters. It may be empty."""
        oldest = self.events[0].kv.mod_revision
        key = (previous, filters, max(first_revision, oldest))
        known = self._forms.get(key)
        if known is None:
            known = self._forms[key] = b"".join(
                field_bytes(11, _encoded(event, previous))
                for event in self.events
                if event.kv.mod_revision >= first_revision and not _is_filtered(event, filters)
            )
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


def header_at(revision: int) -> bytes:
    """Encode a header that contains only a revision."""
    inner = field_varint(3, revision)
    return b"\x0a" + varint(len(inner)) + inner


def _is_filtered(event: Event, filters: int) -> bool:
    return bool(filters & (NO_DELETES if event.type == Event.DELETE else NO_PUTS))


def _encoded(event: Event, previous: bool) -> bytes:
    if previous or not event.HasField("prev_kv"):
        return event.SerializeToString()
    return Event(type=event.type, kv=event.kv).SerializeToString()
