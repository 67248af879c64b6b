"""Compaction removes obsolete history from the index and the backend in one pass.

Accepting a compaction is a single step. `compact_revision` rises, `scheduledCompactRev` is written to `meta`,
and older reads fail from then on.

The work follows in the background, one compaction at a time. The pass reads the stored revisions up to the
compacted one in batches of `batch_limit`, and sleeps `sleep_seconds` between batches (both are etcd flags).
It also waits for the disk (see `compaction_pace`). `KeyIndex.survives_compaction` decides for each record by
etcd's rule. At the end the pass writes `finishedCompactRev`. After a crash the scheduled and finished
revisions differ, and the pass restarts from the beginning.

All members must keep the same records, because they compare hashes (`hash.py`). `ranges.resolve` decides
which revisions clients may still read.

A compaction waits for the previous one, for large deletions to settle, for readers at older revisions, and
for watchers that are behind. Only then does `kept_revision` rise. While it waits, it logs the reason every
minute.

The hub does not buffer events for a watcher that falls behind, as it does after one large change. So the
history is that buffer, and a compaction must not take it from a client that keeps up. While memory allows,
the hub sends ahead what they need. Otherwise the compaction waits while their clients read, for five minutes
at most. The others get two seconds from its request, so that a client that has stopped cannot fill the disk.

The pass also hashes the records that it reads. That hash is kept for the corruption check, unless the
previous compaction was interrupted.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from types import TracebackType
from typing import NamedTuple

from pyetcd.base import logs
from pyetcd.base.gotext import decimal_size
from pyetcd.proto import errors
from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.compaction_pace import Pace
from pyetcd.store.mvcc.hash import Hasher, Hashes, KeyValueHash, any_alive, reborn_keys
from pyetcd.store.mvcc.reader import Reader
from pyetcd.store.mvcc.record import key_of
from pyetcd.store.mvcc.revision import TOMBSTONE, bound_of, bucket_key, parse_bucket_key, revision_of
from pyetcd.store.mvcc.scans import one_slice
from pyetcd.store.mvcc.seams import Watchers
from pyetcd.store.storage import schema

BATCH_LIMIT = 1000
SLEEP_SECONDS = 0.010
SLICE_RECORDS = 500  # about 2 ms
DURATIONS_KEPT = 10_000
PATIENCE_SECONDS = 60.0  # between log lines of a waiting compaction
POLL_SECONDS = 0.01  # between two looks at the watchers
GRACE_LOOKS = 200  # looks, not seconds: a member that is paused sends nothing either
READING_LOOKS = 30_000  # beyond those, while clients read


_log = logs.get("mvcc")


class CompactionConfig(NamedTuple):
    batch_limit: int = BATCH_LIMIT
    sleep_seconds: float = SLEEP_SECONDS


@dataclass(slots=True)
class CompactionTimes:
    """Compaction statistics, in seconds. The metrics drain the lists.

    `pauses` holds the loop time of each batch. `index_pauses` holds each compaction's index-only step, and
    `totals` its whole duration. `ended_at` is the loop time at which the last compaction ended, or None.
    """

    keys_removed: int = 0
    pauses: list[float] = field(default_factory=list)
    index_pauses: list[float] = field(default_factory=list)
    totals: list[float] = field(default_factory=list)
    ended_at: float | None = None


class Compactor:
    """Runs the compactions of one store in the order of their requests."""

    def __init__(self, reader: Reader, config: CompactionConfig) -> None:
        self.hashes = Hashes()
        self.times = CompactionTimes()
        self.watchers: Watchers | None = None
        self._looks = 0  # at watchers that were waiting
        self._reader = reader
        self._config = config
        self._last: asyncio.Task[None] | None = None
        self._tasks: set[asyncio.Task[None]] = set()  # all unfinished tasks, including `_last`

    def schedule(self, revision: int, current: int) -> None:
        """Accept a compaction and start it. Raises COMPACTED or FUTURE_REVISION with nothing changed."""
        previous = self._reader.compact_revision
        if revision <= previous:
            raise errors.COMPACTED
        if revision > current:
            raise errors.FUTURE_REVISION
        backend = self._reader.backend
        whole = backend.get(schema.META, schema.SCHEDULED_COMPACT) == backend.get(
            schema.META, schema.FINISHED_COMPACT
        )
        self._reader.compact_revision = revision
        backend.put(schema.META, schema.SCHEDULED_COMPACT, bucket_key(revision_of(revision)))
        before, grace = self._last, self._looks + GRACE_LOOKS
        self._last = asyncio.get_running_loop().create_task(
            self._run(before, previous, revision, whole, grace)
        )
        self._tasks.add(self._last)
        self._last.add_done_callback(self._tasks.discard)
        self._last.add_done_callback(_tell_failure)

    @property
    def is_idle(self) -> bool:
        return not self._tasks

    async def finished(self) -> None:
        """Wait until every accepted compaction has finished or was stopped.

        The removals become durable with the next commit.
        """
        while (last := self._last) is not None and not last.done():
            await asyncio.wait([last])
            if not last.cancelled():
                last.result()

    def stop(self) -> list[asyncio.Task[None]]:
        """Cancel all compactions before they touch another row. Return their tasks for awaiting."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        return tasks

    async def close(self) -> None:
        """Stop all compactions. The next start completes the remaining work."""
        await asyncio.gather(*self.stop(), return_exceptions=True)

    async def _run(
        self, before: asyncio.Task[None] | None, previous: int, revision: int, whole: bool, grace: int
    ) -> None:
        if before is not None and not before.done():
            with _Waiting(revision, lambda: ["the compaction before"]):
                await before
        loop = asyncio.get_running_loop()
        began = loop.time()
        reader = self._reader
        with _Waiting(revision, lambda: ["a deletion of many keys"]):
            await _slices(reader.deletions.settle_upto(revision))
        with _Waiting(revision, lambda: reader.pins.below(revision)):
            while reader.pins.has_below(revision):
                await asyncio.sleep(self._config.sleep_seconds)
        with _Waiting(revision, lambda: ["watchers that are behind"]):
            await self._let_watchers_pass(revision, grace)
        reader.kept_revision = max(reader.kept_revision, revision)
        index_began = loop.time()
        reader.index.births_and_deaths.forget(bound_of(revision))
        reader.forget_counts()
        times = self.times
        _note(times.index_pauses, loop.time() - index_began)
        removed_before = times.keys_removed
        result = await self._pass(previous, revision)
        times.ended_at = loop.time()
        took = times.ended_at - began
        _note(times.totals, took)
        size, in_use = reader.backend.size_bytes, reader.backend.size_in_use_bytes
        _log.info(
            "finished scheduled compaction",
            {
                "compact-revision": revision,
                "took": timedelta(seconds=took),
                "number-of-keys-compacted": times.keys_removed - removed_before,
                "hash": result.hash,
                "current-db-size-bytes": size,
                "current-db-size": decimal_size(size),
                "current-db-size-in-use-bytes": in_use,
                "current-db-size-in-use": decimal_size(in_use),
            },
        )
        if not whole:
            _log.info("previous compaction was interrupted, skip storing compaction hash value")
            return
        _log.info(
            "storing new hash", {"hash": result.hash, "revision": revision, "compact-revision": previous}
        )
        self.hashes.keep(result)

    async def _let_watchers_pass(self, revision: int, grace: int) -> None:
        """`grace` is the last look. Earlier compactions use up the same looks, so that no queue builds up."""
        watchers = self.watchers
        while watchers is not None:
            if not watchers.are_reading(revision):
                if not watchers.are_waiting(revision):
                    return
                if self._looks >= grace + (READING_LOOKS if watchers.hasten(revision) else 0):
                    return
                self._looks += 1
            await asyncio.sleep(POLL_SECONDS)

    async def _pass(self, previous: int, revision: int) -> KeyValueHash:
        """Remove the obsolete records up to `revision`, and return the hash of the records read."""
        backend, loop = self._reader.backend, asyncio.get_running_loop()
        hasher = await _slices(self._hasher(previous, revision))
        at, end = bucket_key(0), bucket_key(revision_of(revision + 1))
        left_in_batch = self._config.batch_limit
        paused = 0.0
        pace = Pace(self._reader)
        while True:
            limit = min(SLICE_RECORDS, left_in_batch)
            while (paging := backend.paging) is not None and not paging.has_after(schema.KEY, at, limit):
                await paging.rest()
            began = loop.time()
            rows, after = one_slice(backend, schema.KEY, at, end, limit)
            hasher.add(rows)
            self._remove_obsolete(rows, revision, pace)
            paused += loop.time() - began
            if after is None:
                _note(self.times.pauses, paused)
                backend.put(schema.META, schema.FINISHED_COMPACT, bucket_key(revision_of(revision)))
                return hasher.result()
            at = after
            left_in_batch -= len(rows)
            if pace.must_wait:
                with _Waiting(revision, lambda: ["the database to be written"]):
                    await pace.wait()
            if left_in_batch:
                await asyncio.sleep(0)
            else:
                _note(self.times.pauses, paused)
                paused = 0.0
                left_in_batch = self._config.batch_limit
                await asyncio.sleep(self._config.sleep_seconds)
                with _Waiting(revision, lambda: ["the database to be written"]):
                    await backend.drained()

    def _remove_obsolete(self, rows: list[tuple[bytes, bytes]], revision: int, pace: Pace) -> None:
        """Delete the rows that do not survive, and count them."""
        index, backend = self._reader.index, self._reader.backend
        removed = removed_bytes = kept_bytes = 0
        for bucket, record in rows:
            key, number = key_of(record), parse_bucket_key(bucket)
            if index.survives_compaction(key, number, revision):
                index.survived(key, number, record)
                kept_bytes += len(record)
            else:
                backend.delete(schema.KEY, bucket)
                index.large.remove(number, record)
                removed += 1
                removed_bytes += len(record)
        index.records -= removed
        self.times.keys_removed += removed
        pace.add_slice(removed, removed_bytes, kept_bytes)

    def _hasher(self, previous: int, revision: int) -> Job[Hasher]:
        """Create a hasher that reproduces the hash of etcd's compaction (see `hash`)."""
        reader = self._reader
        if previous < 0:
            return Hasher(reader, previous, revision, revision)
        reborn = yield from reborn_keys(reader, revision)
        certain = yield from any_alive(reader, revision, reborn)
        # A tombstone at exactly this revision survives. If any record survives, the older records that do not
        # survive are left out of the hash.
        keeps_any = certain or reborn or (yield from self._deletes_any(revision))
        return Hasher(reader, previous, revision, revision if keeps_any else previous, certain=certain)

    def _deletes_any(self, revision: int) -> Job[bool]:
        """Return whether exactly this revision deleted a key."""
        for rows in self._reader.history(revision, revision, SLICE_RECORDS):
            if any(parse_bucket_key(bucket) & TOMBSTONE for bucket, _ in rows):
                return True
            yield
        return False


def _tell_failure(task: asyncio.Task[None]) -> None:
    """Report a failed compaction to the loop's exception handler, since the task may have no waiter."""
    if not task.cancelled() and (error := task.exception()) is not None:
        context = {"message": "compaction failed", "exception": error, "task": task}
        task.get_loop().call_exception_handler(context)


async def _slices[Result](job: Job[Result]) -> Result:
    """Run a job here, letting others run between its slices."""
    while True:
        try:
            next(job)
        except StopIteration as stop:
            result: Result = stop.value
            return result
        await asyncio.sleep(0)


class _Waiting:
    """A context manager that logs every minute what a compaction is waiting for."""

    def __init__(self, revision: int, awaited: Callable[[], Sequence[str]]) -> None:
        self._revision = revision
        self._awaited = awaited
        self._loop = asyncio.get_running_loop()
        self._began = self._loop.time()
        self._timer = self._loop.call_later(PATIENCE_SECONDS, self._tell)

    def __enter__(self) -> None: ...

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._timer.cancel()

    def _tell(self) -> None:
        self._timer = self._loop.call_later(PATIENCE_SECONDS, self._tell)
        waited = timedelta(seconds=self._loop.time() - self._began)
        fields = {"compact-revision": self._revision, "waited": waited, "for": self._awaited()}
        _log.warn("a compaction is waiting", fields)


def _note(seconds: list[float], took: float) -> None:
    """Keep a duration until the metrics fetch it."""
    if len(seconds) < DURATIONS_KEPT:
        seconds.append(took)
