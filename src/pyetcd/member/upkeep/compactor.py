"""Auto-compaction: `periodic` keeps a span of time, `revision` a number of revisions, `size` what fits.

Only the leader compacts, on etcd's schedule. In periodic mode the interval is the retention, but at most an
hour. The revision is sampled ten times per interval, and history older than the retention is compacted once
per interval. Revision mode checks every five minutes.

Size mode, which etcd lacks, compacts the older half of the history for as long as the database is too large.
It spares the last few seconds, which watchers and paged reads still need. If that is not enough it warns, and
slows down, because every compaction visits all keys. The alarm NOSPACE ends that pause. The autopilot also
names an urgent size, beyond which nothing is spared.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from datetime import timedelta

from pyetcd.base import logs
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError

HOUR = 3600.0
NOTES_PER_INTERVAL = 10
REVISION_INTERVAL_SECONDS = 300.0
SIZE_CHECK_SECONDS = 1.0
SIZE_CHECKS_KEPT = 5
SIZE_KEPT_SECONDS = SIZE_CHECKS_KEPT * SIZE_CHECK_SECONDS  # this much history is spared
SIZE_RETRY_SECONDS = 30.0  # the pause after a compaction that could not reach the size
SIZE_RETRY_GROWTH = 1.05  # growth by this factor ends the pause

_log = logs.get("compactor")

Compact = Callable[[int], Awaitable[object]]


class _Compactor:
    def __init__(self, revision: Callable[[], int], compact: Compact, is_leader: Callable[[], bool]) -> None:
        self._revision = revision
        self._compact = compact
        self._is_leader = is_leader

    async def _try(
        self, revision: int, kind: str, setting: Mapping[str, object], retry_seconds: float
    ) -> bool:
        fields = {"revision": revision, **setting}
        _log.info(f"starting auto {kind} compaction", fields)
        begun = asyncio.get_running_loop().time()
        try:
            await self._compact(revision)
        except EtcdError as error:
            if error.message != errors.COMPACTED.message:
                retry = {"retry-interval": timedelta(seconds=retry_seconds), "error": error.message}
                _log.warn(f"failed auto {kind} compaction", {**fields, **retry})
                return False
        took = timedelta(seconds=asyncio.get_running_loop().time() - begun)
        _log.info(f"completed auto {kind} compaction", {**fields, "took": took})
        return True


class Periodic(_Compactor):
    """Keeps `retention_seconds` of history."""

    def __init__(
        self,
        revision: Callable[[], int],
        compact: Compact,
        is_leader: Callable[[], bool],
        retention_seconds: float,
    ) -> None:
        super().__init__(revision, compact, is_leader)
        self._retention_seconds = retention_seconds

    async def run(self) -> None:
        loop = asyncio.get_running_loop()
        interval = min(self._retention_seconds, HOUR)
        pause = interval / NOTES_PER_INTERVAL
        noted: deque[int] = deque(maxlen=int(self._retention_seconds / pause) + 1)
        wait, last, last_time = self._retention_seconds, 0, loop.time()
        while True:
            noted.append(self._revision())
            await asyncio.sleep(pause)
            oldest = noted[0]
            if not self._is_leader() or loop.time() - last_time < wait or oldest == last:
                continue
            wait = interval
            period = {"compact-period": timedelta(seconds=self._retention_seconds)}
            if await self._try(oldest, "periodic", period, pause):
                last, last_time = oldest, loop.time()


class ByRevision(_Compactor):
    """Keeps the latest `retention` revisions."""

    def __init__(
        self, revision: Callable[[], int], compact: Compact, is_leader: Callable[[], bool], retention: int
    ) -> None:
        super().__init__(revision, compact, is_leader)
        self._retention = retention

    async def run(self) -> None:
        last = 0
        while True:
            await asyncio.sleep(REVISION_INTERVAL_SECONDS)
            target = self._revision() - self._retention
            if not self._is_leader() or target <= 0 or target == last:
                continue
            kept = {"revision-compaction-retention": self._retention}
            if await self._try(target, "revision", kept, REVISION_INTERVAL_SECONDS):
                last = target


class Size(_Compactor):
    """Keeps as much history as fits into `limit_bytes` of database pages in use."""

    def __init__(
        self,
        revision: Callable[[], int],
        compact: Compact,
        is_leader: Callable[[], bool],
        limit_bytes: int,
        compact_revision: Callable[[], int],
        used_bytes: Callable[[], Awaitable[int]],
        is_alarmed: Callable[[], bool],
        urgent_bytes: float,
    ) -> None:
        """`used_bytes` waits until earlier compactions have freed their pages."""
        super().__init__(revision, compact, is_leader)
        self._limit_bytes = limit_bytes
        self._compact_revision = compact_revision
        self._used_bytes = used_bytes
        self._is_alarmed = is_alarmed
        self._urgent_bytes = urgent_bytes

    async def run(self, check_seconds: float = SIZE_CHECK_SECONDS) -> None:
        loop = asyncio.get_running_loop()
        setting = {"size-compaction-retention-bytes": self._limit_bytes}
        noted: deque[int] = deque([0], maxlen=round(SIZE_KEPT_SECONDS / check_seconds))
        least_bytes, retry_at = 0, 0.0  # what the last compaction of all that it may take has left
        spared_until = 0.0  # a second urgent compaction before this time spares nothing
        while True:
            noted.append(self._revision())
            await asyncio.sleep(check_seconds)
            if not self._is_leader() or (used := await self._used_bytes()) <= self._limit_bytes:
                continue
            least_bytes = min(least_bytes, used)
            is_pressed = used > least_bytes * SIZE_RETRY_GROWTH or self._is_alarmed()
            if loop.time() < retry_at and not is_pressed:
                continue
            oldest, newest = max(self._compact_revision(), 0), noted[0]
            target = min((oldest + self._revision() + 1) // 2, newest)
            if is_pressed and used > self._urgent_bytes:
                has_spared = newest <= oldest or loop.time() < spared_until
                target = newest = self._revision() if has_spared else newest
                spared_until = loop.time() + SIZE_KEPT_SECONDS
            if target <= oldest or not await self._try(target, "size", setting, check_seconds):
                continue
            if target == newest and (used := await self._used_bytes()) > self._limit_bytes:
                fields = {
                    **setting,
                    "current-db-size-in-use-bytes": used,
                    "remedy": "Delete keys, or raise --auto-compaction-retention and the quota.",
                }
                _log.warn("current values and recent history exceed the auto compaction size", fields)
                least_bytes, retry_at = used, loop.time() + SIZE_RETRY_SECONDS
