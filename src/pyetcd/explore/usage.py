"""Adds up bytes, keys, changes and history by prefix, and sets them against the database's file.

Keys arrive in order, so a prefix is complete once a key lacks it. Only the largest complete prefixes are
kept, which gives exact results in constant memory.

A version counts with its whole record in the file. For a small value, most of that is neither key nor value.

History arrives in the order of revisions, so it is read first. Each event adds the version that it replaced.
If only the latest part of a long history is read, the sums are scaled up to all revisions.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Generator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from heapq import nlargest
from itertools import groupby, islice
from typing import Literal

from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import Compacted, PermissionDenied
from pyetcd.client.results import Event, KeyValue
from pyetcd.explore import fetching, metrics
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.keys import Entry
from pyetcd.explore.replay import Stretch, over_kept_history, replay, status_of
from pyetcd.explore.work import Progress, Refused, Work
from pyetcd.proto.tombstones import tombstone_bytes

TALLIED_MAX = 50_000  # prefixes, and keys, whose history is remembered; then the smaller half is forgotten
LATER_REVISIONS_MAX = 1000  # behind tombstones; a Go member loads them all for a watch of those
METRICS_SECONDS = 2.0
_ENTRY_BYTES = 16 + 17  # a record's header in its page, and the revision by which it is stored
_LEASE_BYTES = 16 + 8 + 13  # the header, the ID by which it is stored, and a message with the ID and the TTL


@dataclass(frozen=True, slots=True)
class Usage:
    """`size` is the bytes of the current keys' records. `changes` counts their puts since creation.

    `history` is the bytes of the replaced and deleted ones, which a compaction would free.
    """

    prefix: bytes
    keys: int = 0
    size: int = 0
    changes: int = 0
    history: int = 0

    @property
    def taken(self) -> int:
        return self.size + self.history

    def plus(self, kvs: list[KeyValue]) -> Usage:
        size, changes = sum(map(_record_bytes, kvs)), sum(kv.version for kv in kvs)
        return Usage(
            self.prefix, self.keys + len(kvs), self.size + size, self.changes + changes, self.history
        )


@dataclass(frozen=True, slots=True)
class Database:
    """One member's file, in bytes. `quota` is None if the member does not tell it.

    `free` is the pages that a defragmentation would return. `tombstones` are those that the latest
    compaction has kept under the prefix, as `kept_tombstones` counts them. `other` is the rest of what is in
    use: other keys, users, and the headers and unfilled ends of pages.
    """

    size: int
    quota: int | None
    free: int
    other: int
    tombstones: int = 0
    leases: int = 0
    member: str = ""


@dataclass(frozen=True, slots=True)
class KeyHistory:
    key: bytes
    history: int


@dataclass(frozen=True, slots=True)
class Space:
    """The lists are in descending order. A key counts for only one of the `prefixes`: its longest.

    The last four fields are set only if history was read. The figures for history are estimates unless
    `replayed.is_whole`. `database` is None if the user may not ask for it. `latest_tombstones` is the
    bytes of those that a compaction at `revision` would keep, or has kept.
    """

    total: Usage
    prefixes: list[Usage]
    most_changed: list[Entry]
    largest: list[Entry]
    revision: int
    restricted: bool
    most_history: list[KeyHistory] = field(default_factory=list)
    replayed: Stretch | None = None
    database: Database | None = None
    latest_tombstones: int = 0


def space(
    client: Client,
    prefix: bytes = b"",
    *,
    separator: bytes = b"/",
    depth: int = 1,
    most: int = 50,
    history: Literal["none", "latest", "all"] = "none",
) -> Work[Space]:
    """Group the keys by their next `depth` parts after `prefix`. Each step has the totals so far.

    `history` says how much of it to read. `latest` bounds the cost, and reads all of a short history.
    """
    if not separator or depth < 1 or most < 1:
        raise Refused("the separator must not be empty, and the depth and the limit must be at least 1")
    if history not in ("none", "latest", "all"):
        raise Refused(f"history must be none, latest or all, not {history!r}")

    def group_of(key: bytes) -> bytes:
        end = len(prefix)
        for _ in range(depth):
            at = key.find(separator, end + 1)  # a leading separator ends no part
            if at < 0:
                break
            end = at + len(separator)
        return key[:end]

    def ranked(rows: list[Usage]) -> list[Usage]:
        return nlargest(most, rows, key=lambda row: row.taken)

    cursor, past = Cursor(client, prefix), _History(group_of)
    found = Space(Usage(prefix), [], [], [], cursor.revision, cursor.restricted)
    if history != "none":
        read = partial(_read_history, client, cursor, group_of, found)
        past = yield from over_kept_history(client, cursor, read, whole=history == "all")
        keys = [KeyHistory(*each) for each in past.keys.most_common(most)]
        found = replace(
            found, most_history=keys, replayed=past.replayed, latest_tombstones=past.latest_tombstones
        )
    file = None if history == "none" else database_of(client)
    if file:
        file = replace(file, tombstones=past.kept_tombstones, other=file.other - past.kept_tombstones)
    revisions = past.replayed.revisions if past.replayed else 0

    total = Usage(prefix, history=past.total)
    nested: list[Usage] = []  # incomplete; each is a prefix of the next
    complete: list[Usage] = []
    unmet = dict(past.groups.most_common())  # no current key has had these prefixes so far
    changed, largest = _Top(most, lambda kv: kv.version), _Top(most, lambda kv: len(kv.value))
    for page in cursor.pages():
        for group, kvs in groupby(page, lambda kv: group_of(kv.key)):
            while nested and not group.startswith(nested[-1].prefix):
                complete.append(nested.pop())
            if not nested or nested[-1].prefix != group:
                nested.append(Usage(group, history=unmet.pop(group, 0)))
            nested[-1] = nested[-1].plus(list(kvs))
        total, complete = total.plus(page), ranked(complete)
        gone = [Usage(group, history=size) for group, size in islice(unmet.items(), most)]
        found = replace(
            found,
            total=total,
            prefixes=ranked(complete + nested + gone),
            most_changed=changed.add(page),
            largest=largest.add(page),
            database=file and replace(file, other=max(0, file.other - total.taken)),
        )
        yield Progress(revisions + cursor.done, revisions + cursor.total, found)


def _record_bytes(kv: KeyValue) -> int:
    """Return the size of a version in the file, where it is a protobuf message without its empty fields."""
    numbers = len(kv.key), len(kv.value), kv.create_revision, kv.mod_revision, kv.version, kv.lease % 2**64
    tags_and_varints = sum(1 + (number.bit_length() + 6) // 7 for number in numbers if number)
    return _ENTRY_BYTES + tags_and_varints + len(kv.key) + len(kv.value)


def kept_tombstones(client: Client, cursor: Cursor, kept: Stretch) -> int:
    """Return the bytes of the tombstones that the latest compaction has kept.

    Return 0 if a long history follows them that the caller does not read. Old releases of etcd tell none.
    """
    oldest = kept.oldest
    if oldest > 1 and (kept.is_whole or kept.last - oldest <= LATER_REVISIONS_MAX):
        with suppress(Compacted):  # they are gone then
            batches = replay(client, cursor, Stretch(oldest, oldest - 1, oldest), only="delete")
            return sum(tombstone_bytes(event.key) for _, events in batches for event in events)
    return 0


def database_of(client: Client) -> Database | None:
    """Describe the file of the member that answers, before any key is added up."""
    status = status_of(client)
    if status is None:
        return None
    quota = status.db_size_quota or metrics.quota(
        fetching.counters(client.endpoints[0], client.config.tls, METRICS_SECONDS)
    )
    leases = 0
    with suppress(PermissionDenied):
        leases = _LEASE_BYTES * len(client.leases.ids())
    names = {member.id: member.name for member in client.cluster.members(serializable=True)}
    in_use = status.db_size_in_use
    return Database(
        size=status.db_size,
        quota=quota if quota > 0 else None,
        free=status.db_size - in_use,
        other=in_use - leases,
        leases=leases,
        member=names.get(status.member_id, ""),
    )


class _History:
    """The bytes of replaced and deleted versions: in all, by group and by key."""

    def __init__(self, group_of: Callable[[bytes], bytes], replayed: Stretch | None = None) -> None:
        self._group_of = group_of
        self.replayed = replayed
        self.total = 0
        self.kept_tombstones = 0
        self.latest_tombstones = 0
        self.groups: Counter[bytes] = Counter()
        self.keys: Counter[bytes] = Counter()

    def add(self, events: list[Event]) -> None:
        for event in events:
            if old := event.previous:
                size = _record_bytes(old) + (tombstone_bytes(old.key) if event.type == "delete" else 0)
                self.total += size
                self.groups[self._group_of(old.key)] += size
                self.keys[old.key] += size
        self.groups, self.keys = (
            Counter(dict(tally.most_common(TALLIED_MAX // 2))) if len(tally) > TALLIED_MAX else tally
            for tally in (self.groups, self.keys)
        )

    def scale(self, factor: float) -> None:
        self.total = int(self.total * factor)
        for tally in self.groups, self.keys:
            for name in tally:
                tally[name] = int(tally[name] * factor)


def _read_history(
    client: Client, cursor: Cursor, group_of: Callable[[bytes], bytes], nothing: Space, chosen: Stretch
) -> Generator[Progress[Space], None, _History]:
    past = _History(group_of, chosen)
    for done, events in replay(client, cursor, chosen, previous=True):
        past.add(events)
        latest = (event for event in events if event.revision == chosen.last and event.type == "delete")
        past.latest_tombstones += sum(tombstone_bytes(event.key) for event in latest)
        yield Progress(done, chosen.revisions + cursor.total, nothing)
    past.kept_tombstones = kept_tombstones(client, cursor, chosen)
    if not chosen.revisions:
        past.latest_tombstones = past.kept_tombstones
    if past.total and not chosen.is_whole:
        factor = (chosen.last - chosen.oldest) / chosen.revisions
        if status := status_of(client):
            factor = min(factor, status.db_size_in_use / past.total)
        past.scale(factor)
    return past


class _Top:
    """Keeps the keys with the highest scores, without their values."""

    def __init__(self, most: int, score: Callable[[KeyValue], int]) -> None:
        self._most = most
        self._score = score
        self._kept: list[tuple[int, Entry]] = []

    def add(self, page: list[KeyValue]) -> list[Entry]:
        """Return the best keys so far."""
        least = self._kept[-1][0] if len(self._kept) == self._most else -1
        better = [(score, Entry.of(kv)) for kv in page if (score := self._score(kv)) > least]
        self._kept = nlargest(self._most, self._kept + better, key=lambda pair: pair[0])
        return [entry for _, entry in self._kept]
