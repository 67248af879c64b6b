"""What the holder of a lock has: a value that means the same in every thread and task."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.client import errors, txn
from pyetcd.client.aio.lock_protocol import Claim, Contender
from pyetcd.client.aio.owned import Finally
from pyetcd.client.arguments import to_wait
from pyetcd.client.results import KeyValue


class AsyncAcquisition:
    """One hold of a lock, from its start until its release. Any thread or task may use it.

    A holder can lose the lock at any time, for example during a long pause. Protect writes to etcd with
    `guard`, and writes to other systems with `revision`.
    """

    def __init__(self, contender: Contender, claim: Claim, on_release: Callable[[], object]) -> None:
        self._contender, self._claim, self._on_release = contender, claim, on_release
        self._contest = claim.contest
        self._unreleased = [True]  # popping is atomic, so only one of two callers releases it

    @property
    def held(self) -> bool:
        """Whether its holder may go on working, as far as is known without a call."""
        return not (self._claim.lost or self._claim.must_stop.is_set())

    @property
    def revision(self) -> int:
        """The fencing token. It is greater than that of every earlier holder."""
        return self._claim.revision

    @property
    def guard(self) -> txn.Condition:
        """A transaction condition that holds only as long as this acquisition does."""
        return self._claim.guard

    @property
    def key(self) -> bytes:
        """The key that represents this holder in etcd."""
        return self._claim.key

    @property
    def lease(self) -> int:
        """The ID of its lease. A key that you put with it ends with this acquisition."""
        return self._claim.id

    def check(self) -> None:
        """Raise LockLost unless it is `held`."""
        if not self.held:
            self._claim.check()
            cause = "is being handed over" if self._unreleased else "was released"
            raise errors.LockLost(f"{self._contest.title} {cause}")

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait for at most `timeout` seconds until it is not `held`. Return False if it was released."""
        if self.held:
            await self._claim.must_stop.wait(to_wait(timeout))
        return not self.held and (self._claim.lost or bool(self._unreleased))

    async def holder(self) -> KeyValue | None:
        """Return the key of whoever holds the lock now. Its value is the name that the holder gave."""
        return (await self._contest.holders()).first

    async def release(self) -> None:
        """Release the lock. Raise LockLost if it was lost before. If etcd is unreachable, it expires."""
        if self._claim.is_block:  # the block would go on without the lock
            raise RuntimeError(f"{self._contest.title} is held by a `with` block: leave that to release it")
        await self._release(has_raised=False)

    async def _release(self, *, has_raised: bool) -> None:
        with Finally(self._drop):
            try:
                self._unreleased.pop()
            except IndexError:
                raise RuntimeError(f"{self._contest.title} is not acquired: it was released") from None
            self._on_release()
            await self._claim._leave_block(has_raised=has_raised)

    def _drop(self) -> None:
        self._unreleased.clear()
        self._on_release()
        self._contender.step_aside()
