"""Runs long work on the loop, one slice at a time.

A `Job` (see `mvcc`) is a generator that yields about every 2 ms or sooner. Each running job gets at most one
slice per turn of the loop, so requests are still served however many jobs there are. Rules that hold here:

* A job that the log or the cluster waits for gets a slice in every turn. The others share `TURN_SECONDS`.
* Connections take turns, a slice each, and slices are bounded in bytes. At most `MAX_RUNNING` jobs of a
  connection run at once, and the others queue. The member's own jobs count as one connection.
* A connection waits while it has no room in the `ResponseBudget`, for `PATIENCE_SECONDS` at most. If jobs
  have used up the room themselves, the one that keeps most goes on alone.
* A job ends with the call that it answers.
* A job ends exactly once: its result or its error goes to the callbacks it was started with.
* A job that yielded because it needs a page from the disk sleeps until the page has been read.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict, deque
from collections.abc import Callable, Collection, Generator
from concurrent.futures import Future
from functools import partial
from typing import Any, Generic, TypeVar

from pyetcd._native import FAILURES, Meta
from pyetcd.config.server_config import DEFAULT_MEMORY_BUDGET_BYTES
from pyetcd.former_names import renamed
from pyetcd.member.response_budget import TURN_BYTES, ResponseBudget
from pyetcd.proto import errors

Result = TypeVar("Result")
Job = Generator[None, None, Result]

MAX_RUNNING = 8
MAX_JOBS = 20_000  # beyond it, connections with a queue are refused
TURN_SECONDS = 0.003
LOOK_SECONDS = 0.005  # between two looks at connections without room
PATIENCE_SECONDS = 60.0

_OWN, _FIRST = -1, -2  # the lines of the member's own jobs; no connection has a negative number


class _Line:
    """The jobs of one connection. Each is in one of three ordered sets."""

    __slots__ = ("blocked_since", "meta", "number", "resting", "running", "waiting")

    def __init__(self, number: int, meta: Meta | None) -> None:
        self.number = number
        self.meta = meta
        self.running: OrderedDict[_Running[Any], None] = OrderedDict()
        self.resting: dict[_Running[Any], None] = {}  # until a page has been read
        self.waiting: OrderedDict[_Running[Any], None] = OrderedDict()
        self.blocked_since: float | None = None

    def __len__(self) -> int:
        return len(self.running) + len(self.resting) + len(self.waiting)

    def jobs(self) -> list[_Running[Any]]:
        return [*self.running, *self.resting, *self.waiting]

    def fill(self) -> None:
        while self.waiting and len(self.running) + len(self.resting) < MAX_RUNNING:
            self.running[self.waiting.popitem(last=False)[0]] = None


class _Running(Generic[Result]):
    __slots__ = ("call", "done", "failed", "has_ended", "job", "kept_bytes", "line", "turn")

    def __init__(
        self,
        job: Job[Result],
        done: Callable[[Result], None],
        failed: Callable[[Exception], None],
        line: _Line,
        call: object,
        turn: int,
    ) -> None:
        self.job = job
        self.done = done
        self.failed = failed
        self.line = line
        self.call = call
        self.turn = turn  # of its start or its last slice
        self.kept_bytes = 0
        self.has_ended = False


class JobHandle:
    """Lets its owner cancel a job whose result nobody wants any more."""

    __slots__ = ("cancel",)

    def __init__(self, cancel: Callable[[], None]) -> None:
        self.cancel = cancel


class Jobs:
    """A member's job runner.

    `awaited` returns the page read that the last slice waits for, if any. `kept` returns a running total,
    whose change during a slice is what that job has set aside for its response.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, budget: ResponseBudget | None = None) -> None:
        self.awaited: Callable[[], Future[None] | None] = lambda: None
        self.kept: Callable[[], int] = int
        self._budget = budget or ResponseBudget(loop, DEFAULT_MEMORY_BUDGET_BYTES)
        self._loop = loop
        self._first = _Line(_FIRST, None)
        self._lines: dict[int, _Line] = {}  # an empty one is dropped when its turn comes
        self._order: deque[_Line] = deque()
        self._by_call: dict[object, _Running[Any]] = {}
        self._alone: _Running[Any] | None = None  # may exceed the budget
        self._current: _Running[Any] | None = None
        self._count = 0
        self._turns = 0
        self._scheduled = False
        self._look: asyncio.TimerHandle | None = None

    def __len__(self) -> int:
        return self._count

    def by_connection(self) -> dict[int, int]:
        """The number of jobs, by `Meta.connection`."""
        return {number: len(line) for number, line in self._lines.items() if line.meta is not None}

    def is_full_for(self, meta: Meta) -> bool:
        """Whether another read of this connection should be refused."""
        return self._count >= MAX_JOBS and len(self._lines.get(meta.connection, ())) >= MAX_RUNNING

    def start(
        self,
        job: Job[Result],
        done: Callable[[Result], None],
        failed: Callable[[Exception], None],
        *,
        goes_first: bool = False,
        call: object = None,
        meta: Meta | None = None,
        kept_bytes: int = 0,
        queues: bool = True,
    ) -> JobHandle:
        """Run `job` in slices, then call `done(result)` or `failed(error)`, unless it was cancelled.

        Set `goes_first` for a job that the log or the cluster waits for. A client's job has its `meta`, the
        `call` that it answers, and the `kept_bytes` of its slices so far. Without `queues` it runs beside its
        connection's other jobs, however many they are.
        """
        line = self._first if goes_first else self._line_of(meta)
        running = _Running(job, done, failed, line, call, self._turns)
        (line.waiting if queues and not goes_first else line.running)[running] = None
        line.fill()
        self._count += 1
        if call is not None:
            self._by_call[call] = running
        self._keep(running, kept_bytes)
        self._schedule()
        return JobHandle(partial(self._cancel, running))

    def in_turn(
        self, run: Callable[[], None], failed: Callable[[Exception], None], meta: Meta, call: object = None
    ) -> JobHandle:
        """Call `run` once it is the connection's turn and it has room. It may be as long as a slice."""
        return self.start(_nothing(), lambda _: run(), failed, call=call, meta=meta, queues=False)

    def waits_for_room(self, meta: Meta, resume: Callable[[], None]) -> bool:
        """Return whether the connection lacks room. If so, call `resume` when the wait has ended."""
        if self._budget.has_room(meta):
            return False
        self.in_turn(resume, lambda error: resume(), meta)
        return True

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

    def _line_of(self, meta: Meta | None) -> _Line:
        number = _OWN if meta is None else meta.connection
        line = self._lines.get(number)
        if line is None:
            line = self._lines[number] = _Line(number, meta)
            self._order.append(line)
        line.meta = meta  # an address may come back as a new connection
        return line

    # Turns

    def _schedule(self) -> None:
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._turn)

    def _turn(self) -> None:
        self._scheduled = False
        self._turns += 1
        until = self._loop.time() + TURN_SECONDS
        has_worked = True  # a failing callback must not stall the other jobs
        try:
            for running in list(self._first.running):
                self._slice(running)
            has_worked = self._serve_lines(until)
        finally:
            if has_worked or self._first.running:
                self._schedule()
            elif self._look is None and any(line.running for line in self._order):
                self._look = self._loop.call_later(LOOK_SECONDS, self._look_again)

    def _look_again(self) -> None:
        self._look = None
        self._schedule()

    def _serve_lines(self, until: float) -> bool:
        """Go round the lines until the time is up or none has more to do. Return whether any job ran."""
        order, passed, has_worked = self._order, 0, False
        spent_max = self._budget.spent_bytes + TURN_BYTES  # the wire counts responses only after this turn
        while passed < len(order):
            line = order.popleft()
            if not line:
                del self._lines[line.number]
                continue
            order.append(line)
            running = self._next_of(line)
            if running is None or running.turn == self._turns:
                passed += 1
                continue
            passed, has_worked = 0, True
            self._slice(running)
            if self._loop.time() >= until or self._budget.spent_bytes >= spent_max:
                break
        return has_worked

    def _next_of(self, line: _Line) -> _Running[Any] | None:
        meta, budget = line.meta, self._budget
        if meta is None or budget.has_room(meta):
            line.blocked_since = None
            return next(iter(line.running), None)
        if self._alone is None and budget.is_short_only_of_kept(meta):
            self._let_one_go_alone()
        if self._alone is not None and self._alone.line is line:
            line.blocked_since = None
            return self._alone if self._alone in line.running else None
        if line.blocked_since is None:
            line.blocked_since = self._loop.time()
        elif self._loop.time() - line.blocked_since >= PATIENCE_SECONDS:
            line.blocked_since = None
            self._fail(line.jobs(), errors.TIMEOUT())
        return None

    def _let_one_go_alone(self) -> None:
        budget = self._budget
        lines = [line for line in self._order if line.meta and budget.is_short_only_of_kept(line.meta)]
        jobs = [job for line in lines for job in line.jobs() if job.kept_bytes > 0]
        if jobs:  # `lines` may be empty too, because the wire's thread changes its counts at any time
            largest = max(jobs, key=lambda job: job.kept_bytes)
            self._alone = largest
            if largest.line.waiting.pop(largest, False) is None:
                largest.line.running[largest] = None
            self._schedule()

    def _slice(self, running: _Running[Any]) -> None:
        if running.has_ended:
            return
        running.turn = self._turns
        self.awaited()  # discard a wait left over from other code
        kept, self._current = self.kept(), running
        try:
            next(running.job)
        except StopIteration as stop:
            if self._end(running):
                running.done(stop.value)
        except FAILURES as error:
            if self._end(running):
                running.failed(error)
        else:
            self._go_on(running, self.kept() - kept)
        finally:
            self._current = None

    def _go_on(self, running: _Running[Any], kept_bytes: int) -> None:
        if running.has_ended:  # during its own slice
            running.job.close()
            return
        self._keep(running, kept_bytes)
        line, page = running.line, self.awaited()
        if page is None:
            line.running.move_to_end(running)
            return
        line.resting[running] = line.running.pop(running)
        page.add_done_callback(lambda _: self._loop.call_soon_threadsafe(self._wake, running))

    def _wake(self, running: _Running[Any]) -> None:
        if not running.has_ended:
            running.line.running[running] = running.line.resting.pop(running)
            self._schedule()

    def _keep(self, running: _Running[Any], change: int) -> None:
        meta = running.line.meta
        if change and meta is not None:
            running.kept_bytes += change
            self._budget.keep(meta, change)
            if running is self._alone and running.kept_bytes <= 0:
                self._alone = None

    # Ends

    def _end(self, running: _Running[Any]) -> bool:
        """Forget a job. Return False if it has ended before."""
        if running.has_ended:
            return False
        running.has_ended = True
        line = running.line
        for place in (line.running, line.resting, line.waiting):
            place.pop(running, None)
        line.fill()
        if line.running:
            self._schedule()
        self._count -= 1
        self._by_call.pop(running.call, None)
        self._keep(running, -running.kept_bytes)
        return True

    def _cancel(self, running: _Running[Any]) -> None:
        if self._end(running) and running is not self._current:
            running.job.close()

    def _fail(self, jobs: list[_Running[Any]], error: Exception) -> None:
        for running in jobs:
            self._cancel(running)
        for running in jobs:
            running.failed(error)

    def _all(self) -> list[_Running[Any]]:
        return [running for line in (self._first, *self._order) for running in line.jobs()]

    def abandon(self, calls: Collection[object]) -> None:
        """End the jobs of calls whose clients have gone, with CANCELED."""
        self._fail([self._by_call[call] for call in calls if call in self._by_call], errors.CANCELED())

    def abort(self, error: Exception) -> None:
        """End all jobs with `error`."""
        self._fail(self._all(), error)

    def close(self) -> None:
        """Drop all jobs without calling their callbacks."""
        for running in self._all():
            self._cancel(running)
        if self._look is not None:
            self._look.cancel()
            self._look = None


def _nothing() -> Job[None]:
    yield from ()


__getattr__ = renamed(globals(), Handle="JobHandle")
