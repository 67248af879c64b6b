"""Measures work by counting, so that the result is the same on a slow or busy machine."""

from __future__ import annotations

import asyncio
import gc
import sys
from collections.abc import Generator, Iterator
from contextlib import contextmanager


class Work:
    """Counts steps, and remembers the most that one of them did.

    `calls` are the function calls of interpreted code. `objects` is by how many the allocated objects grew or
    shrank, which also shows what compiled code builds or frees.
    """

    def __init__(self) -> None:
        self.steps = self.calls = self.objects = 0

    @contextmanager
    def step(self) -> Iterator[None]:
        events = 0

        def count(frame: object, event: str, argument: object) -> None:
            nonlocal events
            events += 1

        profiler, objects = sys.getprofile(), sys.getallocatedblocks()
        collects = gc.isenabled()
        gc.disable()  # the finalizers of other tests' garbage would count too
        sys.setprofile(count)
        try:
            yield
        finally:
            sys.setprofile(profiler)
            if collects:
                gc.enable()
            self.steps += 1
            self.calls = max(self.calls, events // 2)  # a call and its return
            self.objects = max(self.objects, abs(sys.getallocatedblocks() - objects))

    def run[Result](self, job: Generator[None, None, Result]) -> Result:
        """Run a job to its end. Each slice is a step."""
        while True:
            with self.step():
                try:
                    next(job)
                except StopIteration as stop:
                    result: Result = stop.value
                    return result


class TickingLoop(asyncio.SelectorEventLoop):
    """A real loop whose time passes each time it is read.

    So work that is sliced by time ends its slices, which it never would on a `Clock`.
    """

    def __init__(self, tick_seconds: float) -> None:
        super().__init__()
        self.now, self._tick_seconds = 0.0, tick_seconds

    def time(self) -> float:
        self.now += self._tick_seconds
        return self.now
