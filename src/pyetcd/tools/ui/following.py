"""The actions that follow keys as they change, for the views Changes and Keys. They never end."""

from __future__ import annotations

import time
from collections import deque
from contextlib import ExitStack
from typing import Final

from pyetcd import explore
from pyetcd.client.errors import Compacted
from pyetcd.client.results import Event
from pyetcd.explore.moments import change_of
from pyetcd.explore.replay import REVISIONS_MAX
from pyetcd.tools.ui.context import Context
from pyetcd.tools.ui.messages import Steps
from pyetcd.tools.ui.values import difference

STEP_SECONDS: Final = 0.25  # a watch yields this often, so that it can be stopped
EVENTS_MAX: Final = 500  # the page keeps no more
VALUE_BYTES_MAX: Final = 32_000_000  # nor more of their values, which its filter searches
COMPARING_SECONDS: Final = 0.5  # in each step; the newest events come first, and the rest get no fields


def changes(context: Context, *, prefix: bytes, after: int = 0) -> Steps:
    """Yield the latest events of each step, their `count`, and whether a member serves the watches.

    To go on later, pass the revision that a step has `reached` as `after`. Raises Compacted.
    """
    client = context.client
    spans = explore.readable(client, prefix)
    now = client.range(spans[0].key, count_only=True).revision if spans else 0
    reached = after or now
    if now - reached > REVISIONS_MAX:
        raise Compacted("reading so much history could delay a Go member's writes")
    with ExitStack() as stack:
        watches = [
            stack.enter_context(client.watch(key, end=end or None, start_revision=reached + 1, previous=True))
            for key, end in spans
        ]
        yield {"events": [], "count": 0, "connected": True, "reached": reached}
        while True:
            count, latest = 0, list[Event]()
            for watch in watches:
                events, until = (
                    deque[Event](maxlen=EVENTS_MAX),
                    time.monotonic() + STEP_SECONDS / len(watches),
                )
                while (left := until - time.monotonic()) > 0:
                    events += (batch := watch.batch(left))
                    count += len(batch)
                latest += events
            latest.sort(key=lambda event: event.revision)
            connected = all(watch.connected for watch in watches)
            reached = max([reached, *(watch.revision for watch in watches)])
            described = _described(latest[-EVENTS_MAX:])
            yield {"events": described, "count": count, "connected": connected, "reached": reached}


def _described(events: list[Event]) -> list[object]:
    until = time.monotonic() + COMPARING_SECONDS
    rows: list[object] = []
    room = VALUE_BYTES_MAX
    for event in reversed(events):
        old = event.previous.value if event.previous else None
        new = None if event.type == "delete" else event.value
        about = {"change": change_of(event), "key": event.key, "revision": event.revision}
        values = b"\n".join(value for value in (old, new) if value)
        if (room := room - len(values)) < 0 and rows:
            break
        about |= {"values": values.decode(errors="ignore")}
        rows.append(about | difference(old, new, by_fields=time.monotonic() < until))
    return rows[::-1]


def change_diff(context: Context, *, key: bytes, revision: int) -> object:
    """Return all that a revision has changed in a key."""
    try:
        old, new = (context.client.get(key, revision=each) for each in (revision - 1, revision))
    except Compacted:
        raise explore.Refused("These versions have been compacted.") from None
    return explore.diff(old.value if old else None, new.value if new else None, whole=True)


def follow(context: Context, *, key: bytes) -> Steps:
    """Yield the key's latest change in each step, or None, and whether a member serves the watch."""
    with context.client.watch(key) as watch:
        yield {"latest": None, "connected": True}
        while True:
            latest, until = None, time.monotonic() + STEP_SECONDS
            while (left := until - time.monotonic()) > 0:
                for event in watch.batch(left)[-1:]:
                    latest = {"change": change_of(event), "revision": event.revision}
            yield {"latest": latest, "connected": watch.connected}
