"""The store holds a member's keys at every revision that is not compacted.

Writes are applied atomically, in log order. Every check runs before the first change, so an entry that cannot
be applied raises `EtcdError` and leaves no trace. Reads use a fixed revision and may take many slices (see
`reader`). The slow part of a large deletion runs after the write (see `deletion`).

This module is the entry point of the package. Its result types are in `answer`, `change` and `stream`. Its
dependencies are in `seams`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final, NamedTuple

from pyetcd.base.containers.key_list import KeyList
from pyetcd.proto import errors
from pyetcd.proto.plain_put import PlainGet, PlainPut, PlainPuts, PlainUpdate, Request
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest
from pyetcd.proto.splice import view
from pyetcd.store.mvcc.answer import Answer, Applied, Job, Work, ended, started
from pyetcd.store.mvcc.change import UNKNOWN, Change, OnBulk, OnChange
from pyetcd.store.mvcc.compaction import CompactionConfig, CompactionTimes, Compactor
from pyetcd.store.mvcc.deletion import Deletions
from pyetcd.store.mvcc.events import EventReader
from pyetcd.store.mvcc.existing import Existing
from pyetcd.store.mvcc.hash import Hashes, KeyValueHash, hash_kv
from pyetcd.store.mvcc.index import KeyIndex
from pyetcd.store.mvcc.large_records import SLICE_BYTES
from pyetcd.store.mvcc.left_out import LeftOut
from pyetcd.store.mvcc.needs import needs
from pyetcd.store.mvcc.ranges import Ranges, as_answer, has_filters, resolve
from pyetcd.store.mvcc.reader import SLICE_KEYS, Reader
from pyetcd.store.mvcc.record import COUNT_ONE, KVS, MORE
from pyetcd.store.mvcc.record_cache import RecordCache
from pyetcd.store.mvcc.restore import Restored
from pyetcd.store.mvcc.revision import bound_of
from pyetcd.store.mvcc.seams import Background, LeaseBook, StoreBackend, Watchers
from pyetcd.store.mvcc.stream import Stream, range_stream
from pyetcd.store.mvcc.txn import Transactions
from pyetcd.store.mvcc.writer import Writer
from pyetcd.store.storage.backend import Backend

NOTHING: Final[Sequence[bytes]] = ()  # an answer with nothing but its header


class Counts(NamedTuple):
    """Operation counts since the start, by etcd's rules.

    Operations inside transactions are included. `transactions` counts only those with more than one
    operation.
    """

    ranges: int
    puts: int
    deletes: int
    transactions: int
    put_bytes: int  # of keys and values


class Store:
    """Keys of one member. Everything is called from the loop."""

    def __init__(
        self,
        backend: StoreBackend,
        leases: LeaseBook,
        background: Background,
        restored: Restored | None = None,
        compaction: CompactionConfig = CompactionConfig(),  # noqa: B008 (frozen)
    ) -> None:
        """`restored` is the result of `restore(backend)`, or None for an empty backend.

        `background` runs the jobs that settle deletions and free memory.
        """
        self._backend: Backend | StoreBackend = backend
        self._leases = leases
        self._background = background
        self._compaction = compaction
        self._on_replaced: Callable[[], None] = lambda: None
        self._ranges_run = 0
        self.is_compaction_awaited = False  # by the next entry; `member/applying/room.py` sets it
        self._begin(restored)

    def _begin(self, restored: Restored | None) -> None:
        index = KeyIndex(top=bound_of(1)) if restored is None else restored.index
        revision = 1 if restored is None else restored.revision
        compacted = -1 if restored is None else restored.compact_revision
        cache = RecordCache()
        self._live = index.live
        self._deletions = Deletions(index, self._backend, self._leases, self._background)
        self._reader = Reader(index, self._deletions, self._backend, cache, compacted)
        self._writer = Writer(index, self._reader, self._deletions, self._backend, self._leases, revision)
        self._ranges = Ranges(self._reader)
        self._transactions = Transactions(self._writer, self._reader, self._ranges, self._leases)
        self._compactor = Compactor(self._reader, self._compaction)
        self._scheduled = 0 if restored is None else restored.scheduled
        self._reader.kept_revision = max(compacted, self._scheduled)  # an interrupted pass has left gaps
        self._index = index

    def replace(self, restored: Restored) -> None:
        """Switch to the state of a snapshot that has replaced the database at a later revision.

        The caller has ended the jobs of reads and deletions. Compactions stop here, so that the old index
        cannot decide what to remove from the new database. The counters carry over.
        """
        self._compactor.stop()
        self._reader.is_replaced = True
        writer, transactions, compactor = self._writer, self._transactions, self._compactor
        restored.index.on_size = self._index.on_size
        self._background(self._index.drop())
        self._begin(restored)
        self._writer.inherit_from(writer)
        self._transactions.inherit_from(transactions)
        self._compactor.times, self._compactor.watchers = compactor.times, compactor.watchers
        self._on_replaced()

    # State

    @property
    def revision(self) -> int:
        """The last finished main revision; 1 for a new store."""
        return self._writer.revision

    @property
    def last_changes(self) -> int:
        """The number of keys that the last applied revision has put or deleted."""
        return self._writer.last_changes

    @property
    def last_branches(self) -> int:
        """16 bits that identify the branches of the last applied transaction."""
        return self._transactions.last_branches

    @property
    def compact_revision(self) -> int:
        """The oldest readable revision, or -1 if nothing has been compacted."""
        return self._reader.compact_revision

    @property
    def kept_revision(self) -> int:
        """The history is whole from this revision on. It follows `compact_revision` (see `compaction`)."""
        return self._reader.kept_revision

    @property
    def keeps_latest_tombstones(self) -> bool:
        """Whether all history is gone but the latest revision's tombstones, which a compaction must keep."""
        is_compacted = self.compact_revision == self.revision and self._compactor.is_idle
        return is_compacted and self._index.records > self.key_count

    @property
    def is_compacting(self) -> bool:
        """Whether an accepted compaction has not finished yet."""
        return not self._compactor.is_idle

    @property
    def is_compaction_held(self) -> bool:
        """Whether a compaction must wait for a read of an older revision."""
        return self._reader.pins.has_below(self._reader.compact_revision)

    @property
    def index(self) -> KeyIndex:
        """The current index, for estimates of its size. `replace` changes it."""
        return self._index

    @property
    def cached_bytes(self) -> int:
        return self._reader.cache.size_bytes()

    def settle(self) -> Job[None]:
        """Settle all large deletions. Until then, their keys stay attached to leases."""
        while self._deletions.pending:
            self._deletions.settle_slice()
            yield

    @property
    def counts(self) -> Counts:
        """The operation counts since the start."""
        writer, transactions = self._writer, self._transactions
        ranges = self._ranges_run + transactions.range_operations
        return Counts(ranges, writer.puts, writer.deletes, transactions.transactions, writer.put_bytes)

    @property
    def cost_bytes(self) -> int:
        """A running total of the work of reads (see `Reader`)."""
        return self._reader.cost_bytes

    @property
    def kept_bytes(self) -> int:
        """A running total of what reads have set aside for their responses (see `Reader`)."""
        return self._reader.kept_bytes

    def count_as_kept(self, size_bytes: int) -> None:
        """Add to `kept_bytes`, for a job whose response comes from elsewhere."""
        self._reader.kept_bytes += size_bytes

    @property
    def key_count(self) -> int:
        """The number of keys that exist now."""
        return len(self._index.keys)

    @property
    def compactions(self) -> CompactionTimes:
        """The compaction statistics since the start."""
        return self._compactor.times

    def watch(
        self, on_change: OnChange, on_bulk: OnBulk, on_replaced: Callable[[], None] = lambda: None
    ) -> None:
        """Set the callbacks for finished writes, which come in revision order, and for a snapshot."""
        self._writer.on_change = on_change
        self._writer.on_bulk = on_bulk
        self._on_replaced = on_replaced

    def watch_sizes(self, on_size: Callable[[bytes, int], None] | None) -> None:
        """Set the callback that gets each written key, with the size of key and value, or 0 for a deletion.

        A large deletion reports a key when it settles that.
        """
        self._index.on_size = on_size

    def keep_history_for(self, watchers: Watchers) -> None:
        """Make compactions wait for these watchers."""
        self._compactor.watchers = watchers

    def waits_for(self, request: Request) -> bool:
        """Return whether executing this request now would wait for the disk. If so, retry soon."""
        if self._backend.paging is None:
            return False
        if isinstance(request, PlainPut) and self._is_cached(request.key):
            return False
        if isinstance(request, PlainUpdate) and self._is_cached(request.put.key):
            return False
        return not self._reader.has(needs(self._reader, self._writer, request))

    def _is_cached(self, key: bytes) -> bool:
        """Whether the latest state of `key` is known without the database. One evicted page is enough to
        turn paging on, so the frequent requests take this shortcut."""
        revision = self._live.get(key)
        return revision is None or self._reader.cache.get(revision) is not None

    def _read_when_paged_in(
        self, request: RangeRequest | TxnRequest, left_out: LeftOut | None = None
    ) -> Job[Answer]:
        """Answer a read once its records are paged in."""
        while self.waits_for(request):
            yield
        if isinstance(request, RangeRequest):
            work = self.range(request, left_out)
        else:
            work = self.txn_read(request, left_out)
        return work if isinstance(work, Answer) else (yield from work)

    # Reads

    def range(self, request: RangeRequest | PlainGet, left_out: LeftOut | None = None) -> Work:
        """Answer a RangeRequest. Raises COMPACTED or FUTURE_REVISION."""
        if isinstance(request, PlainGet):
            if self._backend.paging is None or self._is_cached(request.key):
                return self.get(request.key)
            return self.range(request.message())
        if self.waits_for(request):
            return self._read_when_paged_in(request, left_out)
        if not request.range_end and request.revision <= 0 and not _has_options(request):
            return self.get(request.key)
        self._ranges_run += 1
        current = self._writer.revision
        bound = bound_of(resolve(request.revision, current, self._reader.compact_revision))
        return as_answer(current, self._ranges.body(request, bound, left_out))

    def get(self, key: bytes) -> Answer:
        """The latest state of one key, as a RangeResponse (1.5 us)."""
        self._ranges_run += 1
        if self._deletions.pending:
            self._deletions.settle_key(key)
        revision = self._live.get(key)
        if revision is None:
            return Answer(self._writer.revision, NOTHING)
        record = self._reader.record(revision)
        return Answer(self._writer.revision, [KVS(len(record)), record, COUNT_ONE])

    def range_stream(
        self, request: RangeRequest, max_request_bytes: int, has_room: Callable[[int], bool]
    ) -> Stream:
        """Answer a checked RangeRequest as a stream of messages. Errors are raised during iteration.

        The stream takes its revision in its first slice, so that no compaction passes it while it is queued.
        It can be idle for a long time if its client does not read, and ends if the database is replaced
        meanwhile. As in etcd, each message counts as a range, and so does counting the remaining keys.
        """
        reader = self._reader
        stream = range_stream(reader, request, self._writer.revision, max_request_bytes, has_room)
        try:
            for message in stream:
                if message is not None:
                    self._ranges_run += 2 if MORE in message.body else 1
                yield message
                if reader.is_replaced:
                    raise errors.LEADER_CHANGED
        except errors.EtcdError:
            self._ranges_run += 1
            raise

    def txn_read(self, request: TxnRequest, left_out: LeftOut | None = None) -> Work:
        """Answer a read-only transaction (`checks.is_read_only`)."""
        if self.waits_for(request):
            return self._read_when_paged_in(request, left_out)
        return self._transactions.read(request, left_out)

    def existing(self, keys: Collection[bytes]) -> Existing:
        """Those of a lease's keys that exist."""
        return Existing(keys, self._index.keys if self._deletions.pending else None)

    def record_at(self, key: bytes, revision: int) -> bytes | None:
        """Return the record of `key` at a main revision, or None if it did not exist or is compacted."""
        if revision < self._reader.compact_revision:
            return None
        return self._reader.record_at(key, bound_of(revision))

    def record_bytes(self, key: bytes) -> int:
        """Return the size of the record that `key` has now, or 0. A large one is not read."""
        revision = self._reader.revision_of(key, self._writer.bound)
        return revision and (self._index.large.size_of(revision) or len(self._reader.record(revision)))

    def keys_from(self, start: bytes, limit: int) -> list[bytes]:
        """Return the first live keys that are not before `start`."""
        return self._index.keys.slice(start, None, limit)

    def latest_records(self, keys: Sequence[bytes]) -> Job[list[bytes]]:
        """Return the records of those of a few `keys` that exist, without adding them to the cache."""
        while True:
            revisions = self._index.now([key for key in keys if key in self._index.keys])
            if self._reader.has(revisions):
                return self._reader.records(revisions)
            yield

    def first_records(self, start: bytes, end: bytes | None) -> Job[tuple[list[bytes], list[bytes]]]:
        """Return one slice of the first live keys in [start, end), and their records."""
        while True:
            keys = self._index.keys.slice(start, end, SLICE_KEYS)
            revisions = self._index.now(keys)
            count = self._index.large.slice_end(revisions, 0)
            if self._reader.has(revisions[:count]):
                return keys[:count], self._reader.records(revisions[:count])
            yield

    def previous_record(self, change: Change) -> bytes | None:
        """Return the record that `change` replaced, which is its event's prev_kv.

        Return None if the key did not exist, a compaction may have removed the record, or the same revision
        deleted the key earlier.
        """
        previous = self._previous(change)
        return self._reader.record(previous) if previous else None

    def has_previous(self, changes: Iterable[Change]) -> bool:
        """Return whether the previous records of all `changes` are in memory. If not, retry soon."""
        if self._backend.paging is None:
            return True
        return self._reader.has([previous for change in changes if (previous := self._previous(change))])

    def beyond_one_slice(self, changes: Iterable[Change]) -> Change | None:
        """Return the first change whose previous record no longer fits into a slice with those before it."""
        large = self._index.large
        if large.count:
            size = 0
            for change in changes:
                if size >= SLICE_BYTES:
                    return change
                size += large.size_of(self._previous(change))
        return None

    def _previous(self, change: Change) -> int:
        """The revision number of what `change` replaced, or 0."""
        before = change.revision - 1
        if not change.previous or before < self._reader.kept_revision:
            return 0
        if change.previous == UNKNOWN:
            if not change.deleted and view(change.record).create_revision == change.revision:
                return 0
        elif change.previous <= bound_of(before):
            return change.previous
        return self._reader.revision_of(change.key, bound_of(before))  # skips writes of the same transaction

    def events(self, start_revision: int) -> EventReader:
        """Every change from `start_revision` on, to be read in slices."""
        return EventReader(self._reader.backend, self._deletions, start_revision)

    # Writes, in log order

    def put(self, request: PutRequest | PlainPut, left_out: LeftOut | None = None) -> Work:
        """Apply a put. Raises LEASE_NOT_FOUND or KEY_NOT_FOUND."""
        if isinstance(request, PlainPut):
            return self.put_simple(request.key, request.value, request.lease)
        if request.prev_kv or request.ignore_value or request.ignore_lease:
            body = self._transactions.put(request, left_out)
            self._writer.end()
            return as_answer(self._writer.revision, body)
        return self.put_simple(request.key, request.value, request.lease)

    def put_simple(self, key: bytes, value: bytes, lease: int = 0) -> Answer:
        """Apply a put without flags (4 us). Raises LEASE_NOT_FOUND."""
        if lease and not self._leases.exists(lease):
            raise errors.LEASE_NOT_FOUND
        writer = self._writer
        writer.put(key, value, lease)
        writer.end()
        return Answer(writer.revision, NOTHING)

    def delete_range(self, request: DeleteRangeRequest, left_out: LeftOut | None = None) -> Work:
        """Apply a deletion; the keys are gone at once, the answer may take longer when it lists them."""
        body = self._transactions.delete(request, left_out)
        if request.prev_kv:
            self._transactions.transactions += 1
        self._writer.end()
        return as_answer(self._writer.revision, body)

    def delete_keys(self, keys: Collection[bytes]) -> int | Job[int]:
        """Delete the existing `keys` under one revision, for a lease revocation, and return their number.

        For a KeyList, return a job that does this. The job must finish before anything else is written.
        """
        if isinstance(keys, KeyList):
            return self._delete_many(keys)
        count = self._writer.delete_keys(keys)
        if len(keys) > 1:
            self._transactions.transactions += 1
        self._writer.end()
        return count

    def _delete_many(self, keys: KeyList) -> Job[int]:
        count = yield from self._writer.delete_many(keys)
        self._transactions.transactions += 1
        self._writer.end()
        return count

    def txn(
        self,
        request: TxnRequest | PlainUpdate | PlainPuts,
        answered: bool = True,
        left_out: LeftOut | None = None,
    ) -> Applied:
        """Apply a transaction. Raises EtcdError with nothing changed.

        `answered` says whether a client is waiting for the results of its ranges.
        """
        if isinstance(request, PlainUpdate):
            return self._transactions.update(request, answered, left_out)
        if isinstance(request, PlainPuts):
            return self._transactions.puts(request)
        return self._transactions.write(request, answered, left_out)

    # Compaction and hashes

    def compact(self, revision: int) -> None:
        """Accept a compaction; its work goes on in the background. Raises COMPACTED or FUTURE_REVISION."""
        self._compactor.schedule(revision, self._writer.revision)
        self._ranges_run += 1  # etcd reads a key to learn the revision, and counts it

    async def compacted(self) -> None:
        """Wait until all accepted compactions have finished.

        `backend.commit()` then makes the removals durable. If the database is replaced, the wait continues
        with the new one's compactions.
        """
        compactor = None
        while compactor is not self._compactor:
            compactor = self._compactor
            await compactor.finished()

    def resume_compaction(self) -> None:
        """Resume an unfinished compaction. Call this after a restart, before applying any entry."""
        scheduled, self._scheduled = self._scheduled, 0
        if scheduled:
            self._compactor.schedule(scheduled, self._writer.revision)

    def hash_kv(self, revision: int) -> Job[KeyValueHash]:
        """Compute HashKV up to `revision` (0 means current). Raises COMPACTED or FUTURE_REVISION."""
        kept = self.hashes.of(revision)
        if kept is not None:
            return ended(kept)
        current = self._writer.revision
        compacted = self._scheduled or self._reader.compact_revision  # even before `resume_compaction`
        if 0 < revision < compacted:
            raise errors.COMPACTED
        if revision > current:
            raise errors.FUTURE_REVISION
        return started(hash_kv(self._reader, compacted, revision or current))

    @property
    def hashes(self) -> Hashes:
        """HashKV of the last compactions."""
        return self._compactor.hashes

    async def close(self) -> None:
        """Stop the background work. The next start completes it."""
        await self._compactor.close()


def _has_options(request: RangeRequest) -> bool:
    """Does a request for one key ask for more than its latest state?"""
    return request.keys_only or request.count_only or has_filters(request)
