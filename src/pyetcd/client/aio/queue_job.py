"""A claimed job of a queue, and the ways in which it ends."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import Any, Self

from pyetcd.client import errors, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.leases import AsyncLeases
from pyetcd.client.aio.owned import Finally
from pyetcd.client.aio.persisting import confirm
from pyetcd.client.aio.queue_worker import CLAIM_DELETED, Worker
from pyetcd.client.arguments import to_wait
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.log import logger
from pyetcd.net.dialing import Deadline

_IDS_PER_LEASE = 100  # with authentication, each put checks all keys of its lease
_REASON_CHARACTERS_MAX = 1000


class FinishedIds:
    """The leases that remove the IDs of finished jobs after `seconds`, or up to a tenth later."""

    def __init__(self, connection: Connection, seconds: int) -> None:
        self._leases, self._seconds = AsyncLeases(connection), seconds
        self._lease = self._uses_left = 0
        self._is_fresh = Deadline(0)

    async def lease(self, deadline: Deadline) -> int:
        if self._uses_left <= 0 or self._is_fresh.passed():
            margin = self._seconds // 10
            is_fresh = Deadline(margin)
            self._lease = await self._leases._grant(self._seconds + margin, deadline)
            self._is_fresh, self._uses_left = is_fresh, _IDS_PER_LEASE
        self._uses_left -= 1
        return self._lease

    def distrust(self) -> None:
        self._uses_left = 0


class AsyncJob:
    """A job that one worker has claimed. Any thread or task may use it, and one of them must end it.

    A `with` block finishes it, or after an exception lets it fail. Ctrl-C or the cancellation of its task
    releases it instead.
    """

    id: str
    """The ID under which it was put."""
    value: bytes
    """Its body."""
    attempt: int
    """The number of this attempt, beginning with 1."""
    revision: int
    """The fencing token. It is greater than that of every earlier claim."""
    guard: txn.Condition
    """A transaction condition that holds only as long as this claim does."""

    def __init__(self, worker: Worker, finished_ids: FinishedIds) -> None:
        self._worker, self._crew, self._finished_ids = worker, worker._crew, finished_ids
        self._entry, self._body, self.revision, _ = worker.claimed
        self.id, self.value, self.attempt = self._entry.id, self._body.value, self._entry.attempts + 1
        self.guard, self._title = worker.guard, worker.title
        self._is_over, self._is_lost = runtime.Flag(), runtime.Flag()
        self._unended = [True]  # popping is atomic, so only one of two callers ends it
        self._has_left_worker = False  # which may have another job by now
        worker.on_end = self._note_end

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id!r}, attempt {self.attempt}>"

    @property
    def text(self) -> str:
        """The body, decoded as UTF-8."""
        return self._body.text

    def json(self) -> Any:
        """Parse the body as JSON."""
        return self._body.json()

    @property
    def lease(self) -> int:
        """The ID of the claim's lease. The worker's next job may have it too."""
        return self._worker.id

    @property
    def held(self) -> bool:
        """Whether the claim still holds, as far as is known without a call."""
        return bool(self._unended) and not self._worker.lost

    def check(self) -> None:
        """Raise LockLost unless it is `held`."""
        if not self._unended:
            raise errors.LockLost(f"{self._title} has ended")
        self._worker.check()

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait for at most `timeout` seconds until the claim is lost or ended. Return True if lost."""
        if self.held:
            await self._is_over.wait(to_wait(timeout))
        return not self._has_left_worker and self._worker.lost

    async def finish(self, *operations: txn.Operation[object]) -> None:
        """Remove the job, and apply `operations` in the same transaction, which makes them happen once.

        Raise LockLost if the claim was lost first. If the cluster is away, wait for it.
        """
        commit = txn.when(self.guard).then(*operations)
        self._begin_end()
        with Finally(self._drop):
            await self._finish(commit)

    async def fail(self, reason: str) -> None:
        """Give the job back for another attempt, or set it aside with `reason` if this was the last."""
        entry = self._entry
        if self.attempt < self._crew.attempts:
            await self._give_back(txn.delete(entry.claim_key))
            return
        note = txn.put(entry.failed_key, reason[:_REASON_CHARACTERS_MAX].encode(errors="backslashreplace"))
        await self._give_back(txn.delete(entry.claim_key), txn.delete(entry.item.key), note)

    async def release(self) -> None:
        """Give the job back without counting this attempt."""
        entry = self._entry
        await self._give_back(txn.put(entry.item.key, b"%d" % entry.attempts), txn.delete(entry.claim_key))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if not self._unended:
            return
        with Finally(self._drop):
            if error is None:
                await self.finish()
            elif _is_interruption(error):
                await self.release()
            else:
                await self.fail(repr(error))
                if self._has_left_worker and self.attempt >= self._crew.attempts:
                    logger().error("%s is set aside: %r", self._title, error)

    def _begin_end(self) -> None:
        try:
            self._unended.pop()
        except IndexError:
            raise RuntimeError(f"{self._title} has ended already") from None
        self._worker.is_ending = True

    async def _finish(self, commit: txn.Txn) -> None:
        worker, entry = self._worker, self._entry
        # The server may still have the claim, but the work may have been cut short because of its loss.
        worker.check()
        mark, read = os.urandom(8).hex().encode(), txn.get(entry.id_key)
        commit = commit.then(txn.delete(entry.claim_key), txn.delete(entry.item.key)).otherwise(read)
        deadline = CancellableDeadline(None, lambda: self._crew.stopped.is_set() and worker.lost)

        async def attempt() -> txn.TxnResult:
            remember = txn.put(entry.id_key, mark, lease=await self._finished_ids.lease(deadline))
            return await confirm(worker._connection, commit.then(remember), deadline, self._title)

        try:
            result = await attempt()
        except errors.LeaseNotFound:  # a restore or an operator has removed the lease of the IDs
            self._finished_ids.distrust()
            result = await attempt()
        if not result and [item.value for item in result[read].items] != [mark]:
            worker._lose(CLAIM_DELETED)
            raise worker._error()
        self._leave_worker()

    async def _give_back(self, *operations: txn.AnyOperation) -> None:
        """End the claim with `operations`. Without a prompt answer, the end of the lease ends the claim."""
        self._begin_end()
        connection, give_back = self._crew.connection, txn.when(self.guard).then(*operations)
        with Finally(self._drop), suppress(errors.EtcdError):
            if not self._worker._inherited and await confirm(
                connection, give_back, connection.cleanup_deadline(), self._title
            ):
                self._leave_worker()

    def _note_end(self) -> None:
        """Tell the work that the lease has ended. Work that is ending the job must not be cancelled."""
        self._is_over.set()
        if self._unended:
            self._is_lost.set()

    def _leave_worker(self) -> None:
        self._has_left_worker = True
        self._is_over.set()
        self._worker.rest()

    def _drop(self) -> None:
        self._unended.clear()
        if not self._has_left_worker:
            self._worker._drop()


def _is_interruption(error: BaseException) -> bool:
    """Return whether `error` comes from outside the work. `sys.exit` or a `gevent.Timeout` may be its own."""
    if runtime.is_cancellation(error):
        return runtime._must_propagate(error)
    return isinstance(error, KeyboardInterrupt | GeneratorExit)
