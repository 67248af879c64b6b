"""Plans the inverse of exactly some revisions, for `etcdctl undo` and the browser.

    plan = finish(plan_undo(client, {12, 15}))
    written = finish(write_revert(client, plan))

A key goes back only if one of these revisions is its latest change. Otherwise the plan leaves it, because
going back would take away later work. The key's present state does not tell that: it may have been created
and deleted again. So all changes since the first revision are read.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from functools import cache, partial
from itertools import batched, groupby

from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import Compacted
from pyetcd.client.results import Event, KeyValue
from pyetcd.explore.changes import Left, RevertPlan, differ
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.replay import Stretch, events_between, over_kept_history, replay
from pyetcd.explore.reverting import RevisionGone
from pyetcd.explore.spans import Span, clipped
from pyetcd.explore.values import key_text
from pyetcd.explore.work import Progress, Refused, Work

REVISIONS_MAX = 1_000_000
STEP_KEYS = 1000
_RANGE = re.compile(r"([0-9]{1,19})(?:-([0-9]{1,19}))?")

type Follow = Callable[[int, bytes, Callable[[int], KeyValue | None]], None]
"""Takes a revision, a key that it has changed, and a function that reads the key at or just before it."""

type ArchivedChanges = Callable[[bytes, range, Follow], None]
"""Reports each change that a range of revisions has made under a prefix, in order."""


def parse_revisions(text: str) -> set[int]:
    """Read revisions and ranges of them, such as `12 15-20`. Raises Refused."""
    revisions: set[int] = set()
    for word in text.split() or [""]:
        match = _RANGE.fullmatch(word)
        first, last = (int(match[1]), int(match[2] or match[1])) if match else (0, 0)
        if not 0 < first <= last:
            raise Refused(f"{word!a} is neither a revision nor a range of them, such as 15-20")
        if len(revisions) + last - first >= REVISIONS_MAX:
            raise Refused(f"one undo takes at most {REVISIONS_MAX} revisions")
        revisions.update(range(first, last + 1))
    return revisions


def revisions_text(revisions: Iterable[int]) -> str:
    """Reverse `parse_revisions`."""
    runs = groupby(enumerate(sorted(revisions)), lambda pair: pair[1] - pair[0])
    numbers = ([revision for _, revision in run] for _, run in runs)
    return " ".join(f"{run[0]}-{run[-1]}" if run[1:] else str(run[0]) for run in numbers)


def plan_undo(
    client: Client, revisions: Collection[int], prefix: bytes = b"", archived: ArchivedChanges | None = None
) -> Work[RevertPlan]:
    """Plan to undo what `revisions` did to the readable keys under a prefix. Only the last step has keys.

    `archived` serves what the cluster has compacted. Raises Refused.
    """
    cursor, chosen = Cursor(client, prefix), frozenset(revisions)
    if not chosen:
        raise Refused("name at least one revision")
    if max(chosen) > cursor.revision:
        raise Refused(f"revision {max(chosen)} is in the future; the cluster is at {cursor.revision}")
    plan = partial(_plan, client, cursor, chosen, prefix, archived)
    yield from over_kept_history(client, cursor, plan, whole=True)


def _plan(
    client: Client,
    cursor: Cursor,
    chosen: frozenset[int],
    prefix: bytes,
    archived: ArchivedChanges | None,
    kept: Stretch,
) -> Work[RevertPlan]:
    first, last, trails = min(chosen), max(chosen), _Trails(chosen, cursor.spans)
    needs_archive = first <= kept.oldest and kept.oldest > 1
    plan = RevertPlan([], [], kept.last, from_archive=needs_archive, restricted=cursor.restricted)
    if needs_archive:
        if archived is None:
            raise RevisionGone(f"the state before revision {first} has been compacted")
        archived(prefix, range(first, kept.oldest + 1), trails.follow)
    start = max(first - 1, kept.oldest)
    own = Stretch(kept.oldest, start, max(start, last))
    expected = abs(_count(client, cursor, own.after) - _count(client, cursor, own.last))

    def progress(revisions: int, planned: int = 0) -> Progress[RevertPlan]:
        """Count each revision once, and each key twice: when it is found, and when it is planned."""
        found = len(trails.by_key)
        return Progress(revisions + found + planned, kept.last - start + 2 * max(expected, found), plan)

    yield progress(0)
    for done, events in replay(client, cursor, own, previous=True):
        for some in batched(events, STEP_KEYS, strict=False):
            trails.add(some)
            yield progress(done)
        yield progress(done)
    if not trails.by_key:
        under = f" under {key_text(prefix)}" * bool(prefix) + " that you may read" * cursor.restricted
        raise Refused(f"revision {revisions_text(chosen)} has changed no key{under}")
    touched = Span(min(trails.by_key), max(trails.by_key) + b"\0")
    for key, end in clipped(cursor.spans, touched) if own.last < kept.last else []:
        for reached, events in events_between(client, key, end, own.last + 1, kept.last):
            trails.add(events)
            yield progress(reached - start)
    lease_info, expected = cache(client.leases.info), len(trails.by_key)
    for planned, (key, trail) in enumerate(sorted(trails.by_key.items())):
        if planned % STEP_KEYS == 0:
            yield progress(kept.last - start, planned)
        if trail.revision in chosen:
            plan.add(key, trail.before, trail.now, lease_info)
        elif differ(trail.before, trail.now):
            plan.left.append(Left(key, trail.revision, trail.now and trail.now.value))
    yield progress(kept.last - start, expected)


def _count(client: Client, cursor: Cursor, revision: int) -> int:
    """Count the readable keys at a revision. Raises Compacted."""
    return sum(
        client.range(key, end=end, revision=revision, count_only=True).total for key, end in cursor.spans
    )


@dataclass(slots=True)
class _Trail:
    """A key `before` its latest unbroken run of chosen changes, and `now` after its latest `revision`."""

    before: KeyValue | None
    now: KeyValue | None
    revision: int


class _Trails:
    """Follows each readable key from the first chosen revision that changes it."""

    def __init__(self, chosen: frozenset[int], readable: list[Span]) -> None:
        self.by_key: dict[bytes, _Trail] = {}
        self._chosen = chosen
        self._readable = readable

    def add(self, events: Iterable[Event]) -> None:
        """Follow a watch's events. Raises Compacted."""
        for event in events:
            self.follow(event.revision, event.key, partial(_state_in, event))

    def follow(self, revision: int, key: bytes, at: Callable[[int], KeyValue | None]) -> None:
        trail = self.by_key.get(key)
        if trail and (revision not in self._chosen or trail.revision in self._chosen):
            trail.now, trail.revision = at(revision), revision
        elif revision in self._chosen and any(span.holds(key) for span in self._readable):
            self.by_key[key] = _Trail(at(revision - 1), at(revision), revision)


def _state_in(event: Event, revision: int) -> KeyValue | None:
    """Return an event's key at its own revision, or at the one before. Raises Compacted."""
    if revision == event.revision:
        return event.kv if event.type == "put" else None
    if event.previous is None and event.kv.version != 1:  # a watch omits it in silence
        raise Compacted(f"revision {revision} has been compacted")
    return event.previous
