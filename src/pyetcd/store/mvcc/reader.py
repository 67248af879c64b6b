"""Reads records, counts and key ranges at a fixed revision, in slices.

Rules that hold here:

* A read has a bound (see `revision`), and writes between its slices never change its view. It resumes by key,
  and the index knows each key's state at the bound.
* A running read pins its main revision. A compaction above that revision waits before it removes anything.
* A read itself settles any pending deletion after its bound.
* A slice is bounded in keys and in bytes (see `large_records`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.deletion import Deletions
from pyetcd.store.mvcc.index import KeyIndex
from pyetcd.store.mvcc.pins import Pins
from pyetcd.store.mvcc.record import without_value
from pyetcd.store.mvcc.record_cache import RecordCache
from pyetcd.store.mvcc.revision import bucket_key, bucket_keys, main_of, revision_of
from pyetcd.store.mvcc.scans import slices
from pyetcd.store.mvcc.seams import StoreBackend
from pyetcd.store.storage import schema
from pyetcd.store.storage.write_buffer import Row

SLICE_KEYS = 256  # keys whose records are read in one slice: about 1 ms
COUNT_KEYS = 2048  # keys that are only counted in one slice
COUNTS_KEPT = 1024
COUNTED_KEY_BYTES: Final = 4096  # a range with longer ends is counted anew each time
KEY_COST_BYTES: Final = 512  # finding a key takes about as long as reading this much
STRIPPED_BYTES: Final = 8192  # a keys-only read drops a larger value at once
MAX_ROWS = 1 << 63


class MissingRecord(Exception):
    """The backend lacks a record that the index knows: the database is damaged."""


class Reader:
    """Reads of one store.

    Two running totals describe a step by their change across it. `cost_bytes` measures its work, and
    `kept_bytes` what it has set aside for a response.
    """

    def __init__(
        self,
        index: KeyIndex,
        deletions: Deletions,
        backend: StoreBackend,
        cache: RecordCache,
        compact_revision: int,
    ) -> None:
        self.index = index
        self.deletions = deletions
        self.backend = backend
        self.cache = cache
        self.compact_revision = compact_revision  # nothing before it can be read; -1: never compacted
        self.kept_revision = compact_revision  # no compaction beyond it has begun to remove records
        self.pins = Pins()
        self.cost_bytes = 0
        self.kept_bytes = 0
        self.is_replaced = False  # the backend holds another database now
        self._counts: dict[tuple[int, bytes, bytes | None], int] = {}

    def keep(self, parts: list[bytes]) -> int:
        """Count parts of a response as kept, and return their size."""
        size = 0
        for part in parts:
            size += len(part)
        self.kept_bytes += size
        return size

    def let_go(self, parts: list[bytes]) -> None:
        """Empty a list of kept parts."""
        for part in parts:
            self.kept_bytes -= len(part)
        parts.clear()

    # Single keys

    def revision_of(self, key: bytes, bound: int) -> int:
        """The revision number of `key` at `bound`, 0 when it did not exist."""
        if self.deletions.pending:
            self.deletions.settle_key(key)
        return self.index.at(key, bound)

    def record(self, revision: int) -> bytes:
        """The stored record of a put, from the cache or the backend (0.2 us or about 2.5 us)."""
        cache = self.cache
        record = cache.get(revision)
        if record is None:
            record = self.backend.get(schema.KEY, bucket_key(revision))
            if record is None:
                raise MissingRecord(f"no record of revision {main_of(revision)}")
            cache.put(revision, record)
        self.cost_bytes += len(record)
        return record

    def record_at(self, key: bytes, bound: int) -> bytes | None:
        """The record of `key` at `bound`, or None when it did not exist."""
        revision = self.revision_of(key, bound)
        return self.record(revision) if revision else None

    def has(self, revisions: Sequence[int]) -> bool:
        """Return whether these records are in memory. If they are not, start paging them in."""
        paging = self.backend.paging
        if paging is None:
            return True
        cached = self.cache.get_many(list(revisions))
        wanted = [revision for at, revision in enumerate(revisions) if cached[at] is None]
        return not wanted or paging.has(schema.KEY, bucket_keys(wanted))

    def has_after(self, start: bytes, rows: int) -> bool:
        """As `has`, for a scan of the bucket `key`."""
        paging = self.backend.paging
        return paging is None or paging.has_after(schema.KEY, start, rows)

    # Many keys

    def history(self, first: int, last: int, limit: int) -> Iterator[list[Row]]:
        """Yield the stored rows of the main revisions `first` to `last`, as `scans.slices` does."""
        start, end = bucket_key(revision_of(first)), bucket_key(revision_of(last + 1))
        return slices(self.backend, schema.KEY, start, end, limit, self.has_after)

    def read(self, revisions: list[int]) -> Iterator[list[bytes]]:
        """Yield the records of up to `SLICE_KEYS` puts in slices. One is empty while they are paged in."""
        for some in self.index.large.sliced(revisions):
            while not self.has(some):
                yield []
            yield self.records(some)

    def records(self, revisions: list[int]) -> list[bytes]:
        """Return the records of many puts, in the same order, without adding them to the cache."""
        records = self._records(revisions)
        for record in records:
            self.cost_bytes += len(record)
        return records

    def _records(self, revisions: list[int]) -> list[bytes]:
        found = self.cache.get_many(revisions)
        missing = [at for at, record in enumerate(found) if record is None]
        if not missing:
            return found  # type: ignore[return-value]
        none_cached = len(missing) == len(revisions)
        keys = bucket_keys(revisions if none_cached else [revisions[at] for at in missing])
        read = self.backend.get_many(schema.KEY, keys)
        if none_cached and all(record is not None for record in read):
            return read  # type: ignore[return-value]
        for at, record in zip(missing, read, strict=True):
            if record is None:
                raise MissingRecord(f"no record of revision {main_of(revisions[at])}")
            found[at] = record
        return found  # type: ignore[return-value]

    def without_values(self, keys: list[bytes], revisions: list[int], bound: int) -> Job[list[bytes]]:
        """Like `records`, for a keys-only read. Small records may still have their values."""
        found = self.index.without_values(keys, revisions, bound)
        missing = [revisions[at] for at, record in enumerate(found) if record is None]
        records: list[bytes] = []
        for some in self.read(missing):
            records += [without_value(record) if len(record) > STRIPPED_BYTES else record for record in some]
            if len(records) < len(missing):
                yield
        read = iter(records)
        return [next(read) if record is None else record for record in found]

    def known_count(self, start: bytes, end: bytes | None, bound: int) -> int | None:
        """Count the keys in [start, end) at `bound`. Return None if that needs a walk."""
        if bound >= self.index.top:
            return self.index.count(start, end, bound)
        count = self._counts.get((bound, start, end))
        if count is None:
            count = self.index.count(start, end, bound)
            if count is not None:
                self.keep_count(start, end, bound, count)
        return count

    def keep_count(self, start: bytes, end: bytes | None, bound: int, count: int) -> None:
        """Cache a count at a bound, where it never changes. This makes a listing's next page cheap."""
        if len(start) + len(end or b"") > COUNTED_KEY_BYTES:
            return
        counts = self._counts
        if len(counts) >= COUNTS_KEPT:
            for old in list(counts)[: COUNTS_KEPT // 2]:
                del counts[old]
        counts[(bound, start, end)] = count

    def forget_counts(self) -> None:
        """Clear the cached counts after a compaction."""
        self._counts.clear()

    def count(self, start: bytes, end: bytes | None, bound: int) -> Job[int]:
        """Count the keys in [start, end) at `bound`, walking the range if necessary."""
        count = self.known_count(start, end, bound)
        if count is not None:
            return count
        count = 0
        at: bytes | None = start
        while at is not None:
            yield from self.deletions.settle_after(bound)
            keys, _, at = self.index.walk(at, end, bound, COUNT_KEYS)
            count += len(keys)
            self.cost_bytes += KEY_COST_BYTES * len(keys)
            yield
        self.keep_count(start, end, bound, count)
        return count

    def rows(
        self, start: bytes, end: bytes | None, bound: int, limit: int = MAX_ROWS, *, pages_in: bool = True
    ) -> Iterator[tuple[list[bytes], list[int]]]:
        """Yield the first `limit` keys of [start, end) at `bound`, with their revision numbers, in slices.

        A slice may be empty. With `pages_in`, its records can be read in one step, without waiting for the
        disk. The consumer may allow writes between two slices.
        """
        index, deletions = self.index, self.deletions
        at: bytes | None = start
        while at is not None and limit > 0:
            if deletions.pending and deletions.pending[-1].first > bound:
                deletions.settle_slice()
                yield [], []
                continue
            keys, revisions, at = index.walk(
                at, end, bound, min(SLICE_KEYS, limit) if bound >= index.top else SLICE_KEYS
            )
            if len(keys) > limit:
                del keys[limit:], revisions[limit:]
            limit -= len(keys)
            self.cost_bytes += KEY_COST_BYTES * len(keys)
            if not pages_in or not keys:
                yield keys, revisions
                continue
            first = 0
            for some in index.large.sliced(revisions):
                while not self.has(some):
                    yield [], []
                yield keys[first : first + len(some)], some
                first += len(some)
