"""`--auto-disarm`: clears the alarm NOSPACE once there is room again.

A NOSPACE alarm normally stays until an operator compacts, defragments and disarms. With `--auto-disarm`,
every member defragments during the alarm once compactions have freed enough pages, so that it does not raise
the next alarm. Each member then clears its own alarm, and never that of another. A defragmentation makes no
room if it fails, or if it overlaps the last writes or their deletion. The next one follows after a pause that
doubles each time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Protocol

from pyetcd import logs
from pyetcd.member.applying.alarms import Alarms
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import NOSPACE, AlarmRequest
from pyetcd.storage.backend import BackendFailed
from pyetcd.storage.bolt import DatabaseError

DISARM_CHECK_SECONDS = 1.0
ROOM_SHARE = 0.9  # of the quota; above it, the alarm would soon be raised again
EARLY_FREE_SHARE = 0.05  # of the file
FIRST_PAUSE_SECONDS = 1.0  # after a defragmentation that made no room
DEFRAGMENT_SECONDS = 300.0  # the longest such pause, and the pause of `--auto-defrag`

_log = logs.get("member")


class Sizes(Protocol):
    """The part of the backend that is needed here."""

    @property
    def size_bytes(self) -> int: ...
    @property
    def size_in_use_bytes(self) -> int: ...


class Disarming:
    """Clears this member's alarm NOSPACE when there is room again. Run `for_ever`."""

    def __init__(
        self,
        member_id: int,
        quota_bytes: int,
        alarms: Alarms,
        backend: Sizes,
        defragment: Callable[[], Awaitable[None]],
        send: Callable[[AlarmRequest], Awaitable[object]],
        clock: Callable[[], float],
    ) -> None:
        """`send` puts a request through the log."""
        self._member_id = member_id
        self._room_bytes = quota_bytes * ROOM_SHARE
        self._alarms = alarms
        self._backend = backend
        self._defragment = defragment
        self._send = send
        self._clock = clock
        self._pause_seconds = FIRST_PAUSE_SECONDS
        self._paused_until = clock()

    async def for_ever(self, check_seconds: float = DISARM_CHECK_SECONDS, *, is_early: bool = False) -> None:
        """With `is_early`, defragment before the alarm too, if that makes enough room."""
        while True:
            await asyncio.sleep(check_seconds)
            if self._backend.size_bytes <= self._room_bytes:
                self._pause_seconds = FIRST_PAUSE_SECONDS
            alarms = self._alarms.active(NOSPACE)
            used = self._backend.size_in_use_bytes
            is_worthwhile = is_early and used < self._backend.size_bytes * (1 - EARLY_FREE_SHARE)
            if not (alarms or is_worthwhile) or used > self._room_bytes:
                continue
            try:
                if self._backend.size_bytes > self._room_bytes:
                    await self._give_back()
                elif any(alarm.memberID == self._member_id for alarm in alarms):
                    await self._disarm()
            except (EtcdError, DatabaseError, BackendFailed, OSError) as error:  # tried again
                text = error.message if isinstance(error, EtcdError) else str(error)
                _log.warn("failed to clear or avert the alarm NOSPACE; will try again", {"error": text})

    async def _give_back(self) -> None:
        if self._clock() < self._paused_until:
            return
        try:
            await self._defragment()
        finally:
            self._paused_until = self._clock() + self._pause_seconds
            self._pause_seconds = min(2 * self._pause_seconds, DEFRAGMENT_SECONDS)

    async def _disarm(self) -> None:
        request = AlarmRequest(memberID=self._member_id, action=AlarmRequest.DEACTIVATE, alarm=NOSPACE)
        await self._send(request)
        fields = {
            "member-id": f"{self._member_id:x}",
            "current-db-size-bytes": self._backend.size_bytes,
            "current-db-size-in-use-bytes": self._backend.size_in_use_bytes,
        }
        _log.info("cleared the alarm NOSPACE, since there is room again", fields)
