"""Finds what happened under a prefix in the history that the cluster keeps: moments, and deleted keys.

A moment is one revision, so that undoing it takes nothing else along. Only a series is joined: one author's
small deletions in one folder, as from a loop, even if other folders were written meanwhile.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import cache, partial
from heapq import nlargest
from itertools import groupby

from pyetcd.client import txn
from pyetcd.client.blocking.client import Client
from pyetcd.client.results import Event
from pyetcd.explore.changes import READS_MAX
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.keys import containing
from pyetcd.explore.replay import Stretch, over_kept_history, replay
from pyetcd.explore.values import common_start
from pyetcd.explore.work import Progress, Work

GAP_REVISIONS = 20  # a series ends after so many revisions elsewhere
LATEST_MAX, DELETIONS_MAX = 100, 5
FOLDER_SHARE = 20  # of the latest moments; a busy folder gets more only if the others leave room
LARGE_DELETION_KEYS = 10
DELETED_KEYS_MAX = 500

type Deleter = Callable[[int, bytes], str | None]
"""Names the author who deleted a key in a revision, or returns None if that is unknown."""


@dataclass(frozen=True, slots=True)
class Moment:
    """The changes of some `revisions`. `keys` is how all their keys start.

    A series `may_be_shared` if authentication is on and nothing tells its users. It is then only among the
    large deletions, and each of its revisions is a moment too.
    """

    revisions: tuple[int, ...]
    keys: bytes
    is_one_key: bool
    created: int
    changed: int
    deleted: int
    first_key: bytes = field(default=b"", compare=False)  # one that revision `first` has changed
    may_be_shared: bool = False

    @property
    def first(self) -> int:
        return self.revisions[0]

    @property
    def last(self) -> int:
        return self.revisions[-1]

    @property
    def is_small_deletion(self) -> bool:
        return not (self.created or self.changed) and self.deleted < LARGE_DELETION_KEYS

    def folder(self, separator: bytes) -> bytes:
        return self.keys[: self.keys.rfind(separator) + 1]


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


def moments(
    client: Client,
    prefix: bytes,
    *,
    separator: bytes = b"/",
    whole: bool = False,
    deleter: Deleter | None = None,
) -> Work[Moments]:
    """Read the latest part of the history, or the `whole`. Each step has the moments so far."""
    cursor, has_users = Cursor(client, prefix), cache(client.auth.enabled)

    def author_of(deletion: Moment) -> str | None:
        author = deleter(deletion.first, deletion.first_key) if deleter else None
        return "" if author is None and not has_users() else author

    read = partial(_moments, client, cursor, separator, author_of)
    yield from over_kept_history(client, cursor, read, whole=whole)


def _moments(
    client: Client,
    cursor: Cursor,
    separator: bytes,
    author_of: Callable[[Moment], str | None],
    chosen: Stretch,
) -> Work[Moments]:
    found = Moments([], [], chosen)
    yield Progress(0, chosen.revisions, found)
    running: dict[bytes, list[Moment]] = {}  # each folder's latest small deletions
    for done, events in replay(client, cursor, chosen):
        ended: list[Moment] = []
        for _, together in groupby(events, lambda event: event.revision):
            moment = _moment(list(together))
            folder = moment.folder(separator)
            run = running.get(folder)
            if run and not (moment.is_small_deletion and 0 < moment.first - run[-1].last <= GAP_REVISIONS):
                ended += _in_series(running.pop(folder), author_of)
            (running.setdefault(folder, []) if moment.is_small_deletion else ended).append(moment)
        reached = events[-1].revision if events else 0
        for folder in [folder for folder, run in running.items() if run[-1].last + GAP_REVISIONS < reached]:
            ended += _in_series(running.pop(folder), author_of)
        found = _with(found, ended, separator)
        yield Progress(done, chosen.revisions, found)
    rest = [moment for run in running.values() for moment in _in_series(run, author_of)]
    yield Progress(chosen.revisions, chosen.revisions, _with(found, rest, separator))


def _in_series(run: list[Moment], author_of: Callable[[Moment], str | None]) -> list[Moment]:
    """Join the deletions of each author who has made a large one with them."""
    if sum(each.deleted for each in run) < LARGE_DELETION_KEYS:
        return run  # asking for authors takes time
    by_author = defaultdict(list)
    for each in run:
        by_author[author_of(each)].append(each)
    found = []
    for author, own in by_author.items():
        revisions, keys = tuple(each.first for each in own), common_start([each.keys for each in own])
        series = Moment(revisions, keys, False, 0, 0, sum(each.deleted for each in own), own[0].first_key)
        if series.is_small_deletion:
            found += own
        else:
            found += [*own, replace(series, may_be_shared=True)] if author is None else [series]
    return found


def deleted_keys(client: Client, prefix: bytes, *, whole: bool = False, text: str = "") -> Work[Deleted]:
    """Read the latest part of the history, or the `whole`. Only the last step has keys.

    With `text`, find only the keys whose names contain it, as `search` does.
    """
    cursor = Cursor(client, prefix)
    read = partial(_deleted_keys, client, cursor, containing(text))
    yield from over_kept_history(client, cursor, read, whole=whole)


def _deleted_keys(
    client: Client, cursor: Cursor, is_wanted: Callable[[bytes], bool], chosen: Stretch
) -> Work[Deleted]:
    nothing = Deleted([], False, chosen)
    revisions: dict[bytes, int] = {}
    for done, events in replay(client, cursor, chosen, only="delete"):
        revisions |= {event.key: event.revision for event in events if is_wanted(event.key)}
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
    counts, keys = Counter(map(change_of, events)), common_start([event.key for event in events])
    created, changed, deleted = counts["create"], counts["put"], counts["delete"]
    return Moment((events[0].revision,), keys, len(events) == 1, created, changed, deleted, events[-1].key)


def _with(found: Moments, more: list[Moment], separator: bytes) -> Moments:
    latest = found.latest + [each for each in more if not each.may_be_shared]
    newer: Counter[bytes] = Counter()

    def shares_used(moment: Moment) -> int:
        newer[folder := moment.folder(separator)] += 1
        return (newer[folder] - 1) // FOLDER_SHARE

    fair = sorted(sorted(latest, key=lambda each: -each.last), key=shares_used)[:LATEST_MAX]
    large = found.large_deletions + [each for each in more if each.deleted >= LARGE_DELETION_KEYS]
    return Moments(
        sorted(fair, key=lambda each: -each.last),
        nlargest(DELETIONS_MAX, large, key=lambda each: (each.deleted, each.last)),
        found.replayed,
    )
