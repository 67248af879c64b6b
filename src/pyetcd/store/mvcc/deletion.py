"""Deletes many keys in one revision without delaying later log entries.

Deleting 200,000 keys is half a second of work on history, tombstone records and leases. To avoid that wait,
the keys leave the sorted live list at once, and the revision counts as written. This moves whole chunks and
takes a millisecond. The backend receives the tombstones as one object that builds each record on demand, and
may commit them at any time. The in-memory state, history and leases, is *settled* in background slices.

Rules that hold here:

* A lookup or write of a single key first settles that key alone.
* A reader at a revision before an unsettled deletion settles it first, slice by slice, instead of waiting. A
  reader at or after the deletion needs nothing, because the keys have left the live list.
* Sub revisions follow key order, as in etcd, regardless of the order of settling.
* A stopping member settles nothing. The next start rebuilds the in-memory state.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Generator
from functools import partial

from pyetcd.base.containers.key_list import Block, KeyList
from pyetcd.store.mvcc.index import KeyIndex
from pyetcd.store.mvcc.record import tombstone_record
from pyetcd.store.mvcc.revision import SHIFT, bucket_key
from pyetcd.store.mvcc.seams import Background, LeaseBook, StoreBackend

SLICE_KEYS = 256  # about 1 ms


class Tombstones:
    """The stored records of one deletion (`store.storage.write_buffer.Rows`)."""

    __slots__ = ("_block", "_first", "first_key", "last_key")

    def __init__(self, block: Block, first: int) -> None:
        self._block = block
        self._first = first  # number of the first tombstone, marked
        self.first_key = self._key(0)
        self.last_key = self._key(block.length - 1)

    def __len__(self) -> int:
        return self._block.length

    def _key(self, place: int) -> bytes:
        return bucket_key(self._first + 2 * place)

    def _place(self, key: bytes) -> int:
        return bisect_left(range(self._block.length), key, key=self._key)

    def get(self, key: bytes) -> bytes | None:
        rows = self.between(key, None, 1)
        return rows[0][1] if rows and rows[0][0] == key else None

    def between(self, start: bytes, end: bytes | None, limit: int) -> list[tuple[bytes, bytes]]:
        low = self._place(start)
        high = self._block.length if end is None else self._place(end)
        if limit:
            high = min(high, low + limit)
        keys = self._block.slice(low, high - low)
        return [(self._key(low + at), tombstone_record(key)) for at, key in enumerate(keys)]

    def drop(self) -> Generator[None]:
        return self._block.drop()


class PendingDeletion:
    """One block of deleted keys; those before `done` and those in `alone` are settled."""

    __slots__ = ("alone", "block", "done", "first")

    def __init__(self, block: Block, first: int) -> None:
        self.block = block
        self.first = first  # number of the first tombstone, marked
        self.done = 0
        self.alone: set[bytes] = set()

    @property
    def main(self) -> int:
        return self.first >> SHIFT

    def tombstone_of(self, key: bytes) -> int:
        """Return the pending tombstone of `key`, or 0 if the key is settled or not in this block."""
        place = self.block.find(key)
        if place < self.done or key in self.alone:
            return 0
        return self.first + 2 * place


class Deletions:
    """All unsettled deletions, the oldest first."""

    def __init__(
        self, index: KeyIndex, backend: StoreBackend, leases: LeaseBook, background: Background
    ) -> None:
        self._background = background
        self._index = index
        self._backend = backend
        self._leases = leases
        self.pending: list[PendingDeletion] = []
        self.let_go = index.births_and_deaths.on_forgotten = partial(_let_go, background)

    def add(self, block: Block, first: int) -> None:
        """Register keys that have just left the live list. Their tombstones are `first`, `first + 2`, …"""
        self._backend.append_rows(Tombstones(block, first))
        self.pending.append(PendingDeletion(block, first))
        if len(self.pending) == 1:
            self._background(self._settle_all())

    def _settle_all(self) -> Generator[None]:
        while self.pending:
            self.settle_slice()
            yield

    def settle_key(self, key: bytes) -> None:
        """Bring `live` and `history` up to date for `key`."""
        for pending in self.pending:
            tombstone = pending.tombstone_of(key)
            if tombstone:
                pending.alone.add(key)
                self._settle([key], range(tombstone, tombstone + 2, 2))
                return

    def settle_slice(self) -> None:
        """Settle up to `SLICE_KEYS` keys of the oldest deletion."""
        pending = self.pending[0]
        keys = pending.block.slice(pending.done, SLICE_KEYS)
        first = pending.first + 2 * pending.done
        tombstones = range(first, first + 2 * len(keys), 2)
        alone = pending.alone
        if alone.isdisjoint(keys):
            self._settle(keys, tombstones)
        else:
            for key, tombstone in zip(keys, tombstones, strict=True):
                if key not in alone:
                    self._settle([key], range(tombstone, tombstone + 2, 2))
        pending.done += len(keys)
        if pending.done == pending.block.length:
            del self.pending[0]
            self.let_go(pending.block)

    def _settle(self, keys: list[bytes], tombstones: range) -> None:
        self._index.bury_cut(keys, tombstones)
        leases = self._leases
        for key in keys:
            lease = leases.lease_of(key)
            if lease:
                leases.detach(lease, key)

    def settle_upto(self, main: int) -> Generator[None]:
        """Settle all deletions of revisions up to `main`."""
        while self.pending and self.pending[0].main <= main:
            self.settle_slice()
            yield

    def settle_after(self, bound: int) -> Generator[None]:
        """Settle every deletion after `bound`, so that a reader at `bound` sees the right keys."""
        while self.pending and self.pending[-1].first > bound:
            self.settle_slice()
            yield


def _let_go(background: Background, keys: Block | KeyList) -> None:
    """Free keys that are no longer needed, in the background."""
    background(keys.drop())
