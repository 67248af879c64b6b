"""Lets any number of jobs share a few threads or tasks.

A worker starts when a job needs one, and ends when it is not needed. Each client has its own workers, so that
a cluster that is away delays no work for another.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from heapq import heapify, heappop, heappush
from itertools import count
from math import inf
from time import monotonic
from weakref import WeakValueDictionary

from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.log import logger
from pyetcd.client.thread_lock import ThreadLock

IDLE_MAX = 2  # one can take a job while the other waits for the next
GROWTH_MAX = 16  # times the usual number of workers


class Job:
    """Work that runs when it is due, and never twice at once. Jobs of one `kind` share their workers.

    A kind that `is_lasting` goes on after its workers have been cancelled. Unless it `waits`, it has only
    one worker.
    """

    def __init__(
        self,
        connection: Connection,
        kind: str,
        work: Callable[[], Awaitable[None]],
        *,
        is_lasting: bool = False,
        waits: bool = True,
    ) -> None:
        key = (connection, kind, runtime.current_reactor())
        self._workers = _pools.setdefault(key, _Workers(f"pyetcd-{kind}", is_lasting, waits))
        self.work = work
        self.due_at = inf
        self.is_running = False

    def run_in(self, seconds: float) -> None:
        """Run it after `seconds`, unless it is due earlier. This never waits."""
        self._workers.schedule(self, monotonic() + seconds)

    def note_load(self, share: float) -> None:
        """Allow enough workers for each waiting job to take this share of one's time."""
        self._workers.allow_for(share)

    def cancel(self) -> None:
        """Let no worker wait for it."""
        self.due_at = inf
        self._workers.wake_idle()


class _Workers:
    def __init__(self, name: str, is_lasting: bool, waits: bool) -> None:
        self._name, self._is_lasting = name, is_lasting
        self._lock = ThreadLock()  # a signal handler may close what its thread is starting
        self._queue: list[tuple[float, int, Job]] = []  # a heap; an entry counts while its job is due then
        self._numbers = count()
        self._idle: list[runtime.Bell] = []
        self._all: set[runtime.Bell] = set()  # one for each worker
        self._size_max: float = runtime._WORKERS_MAX if waits else 1
        self._swept_size = 0  # of `_queue`

    def schedule(self, job: Job, due_at: float) -> None:
        with self._lock:
            if due_at >= job.due_at:
                return
            if job.is_running:  # its worker queues it afterwards
                job.due_at = due_at
                return
            self._enqueue(job, due_at)
        self._call_worker()

    def allow_for(self, share: float) -> None:
        usual = runtime._WORKERS_MAX
        self._size_max = min(max(usual, share * len(self._queue)), GROWTH_MAX * usual)

    def wake_idle(self) -> None:
        for bell in self._idle.copy():
            bell.ring()

    def _enqueue(self, job: Job, due_at: float) -> None:
        if len(self._queue) > 2 * self._swept_size:  # or cancelled jobs would stay until they were due
            queue = [entry for entry in self._queue if entry[0] == entry[2].due_at]
            heapify(queue)
            self._queue, self._swept_size = queue, len(queue)
        heappush(self._queue, (due_at, next(self._numbers), job))
        job.due_at = due_at  # last: after an interruption, the job's former entry still counts

    def _call_worker(self) -> None:
        """Have a worker look at the queue, unless all are busy."""
        bell = runtime.Bell()
        try:
            with self._lock:
                if self._queue and not self._idle and len(self._all) < self._size_max:
                    self._all.add(bell)
            self.wake_idle()
            if bell in self._all:  # gevent switches here, so hold no lock
                work, until_step = partial(self._work, bell), partial(self._until_step, bell)
                runtime.spawn_lasting(work, self._name, self._step, until_step)
        except BaseException as error:
            self._all.discard(bell)
            if not isinstance(error, RuntimeError):
                raise
            if not self._all:  # no thread can start; the next call tries again
                logger().warning("%s cannot start: %s", self._name, error)

    async def _work(self, bell: runtime.Bell) -> None:
        try:
            while job := await self._next_job(bell):
                self._call_worker()
                await self._run(job)
        finally:  # later jobs must not count on a worker that was cancelled
            self._all.discard(bell)
            if bell in self._idle:
                self._idle.remove(bell)

    async def _step(self) -> None:
        """Run one job in place of a worker that has been cancelled."""
        with self._lock:
            job = self._take_first() if self._seconds_to_first() <= 0 else None
        if job is not None:
            await self._run(job)

    def _until_step(self, bell: runtime.Bell) -> float:
        with self._lock:
            self._all.discard(bell)  # the worker may have been cancelled before it began
            return self._seconds_to_first() if self._is_lasting else inf

    async def _run(self, job: Job) -> None:
        try:
            await job.work()
        except Exception:
            logger().exception("a job of %s has failed", self._name)
        finally:
            with self._lock:
                job.is_running = False
                if job.due_at < inf:
                    self._enqueue(job, job.due_at)

    async def _next_job(self, bell: runtime.Bell) -> Job | None:
        """Wait for a job that is due. Return None if this worker must end."""
        while True:
            with self._lock:
                if bell in self._idle:
                    self._idle.remove(bell)
                seconds = self._seconds_to_first()
                if seconds <= 0:
                    return self._take_first()
                if seconds == inf or len(self._idle) >= IDLE_MAX:
                    self._all.discard(bell)
                    self.wake_idle()  # its last job may be due before the one that they wait for
                    return None
                self._idle.append(bell)
            await bell.receive(seconds)

    def _take_first(self) -> Job:
        job = heappop(self._queue)[2]
        job.due_at, job.is_running = inf, True
        return job

    def _seconds_to_first(self) -> float:
        while self._queue:
            due_at, _, job = self._queue[0]
            if due_at == job.due_at and not job.is_running:
                return due_at - monotonic()
            heappop(self._queue)
        return inf


_pools: WeakValueDictionary[tuple[Connection, str, object], _Workers] = WeakValueDictionary()
