"""A lock whose holder publishes a value, and a program that runs as its holder."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import partial

from pyetcd.client import txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.acquisition import AsyncAcquisition
from pyetcd.client.aio.callbacks import checked
from pyetcd.client.aio.lock_protocol import Claim, Contender
from pyetcd.client.aio.locks import AsyncLock
from pyetcd.client.aio.observer import AsyncObserver
from pyetcd.client.aio.persisting import keep_trying, send
from pyetcd.client.aio.tenure import KEY_DELETED
from pyetcd.client.arguments import Data
from pyetcd.client.results import KeyValue


class AsyncLeadership(AsyncAcquisition):
    """One term as the leader of an election."""

    leader = AsyncAcquisition.holder
    resign = AsyncAcquisition.release

    async def proclaim(self, value: Data) -> None:
        """Change the published value without a new election. Raise LockLost if we no longer lead."""
        connection, claim = self._contest.connection, self._claim
        claim.check()
        proclaim = txn.when(claim.guard).then(txn.put(claim.key, value, lease=claim))
        if not await send(connection, proclaim, connection.deadline()):
            claim._lose(KEY_DELETED)
            self.check()

    def observe(self) -> AsyncGenerator[KeyValue | None]:
        """Yield the current leader and then each change, as the election's `observe` does."""
        return AsyncObserver(self._contest)


class AsyncElection(AsyncLock[AsyncLeadership]):
    """A lock whose holder, the leader, publishes a value. A `with` block campaigns, and then resigns."""

    campaign = AsyncLock.acquire
    leader = AsyncLock.holder

    async def run(self, work: Callable[[AsyncLeadership], object]) -> None:
        """Call `work` with each leadership that this wins, until `work` returns as the leader, or `stop`.

        After a loss, the leadership is no longer `held`, and a coroutine is cancelled. Once `work` has ended,
        the campaign begins again. So it does if `work` raises an error of a passing outage. Any other
        exception is raised, after the leadership has been given up.
        """
        lead = partial(self._hold_for, checked(work, "work"))
        await keep_trying(lead, self._stopped, f"the candidate of {self._contest.title}")

    def stop(self) -> None:
        """Make `run` end its work, resign and return. This object then campaigns no more.

        This never waits, and any thread or signal handler may call it.
        """
        self._stop()

    @runtime.eager
    def resign(self) -> Awaitable[None]:
        """Give up the leadership as `release` does, or else end a waiting `campaign` as `cancel` does."""
        return self._resign(runtime.current_task())

    async def _resign(self, caller: object) -> None:
        is_stranger = caller not in self._has_won  # a former leader must not end the campaign of another
        waiters = [each for each in self._contenders() if is_stranger or each.caller is caller]
        terms = list(self._acquisitions.copy().values()) if is_stranger else self._made_by(caller)
        if any(each.held for each in terms) or not self._cancel(waiters):
            await self._release(caller)

    @runtime.eager
    def proclaim(self, value: Data) -> Awaitable[None]:
        """Change the published value without a new election. Raise LockLost if we no longer lead."""
        return self._own(runtime.current_task()).proclaim(value)

    def observe(self) -> AsyncGenerator[KeyValue | None]:
        """Yield the current leader and then each change. None means that nobody leads.

        Changes in quick succession may be merged into the last one. Closing the generator also ends a
        wait for the next change.
        """
        return AsyncObserver(self._contest)

    def _new_acquisition(
        self, contender: Contender, claim: Claim, on_release: Callable[[], object]
    ) -> AsyncLeadership:
        return AsyncLeadership(contender, claim, on_release)
