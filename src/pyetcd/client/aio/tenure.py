"""The lease of a lock's contender or of a queue's worker: it waits in a line, and then holds a key."""

from __future__ import annotations

from collections.abc import Callable
from threading import current_thread

from pyetcd.client import errors, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.feed import Feed
from pyetcd.client.aio.leases import AsyncLease
from pyetcd.client.aio.watch import WAIT_SECONDS
from pyetcd.client.policy import Rpc
from pyetcd.client.results import Event
from pyetcd.net.dialing import Deadline

KEY_DELETED = "its key was deleted"
_READ = Rpc("KV/Txn", repeatable=True)


class Tenure(AsyncLease):
    """A lease that is lost with its key, and that a closing client leaves alone while it may be in use."""

    def __init__(self, connection: Connection, ttl: int, title: str) -> None:
        self.title = title
        self.owner: object = None  # the thread or task that has won
        self.is_block = False  # a `with` block uses it
        self.is_handed_out = False  # any thread or task may use it
        self.must_stop = runtime.Flag()  # it has ended, or its holder was asked to end its work
        self._watch: Feed | None = None
        self._is_left_to_expire = False
        super().__init__(connection, ttl)

    @property
    def key(self) -> bytes:
        raise NotImplementedError

    @property
    def guard(self) -> txn.Condition:
        raise NotImplementedError

    @property
    def is_held_elsewhere(self) -> bool:
        """Whether another thread or task may be using it. The work of the winner may outlive that."""
        is_held = self.owner is not None and not self._ended.is_set()
        return is_held and (
            self.is_handed_out or self.owner not in (runtime.current_task(), current_thread())
        )

    async def _read(self, transaction: txn.Txn, deadline: Deadline) -> txn.TxnResult:
        return transaction.decode(await self._connection.call(_READ, transaction.request, deadline))

    async def _verify(self, deadline: Deadline) -> None:
        if not await self._read(txn.when(self.guard).then(txn.get(self.key)), deadline):
            self._lose(KEY_DELETED)

    async def _wait_for(
        self,
        is_news: Callable[[list[Event]], bool],
        span: tuple[bytes, bytes],
        after: int,
        deadline: Deadline,
    ) -> None:
        """Wait until the events in `span` after that revision are news, or the keys must be read again.

        A reconnection ends the wait. The cluster may have been restored, and the watch then skips events.
        """
        # Older servers drop a deletion at the compacted revision. Starting early makes that an error.
        watch = self._watch = runtime._unstarted(Feed, self._connection, span, start_revision=after)
        try:
            async with watch:
                while not (
                    self._ended.is_set() or watch.closed or watch.has_reconnected or deadline.passed()
                ):
                    events = await watch.step(deadline.cap(WAIT_SECONDS))
                    if is_news([event for event in events if event.revision > after]):
                        return
        except errors.Compacted:
            pass
        except errors.FutureRevision as error:
            self._lose(str(error))

    def _wake(self) -> None:
        """End `_wait_for`."""
        if (watch := self._watch) is not None:
            watch._close()

    def _end(self) -> None:
        super()._end()
        self.must_stop.set()

    def _wind_up(self) -> None:
        super()._wind_up()
        self._wake()

    def _abandon(self) -> None:
        """Unless only the closer can be using it, report a loss, and leave the rest of the TTL to stop."""
        is_held = self.owner is not None and not (self._ended.is_set() or self._connection.is_exiting)
        if is_held and (self.is_block or self.is_held_elsewhere):
            self._is_left_to_expire = True
            self._lose("its client was closed while it was in use")
        super()._abandon()

    async def _shut_down(self, deadline: Deadline) -> None:
        if not self._is_left_to_expire:
            await super()._shut_down(deadline)

    def _after_fork(self) -> None:
        self.must_stop = runtime.Flag()
        super()._after_fork()

    def _error(self) -> errors.LockLost:
        what = self.title if self.owner else f"the place in the queue of {self.title}"
        return errors.LockLost(f"{what} is lost: {self._loss}")
