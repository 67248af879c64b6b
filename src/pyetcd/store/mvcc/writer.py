"""Writes the puts and deletions of one transaction at a time, under one main revision.

Rules that hold here:

* The caller has checked everything; nothing here fails half-way. Records are read before the index changes.
* The revision becomes visible in `end`, and only then are watchers notified.
* Sub revisions count the changes of the transaction; `bound` is the state between two of its operations.
"""

from __future__ import annotations

from collections.abc import Collection

from pyetcd.base.containers.key_list import Block, KeyList
from pyetcd.proto.splice import varint
from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.change import Change, OnBulk, OnChange, Span
from pyetcd.store.mvcc.deletion import Deletions
from pyetcd.store.mvcc.index import KeyIndex
from pyetcd.store.mvcc.reader import Reader
from pyetcd.store.mvcc.record import deleted_kv, first_record, next_record, tombstone_record
from pyetcd.store.mvcc.revision import SHIFT, TOMBSTONE, bucket_key
from pyetcd.store.mvcc.seams import LeaseBook, StoreBackend
from pyetcd.store.storage.backend import Backend

AT_ONCE_KEYS = 384  # up to this many keys are deleted in one step of about 2 ms


class Writer:
    """The only object that changes a store's keys."""

    def __init__(
        self,
        index: KeyIndex,
        reader: Reader,
        deletions: Deletions,
        backend: StoreBackend,
        leases: LeaseBook,
        revision: int,
    ) -> None:
        self.revision = revision  # the last finished main revision
        self.on_change: OnChange | None = None
        self.on_bulk: OnBulk | None = None
        self.puts = 0
        self.deletes = 0
        self.put_bytes = 0
        self.last_changes = 0  # the number of keys that the last revision has put or deleted
        self._sub = 0
        self._changes: list[Change] = []
        self._spans: list[Span] = []
        self._index = index
        self._reader = reader
        self._cache = reader.cache
        self._deletions = deletions
        self._backend: Backend | StoreBackend = backend
        self._leases = leases

    def inherit_from(self, before: Writer) -> None:
        """Take over the callbacks and counters of the previous writer."""
        self.on_change, self.on_bulk = before.on_change, before.on_bulk
        self.puts, self.deletes, self.put_bytes = before.puts, before.deletes, before.put_bytes

    @property
    def bound(self) -> int:
        """The bound for a read now. It includes the operations of the current transaction so far."""
        return ((self.revision + 1) << SHIFT | self._sub << 1) - 1

    @property
    def seen_revision(self) -> int:
        """The revision a read or write inside the transaction reports."""
        return self.revision + 1 if self._sub else self.revision

    def put(self, key: bytes, value: bytes, lease: int) -> None:
        """Write `key`. The lease exists, or is 0 (3 us)."""
        if self._deletions.pending:
            self._deletions.settle_key(key)
        main = self.revision + 1
        number = main << SHIFT | self._sub << 1
        old = self._index.live.get(key)
        if old is None:
            record = first_record(key, varint(main), value, lease)
            old = 0
            old_lease = 0
        else:
            before = self._replaced(key, old)
            record = next_record(before, key, varint(main), value, lease)
            old_lease = self._leases.lease_of(key)
        self._index.put(key, number, old, lease)
        self._backend.append(bucket_key(number), record)
        self._cache.put(number, record)
        self._index.large.add(number, record)
        if old_lease != lease:
            if old_lease:
                self._leases.detach(old_lease, key)
            if lease:
                self._leases.attach(lease, key)
        self._sub += 1
        self.puts += 1
        self.put_bytes += len(key) + len(value)
        if self._index.on_size is not None:
            self._index.on_size(key, len(key) + len(value))
        if self.on_change is not None:
            self._changes.append(Change(main, False, key, record, old))

    def reads_to_replace(self, key: bytes) -> bool:
        """Return whether a put must read the record that it replaces. Usually the index knows enough."""
        return not self._index.origins.knows(key)

    def _replaced(self, key: bytes, revision: int) -> bytes:
        """Return a key's latest record, which may lack its value unless `reads_to_replace`."""
        record = self._cache.get(revision)
        if record is None:
            record = self._index.origins.without_value(key, revision)
        return self._reader.record(revision) if record is None else record

    def delete(self, key: bytes) -> int:
        """Delete one key if it exists, and return the number of deleted keys."""
        self.deletes += 1
        if self._deletions.pending:
            self._deletions.settle_key(key)
        if key not in self._index.live:
            return 0
        self._delete_live(key)
        return 1

    def delete_range(self, start: bytes, end: bytes | None) -> int:
        """Delete the keys of [start, end) and return their number. A large deletion is settled later."""
        self.deletes += 1
        keys = self._index.keys
        count = keys.count(start, end)
        if count > AT_ONCE_KEYS:
            first = self._next_tombstone()
            self._settle_later(self._index.cut(start, end, first), first)
        elif count:
            for key in keys.slice(start, end, count):
                self._delete_live(key)
        return count

    def delete_keys(self, keys: Collection[bytes]) -> int:
        """Delete the existing `keys` in key order, for a lease revocation, and return their number."""
        self.deletes += len(keys)
        live = self._index.keys
        found = sorted(key for key in set(keys) if key in live)
        if len(found) > AT_ONCE_KEYS:
            first = self._next_tombstone()
            self._settle_later(self._index.cut_keys(found, first), first)
        else:
            for key in found:
                self._delete_live(key)
        return len(found)

    def delete_many(self, keys: KeyList) -> Job[int]:
        """Like `delete_keys`, in slices, for very many keys.

        Nothing changes before the last slice. Nothing else may be written while the job runs.
        """
        self.deletes += len(keys)
        live = self._index.keys
        block, left = yield from live.parted(keys)
        if block.length:
            first = self._next_tombstone()
            self._settle_later(self._index.part(block, left, first), first)
            self._deletions.let_go(live)
        return block.length

    def _next_tombstone(self) -> int:
        return (self.revision + 1) << SHIFT | self._sub << 1 | TOMBSTONE

    def _delete_live(self, key: bytes) -> None:
        tombstone = self._next_tombstone()
        old = self._index.delete(key, tombstone)
        record = tombstone_record(key)
        self._backend.append(bucket_key(tombstone), record)
        lease = self._leases.lease_of(key)
        if lease:
            self._leases.detach(lease, key)
        self._sub += 1
        if self.on_change is not None:
            main = self.revision + 1
            self._changes.append(Change(main, True, key, deleted_kv(record, main), old))

    def _settle_later(self, block: Block, first: int) -> None:
        self._deletions.add(block, first)
        self._sub += block.length
        self._spans.append(Span(block.first, block.last))

    def end(self) -> None:
        """Finish the transaction. Without a change there is no new revision."""
        if not self._sub:
            return
        self.revision += 1
        self.last_changes = self._sub
        self._sub = 0
        if self._spans:
            spans, self._spans = self._spans, []
            changes, self._changes = self._changes, []
            if self.on_bulk is not None:
                self.on_bulk(self.revision, [*spans, *(Span(change.key, change.key) for change in changes)])
        elif self._changes:
            changes, self._changes = self._changes, []
            if self.on_change is not None:
                self.on_change(self.revision, changes)
