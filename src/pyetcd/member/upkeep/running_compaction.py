"""Lets a backup wait for a compaction, because the database holds the compacted values until its end."""

from __future__ import annotations

import asyncio
from typing import Final

from pyetcd.store.mvcc.revision import bucket_key, revision_of
from pyetcd.store.mvcc.store import Store
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend

POLL_SECONDS: Final = 0.05


class RunningCompaction:
    """The latest compaction that the store has accepted so far. Later ones do not prolong the wait for it."""

    def __init__(self, store: Store, backend: Backend) -> None:
        self._backend = backend
        self._revision = (
            bucket_key(revision_of(store.compact_revision)) if store.compact_revision > 0 else b""
        )

    @property
    def has_ended(self) -> bool:
        """Whether the next commit lacks all that it removes."""
        return (self._backend.get(schema.META, schema.FINISHED_COMPACT) or b"") >= self._revision

    async def wait(self, log_patience_seconds: float) -> None:
        """Wait for the end, unless the log syncs nothing for `log_patience_seconds`.

        A stalled log holds the compaction up, and a backup is then more urgent than ever.
        """
        is_synced, unsynced_seconds = self._backend.watch_log(), 0.0
        while not self.has_ended and unsynced_seconds < log_patience_seconds:
            await asyncio.sleep(POLL_SECONDS)
            unsynced_seconds += POLL_SECONDS
            if is_synced():
                is_synced, unsynced_seconds = self._backend.watch_log(), 0.0
