"""A queue of leases ordered by deadline, and a timer for the earliest deadline.

Deadlines are rounded up to ticks of an eighth of a second. The leases of one tick share a dict, so adding or
removing a lease costs one dict access and leaves no stale entry. Only the ticks are in a heap.

A full tick overflows into the next one. Resizing a dict of a million entries would stall the loop, and that
many leases could not be revoked any sooner.

The tick length is a power of two, so conversions between ticks and times are exact.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Generator
from heapq import heapify, heappop, heappush
from typing import Protocol

TICK_SECONDS = 0.125
TICK_LEASES = 65_536
SWEEP_MIN = 1024


class Timer(Protocol):
    def cancel(self) -> object: ...


class Loop(Protocol):
    """The part of the event loop that this package uses. Tests supply a loop with virtual time."""

    def time(self) -> float: ...
    def call_at(self, when: float, callback: Callable[[], object], /) -> Timer: ...
    def call_soon(self, callback: Callable[[], object], /) -> object: ...


def tick_of(when: float) -> int:
    """The first tick that is not before `when`."""
    return math.ceil(when / TICK_SECONDS)


class Deadlines:
    """Lease IDs by tick. The caller keeps the tick that `add` returns, because `discard` needs it."""

    def __init__(self) -> None:
        self._due: dict[int, dict[int, None]] = {}
        self._ticks: list[int] = []  # a heap of all ticks in `_due`, and of some that are empty by now

    def __len__(self) -> int:
        return sum(map(len, self._due.values()))

    @property
    def first(self) -> float | None:
        """The earliest time at which anything is due."""
        ticks = self._ticks
        while ticks and ticks[0] not in self._due:
            heappop(ticks)
        return ticks[0] * TICK_SECONDS if ticks else None

    def add(self, when: float, lease_id: int) -> int:
        """Queue a lease at the first tick from `when` on that has room, and return that tick."""
        tick = tick_of(when)
        leases = self._due.get(tick)
        while leases is not None and len(leases) >= TICK_LEASES:
            tick += 1
            leases = self._due.get(tick)
        if leases is None:
            leases = self._due[tick] = {}
            heappush(self._ticks, tick)
            if len(self._ticks) > SWEEP_MIN + 2 * len(self._due):
                self._ticks = list(self._due)
                heapify(self._ticks)
        leases[lease_id] = None
        return tick

    def discard(self, tick: int, lease_id: int) -> None:
        """Remove a lease from `tick`, if it is there."""
        leases = self._due.get(tick)
        if leases is not None and lease_id in leases:
            del leases[lease_id]
            if not leases:
                del self._due[tick]

    def take_due(self, now: float) -> int | None:
        """Remove one lease that is due and return its ID, or None if none is due."""
        first = self.first
        if first is None or first > now:
            return None
        tick = self._ticks[0]
        leases = self._due[tick]
        lease_id, _ = leases.popitem()
        if not leases:
            del self._due[tick]
        return lease_id

    def clear(self) -> Generator[None]:
        """Empty the queue and return a job that frees the memory. The job may run later."""
        due, self._due = self._due, {}
        self._ticks = []
        return _freed(due)


class WakeUp:
    """A single timer that calls `run` at the earliest requested time."""

    def __init__(self, loop: Loop, run: Callable[[], object]) -> None:
        self._loop = loop
        self._run = run
        self._timer: Timer | None = None
        self._when = math.inf
        self._stopped = False

    def at(self, when: float | None) -> None:
        """Request a run at `when`, unless an earlier run is pending. None does nothing."""
        if when is not None and when < self._when and not self._stopped:
            if self._timer is not None:
                self._timer.cancel()
            self._when = when
            self._timer = self._loop.call_at(when, self._fire)

    def stop(self) -> None:
        """Never run again."""
        self._stopped = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _fire(self) -> None:
        self._timer = None
        self._when = math.inf
        self._run()


def _freed(due: dict[int, dict[int, None]]) -> Generator[None]:
    freed = 0
    while due:
        freed += len(due.popitem()[1])
        if freed >= SWEEP_MIN:
            freed = 0
            yield
