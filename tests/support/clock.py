"""A fake clock, with the timers and callbacks of an event loop.

It runs no coroutines. For those, `tests.simulator.world.loop` is a whole asyncio loop in virtual time.
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable

ITERATIONS_MAX = 100_000
TIMERS_MAX = 1_000_000

Callback = Callable[[], object]


class Timer:
    def __init__(self, callback: Callback) -> None:
        self.callback: Callback | None = callback

    def cancel(self) -> None:
        self.callback = None


class Clock:
    """Stands in for a loop, or for a function such as `time.monotonic`.

    Callbacks run only in `turn`, `settle` and `advance`. Adding to `now` runs none, so it makes timers late.
    """

    def __init__(self, now: float = 1000.0) -> None:
        self.now = now
        self.soon: deque[Callback] = deque()
        self.set_timers = 0  # how many were ever set
        self._timers: list[tuple[float, int, Timer]] = []

    def time(self) -> float:
        return self.now

    __call__ = time

    def call_soon(self, callback: Callback, /) -> None:
        self.soon.append(callback)

    def call_at(self, when: float, callback: Callback, /) -> Timer:
        self.set_timers += 1
        timer = Timer(callback)
        heapq.heappush(self._timers, (when, self.set_timers, timer))
        return timer

    def call_later(self, seconds: float, callback: Callback, /) -> Timer:
        return self.call_at(self.now + seconds, callback)

    @property
    def live_timers(self) -> int:
        """How many timers have neither fired nor been cancelled."""
        return sum(timer.callback is not None for _, _, timer in self._timers)

    def turn(self) -> bool:
        """Run the callbacks that are queued now. Return False if there were none."""
        ready = len(self.soon)
        for _ in range(ready):
            self.soon.popleft()()
        return ready > 0

    def settle(self) -> None:
        """Run callbacks until none is queued. Fire no timer."""
        for _ in range(ITERATIONS_MAX):
            if not self.turn():
                return
        raise AssertionError("the callbacks never end")

    def advance(self, seconds: float) -> None:
        """Move the clock forward, and fire the timers in order."""
        end = self.now + seconds
        for _ in range(TIMERS_MAX):
            self.settle()
            if not self._timers or self._timers[0][0] > end:
                self.now = end
                return
            when, _, timer = heapq.heappop(self._timers)
            self.now = max(self.now, when)
            if timer.callback is not None:
                timer.callback()
        raise AssertionError("the timers never end")
