"""Computes the same hashes as Go etcd: HashKV over the key history, and Hash over the whole database.

HashKV (server/storage/mvcc/hash.go) is a CRC-32C over the bucket's name and every stored key and value up to
a revision. It leaves out the records that a compaction may or may not have removed yet:

* A record at or before the compacted revision counts only if it is its key's latest at the hashed revision.
* etcd's keyIndex.keep treats a key as dead if the hashed revision deleted it and wrote it again. A
  transaction with a from-key deletion can do that. This module reproduces the quirk.
* A tombstone at exactly the compacted revision does not count, because older versions removed it.

If no key is alive at the hashed revision, etcd has two values. A hash request leaves nothing out, not even
the records that a compaction is about to remove. A compaction does leave those out, and caches its value for
later requests. Both values here match those of an etcd with no compaction running. A healthy member may still
report the other value, or a third one. Such a hash cannot prove corruption, so it is not `certain`.

Hash covers every bucket of one committed state, including the names. It skips the consistent index, the term
and the storage version in `meta`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple, Protocol

from pyetcd._native import crc32c, crc_of_rows
from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.reader import Reader
from pyetcd.store.mvcc.record import key_of
from pyetcd.store.mvcc.revision import (
    SHIFT,
    TOMBSTONE,
    bound_of,
    main_of,
    parse_bucket_key,
    parse_bucket_keys,
)
from pyetcd.store.storage import schema

SLICE_RECORDS = 1000
HASHES_KEPT = 10


class KeyValueHash(NamedTuple):
    """A HashKV result for the history between `compact_revision` and `revision`.

    If it is `certain`, a member with a different hash has different data.
    """

    hash: int
    compact_revision: int
    revision: int
    certain: bool = True


class Hasher:
    """Feeds stored records, in revision order, into one HashKV."""

    def __init__(
        self,
        reader: Reader,
        compact_revision: int,
        revision: int,
        kept_at: int,
        reborn: frozenset[bytes] = frozenset(),
        certain: bool = True,
    ) -> None:
        """A record at or before `compact_revision` counts only if it is its key's latest at `kept_at`.

        No such record counts for the keys in `reborn`.
        """
        self._index = reader.index
        self._reborn = reborn
        self._compacted = compact_revision
        self._revision = revision
        self._certain = certain
        self._bound = bound_of(kept_at)
        self._crc = crc32c(schema.KEY)

    def add(self, rows: Sequence[tuple[bytes, bytes]]) -> None:
        """Add records up to the hashed revision, in order."""
        if rows and main_of(parse_bucket_key(rows[0][0])) <= self._compacted:
            numbers = parse_bucket_keys([row[0] for row in rows])
            rows = [row for at, row in enumerate(rows) if self._counts(numbers[at], row[1])]
        self._crc = crc_of_rows(rows, self._crc)

    def _counts(self, number: int, record: bytes) -> bool:
        if number >> SHIFT > self._compacted:
            return True
        key = key_of(record)
        return key not in self._reborn and self._index.at(key, self._bound) == number

    def result(self) -> KeyValueHash:
        return KeyValueHash(self._crc, self._compacted, self._revision, self._certain)


def any_alive(reader: Reader, revision: int, reborn: frozenset[bytes] = frozenset()) -> Job[bool]:
    """Does any key but `reborn` exist at `revision`?"""
    for keys, _ in reader.rows(b"", None, bound_of(revision), len(reborn) + 1, pages_in=False):
        if not reborn.issuperset(keys):
            return True
        yield
    return False


def reborn_keys(reader: Reader, revision: int) -> Job[frozenset[bytes]]:
    """The keys `revision` deleted and wrote again."""
    deleted: set[bytes] = set()
    reborn: set[bytes] = set()
    for rows in reader.history(max(revision, 0), max(revision, 0), SLICE_RECORDS):
        for bucket, record in rows:
            if parse_bucket_key(bucket) & TOMBSTONE:
                deleted.add(key_of(record))
            elif deleted and (key := key_of(record)) in deleted:
                reborn.add(key)
        yield
    return frozenset(reborn)


def hash_kv(reader: Reader, compact_revision: int, revision: int) -> Job[KeyValueHash]:
    """Compute HashKV up to `revision`.

    The caller has checked that the revision is neither compacted nor in the future.
    """
    with reader.pins.at(0, "a hash"):  # no compaction may remove anything meanwhile
        yield from reader.deletions.settle_upto(revision)
        reborn = yield from reborn_keys(reader, revision)
        alive = yield from any_alive(reader, revision, reborn)
        if alive or compact_revision < 0:
            hasher = Hasher(reader, compact_revision, revision, revision, reborn)
        else:
            hasher = Hasher(reader, compact_revision, revision, compact_revision, certain=False)
        for rows in reader.history(0, max(revision, 0), SLICE_RECORDS):
            hasher.add(rows)
            yield
        return hasher.result()


class Hashes:
    """The HashKV results of the last compactions, oldest first. The corruption check compares them.

    The hash of a compaction at revision 0 is shown only as `at_zero`, because 0 otherwise means the latest.
    """

    def __init__(self) -> None:
        self._kept: list[KeyValueHash] = []

    def keep(self, result: KeyValueHash) -> None:
        self._kept = sorted([*self._kept, result], key=lambda kept: kept.revision)[-HASHES_KEPT:]

    @property
    def at_zero(self) -> KeyValueHash | None:
        return next((kept for kept in self._kept if not kept.revision), None)

    def _shown(self) -> list[KeyValueHash]:
        return [kept for kept in self._kept if kept.revision]

    def of(self, revision: int) -> KeyValueHash | None:
        return next((kept for kept in self._shown() if kept.revision == revision), None)

    def __iter__(self) -> Iterator[KeyValueHash]:
        return iter(self._shown())

    def __len__(self) -> int:
        return len(self._shown())


class HashSource(Protocol):
    """A read transaction on one committed state (`store.storage.bolt.Pin`)."""

    def buckets(self) -> Iterable[bytes]: ...
    def scan(self, bucket: bytes, start: bytes) -> list[tuple[bytes, bytes]]: ...
    def scan_joined(self, bucket: bytes, start: bytes, limit: int) -> tuple[bytes, bytes]: ...


def hash_and_revision(
    database: HashSource, has_after: Callable[[bytes, bytes, int], bool]
) -> Job[tuple[int, int]]:
    """Return the hash of the whole database (Maintenance.Hash) and the database's revision.

    `has_after` is the method of the database's `seams.Paging`.
    """
    crc = 0
    meta = database.scan(schema.META, b"")
    # The last revision may survive only in `meta`.
    revisions = [value for name, value in meta if name in (schema.SCHEDULED_COMPACT, schema.FINISHED_COMPACT)]
    for bucket in sorted(database.buckets()):
        crc = crc32c(bucket, crc)
        if bucket == schema.META:
            crc = crc_of_rows([row for row in meta if row[0] not in schema.NOT_HASHED], crc)
            continue
        crc, last = yield from _hash_bucket(database, bucket, crc, has_after)
        if last and bucket == schema.KEY:
            revisions.append(last)
    return crc, max([1, *[main_of(parse_bucket_key(each)) for each in revisions]])


def _hash_bucket(
    database: HashSource, bucket: bytes, crc: int, has_after: Callable[[bytes, bytes, int], bool]
) -> Job[tuple[int, bytes]]:
    """Continue `crc` over a bucket's rows, and return it with the last key."""
    start = b""
    while True:
        if has_after(bucket, start, SLICE_RECORDS):
            joined, last = database.scan_joined(bucket, start, SLICE_RECORDS)
            if not joined:
                return crc, start[:-1]
            crc, start = crc32c(joined, crc), last + b"\0"
        yield
