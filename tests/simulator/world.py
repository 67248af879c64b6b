"""Virtual time: a `World` is a queue of events, and its clock jumps from one to the next.

The same seed gives the same run, because simultaneous events run in the order they were scheduled.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable


class Event:
    """A call that is due at some time."""

    def __init__(self, run: Callable[..., object], args: tuple[object, ...]) -> None:
        self.run = run
        self.args = args

    def happen(self) -> None:
        self.run(*self.args)


class _Entry:
    def __init__(self, when: float, number: int, event: Event) -> None:
        self.when = when
        self.number = number
        self.event = event

    def precedes(self, other: _Entry) -> bool:
        return self.when < other.when or (self.when == other.when and self.number < other.number)


class _Agenda:
    """A binary heap of future events. Compiled, it costs a quarter of `heapq`, which compares objects."""

    def __init__(self) -> None:
        self._heap: list[_Entry] = []
        self._count = 0

    def first(self) -> float:
        return self._heap[0].when

    def has_by(self, when: float) -> bool:
        return bool(self._heap) and self._heap[0].when <= when

    def add(self, when: float, event: Event) -> None:
        self._count += 1
        heap, entry = self._heap, _Entry(when, self._count, event)
        at = len(heap)
        heap.append(entry)
        while at and entry.precedes(parent := heap[(at - 1) >> 1]):
            heap[at] = parent
            at = (at - 1) >> 1
        heap[at] = entry

    def take(self) -> Event:
        """Remove and return the first event."""
        heap = self._heap
        first, last = heap[0], heap.pop()
        at, size = 0, len(heap)
        while (child := 2 * at + 1) < size:
            if child + 1 < size and heap[child + 1].precedes(heap[child]):
                child += 1
            if last.precedes(heap[child]):
                break
            heap[at] = heap[child]
            at = child
        if size:
            heap[at] = last
        return first.event


class World:
    """The queue of all events, ordered by time."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.now = 0.0
        self.turns = 0
        self._due: deque[Event] = deque()
        self._later = _Agenda()

    def at(self, when: float, run: Callable[..., object], *args: object) -> None:
        self.schedule(when, Event(run, args))

    def after(self, seconds: float, run: Callable[..., object], *args: object) -> None:
        self.schedule(self.now + seconds, Event(run, args))

    def schedule(self, when: float, event: Event) -> None:
        if when <= self.now:
            self._due.append(event)
        else:
            self._later.add(when, event)

    def is_idle(self) -> bool:
        """Whether no event is due now."""
        return not self._due

    def skip(self, seconds: float) -> None:
        """Move the clock forward without running anything. Overdue events then run late, in their order."""
        end = self.now + seconds
        while self._later.has_by(end):
            self._go_to_next()
        self.now = end

    def _go_to_next(self) -> None:
        later = self._later
        self.now = later.first()
        while later.has_by(self.now):
            self._due.append(later.take())

    def advance(self, until: float, stop: Callable[[], bool] | None = None) -> None:
        """Run events up to the time `until`, or until `stop()` is true."""
        due = self._due
        while stop is None or not stop():
            if not due:
                if not self._later.has_by(until):
                    self.now = max(self.now, until)
                    return
                self._go_to_next()
            due.popleft().happen()
