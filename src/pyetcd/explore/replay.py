"""Reads the events that a cluster still keeps, with a watch that starts in the past.

Such a watch is costly for Go etcd: for every 1000 revisions that it sends, it loads all later ones into
memory, and blocks writes meanwhile. So `stretch` chooses the latest part of a long history, unless the caller
asks for all of it.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Generator, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal

from pyetcd.client.admin_results import Status
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import Compacted, PermissionDenied, Unavailable
from pyetcd.client.results import Event
from pyetcd.explore.cursor import Cursor
from pyetcd.net.dialing import Deadline
from pyetcd.proto.retries import TOO_LATE, UNAVAILABLE

REVISIONS_MAX = 50_000
BYTES_MAX = 64_000_000
EVENT_BYTES = 300  # of memory, besides the key and the value
SILENCE_SECONDS = 0.25  # a watch that is silent this long gets a progress request
REPLY_SECONDS = 0.02


@dataclass(frozen=True, slots=True)
class Stretch:
    """The revisions after `after`, up to `last`. The cluster can be read as far back as `oldest`."""

    oldest: int
    after: int
    last: int

    @property
    def revisions(self) -> int:
        return self.last - self.after

    @property
    def is_whole(self) -> bool:
        return self.after == self.oldest


def status_of(client: Client) -> Status | None:
    """Return a member's status, or None if it tells only root, as some releases of etcd do."""
    try:
        return client.maintenance.status()
    except PermissionDenied:
        return None


def oldest_revision(client: Client, key: bytes, last: int) -> int:
    """Return the oldest revision up to `last` that is not compacted. The user must be able to read `key`."""

    def is_kept(revision: int) -> bool:
        try:
            client.range(key, revision=revision, count_only=True)
        except Compacted:
            return False
        return True

    return bisect_left(range(last), True, lo=1, key=is_kept)


def stretch(client: Client, cursor: Cursor, *, whole: bool) -> Stretch:
    """Choose the revisions to replay, up to that of the cursor."""
    last = cursor.revision
    oldest = oldest_revision(client, cursor.spans[0].key, last)
    if whole:
        return Stretch(oldest, oldest, last)
    status = status_of(client)
    weight = (status.db_size_in_use if status else 0) + EVENT_BYTES * cursor.total
    affordable = min(REVISIONS_MAX, (last - oldest) * BYTES_MAX // (weight or 1) + 1)
    return Stretch(oldest, max(oldest, last - affordable), last)


def over_kept_history[Step, T](
    client: Client, cursor: Cursor, read: Callable[[Stretch], Generator[Step, None, T]], *, whole: bool
) -> Generator[Step, None, T]:
    """Run `read` on a stretch, and start again with what is left whenever a compaction overtakes it."""
    while True:
        with suppress(Compacted):
            return (yield from read(stretch(client, cursor, whole=whole)))


def replay(
    client: Client,
    cursor: Cursor,
    chosen: Stretch,
    *,
    previous: bool = False,
    only: Literal["put", "delete"] | None = None,
) -> Iterator[tuple[int, list[Event]]]:
    """Yield the events of one readable range after the other, with the number of revisions that are done."""
    for index, (key, end) in enumerate(cursor.spans if chosen.revisions else []):
        batches = events_between(client, key, end, chosen.after + 1, chosen.last, previous, only)
        for reached, events in batches:
            yield (index * chosen.revisions + reached - chosen.after) // len(cursor.spans), events


def events_between(
    client: Client,
    key: bytes,
    end: bytes | None,
    first: int,
    last: int,
    previous: bool = False,
    only: Literal["put", "delete"] | None = None,
) -> Iterator[tuple[int, list[Event]]]:
    """Yield the revision reached and the next events, which may be none. Raises Compacted."""
    with client.watch(key, end=end, start_revision=first, previous=previous, only=only) as watch:
        deadline = Deadline(client.config.timeout)
        while watch.revision < last:
            if not (events := watch.batch(SILENCE_SECONDS)):
                if deadline.passed():
                    if not (watch.connected and _reaches_a_member(client)):
                        raise Unavailable(TOO_LATE, UNAVAILABLE)
                    deadline = Deadline(client.config.timeout)  # a large revision arrives all at once
                watch.request_progress()
                events = watch.batch(REPLY_SECONDS)
            patience = deadline.left()  # the caller's time does not count
            yield min(watch.revision, last), [event for event in events if event.revision <= last]
            deadline = Deadline(client.config.timeout if events else patience)


def _reaches_a_member(client: Client) -> bool:
    """Return False for a proxy, which lists itself without an ID, and may never report a watch's progress."""
    return all(member.id for member in client.cluster.members(serializable=True))
