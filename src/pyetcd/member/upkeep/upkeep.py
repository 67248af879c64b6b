"""Work on this member's whole database: hashes, copies, defragmentation, and waiting for compactions."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from pyetcd._native import FAILURES
from pyetcd.base.runtime.outcome import Outcome
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.member.flow.background import Background
from pyetcd.member.flow.jobs import Jobs
from pyetcd.member.peer.defrag import DefragState
from pyetcd.member.replication.pinned_database import PinnedDatabase
from pyetcd.member.replication.spooling import Spooling
from pyetcd.member.upkeep.auto_defrag import AutoDefrag
from pyetcd.member.upkeep.disk_space import DiskSpace
from pyetcd.proto import errors
from pyetcd.store.mvcc.hash import KeyValueHash, hash_and_revision
from pyetcd.store.mvcc.store import Store
from pyetcd.store.storage.backend import BackendFailed
from pyetcd.store.storage.bolt.errors import DatabaseCorrupt
from pyetcd.store.storage.defrag import Defragmentation

_LOG_PATIENCE_SECONDS = 0.5  # so long a snapshot for a client waits for the log


class Upkeep:
    """The `…_seconds` lists collect durations until the metrics take them."""

    def __init__(
        self,
        config: ServerConfig,
        opened: Opened,
        store: Store,
        jobs: Jobs,
        background: Background,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self.defragmentation = Defragmentation(
            opened.files, opened.backend, opened.executor, sync=not config.unsafe_no_fsync
        )
        self.auto_defrag = AutoDefrag(opened.backend, store.compacted, self.defragment)
        self.disk = DiskSpace(opened)
        self.spooling = Spooling(opened, background.spawn, loop.time)
        self.hash_seconds: list[float] = []
        self.hash_revision_seconds: list[float] = []
        self.snapshot_seconds: list[float] = []
        self._backend = opened.backend
        self._store = store
        self._jobs = jobs
        self._background = background
        self._loop = loop

    def after_compaction(self, run: Callable[[], None]) -> None:
        """Call `run` once all accepted compactions have finished and are committed."""
        self._background.spawn(self._finish_compaction(run))

    async def _finish_compaction(self, run: Callable[[], None]) -> None:
        try:
            await self._store.compacted()
            await self._backend.commit()
        except DatabaseCorrupt, BackendFailed:
            return  # the compaction or the backend has reported it, which ends the member
        run()

    async def used_bytes(self) -> int:
        """Return the size of the pages in use, once all accepted compactions have freed theirs."""
        await self._store.compacted()
        await self._backend.commit()
        # Compacting more would not release the pages that a snapshot or a defragmentation has pinned.
        return self._backend.size_in_use_bytes - self._backend.pinned_size_bytes

    @property
    def defrag_state(self) -> DefragState:
        """The state that peers see. They also wait for a defragmentation that an operator has started."""
        return DefragState.RUNNING if self.defragmentation.under_way else self.auto_defrag.state

    async def open_database(self) -> PinnedDatabase:
        """Pin the latest state of the database for reading in pieces. The caller must close it."""
        begun = self._loop.time()
        pinned = await self._backend.pin_latest(_LOG_PATIENCE_SECONDS)

        def closed() -> None:
            self.snapshot_seconds.append(self._loop.time() - begun)

        return self.spooling.open(pinned, closed)

    async def defragment(self) -> None:
        """Release the space of the database's free pages. This continues if the caller is cancelled."""
        outcome: Outcome[None] = Outcome(self._loop)

        async def run() -> None:
            try:
                await self.defragmentation.run()
            except asyncio.CancelledError:
                outcome.fail(errors.STOPPED())
                raise
            except FAILURES as error:
                outcome.fail(error)
            else:
                outcome.succeed(None)

        self._background.spawn(run())
        await outcome.wait()

    async def hash(self) -> tuple[int, int]:
        """Return the hash of all buckets, and the revision it was computed at."""
        begun = self._loop.time()
        await self._backend.commit()
        pinned = self._backend.pin()

        def has_after(bucket: bytes, start: bytes, rows: int) -> bool:
            paging = self._backend.paging
            return paging is None or paging.of(pinned).has_after(bucket, start, rows)

        try:
            return await self._jobs.run(hash_and_revision(pinned, has_after))
        finally:
            pinned.close()
            self.hash_seconds.append(self._loop.time() - begun)

    async def hash_kv(self, revision: int) -> KeyValueHash:
        begun = self._loop.time()
        result = await self._jobs.run(self._store.hash_kv(revision))
        self.hash_revision_seconds.append(self._loop.time() - begun)
        return result
