"""`--auto-disarm`: clears the alarm NOSPACE once there is room again.

A NOSPACE alarm normally stays until an operator compacts, defragments and disarms. With `--auto-disarm`,
every member defragments during the alarm once compactions have removed enough, so that it does not raise the
next alarm. That counts free pages and half-empty ones alike. Each member then clears its own alarm, and never
that of another. A defragmentation makes no room if it fails, or if it overlaps the last writes or their
deletion. The next one follows after a pause that doubles each time.

The tombstones of a large deletion come first, because no defragmentation removes them. Freeing them may take
a write, which every alarm refuses. So each member clears its own for that, and the last one writes.
A member makes room without waiting for their compaction, and then defragments once more after it.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import Protocol

from pyetcd.base import logs
from pyetcd.member.applying.alarms import Alarms
from pyetcd.member.applying.quota import ROOM_SHARE
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import NOSPACE, AlarmRequest
from pyetcd.proto.tombstones import WORTH_SHARE
from pyetcd.store.storage.backend import BackendFailed
from pyetcd.store.storage.bolt import DatabaseError

DISARM_CHECK_SECONDS = 1.0
GAIN_SHARE = 0.05  # of the file; a smaller gain is worth no defragmentation before the alarm
FIRST_PAUSE_SECONDS = 1.0  # after a defragmentation that made no room
DEFRAGMENT_SECONDS = 300.0  # the longest such pause, and the pause of `--auto-defrag`

_log = logs.get("member")


class Sizes(Protocol):
    """The part of the backend that is needed here."""

    @property
    def size_bytes(self) -> int: ...
    @property
    def size_in_use_bytes(self) -> int: ...
    @property
    def packed_bytes(self) -> int: ...


class Tombstones(Protocol):
    """See `KeptTombstones`."""

    @property
    def may_be_going(self) -> bool: ...
    @property
    def need_a_write(self) -> bool: ...
    async def size_bytes(self) -> int: ...
    async def free(self) -> None: ...


class Disarming:
    """Clears this member's alarm NOSPACE when there is room again. Run `for_ever`."""

    def __init__(
        self,
        member_id: int,
        quota_bytes: int,
        alarms: Alarms,
        backend: Sizes,
        defragment: Callable[[], Awaitable[None]],
        send: Callable[[AlarmRequest], Awaitable[object]] | None,
        clock: Callable[[], float],
        fits: Callable[[], Awaitable[bool]],
        is_learner: Callable[[], bool],
        tombstones: Tombstones,
    ) -> None:
        """`send` puts a request through the log. Without it, the alarm is left to the operator.

        `fits` tells whether the disk has the space for a defragmentation. A learner that exceeds its quota
        defragments without an alarm, because the autopilot lets it raise none, and does not promote it.
        """
        self._is_learner = is_learner
        self._tombstones = tombstones
        self._quota_bytes = quota_bytes
        self._fits = fits
        self._member_id = member_id
        self._room_bytes = quota_bytes * ROOM_SHARE
        self._alarms = alarms
        self._backend = backend
        self._defragment = defragment
        self._send = send
        self._clock = clock
        self._pause_seconds = FIRST_PAUSE_SECONDS
        self._paused_until = clock()

    async def for_ever(self, check_seconds: float, early_bytes: float) -> None:
        """With `early_bytes`, defragment before the alarm too, once more is in use or the file is full."""
        backend, tombstones = self._backend, self._tombstones
        must_shrink = False  # the full file has had an alarm
        has_remains = False  # it may hold tombstones or their pages, so it must shrink even if it is not full
        while True:
            await asyncio.sleep(check_seconds)
            size, used, packed = backend.size_bytes, backend.size_in_use_bytes, backend.packed_bytes
            is_full = size > self._room_bytes
            is_pressed = is_full or used > early_bytes
            if not is_pressed:
                self._pause_seconds = FIRST_PAUSE_SECONDS
            # Free pages are reused, so they matter only once the file is about to reach the quota.
            gain = (size if is_full else used) - packed
            is_early = early_bytes < math.inf and is_pressed and gain > size * GAIN_SHARE
            delays_vote = packed < self._quota_bytes <= size and self._is_learner()
            alarms = self._alarms.active(NOSPACE)
            must_shrink = is_full and (must_shrink or bool(alarms))
            try:
                are_kept = (alarms or is_pressed or has_remains) and await self._are_tombstones_in_the_way()
                if are_kept:
                    has_remains = True
                    if await self._free_tombstones():
                        continue
                are_gone = not (are_kept or tombstones.may_be_going)
                is_due = is_early or must_shrink or (has_remains and are_gone)
                if self._send and not is_full and self._has_own_alarm():
                    await self._disarm(self._send)
                elif (delays_vote or (is_due and packed <= self._room_bytes)) and await self._give_back():
                    has_remains = (has_remains or must_shrink) and (not are_gone or tombstones.may_be_going)
            except (EtcdError, DatabaseError, BackendFailed, OSError) as error:  # tried again
                text = error.message if isinstance(error, EtcdError) else str(error)
                _log.warn("failed to clear or avert the alarm NOSPACE; will try again", {"error": text})

    def _has_own_alarm(self) -> bool:
        return any(alarm.memberID == self._member_id for alarm in self._alarms.active(NOSPACE))

    async def _are_tombstones_in_the_way(self) -> bool:
        """Return whether a compaction has kept many tombstones, and there would be room without them."""
        size = 0 if self._is_learner() else await self._tombstones.size_bytes()
        is_worth = size >= WORTH_SHARE * self._quota_bytes
        return is_worth and self._backend.packed_bytes - size <= self._room_bytes

    async def _free_tombstones(self) -> bool:
        """Compact the tombstones, unless an alarm refuses the write for that. Return whether it did."""
        tombstones = self._tombstones
        if tombstones.need_a_write and self._send and self._has_own_alarm():
            await self._disarm(self._send)
        if tombstones.need_a_write and self._alarms.active(NOSPACE):
            return False
        await tombstones.free()
        return True

    async def _give_back(self) -> bool:
        """Defragment, unless that must wait for a pause or for disk space. Return whether it did."""
        if self._clock() < self._paused_until or not await self._fits():
            return False
        before = self._backend.size_bytes
        try:
            await self._defragment()
            if self._backend.size_bytes < before * (1 - GAIN_SHARE):
                self._pause_seconds = FIRST_PAUSE_SECONDS
        finally:
            self._paused_until = self._clock() + self._pause_seconds
            self._pause_seconds = min(2 * self._pause_seconds, DEFRAGMENT_SECONDS)
        return True

    async def _disarm(self, send: Callable[[AlarmRequest], Awaitable[object]]) -> None:
        request = AlarmRequest(memberID=self._member_id, action=AlarmRequest.DEACTIVATE, alarm=NOSPACE)
        await send(request)
        fields = {
            "member-id": f"{self._member_id:x}",
            "current-db-size-bytes": self._backend.size_bytes,
            "current-db-size-in-use-bytes": self._backend.size_in_use_bytes,
        }
        _log.info("cleared the alarm NOSPACE, since there is room again", fields)
