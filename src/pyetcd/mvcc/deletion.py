"""Deletions of many keys in one revision, without holding up what comes behind them.

Two hundred thousand deletions are half a second of work: history, tombstone records, leases. Later entries
of the log must not wait for that. So the keys leave the live order at once (whole chunks move, a
millisecond), and the revision counts as written. The backend takes the tombstones as one thing, of which each
record is made when it is needed; it may commit them at any time. What is in memory alone, history and leases,
is *settled* in slices in the background.

Rules that hold here:

* A single key that anybody wants to look up or write is settled first, alone.
* A reader at a revision before an unsettled deletion settles it first, slice by slice (it does the work
  instead of waiting for it). Reads at or after it need nothing: its keys are gone from the live order.
* Sub revisions are given in key order, as etcd does, whatever order the keys are settled in.
* A member that stops settles nothing: what it holds in memory, the next start makes anew.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Generator
from functools import partial

from pyetcd.containers.key_list import Block, KeyList
from pyetcd.mvcc.index import KeyIndex
from pyetcd.mvcc.record import tombstone_record
from pyetcd.mvcc.revision import SHIFT, bucket_key
from pyetcd.mvcc.seams import Backend, Background, LeaseBook

SLICE_KEYS = 256  # about 1 ms


class Tombstones:
    """The stored records of one deletion (`storage.write_buffer.Rows`)."""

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

    def drop(self) -> Generator[None, None, None]:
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
        """The tombstone `key` still has to get; 0 when it is none of ours or has it."""
        place = self.block.find(key)
        if place < self.done or key in self.alone:
            return 0
        return self.first + 2 * place


class Deletions:
    """All unsettled deletions, the oldest first."""

    def __init__(self, index: KeyIndex, backend: Backend, leases: LeaseBook, background: Background) -> None:
        self._background = background
        self._index = index
        self._backend = backend
        self._leases = leases
        self.pending: list[PendingDeletion] = []
        self.let_go = index.births_and_deaths.on_forgotten = partial(_let_go, background)

    def add(self, block: Block, first: int) -> None:
        """The keys of `block` have just left the live order; their tombstones are `first`, `first + 2`, …"""
        self._backend.append_rows(Tombstones(block, first))
        self.pending.append(PendingDeletion(block, first))
        if len(self.pending) == 1:
            self._background(self._settle_all())

    def _settle_all(self) -> Generator[None, None, None]:
        while self.pending:
            self.settle_slice()
            yield

    def settle_key(self, key: bytes) -> None:
        """Make `live` and `history` tell the truth about `key`."""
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

    def settle_upto(self, main: int) -> Generator[None, None, None]:
        """Settle all deletions of revisions up to `main`."""
        while self.pending and self.pending[0].main <= main:
            self.settle_slice()
            yield

    def settle_after(self, bound: int) -> Generator[None, None, None]:
        """Settle until a reader at `bound` sees the truth: every deletion after it."""
        while self.pending and self.pending[-1].first > bound:
            self.settle_slice()
            yield


def _let_go(background: Background, keys: Block | KeyList) -> None:
    """Nobody needs these any more."""
    background(keys.drop())
