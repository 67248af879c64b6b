"""Measures the free space of a running member's volumes in a thread, for the metrics and the autopilot."""

from __future__ import annotations

import asyncio

from pyetcd.member.bootstrap.opening import Opened
from pyetcd.store.storage.free_space import FreeSpace, measure

MEASURE_SECONDS = 5.0


class DiskSpace:
    """`free` is the latest measurement."""

    def __init__(self, opened: Opened) -> None:
        self.free = FreeSpace()
        self._opened = opened

    @property
    def missing_bytes(self) -> int:
        """How much more free space a defragmentation would need."""
        database = self._opened.backend.database
        pinned_bytes = database.pinned_pages * database.pages.page_size  # they are not copied
        return self.free.missing_for_defragmentation(database.size_in_use_bytes - pinned_bytes)

    async def measure(self) -> None:
        opened, loop = self._opened, asyncio.get_running_loop()
        directories = opened.data_dir.snap, opened.data_dir.wal
        self.free = await loop.run_in_executor(opened.executor, measure, opened.files, *directories)

    async def measure_for_ever(self) -> None:
        while True:
            await self.measure()
            await asyncio.sleep(MEASURE_SECONDS)
