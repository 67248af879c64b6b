"""Runs long work on the loop, one slice at a time.

A `Job` is a generator that yields about every 2 ms or sooner. Each running job gets at most one
slice per turn of the loop, so requests are still served however many jobs there are. Rules that hold here:

* A job that the log or the cluster waits for gets a slice in every turn. The others share `TURN_SECONDS`.
* Connections take turns, a slice each, and slices are bounded in bytes. The member's own jobs count as one.
* A job that needs memory is parked while its connection has no room in the `ResponseBudget`. Parked jobs go
  on alone, one at a time and connection by connection, so none waits for good.
* A parked job may pin a revision. While a compaction is overdue, one that answers a call times out.
* A job ends with the call that it answers.
* A job ends exactly once: its result or its error goes to the callbacks it was started with.
* A job that yielded because it needs a page from the disk sleeps until the page has been read.
"""

from __future__ import annotations

import asyncio
import math
from collections import Counter, OrderedDict
from collections.abc import Callable, Collection, Generator
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Any

from pyetcd._native import FAILURES, Meta
from pyetcd.base.containers.fair_queue import FREE_BYTES, LIGHT_BYTES, FairQueue, sender_of
from pyetcd.base.runtime.outcome import Outcome
from pyetcd.config.server_config import DEFAULT_MEMORY_BUDGET_BYTES
from pyetcd.member.flow.response_budget import TURN_BYTES, ResponseBudget
from pyetcd.member.telemetry.flow_reasons import Reasons
from pyetcd.proto import errors

type Job[Result] = Generator[None, None, Result]

MAX_RUNNING = 8  # parked jobs of one sender that go on in one turn
TURN_SECONDS = 0.003
POLL_SECONDS = 0.005  # between two looks at connections without room
LOOK_SECONDS = 1.0  # between two looks for an overdue compaction

_OWN = -1  # the sender of the member's own jobs


@dataclass(slots=True, eq=False)
class _Running:
    job: Job[Any]
    done: Callable[[Any], None]
    failed: Callable[[Exception], None]
    goes_first: bool
    call: object
    meta: Meta | None
    needs_room: bool
    is_small: bool
    wanted_bytes: int
    kept_bytes: int = 0
    parked_at: float | None = None  # the first time

    @property
    def sender(self) -> int:
        return _OWN if self.meta is None else sender_of(self.meta.connection, self.is_small)


class JobHandle:
    """Lets its owner cancel a job whose result nobody wants any more."""

    __slots__ = ("cancel",)

    def __init__(self, cancel: Callable[[], None]) -> None:
        self.cancel = cancel


class Jobs:
    """A member's job runner.

    `awaited` returns the page read that the last slice waits for, if any. `kept` returns a running total,
    whose change during a slice is what that job has set aside for its response. `pin_seconds`
    returns for how long a pin may hold up a compaction.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        budget: ResponseBudget | None = None,
        waits: Reasons | None = None,
    ) -> None:
        self.awaited: Callable[[], Future[None] | None] = lambda: None
        self.kept: Callable[[], int] = int
        self.pin_seconds: Callable[[], float] = lambda: math.inf
        self.budget = budget or ResponseBudget(loop, DEFAULT_MEMORY_BUDGET_BYTES)
        self._loop = loop
        self._waits = waits or Reasons()
        self._all: dict[_Running, None] = {}  # the queues below may still hold jobs that have ended
        self._next: list[_Running] = []  # for the next turn
        self._turns: FairQueue[_Running] = FairQueue()
        self._parked: dict[int, OrderedDict[_Running, None]] = {}  # by sender, the longest waiting first
        self._by_call: dict[object, _Running] = {}
        self._alone: _Running | None = None  # may exceed the budget
        self._alone_at = self._first_alone_at = 0.0  # when any sender last went alone, and the first in order
        self._looked_at = 0.0  # for an overdue compaction
        self._current: _Running | None = None
        self._scheduled = False
        self._poll_timer: asyncio.TimerHandle | None = None

    def __len__(self) -> int:
        return len(self._all)

    def by_connection(self) -> dict[int, int]:
        """The number of jobs, by `Meta.connection`."""
        return Counter(running.meta.connection for running in self._all if running.meta is not None)

    def start[Result](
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
        is_small: bool = False,
        wanted_bytes: int = 0,
    ) -> JobHandle:
        """Run `job` in slices, then call `done(result)` or `failed(error)`, unless it was cancelled.

        Set `goes_first` for a job that the log or the cluster waits for. A client's job has its `meta`, the
        `call` that it answers, and the `kept_bytes` of its slices so far. With `queues`, each slice
        needs room for `wanted_bytes` more. Without, it needs none until it or its connection keeps much.
        """
        running = _Running(job, done, failed, goes_first, call, meta, queues, is_small, wanted_bytes)
        self._all[running] = None
        if kept_bytes and self._alone is not None and self._alone is self._current:
            self._alone = running  # it has taken over the response
        if call is not None:
            self._by_call[call] = running
        self._keep(running, kept_bytes)
        self._wake(running)
        return JobHandle(partial(self._cancel, running))

    def in_turn(
        self,
        run: Callable[[], None],
        failed: Callable[[Exception], None],
        meta: Meta,
        call: object = None,
        is_small: bool = False,
    ) -> JobHandle:
        """Call `run` once it is the connection's turn. It may be as long as a slice."""
        self._waits.note("a turn to read", meta)
        return self.start(
            _nothing(), lambda _: run(), failed, call=call, meta=meta, queues=False, is_small=is_small
        )

    def waits_for_room(self, meta: Meta, resume: Callable[[], None]) -> bool:
        """Return whether the connection lacks room. If so, call `resume` when the wait has ended."""
        if self.budget.has_room(meta):
            return False
        self.start(_nothing(), lambda _: resume(), lambda error: resume(), meta=meta)
        return True

    async def run[Result](self, job: Job[Result], *, goes_first: bool = False) -> Result:
        """Run `job` and await its result."""
        outcome: Outcome[Result] = Outcome(self._loop)
        handle = self.start(job, outcome.succeed, outcome.fail, goes_first=goes_first)
        try:
            return await outcome.wait()
        except asyncio.CancelledError:
            handle.cancel()
            raise

    # Turns

    def _schedule(self) -> None:
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._turn)

    def _wake(self, running: _Running) -> None:
        self._next.append(running)
        self._schedule()

    def _turn(self) -> None:
        self._scheduled = False
        until = self._loop.time() + TURN_SECONDS
        spent_max = self.budget.spent_bytes + TURN_BYTES  # the wire counts replies only after this turn
        due, self._next = self._next + self._unparked(), []
        first = [running for running in reversed(due) if running.goes_first]
        for running in due:
            if not running.goes_first:
                self._turns.add(running.sender, FREE_BYTES if running.is_small else LIGHT_BYTES, running)
        try:
            while first:
                self._slice(first.pop())
            if self._parked:
                self._time_out_parked()
            self._let_one_go_alone()
            while self._turns:
                self._slice(self._turns.pop())
                if self._loop.time() >= until or self.budget.spent_bytes >= spent_max:
                    break
        finally:  # a failing callback must not stall the other jobs
            self._next += first
            if self._next or self._turns:
                self._schedule()
            elif self._parked and self._poll_timer is None:
                self._poll_timer = self._loop.call_later(POLL_SECONDS, self._poll_parked)

    def _poll_parked(self) -> None:
        self._poll_timer = None
        self._schedule()

    def _slice(self, running: _Running) -> None:
        if running not in self._all:
            return
        if (running.needs_room or self._keeps_much(running)) and not self._may_go_on(running):
            self._park(running)
            return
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

    def _go_on(self, running: _Running, kept_bytes: int) -> None:
        if running not in self._all:  # it has ended during its own slice
            running.job.close()
            return
        self._keep(running, kept_bytes)
        if running.kept_bytes > LIGHT_BYTES and not self._has_room(running):
            running.needs_room = True
        page = self.awaited()
        if page is None:
            self._wake(running)
        else:
            page.add_done_callback(lambda _: self._loop.call_soon_threadsafe(self._wake, running))

    # Memory

    def _keep(self, running: _Running, change: int) -> None:
        if change and running.meta is not None:
            running.kept_bytes += change
            self.budget.keep(running.meta, change)

    def _keeps_much(self, running: _Running) -> bool:
        """Whether it builds a call's answer while its connection's jobs together keep much.

        Each of many sorted lists would otherwise keep a slice before it needs room.
        """
        return running.call is not None and running.meta is not None and self.budget.keeps_much(running.meta)

    def _has_room(self, running: _Running) -> bool:
        meta = running.meta
        return meta is None or self.budget.has_room(meta, running.wanted_bytes, running.is_small)

    def _may_go_on(self, running: _Running) -> bool:
        has_room, is_alone = self._has_room(running), running is self._alone
        if has_room and is_alone:
            self._alone = None
        return has_room or is_alone

    def _park(self, running: _Running) -> None:
        line = self._parked.setdefault(running.sender, OrderedDict())
        line[running] = None
        if running.parked_at is not None or running.kept_bytes:
            line.move_to_end(running, last=False)
        if running.parked_at is None:
            running.parked_at = self._loop.time()
            self._waits.note("memory for responses", running.meta)

    def _time_out_parked(self) -> None:
        """End the calls that have waited long for memory, if their pins may keep the database full."""
        now = self._loop.time()
        if now < self._looked_at + LOOK_SECONDS:
            return
        self._looked_at = now
        pin_seconds = self.pin_seconds()
        if pin_seconds < math.inf:
            calls = [each for line in self._parked.values() for each in line if each.call is not None]
            late = [each for each in calls if now >= (each.parked_at or 0.0) + pin_seconds]
            self._fail(late, errors.TIMEOUT())

    def _unpark(self, running: _Running) -> None:
        """Take a job out of its line, if it is parked."""
        line = self._parked.get(running.sender)
        if line is not None and line.pop(running, False) is None and not line:
            del self._parked[running.sender]

    def _unparked(self) -> list[_Running]:
        lines = [line for line in self._parked.values() if self._has_room(next(iter(line)))]
        jobs = [running for line in lines for running in islice(line, MAX_RUNNING)]
        for running in jobs:
            self._unpark(running)
        return jobs

    def _let_one_go_alone(self) -> None:
        """Senders with a shorter pause may overtake the first one, but do not make its pause begin anew."""
        if self._alone is not None:
            if self._alone not in self._all:
                self._alone = None
                self._schedule()  # by the next turn, the wire has counted its reply
            return
        now = self._loop.time()
        for place, (sender, line) in enumerate(self._parked.items()):
            running = next(iter(line))
            assert running.meta is not None, "only clients' jobs are parked"
            since = self._alone_at if place else self._first_alone_at
            if now >= since + self.budget.pause_seconds(running.meta):
                self.budget.note_alone(running.meta)
                self._alone, self._alone_at = running, now
                if not place:
                    self._first_alone_at = now
                self._parked[sender] = self._parked.pop(sender)
                self._unpark(running)
                self._slice(running)
                return

    # Ends

    def _end(self, running: _Running) -> bool:
        """Forget a job. Return False if it has ended before."""
        if self._all.pop(running, False) is False:
            return False
        if self._parked:
            self._unpark(running)
            self._schedule()
        self._by_call.pop(running.call, None)
        self._keep(running, -running.kept_bytes)
        return True

    def _cancel(self, running: _Running) -> None:
        if self._end(running) and running is not self._current:
            running.job.close()

    def _fail(self, jobs: list[_Running], error: Exception) -> None:
        for running in jobs:
            self._cancel(running)
        for running in jobs:
            running.failed(error)

    def abandon(self, calls: Collection[object]) -> None:
        """End the jobs of calls whose clients have gone, with CANCELED."""
        self._fail([self._by_call[call] for call in calls if call in self._by_call], errors.CANCELED())

    def abort(self, error: Exception) -> None:
        """End all jobs with `error`."""
        self._fail(list(self._all), error)

    def close(self) -> None:
        """Drop all jobs without calling their callbacks."""
        for running in list(self._all):
            self._cancel(running)
        if self._poll_timer is not None:
            self._poll_timer.cancel()
            self._poll_timer = None


def _nothing() -> Job[None]:
    yield from ()
