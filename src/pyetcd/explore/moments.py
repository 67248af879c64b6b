"""Finds what happened under a prefix in the history that the cluster keeps: moments, and deleted keys.

etcd records no times, so a moment is a run of revisions. A loop that deletes keys one by one is one moment,
even if other folders were written meanwhile.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from functools import partial
from heapq import nlargest
from itertools import groupby

from pyetcd.client import txn
from pyetcd.client.blocking.client import Client
from pyetcd.client.results import Event
from pyetcd.explore.changes import READS_MAX
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.replay import Stretch, over_kept_history, replay
from pyetcd.explore.work import Progress, Work

GAP_REVISIONS = 20  # a run ends after so many revisions elsewhere
LATEST_MAX, DELETIONS_MAX = 100, 5
LARGE_DELETION_KEYS = 10
DELETED_KEYS_MAX = 500


@dataclass(frozen=True, slots=True)
class Moment:
    """Changes of one kind in the revisions `first` to `last`. `keys` is how all their keys start."""

    first: int
    last: int
    keys: bytes
    is_one_key: bool
    created: int
    changed: int
    deleted: int
    first_key: bytes = field(default=b"", compare=False)  # one that revision `first` has changed

    @property
    def kinds(self) -> tuple[bool, ...]:
        return self.created > 0, self.changed > 0, self.deleted > 0

    def plus(self, later: Moment) -> Moment:
        return Moment(
            self.first,
            later.last,
            _common_start([self.keys, later.keys]),
            self.is_one_key and later.is_one_key and self.keys == later.keys,
            self.created + later.created,
            self.changed + later.changed,
            self.deleted + later.deleted,
            self.first_key,
        )


@dataclass(frozen=True, slots=True)
class Moments:
    """The `latest` moments, newest first, and the `large_deletions` of all that was read, largest first."""

    latest: list[Moment]
    large_deletions: list[Moment]
    replayed: Stretch


@dataclass(frozen=True, slots=True)
class Deletion:
    key: bytes
    revision: int


@dataclass(frozen=True, slots=True)
class Deleted:
    """Keys that do not exist now, newest first. `more` says that earlier ones were left out."""

    keys: list[Deletion]
    more: bool
    replayed: Stretch


def moments(client: Client, prefix: bytes, *, separator: bytes = b"/", whole: bool = False) -> Work[Moments]:
    """Read the latest part of the history, or the `whole`. Each step has the moments so far."""
    cursor = Cursor(client, prefix)
    yield from over_kept_history(client, cursor, partial(_moments, client, cursor, separator), whole=whole)


def _moments(client: Client, cursor: Cursor, separator: bytes, chosen: Stretch) -> Work[Moments]:
    found = Moments([], [], chosen)
    yield Progress(0, found.replayed.revisions, found)
    running: dict[bytes, Moment] = {}  # by folder
    for done, events in replay(client, cursor, found.replayed):
        ended = []
        for _, together in groupby(events, lambda event: event.revision):
            moment = _moment(list(together))
            folder = moment.keys[: moment.keys.rfind(separator) + 1]
            if before := running.get(folder):
                if before.kinds == moment.kinds and 0 < moment.first - before.last <= GAP_REVISIONS:
                    moment = before.plus(moment)
                else:
                    ended.append(before)
            running[folder] = moment
        reached = events[-1].revision if events else 0
        over = [folder for folder, run in running.items() if run.last + GAP_REVISIONS < reached]
        found = _with(found, ended + [running.pop(name) for name in over])
        yield Progress(done, found.replayed.revisions, _with(found, list(running.values())))


def deleted_keys(client: Client, prefix: bytes, *, whole: bool = False) -> Work[Deleted]:
    """Read the latest part of the history, or the `whole`. Only the last step has keys."""
    cursor = Cursor(client, prefix)
    yield from over_kept_history(client, cursor, partial(_deleted_keys, client, cursor), whole=whole)


def _deleted_keys(client: Client, cursor: Cursor, chosen: Stretch) -> Work[Deleted]:
    nothing = Deleted([], False, chosen)
    revisions: dict[bytes, int] = {}
    for done, events in replay(client, cursor, chosen, only="delete"):
        revisions |= {event.key: event.revision for event in events}
        yield Progress(done, chosen.revisions, nothing)
    latest = sorted(revisions, key=revisions.__getitem__, reverse=True)
    gone: list[Deletion] = []
    for at in range(0, len(latest), READS_MAX):
        reads = {key: txn.get(key, count_only=True) for key in latest[at : at + READS_MAX]}
        result = client.txn(txn.when().then(*reads.values()))
        gone += [Deletion(key, revisions[key]) for key, read in reads.items() if not result[read].total]
        if len(gone) > DELETED_KEYS_MAX:
            break
        yield Progress(chosen.revisions, chosen.revisions, nothing)
    found = Deleted(gone[:DELETED_KEYS_MAX], len(gone) > DELETED_KEYS_MAX, chosen)
    yield Progress(chosen.revisions, chosen.revisions, found)


def change_of(event: Event) -> str:
    """Return `create`, `put` or `delete`."""
    return "create" if event.kv.version == 1 else event.type


def _moment(events: list[Event]) -> Moment:
    counts, revision = Counter(map(change_of, events)), events[0].revision
    keys = _common_start([event.key for event in events])
    created, changed, deleted = counts["create"], counts["put"], counts["delete"]
    return Moment(revision, revision, keys, len(events) == 1, created, changed, deleted, events[-1].key)


def _common_start(keys: list[bytes]) -> bytes:
    first, last = min(keys), max(keys)
    return first[: next((at for at, byte in enumerate(first) if byte != last[at]), len(first))]


def _with(found: Moments, more: list[Moment]) -> Moments:
    large = found.large_deletions + [each for each in more if each.deleted >= LARGE_DELETION_KEYS]
    return Moments(
        nlargest(LATEST_MAX, found.latest + more, key=lambda each: each.last),
        nlargest(DELETIONS_MAX, large, key=lambda each: (each.deleted, each.last)),
        found.replayed,
    )
