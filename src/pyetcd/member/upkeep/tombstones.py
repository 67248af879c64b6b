"""Measures and frees the tombstones that the latest compaction has kept; see `proto/tombstones.py`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from pyetcd.member.client_requests.writes import Writes
from pyetcd.proto import errors
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest
from pyetcd.proto.tombstones import REVISION_KEY, tombstone_bytes
from pyetcd.store.mvcc.store import Store

SLICE_CHANGES = 1000
WAIT_SECONDS = 0.01  # for a deletion to settle, or for pages to be read


class KeptTombstones:
    """The tombstones of the revision at which a store was last compacted."""

    def __init__(self, store: Store, writes: Writes, compact: Callable[[int], Awaitable[None]]) -> None:
        self._store = store
        self._writes = writes
        self._compact = compact
        self._revision = 0  # the latest one that was measured
        self._size_bytes = 0

    async def size_bytes(self) -> int:
        """Return their size in the file. Return 0 if another compaction overtakes the measurement."""
        store, revision = self._store, self._store.compact_revision
        if revision > self._revision:
            events, size = store.events(revision), 0
            while events.next_revision <= revision:
                changes = events.read(revision, SLICE_CHANGES)
                size += sum([tombstone_bytes(change.key) for change in changes if change.deleted])
                await asyncio.sleep(0 if changes else WAIT_SECONDS)
                if store.compact_revision != revision:
                    return 0
            self._revision, self._size_bytes = revision, size
        return self._size_bytes

    @property
    def may_be_going(self) -> bool:
        """Whether a compaction is under way, which may still remove tombstones."""
        return self._store.is_compacting

    @property
    def need_a_write(self) -> bool:
        """Whether no revision follows the measured one yet."""
        return self._store.revision == self._revision

    async def free(self) -> None:
        """Compact the one revision after the measured one, and make it first if necessary.

        `REVISION_KEY` is deleted in any case, because an earlier attempt may have ended after its put.
        """
        revision, write = self._revision + 1, self._writes.request_as_root
        if self.need_a_write:
            await write(InternalRaftRequest.PUT_FIELD_NUMBER, PutRequest(key=REVISION_KEY))
        await write(InternalRaftRequest.DELETE_RANGE_FIELD_NUMBER, DeleteRangeRequest(key=REVISION_KEY))
        try:
            await self._compact(revision)
        except errors.COMPACTED:  # by another member
            return
