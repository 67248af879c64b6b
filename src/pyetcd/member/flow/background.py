"""Runs the tasks and jobs of a member that no client waits for, and reports their failures."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine

from pyetcd.base import logs
from pyetcd.base.runtime.outcome import Outcome
from pyetcd.base.runtime.threads import is_refused_thread
from pyetcd.member.flow.jobs import Job, Jobs
from pyetcd.proto.errors import EtcdError

_log = logs.get("member")


class Background:
    """`on_failure` ends the member."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, jobs: Jobs, on_failure: Callable[[BaseException], None]
    ) -> None:
        self._loop = loop
        self._jobs = jobs
        self._on_failure = on_failure
        self._tasks: set[asyncio.Task[None]] = set()

    def start_job(self, job: Job[None]) -> None:
        self._jobs.start(job, lambda result: None, self._job_failed, goes_first=True)

    def _job_failed(self, error: Exception) -> None:
        if not isinstance(error, EtcdError):  # an EtcdError aborts jobs whose database was replaced
            self._on_failure(error)

    def spawn(self, work: Coroutine[None, None, None]) -> None:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if task.cancelled() or (error := task.exception()) is None:
            return
        if is_refused_thread(error):
            self._on_failure(error)  # as in Go etcd; the member would otherwise lack this task for good
        else:
            _log.error(
                "internal error in background work; please report it", {"error": repr(error)}, exc=error
            )

    async def cancel_tasks(self) -> None:
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)


async def wait_for(register: Callable[[Callable[[], None], Callable[[Exception], None]], object]) -> None:
    """Call `register(run, fail)` and wait until it calls one of the two. The waiter may be cancelled."""
    outcome: Outcome[None] = Outcome(asyncio.get_running_loop())
    register(lambda: outcome.succeed(None), outcome.fail)
    await outcome.wait()
