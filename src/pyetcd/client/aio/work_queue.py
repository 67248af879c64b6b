"""A work queue, as programs see it. `queue_worker` claims its jobs, and `queue_job` ends them."""

from __future__ import annotations

import os
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from functools import partial

from pyetcd.client import errors, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.callbacks import checked
from pyetcd.client.aio.key_space import PagedKeySpace
from pyetcd.client.aio.lock_protocol import title_of
from pyetcd.client.aio.owned import Finally
from pyetcd.client.aio.persisting import confirm, keep_trying
from pyetcd.client.aio.queue_job import AsyncJob, FinishedIds
from pyetcd.client.aio.queue_worker import Crew, Worker
from pyetcd.client.arguments import Data, Ttl, to_bytes, to_integer, to_key, to_ttl, to_wait
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.log import logger
from pyetcd.client.queue_keys import FailedJob, QueueKeys
from pyetcd.net.dialing import Deadline
from pyetcd.proto.errors import FAILED_PRECONDITION

_PAGE_SIZE = 1000


class AsyncQueue:
    """Jobs that are claimed in order, by one worker at a time. Threads or tasks may share this object."""

    def __init__(self, client: PagedKeySpace, name: Data, attempts: int, ttl: Ttl, remember: Ttl) -> None:
        name, attempts = to_key(name, "name"), to_integer(attempts, "attempts", 1)
        self._client, self._connection = client, client._connection
        self._keys, self._title = QueueKeys(name), title_of("queue", name)
        self._crew = Crew(self._connection, self._keys, self._title, to_ttl(ttl), attempts)
        self._finished_ids = FinishedIds(self._connection, to_ttl(remember, "remember"))

    async def put(
        self, value: Data, *conditions: txn.Condition, id: str | None = None, timeout: float | None = None
    ) -> str:
        """Add a job, unless the queue knows its `id`, and return that ID. By default it is a random one.

        If one of `conditions`, such as a leader's guard, does not hold, raise ConditionFailed. The call
        repeats an unconfirmed write until `timeout`, and only then raises OutcomeUnknown.
        """
        job_id, value = os.urandom(16).hex() if id is None else id, to_bytes(value, "value")
        encoded, deadline = _to_id(job_id), self._connection.deadline(timeout)
        id_key = self._keys.ids + encoded
        known = await self._client.range(id_key, count_only=True, timeout=timeout)
        if not known:
            entry, read = self._keys.new_entry(encoded, known.revision), txn.get(id_key, count_only=True)
            add = txn.when(txn.missing(id_key), *conditions).then(
                txn.put(id_key, value), txn.put(entry, b"0")
            )
            result = await confirm(self._connection, add.otherwise(read), deadline, self._title)
            if not (result or result[read]):
                raise errors.ConditionFailed(
                    "a condition does not hold, so no job was added", FAILED_PRECONDITION
                )
        return job_id

    async def claim(self, timeout: float | None = None) -> AsyncJob | None:
        """Wait for the next job, and claim it. Return None after `timeout` seconds, or after `stop`.

        An outage is waited out for as long, and then raises its error.
        """
        stopped = self._crew.stopped
        deadline = CancellableDeadline(to_wait(timeout), stopped.is_set)
        return await keep_trying(
            partial(self._seek, deadline), stopped, f"a worker of {self._title}", deadline
        )

    async def claims(self, timeout: float | None = None) -> AsyncGenerator[AsyncJob]:
        """Yield the result of `claim` until that is None."""
        while job := await self.claim(timeout):
            yield job

    async def run(self, work: Callable[[AsyncJob], object]) -> None:
        """Call `work` with one job after the other, each in its `with` block, until `stop`.

        An exception of `work` is logged. If the claim is lost, a coroutine is cancelled.
        """
        checked(work, "work")
        while job := await self.claim():
            try:
                async with job:
                    if job.held:
                        await runtime.invoke_until(job._is_lost, work, job)
            except Exception as error:
                if not (isinstance(error, errors.LockLost) and job._worker.lost):  # a lease logs its own loss
                    logger().exception("attempt %d at %s has failed", job.attempt, job._title)

    def stop(self) -> None:
        """Make this object claim no more jobs. Those that are claimed go on to their end.

        This never waits, and any thread or signal handler may call it.
        """
        self._crew.stop()

    async def count(self) -> int:
        """Return how many jobs wait or run."""
        return (await self._client.range(self._keys.entries, prefix=True, count_only=True)).total

    async def failed(self) -> list[FailedJob]:
        """Return the jobs that are set aside."""
        jobs = []
        async for page in self._client.pages(
            self._keys.failed, page_size=_PAGE_SIZE, revision=0, timeout=None
        ):
            for item in page.items:
                job_id = item.key.removeprefix(self._keys.failed)
                body = (await self._client.range(self._keys.ids + job_id, revision=page.revision)).first
                texts = job_id.decode(errors="replace"), item.value.decode(errors="replace")
                jobs.append(FailedJob(texts[0], body.value if body else b"", texts[1]))
        return jobs

    async def retry(self, id: str) -> bool:
        """Put a job that is set aside at the end of the queue. Return False if there is no such job."""
        job_id = _to_id(id)
        return await self._end_failure(job_id, lambda now: txn.put(self._keys.new_entry(job_id, now), b"0"))

    async def discard(self, id: str) -> bool:
        """Delete a job that is set aside, and forget its ID. Return False if there is no such job."""
        job_id = _to_id(id)
        return await self._end_failure(job_id, lambda _: txn.delete(self._keys.ids + job_id))

    async def _end_failure(self, job_id: bytes, operation_at: Callable[[int], txn.AnyOperation]) -> bool:
        found = await self._client.range(self._keys.failed + job_id)
        for item in found.items:
            is_unchanged = txn.when(txn.mod_revision(item.key) == item.mod_revision)
            move = is_unchanged.then(txn.delete(item.key), operation_at(found.revision))
            await confirm(self._connection, move, self._connection.deadline(), self._title)
        return bool(found)

    async def _seek(self, deadline: Deadline) -> AsyncJob | None:
        if spare := self._crew.take_spare():
            with suppress(errors.LeaseNotFound, errors.LockLost):  # revoked or restored while it rested
                return await self._seek_with(spare, deadline)
        return await self._seek_with(runtime._unstarted(Worker, self._crew), deadline)

    async def _seek_with(self, worker: Worker, deadline: Deadline) -> AsyncJob | None:
        crew = self._crew
        try:
            crew.seeking.add(worker)
            await worker._start()
            if await worker.seek(deadline):
                crew.seeking.discard(worker)
                return AsyncJob(worker, self._finished_ids)
        except BaseException:
            with Finally(worker._drop):
                crew.seeking.discard(worker)
                await worker._discard()  # the program may end next
            raise
        crew.seeking.discard(worker)
        await worker._discard()
        return None


def _to_id(job_id: str) -> bytes:
    if not isinstance(job_id, str):
        raise TypeError(f"id must be a str, not {type(job_id).__name__}")
    return to_key(job_id, "id")
