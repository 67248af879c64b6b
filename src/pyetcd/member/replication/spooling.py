"""Lets a slow transfer of a snapshot finish, without making the database outgrow its quota.

A transfer pins the database's pages, so later writes need new ones. Once those have taken a part of the room
below the quota, the unsent rest is copied to a spool file at the disk's speed, and the pin is closed. If the
disk has no space for that, or the writes fill the room first, the pin gives way and the transfer fails.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Coroutine
from contextlib import suppress
from enum import Enum
from functools import partial
from itertools import count

from pyetcd._native import FAILURES
from pyetcd.base import logs
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.member.replication.pinned_database import PinnedDatabase
from pyetcd.store.storage.bolt import Pin
from pyetcd.store.storage.bolt.image import Image
from pyetcd.store.storage.free_space import measure, more_space
from pyetcd.store.storage.spool import Spool
from pyetcd.store.storage.threads import in_thread

ROOM_SHARE = 1 / 8  # the copy begins when writes have taken this; they may take the rest while it is made
POLL_SECONDS = 0.05
STEP_BYTES = 1 << 20
IDLE_SECONDS = 300.0  # a copy that nobody reads for so long is dropped, so that such clients fill no disk
OBSTACLE_SECONDS = 900.0  # so long an obstacle is reported, unless a later transfer succeeds

_log = logs.get("member")


class Obstacle(Enum):
    """Why snapshots do not get through. A value is the metric's label."""

    DISK = "disk"  # it cannot take the copy
    WRITES = "writes"  # they fill the room before the copy is complete
    LOG = "log"  # it has lost the entries after a snapshot by the time that the follower asks for them


class Spooling:
    """Opens the transfers of one member, to followers and to clients. Use it only on the loop."""

    def __init__(
        self,
        opened: Opened,
        spawn: Callable[[Coroutine[None, None, None]], None],
        clock: Callable[[], float],
    ) -> None:
        self._backend = opened.backend
        self._files = opened.files
        self._data_dir = opened.data_dir
        self._executor = opened.executor
        self._spawn = spawn
        self._clock = clock
        self._numbers = count(1)
        self._met_at: dict[Obstacle, float] = {}

    @property
    def obstacles(self) -> list[Obstacle]:
        """Those that recent transfers have met."""
        since = self._clock() - OBSTACLE_SECONDS
        return [each for each in Obstacle if self._met_at.get(each, -math.inf) > since]

    def note(self, obstacle: Obstacle) -> None:
        self._met_at[obstacle] = self._clock()

    def open(self, pinned: Pin | Image, on_closed: Callable[[], None]) -> PinnedDatabase:
        """Begin a transfer of a pin that gives way. The caller must close the result."""
        database = PinnedDatabase(pinned, self._executor, on_closed)
        self._spawn(self._accompany(database))
        return database

    async def _accompany(self, database: PinnedDatabase) -> None:
        """Spool a transfer if that becomes necessary, and note how it ends."""
        obstacle = Obstacle.WRITES
        await self._until_room_is_short(database)
        if database.is_pinned:
            try:
                await self._spool(database)
            except FAILURES as error:
                if database.is_pinned:  # otherwise the error only says that it has lost its pin
                    _log.warn("failed to copy the rest of a slow snapshot", {"error": error})
                    obstacle = Obstacle.DISK
        while database.is_pinned:
            await asyncio.sleep(POLL_SECONDS)
        if database.is_read:
            self._met_at.pop(Obstacle.DISK, None)
            self._met_at.pop(Obstacle.WRITES, None)
        elif database.has_given_way:
            self.note(obstacle)

    async def _until_room_is_short(self, database: PinnedDatabase) -> None:
        """Wait until writes have taken `ROOM_SHARE`, or the pin is gone. Do not wait if that was too late
        for the last transfer."""
        file = self._backend.database
        began = file.size_in_use_bytes, file.size_bytes  # both, because free pages may be too scattered
        share = 0.0 if Obstacle.WRITES in self.obstacles else ROOM_SHARE
        while database.is_pinned:
            size_max = self._backend.size_max()
            sizes = zip(began, (file.size_in_use_bytes, file.size_bytes), strict=True)
            if size_max and any(now - then >= share * (size_max - then) for then, now in sizes):
                return
            await asyncio.sleep(POLL_SECONDS)

    async def _spool(self, database: PinnedDatabase) -> None:
        """Copy the unread rest, and let the transfer read that until it ends or rests for too long."""
        path = f"{self._data_dir.snap}/tmp-spool-{next(self._numbers)}"
        spool = await in_thread(self._executor, partial(Spool, self._files, path, database.offset))
        try:
            fields = {"bytes": database.size - spool.end}
            _log.info("copying the rest of a slow snapshot, so that the database can reuse its pages", fields)
            while spool.end < database.size:
                pages = await database.read_pinned(spool.end, STEP_BYTES)
                growth_bytes = max(self._backend.size_max() - self._backend.size_bytes, 0)
                needed_bytes = database.size - spool.end + growth_bytes
                await in_thread(self._executor, partial(self._append, spool, pages, needed_bytes))
            await database.read_from(spool, IDLE_SECONDS)
        finally:
            with suppress(RuntimeError):  # the member has stopped
                self._executor.submit(spool.close)

    def _append(self, spool: Spool, pages: bytes, needed_bytes: int) -> None:
        """Write to the spool, in the executor, unless the rest would leave the database or the log no space.

        It measures each time, because other copies may be growing too.
        """
        free = measure(self._files, self._data_dir.snap, self._data_dir.wal)
        if missing_bytes := free.missing_for_defragmentation(needed_bytes):
            raise OSError(f"the copy needs {more_space(missing_bytes)}")
        spool.append(pages)
