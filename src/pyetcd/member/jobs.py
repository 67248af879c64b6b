"""Runs long work on the loop, one slice at a time.

A `Job` (see `mvcc`) is a generator that yields about every 2 ms or sooner. Each running job gets at most one
slice per turn of the loop, so requests are still served however many jobs there are. Rules that hold here:

* At most `MAX_RUNNING` jobs run at once, and the others queue. A turn spends about `TURN_SECONDS` on jobs.
* A job that the log or the cluster waits for never queues behind clients' jobs. It gets a slice in every
  turn.
* A job ends with the call that it answers.
* A job ends exactly once: its result or its error goes to the callbacks it was started with.
* A job that yielded because it needs a page from the disk sleeps until the page has been read.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Generator
from concurrent.futures import Future
from typing import Any, Generic, TypeVar

from pyetcd._native import FAILURES
from pyetcd.former_names import renamed
from pyetcd.proto import errors

Result = TypeVar("Result")
Job = Generator[None, None, Result]

MAX_RUNNING = 32
TURN_SECONDS = 0.003


class _Running(Generic[Result]):
    __slots__ = ("call", "cancelled", "done", "failed", "goes_first", "job")

    def __init__(
        self,
        job: Job[Result],
        done: Callable[[Result], None],
        failed: Callable[[Exception], None],
        goes_first: bool,
        call: object,
    ) -> None:
        self.call = call
        self.job = job
        self.done = done
        self.failed = failed
        self.goes_first = goes_first
        self.cancelled = False


class JobHandle:
    """Lets its owner cancel a job whose result nobody wants any more."""

    __slots__ = ("_running",)

    def __init__(self, running: _Running[Any]) -> None:
        self._running = running

    def cancel(self) -> None:
        self._running.cancelled = True


class Jobs:
    """A member's job runner. `awaited` returns the page read that the last slice waits for, if any."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.awaited: Callable[[], Future[None] | None] = lambda: None
        self._loop = loop
        self._first: deque[_Running[Any]] = deque()
        self._resting: dict[_Running[Any], None] = {}
        self._running: deque[_Running[Any]] = deque()
        self._waiting: deque[_Running[Any]] = deque()
        self._scheduled = False

    def __len__(self) -> int:
        return len(self._all())

    def start(
        self,
        job: Job[Result],
        done: Callable[[Result], None],
        failed: Callable[[Exception], None],
        *,
        goes_first: bool = False,
        call: object = None,
    ) -> JobHandle:
        """Run `job` in slices, then call `done(result)` or `failed(error)`, unless it was cancelled. Set
        `goes_first` for a job that the log or the cluster waits for, and `call` for one that answers it."""
        running = _Running(job, done, failed, goes_first, call)
        if goes_first:
            self._first.append(running)
        else:
            (self._running if len(self._running) < MAX_RUNNING else self._waiting).append(running)
        self._schedule()
        return JobHandle(running)

    async def run(self, job: Job[Result], *, goes_first: bool = False) -> Result:
        """Run `job` and await its result."""
        future: asyncio.Future[Result] = self._loop.create_future()

        def done(result: Result) -> None:
            if not future.done():
                future.set_result(result)

        def failed(error: Exception) -> None:
            if not future.done():
                future.set_exception(error)

        handle = self.start(job, done, failed, goes_first=goes_first)
        try:
            return await future
        except asyncio.CancelledError:
            handle.cancel()
            raise

    def _schedule(self) -> None:
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._turn)

    def _turn(self) -> None:
        self._scheduled = False
        until = self._loop.time() + TURN_SECONDS
        try:
            for _ in range(len(self._first)):
                self._slice(self._first.popleft())
            for _ in range(len(self._running)):
                self._slice(self._running.popleft())
                if self._loop.time() >= until:
                    break
        finally:  # a failing callback must not stall the other jobs
            while self._waiting and len(self._running) < MAX_RUNNING:
                self._running.append(self._waiting.popleft())
            if self._first or self._running:
                self._schedule()

    def _slice(self, running: _Running[Any]) -> None:
        if running.cancelled:
            running.job.close()
            return
        self.awaited()  # discard a wait left over from other code
        try:
            next(running.job)
        except StopIteration as stop:
            running.done(stop.value)
        except FAILURES as error:
            running.failed(error)
        else:
            page = self.awaited()
            if page is None:
                self._go_on(running)
            else:
                self._resting[running] = None
                page.add_done_callback(lambda _: self._loop.call_soon_threadsafe(self._wake, running))

    def _go_on(self, running: _Running[Any]) -> None:
        (self._first if running.goes_first else self._running).append(running)

    def _wake(self, running: _Running[Any]) -> None:
        if running in self._resting:
            del self._resting[running]
            self._go_on(running)
            self._schedule()

    def _all(self) -> list[_Running[Any]]:
        return [*self._first, *self._running, *self._waiting, *self._resting]

    def abandon(self, calls: Collection[object]) -> None:
        """End the jobs of calls whose clients have gone, with CANCELED."""
        gone = [running for running in self._all() if running.call in calls and not running.cancelled]
        for running in gone:
            running.cancelled = True
            running.job.close()
            self._resting.pop(running, None)
        if gone:
            self._waiting = deque(running for running in self._waiting if not running.cancelled)
        for running in gone:
            running.failed(errors.CANCELED())

    def abort(self, error: Exception) -> None:
        """End all jobs with `error`."""
        aborted = self._all()
        self.close()
        for running in aborted:
            if not running.cancelled:
                running.failed(error)

    def close(self) -> None:
        """Drop all jobs without calling their callbacks."""
        for running in self._all():
            running.job.close()
        self._first.clear()
        self._resting.clear()
        self._running.clear()
        self._waiting.clear()


__getattr__ = renamed(globals(), Handle="JobHandle")
