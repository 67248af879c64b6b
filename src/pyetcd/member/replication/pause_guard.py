"""Delays proposals briefly after the process has been paused.

A paused process wakes up to requests that their clients have since cancelled. The cancellations are in its
sockets behind the requests, and another thread reads them. No client request is proposed until there has been
time to receive them. A process that is paused again and again may never run for that long. So each pause that
interrupts the delay shortens it, until there is none.

Proposals that have waited for a leader get a short delay too, because the news of the leader may be handled
before a cancellation that arrived earlier. Either delay lasts while the wire has more events than a turn
takes, but for at most `LISTEN_SECONDS` longer.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import Final

STILL_SECONDS: Final = 0.3  # this long without a tick is a pause; few clients time out sooner
STILL_TICKS: Final = 3
LISTEN_SECONDS: Final = 0.1
TURN_SECONDS: Final = 0.001
STEADY_SECONDS: Final = 1.0  # after this long without a pause, the next one gets the whole delay


class PauseGuard:
    """Detects pauses. Call `ticked` every `tick_seconds`. `go_on` sends the delayed proposals."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, tick_seconds: float, go_on: Callable[[], None]
    ) -> None:
        self.has_backlog: Callable[[], bool] = lambda: False  # the client port's `Dispatcher.has_more`
        self._loop = loop
        self._pause_seconds = max(STILL_SECONDS, STILL_TICKS * tick_seconds)
        self._resume = go_on
        self._ticked_at = math.inf  # no tick yet
        self._woken_at = -math.inf  # from the last pause
        self._delay_seconds = LISTEN_SECONDS
        self._timer: asyncio.TimerHandle | None = None  # set while proposals are delayed

    def is_needed(self) -> bool:
        """Return whether proposals must wait. This works even before the first tick after a pause."""
        return self._timer is not None or self._has_paused()

    def _has_paused(self) -> bool:
        return self._loop.time() - self._ticked_at >= self._pause_seconds

    def ticked(self) -> None:
        """Record a tick, and begin a delay if it is the first one after a pause."""
        if self._has_paused():
            self._begin_delay()
        self._ticked_at = self._loop.time()

    def _begin_delay(self) -> None:
        """Delay the proposals after a pause. A pause that has interrupted a delay gets a shorter one."""
        if self._ticked_at - self._woken_at >= STEADY_SECONDS:
            self._delay_seconds = LISTEN_SECONDS
        elif self._timer is not None:
            self._delay_seconds /= 4
        self._woken_at = self._loop.time()
        self.stop()  # a running delay may end sooner
        self._timer = None
        if self._delay_seconds >= TURN_SECONDS:
            self._timer = self._loop.call_later(self._delay_seconds, self._drain_input)

    def leader_found(self) -> None:
        """Delay the waiting proposals until pending input is handled."""
        if self._timer is None:
            self._drain_input()

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _drain_input(self) -> None:
        """Wait one more turn of the loop, because timers run before pending input is handled."""
        self._timer = self._loop.call_later(TURN_SECONDS, self._end_delay, self._loop.time() + LISTEN_SECONDS)

    def _end_delay(self, deadline: float) -> None:
        """Resume proposing, unless the wire has a backlog and `deadline` has not passed."""
        if self._has_paused():
            return  # the next tick finds the delay interrupted
        if self.has_backlog() and self._loop.time() < deadline:
            self._timer = self._loop.call_later(TURN_SECONDS, self._end_delay, deadline)
        else:
            self._timer = None
            self._resume()
