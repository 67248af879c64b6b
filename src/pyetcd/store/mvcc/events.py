"""Reads the change history from the backend in revision order, for watchers that are behind.

An `EventReader` returns every change from a start revision on, in slices of the caller's size. It stops
before a revision whose deletions are not settled yet, and continues there later. The caller must check that
no compaction has removed what it needs (`Store.kept_revision`).
"""

from __future__ import annotations

from pyetcd.store.mvcc.change import UNKNOWN, Change
from pyetcd.store.mvcc.deletion import Deletions
from pyetcd.store.mvcc.record import deleted_kv, key_of
from pyetcd.store.mvcc.revision import SHIFT, TOMBSTONE, bucket_key, main_of, parse_bucket_key, revision_of
from pyetcd.store.mvcc.scans import one_slice
from pyetcd.store.mvcc.seams import StoreBackend
from pyetcd.store.storage import schema


class EventReader:
    """Changes of revisions `next_revision` and later, in order."""

    __slots__ = ("_backend", "_deletions", "_next", "next_revision")

    def __init__(self, backend: StoreBackend, deletions: Deletions, start_revision: int) -> None:
        self._backend = backend
        self._deletions = deletions
        self._next = revision_of(start_revision)
        self.next_revision = start_revision
        """Every change of the revisions before this one has been returned."""

    def read(self, current: int, limit: int) -> list[Change]:
        """Return up to `limit` changes of revisions up to `current` (0.9 us each), or fewer large ones.

        The list is empty if nothing can be read yet. The last revision may be incomplete. In that case
        `next_revision` is that revision, and the next call returns its other changes.
        """
        pending = self._deletions.pending
        last = min(current, pending[0].main - 1) if pending else current
        if self.next_revision > last:
            return []
        end = revision_of(last + 1)
        paging = self._backend.paging
        if paging is not None and not paging.has_after(schema.KEY, bucket_key(self._next), limit):
            return []
        rows, after = one_slice(self._backend, schema.KEY, bucket_key(self._next), bucket_key(end), limit)
        changes: list[Change] = []
        number = 0
        for bucket, record in rows:
            number = parse_bucket_key(bucket)
            main = main_of(number)
            if number & TOMBSTONE:
                changes.append(Change(main, True, key_of(record), deleted_kv(record, main), UNKNOWN))
            else:
                changes.append(Change(main, False, key_of(record), record, UNKNOWN))
        if after is None:
            self._next = end
            self.next_revision = last + 1
        else:
            self._next = (number & ~TOMBSTONE) + 2
            self.next_revision = number >> SHIFT
        return changes
