"""Virtual time: a `World` is a queue of events, and its clock jumps from one to the next.

The same seed gives the same run, because simultaneous events run in the order they were scheduled.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from heapq import heappop, heappush
from typing import Final

SLOTS_PER_SECOND: Final = 32.0
LATEST: Final = 1e12  # later events share a slot

_set_running_loop: Final[Callable[[object], None]] = asyncio._set_running_loop  # type: ignore[assignment]


class Event:
    """Something that is due at some time. It is scheduled again only after it has happened."""

    due_at: float
    number: int  # orders simultaneous events

    def happen(self, world: World) -> None:
        raise NotImplementedError

    def is_void(self) -> bool:
        """Whether it has become certain that it would do nothing."""
        return False

    def precedes(self, other: Event) -> bool:
        return self.due_at < other.due_at or (self.due_at == other.due_at and self.number < other.number)


class Call(Event):
    def __init__(self, run: Callable[..., object], args: tuple[object, ...]) -> None:
        self.run = run
        self.args = args

    def happen(self, world: World) -> None:
        world.set_running_loop(None)
        self.run(*self.args)


def _slot_of(when: float) -> int:
    return int(min(when, LATEST) * SLOTS_PER_SECOND)


class _Agenda:
    """The future events. The nearest ones are in a binary heap, and the others in lists by their time slot.

    Most of those are timeouts that never strike. Compiled, the heap costs a quarter of `heapq`.
    """

    def __init__(self) -> None:
        self._heap: list[Event] = []
        self._slot = 0  # the heap has the events up to this slot
        self._far: dict[int, list[Event]] = {}
        self._slots: list[int] = []  # those of `_far`, as a heap
        self._count = 0

    def first(self) -> float:
        """The time of the first event, after `has_by` has found one."""
        return self._heap[0].due_at

    def has_by(self, when: float) -> bool:
        while not self._heap and self._slots and self._slots[0] <= _slot_of(when):
            self._slot = heappop(self._slots)
            for event in self._far.pop(self._slot):
                if not event.is_void():
                    self._push(event)
        return bool(self._heap) and self._heap[0].due_at <= when

    def add(self, when: float, event: Event) -> None:
        self._count += 1
        event.due_at, event.number = when, self._count
        slot = _slot_of(when)
        if slot <= self._slot:
            self._push(event)
        elif (events := self._far.get(slot)) is not None:
            events.append(event)
        else:
            self._far[slot] = [event]
            heappush(self._slots, slot)

    def _push(self, event: Event) -> None:
        heap = self._heap
        at = len(heap)
        heap.append(event)
        while at and event.precedes(parent := heap[(at - 1) >> 1]):
            heap[at] = parent
            at = (at - 1) >> 1
        heap[at] = event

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
        return first


class World:
    """The queue of all events, ordered by time."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.now = 0.0
        self.spent = 0.0  # since `now`, by the turn of a loop that is running
        self.turns = 0
        self._due: list[Event] = []
        self._done = 0  # how many of `_due` have begun
        self._running_loop: object = None
        self._later = _Agenda()

    def at(self, when: float, run: Callable[..., object], *args: object) -> None:
        self.schedule(when, Call(run, args))

    def after(self, seconds: float, run: Callable[..., object], *args: object) -> None:
        self.schedule(self.now + seconds, Call(run, args))

    def schedule(self, when: float, event: Event) -> None:
        if when <= self.now:
            self._due.append(event)
        else:
            self._later.add(when, event)

    def is_idle(self) -> bool:
        """Whether no event is due now."""
        return self._done == len(self._due)

    def set_running_loop(self, loop: object) -> None:
        """Tell asyncio which loop runs. That takes a system call, so a loop stays set after its turn."""
        if loop is not self._running_loop:
            self._running_loop = loop
            _set_running_loop(loop)

    def skip(self, seconds: float) -> None:
        """Move the clock forward without running anything. Overdue events then run late, in their order."""
        end = self.now + seconds
        while self._later.has_by(end):
            self._due.append(self._later.take())
        self.now = end

    def advance(self, until: float, stop: Callable[[], bool] | None = None) -> None:
        """Run events up to the time `until`, or until `stop()` is true."""
        try:
            while stop is None or not stop():
                if not self.is_idle():
                    self._done += 1
                    event = self._due[self._done - 1]
                    if self.is_idle():
                        self._due, self._done = [], 0
                elif self._later.has_by(until):
                    self.now = self._later.first()
                    event = self._later.take()
                    while self._later.has_by(self.now):
                        self._due.append(self._later.take())
                else:
                    self.now = max(self.now, until)
                    return
                event.happen(self)
        finally:
            self.set_running_loop(None)
