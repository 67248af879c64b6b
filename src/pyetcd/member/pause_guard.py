"""Whoever has stood still listens before it speaks.

A process that was paused wakes up with requests that its clients have given up meanwhile. That they have
lies in its sockets, behind the requests, and is read by another thread. So nothing that clients ask for is
proposed until there has been time to hear of it.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import Final

STILL_SECONDS: Final = 0.3  # without a tick; clients are hardly less patient
STILL_TICKS: Final = 3
LISTEN_SECONDS: Final = 0.1
TURN_SECONDS: Final = 0.001


class PauseGuard:
    """`tick_seconds`: how often `ticked` should be called. `go_on`: send out what was proposed meanwhile."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, tick_seconds: float, go_on: Callable[[], None]
    ) -> None:
        self._loop = loop
        self._still_seconds = max(STILL_SECONDS, STILL_TICKS * tick_seconds)
        self._go_on = go_on
        self._ticked_at = math.inf  # not yet
        self._timer: asyncio.TimerHandle | None = None  # while it listens

    def is_needed(self) -> bool:
        """Now. The first tick since this process woke up may still be to come."""
        return self._timer is not None or self._loop.time() - self._ticked_at >= self._still_seconds

    def ticked(self) -> None:
        if self._timer is None and self.is_needed():
            self._timer = self._loop.call_later(LISTEN_SECONDS, self._hear_the_last)
        self._ticked_at = self._loop.time()

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _hear_the_last(self) -> None:
        """Timers come before what has been read: another turn of the loop brings that."""
        self._timer = self._loop.call_later(TURN_SECONDS, self._end)

    def _end(self) -> None:
        self._timer = None
        self._go_on()
