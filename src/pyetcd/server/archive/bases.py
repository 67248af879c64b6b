"""Copies a member's database into the archive.

The copy reads a pinned transaction, so it needs no local space. But the database cannot reuse the pinned
pages meanwhile, so a slow store can make the file grow by as much. The copy is abandoned before that growth
reaches the quota. A part is repeated while the store's trouble may pass, so the parts before it are kept.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import Executor
from contextlib import suppress
from functools import partial
from typing import Final

from pyetcd.member.member import Member
from pyetcd.server.archive.batches import Moment
from pyetcd.server.archive.calls import aside
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.layout import PART_BYTES, Base, part_names
from pyetcd.server.archive.patience import outlast
from pyetcd.server.archive.status import ArchiveStatus
from pyetcd.server.archive.tips import Tip
from pyetcd.store.storage import schema
from pyetcd.store.storage.threads import in_thread

GROWTH_CHECK_SECONDS: Final = 0.2


class BaseCopy:
    """Pins the committed state, which has applied `index`. The owner must call `close`."""

    def __init__(self, member: Member, executor: Executor, tip: Tip) -> None:
        self._tip = tip
        self._parts: list[str] = []
        self._member = member
        self._executor = executor
        self._pinned = member.backend.pin()
        self.index, _ = schema.position(self._pinned)

    def close(self) -> None:
        self._pinned.close()

    async def discard(self) -> None:
        """Try to remove the parts of a failed upload, whose space the log may need."""
        self.close()
        with suppress(ArchiveError):
            for name in self._parts:
                await aside(self._tip.timeline.store.delete, name)

    async def upload(self, moment: Moment, status: ArchiveStatus) -> Base:
        """Store the parts, and return the description that completes the base."""
        config = self._member.config
        tip = self._tip
        base = Base(
            name=tip.timeline.base_name(tip.segment.number, self._member.id, moment.unix_ms),
            origin=tip.segment.origin,
            segment=tip.segment.number,
            moment=moment,
            size=self._pinned.size,
            heartbeat_ms=config.heartbeat_interval_ms,
            election_ms=config.election_timeout_ms,
            persists_checkpoints=config.feature("LeaseCheckpointPersist"),
            retention_seconds=config.archive.retention_seconds,
        )
        for offset, name in zip(range(0, base.size, PART_BYTES), part_names(base), strict=True):
            data = await in_thread(self._executor, partial(self._pinned.read, offset, PART_BYTES))
            writing = asyncio.create_task(self._write(name, data, status))
            try:
                is_last = offset + PART_BYTES >= base.size
                gives_up = not is_last and not await self._stays_below_quota(writing)
                if is_last or gives_up:
                    self.close()
                await writing
            finally:
                writing.cancel()
                del writing  # it holds the error, whose traceback holds this frame and its data
            self._parts.append(name)
            if gives_up:
                raise ArchiveError(
                    "gave up a full copy: the archive's store is slow, and the database nears its quota"
                )
        return base

    async def _write(self, name: str, data: bytes, status: ArchiveStatus) -> None:
        write = await aside(self._tip.timeline.prepare_part, name, data)
        await outlast(partial(aside, write), status, "base")

    async def _stays_below_quota(self, writing: asyncio.Future[None]) -> bool:
        """Watch the database during a write. Return False as soon as the pinned pages endanger its quota."""
        quota = self._member.config.quota_limit_bytes
        while quota is not None and not writing.done():
            await asyncio.wait([writing], timeout=GROWTH_CHECK_SECONDS)
            database = self._member.backend.database
            held_bytes = database.free.pending_count * database.pages.page_size
            if database.size_bytes > max(self._pinned.size, quota - held_bytes):
                return False
        return True
