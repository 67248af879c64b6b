"""Rebuilds the key index from the `key` bucket, at every start and after a snapshot.

The job reads all stored revisions in order and extracts only key, revision and lease, without building a
message. It parses a record fully only if it updates a key, or if the second-to-last byte could belong to a
lease field. A tombstone whose puts were compacted still yields a dead key.

A member opens its database with an `Indexer`, which gets the records while their pages are verified. The job
then reads only those that are left, so the file is read once.

A snapshot from the leader is read while the member runs. All work is therefore sliced, including the sort.

The current revision is the highest of the last stored, the compacted and the scheduled revision. A compaction
may have removed a tombstone that was the last revision.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

from pyetcd.base import logs
from pyetcd.base.containers.key_list import in_order
from pyetcd.base.containers.shards import Shards, part_of
from pyetcd.proto.splice import view
from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.index import KeyIndex
from pyetcd.store.mvcc.origins import is_first
from pyetcd.store.mvcc.past import push
from pyetcd.store.mvcc.record import key_of
from pyetcd.store.mvcc.revision import (
    TOMBSTONE,
    bound_of,
    bucket_key,
    main_of,
    parse_bucket_key,
    parse_bucket_keys,
    revision_of,
)
from pyetcd.store.mvcc.scans import slices
from pyetcd.store.mvcc.seams import Paging, StoreBackend
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend

CHUNK = 1000  # records between two yields: about 2 ms

_log = logs.get("mvcc")


@dataclass(frozen=True, slots=True)
class Restored:
    """The state read from a database. `scheduled` is the revision of an unfinished compaction, or 0."""

    index: KeyIndex
    revision: int
    compact_revision: int
    scheduled: int
    leases: Shards[bytes, int]


class Indexer:
    """Indexes the stored revisions while a database opens, as its `RowReader`."""

    def __init__(self) -> None:
        self.bucket = schema.KEY
        self.index = KeyIndex()
        self.leases: Shards[bytes, int] = Shards()
        self.number = 0  # of the last revision that it has indexed
        self.next_key = bucket_key(revision_of(1))
        self.has_failed = False

    def take(self, rows: list[tuple[bytes, bytes]]) -> None:
        """Index the next rows, or give up.

        An unreadable record must not end the opening: the database may be of a newer version, or about to be
        replaced. Otherwise `restore` reads it again, and raises the error.
        """
        if self.has_failed:
            return
        if rows[0][0] < self.next_key:
            rows = [row for row in rows if row[0] >= self.next_key]
        try:
            self.add(rows)
        except Exception:
            self.has_failed = True

    def add(self, rows: list[tuple[bytes, bytes]]) -> None:
        if rows:
            self.number = _take(rows, self.index, self.leases)
            self.next_key = rows[-1][0] + b"\0"


def take_indexer(backend: Backend) -> Indexer | None:
    """Remove the indexer with which a backend was opened, and return it unless it has failed."""
    reader = backend.reader
    backend.reader = None
    return reader if isinstance(reader, Indexer) and not reader.has_failed else None


def restore(
    backend: StoreBackend, paging: Paging | None = None, begun: Indexer | None = None
) -> Job[Restored]:
    """Read the `key` bucket, or the part that `begun` lacks.

    Pass the database's `paging` if the loop must not wait for the disk.
    """
    indexer = begun or Indexer()
    index, leases = indexer.index, indexer.leases
    has_after = partial(_has_after, paging)
    for rows in slices(backend, schema.KEY, indexer.next_key, None, CHUNK, has_after):
        indexer.add(rows)
        yield
    compacted = _revision_in(backend, schema.FINISHED_COMPACT)
    scheduled = _revision_in(backend, schema.SCHEDULED_COMPACT)
    revision = max(main_of(indexer.number), compacted, scheduled, 1)
    index.top = index.births_and_deaths.floor = index.origins.unleased_at = bound_of(revision)
    index.keys = yield from in_order(map(list, index.live.parts))
    index.dead = yield from in_order(_dead(index))
    if compacted >= 0:
        _log.info(
            "restored last compact revision",
            {
                "meta-bucket-name-key": schema.FINISHED_COMPACT.decode(),
                "restored-compact-revision": compacted,
            },
        )
    _log.info("kvstore restored", {"current-rev": revision})
    return Restored(index, revision, compacted, scheduled if scheduled > compacted else 0, leases)


def _has_after(paging: Paging | None, start: bytes, rows: int) -> bool:
    return paging is None or paging.has_after(schema.KEY, start, rows)


def _dead(index: KeyIndex) -> Iterator[list[bytes]]:
    for live, history in zip(index.live.parts, index.history.parts, strict=True):
        yield [key for key in history if key not in live]


def _revision_in(backend: StoreBackend, key: bytes) -> int:
    stored = backend.get(schema.META, key)
    return -1 if stored is None else main_of(parse_bucket_key(stored))


def _take(rows: list[tuple[bytes, bytes]], index: KeyIndex, leases: Shards[bytes, int]) -> int:
    """Index one chunk of stored revisions, and return the number of the last one."""
    number = 0
    index.records += len(rows)
    for at, number in enumerate(parse_bucket_keys([row[0] for row in rows])):
        record = rows[at][1]
        key = key_of(record)
        part = part_of(key)
        live = index.live.parts[part]
        old = live.get(key)
        if old is not None:
            push(index.history.parts[part], key, old)
        lease = 0
        if number & TOMBSTONE:
            push(index.history.parts[part], key, number)
            if old is not None:
                del live[key]
                index.origins.listed.pop(key)
        else:
            live[key] = number
            index.large.add(number, record)
            # Could the record end in a lease field (tag 0x30 and a varint)? The record may also be empty:
            # `etcdutl snapshot restore --bump-revision` writes one to raise the revision.
            if record and (record[-2] >= 0x80 or record[-2] == 0x30):
                lease = view(record).lease
            if old is not None or lease or not is_first(key, number, record):
                index.origins.learn(key, number, record)
        if lease:
            leases.parts[part][key] = lease
        elif old is not None and leases.parts[part]:
            leases.parts[part].pop(key, None)
    return number
