"""Locks and elections, as programs see them.

`_contest` has the protocol with etcd. `client._ownership` decides whose slot a call means.
"""

from __future__ import annotations

import os
from collections.abc import AsyncGenerator, Callable
from contextvars import ContextVar
from functools import partial
from time import monotonic_ns
from typing import Any, Literal, Self, overload

from pyetcd.client import _ownership, errors, forks, txn
from pyetcd.client._lineage import leave_mark, marks
from pyetcd.client._ownership import Caller, Mark
from pyetcd.client.aio import runtime
from pyetcd.client.aio._contest import ENQUEUE as ENQUEUE
from pyetcd.client.aio._contest import Claim, Contender, Contest
from pyetcd.client.aio._owned import Finally
from pyetcd.client.aio._turns import Turn
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.aio.leases import OnLost, to_callback
from pyetcd.client.aio.observer import AsyncObserver
from pyetcd.client.arguments import Data, to_bytes, to_integer, to_key, to_wait
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.results import KeyValue
from pyetcd.proto.errors import CANCELED_CODE

# The lock, the lost lease and the thread or task of a call of `on_lost`. Its child tasks see them too.
_report: ContextVar[tuple[object, int, object]] = ContextVar("pyetcd_report", default=(None, 0, None))


class _Slot(Contender):
    """A contender, with the facts that tell whose it is. `_ownership.Slot` explains them."""

    def __init__(self, lock: AsyncLock, is_block: bool) -> None:
        super().__init__(lock._contest, lock._queue())
        caller = lock._caller(to_release=True)
        asker, self.asked_at = caller.ancestors[0] if caller.ancestors else (None, 0)
        self.owners = frozenset([caller.task, asker or caller.task])
        self.lease, self.follows = 0, caller.reported
        self.is_block, self.is_deposed = is_block, False
        self._lock = lock

    @property
    def is_lost(self) -> bool:
        """False for a slot that a fork has copied, because its work goes on in the parent."""
        return self.claim is not None and self.claim.lost and not self.claim._inherited

    @property
    def is_orphan(self) -> bool:
        return all(map(runtime.has_ended, self.owners))

    def drop(self) -> None:
        self._lock._slots.pop(self, None)
        self.step_aside()


def _new_release(start: Mark | None) -> Callable[..., Any]:
    """Return a method that releases one slot: that of the block which began at `start`, if that is given."""
    chosen: list[_Slot | None] = []  # so that an exception never gives up a second one

    def give_up(lock: AsyncLock) -> None:
        if slot := chosen[0] if chosen else lock._slot_to_release(start):
            slot.drop()

    async def release(lock: AsyncLock, kind: type[BaseException] | None = None, *exception: object) -> None:
        while True:
            chosen[:] = [slot := lock._slot_to_release(start)]
            if slot is None:
                raise lock._refusal()
            with Finally(slot.drop):
                if claim := lock._slots.pop(slot, None):  # unless another caller has been faster
                    return await claim._leave_block(has_raised=kind is not None)

    return runtime.guarded(release, give_up)


class _BlockExit:
    """The `__aexit__` of a lock. Each lookup returns a method that knows who has looked it up, and when.

    A `with` statement and an `ExitStack` look it up just before they enter. So it ends the right block, also
    if generators interleave their blocks, or end them in another thread.
    """

    def __get__(self, lock: AsyncLock | None, kind: type | None = None) -> Any:
        release: Any = _new_release(Mark(runtime.current_task(), monotonic_ns()))
        return release.__get__(lock, kind)


_exit_block: Any = _BlockExit()


class AsyncLock:
    """A fair, distributed lock. A `with` block holds it or raises.

    A holder can lose the lock at any time, for example during a long pause. Protect writes to etcd with
    `guard`, and writes to other systems with `revision`. The lock is not reentrant. Threads or tasks that
    share this object take turns.
    """

    _is_exclusive = True

    def __init__(
        self,
        client: AsyncKeySpace,
        name: Data,
        value: Data,
        ttl: int,
        timeout: float | None,
        on_lost: OnLost | None,
    ) -> None:
        name, value, ttl = to_key(name, "name"), to_bytes(value, "value"), to_integer(ttl, "ttl", 1)
        self._client = client
        self._contest = Contest(client._connection, name, value, ttl)
        self._timeout = to_wait(timeout)
        self._on_lost = to_callback(on_lost)
        self._slots: dict[_Slot, Claim] = {}  # the oldest is first
        self._queues: dict[int, list[Turn]] = {}  # by process, because a fork copies the contenders

    @property
    def held(self) -> bool:
        """Whether the lock was acquired, and is neither released nor known to be lost. This makes no call."""
        slots = self._named()
        return bool(slots) and not any(claim.lost for claim in slots.values())

    @property
    def revision(self) -> int:
        """The fencing token. It is greater than that of every earlier holder."""
        return self._acquired().revision

    @property
    def guard(self) -> txn.Condition:
        """A transaction condition that holds only as long as this acquisition does."""
        return self._acquired().guard

    @property
    def key(self) -> bytes:
        """The key that represents this holder in etcd."""
        return self._acquired().key

    def check(self) -> None:
        """Raise LockLost if the lock is lost."""
        self._acquired().check()

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lock is lost or released, for at most `timeout` seconds. Return True if lost."""
        return await self._acquired().wait_lost(timeout)

    async def holder(self) -> KeyValue | None:
        """Return the key of whoever holds the lock now. Its value is the name that the holder gave."""
        return (await self._contest.holders()).first

    @overload
    async def acquire(self, timeout: float | None = None, *, blocking: Literal[True] = True) -> int: ...
    @overload
    async def acquire(self, timeout: None = None, *, blocking: Literal[False]) -> bool: ...
    @overload
    async def acquire(self, timeout: float | None = None, *, blocking: bool) -> int: ...
    @runtime.marks_caller
    async def acquire(self, timeout: float | None = None, *, blocking: bool = True) -> int:
        """Wait for the lock and return its fencing revision.

        Raise LockTimeout after `timeout` seconds, which default to those of the lock. An outage is waited out
        for as long, and then raises Unavailable. So does a cluster that this client has never reached.
        Raise Cancelled after a call of `cancel`. With `blocking=False`, this is `try_acquire()`.
        """
        if not blocking and timeout is not None:
            raise ValueError("acquire takes no timeout with blocking=False")
        if timeout is None:
            timeout = self._timeout if blocking else 0
        if type(self).try_acquire is AsyncLock.try_acquire:
            revision = await self._win(timeout)
        else:  # a subclass relies on being called
            revision = await self.try_acquire(timeout) and self.revision
        if blocking and not revision:
            raise await self._contest.timeout_error(timeout)
        return revision if blocking else revision > 0

    @runtime.marks_caller
    async def try_acquire(self, timeout: float | None = 0) -> bool:
        """Like `acquire`, but return whether the lock was acquired. By default, do not wait for it."""
        return await self._win(timeout) > 0

    def cancel(self) -> bool:
        """Make the calls that are waiting to acquire this object raise Cancelled. Return whether any was.

        A holder keeps the lock. This never waits, and any thread or signal handler may call it.
        """
        cause = f"the wait for {self._contest.title} was cancelled"
        # The last goes first, so that none gets its turn meanwhile.
        ended = [waiter.cancel(errors.Cancelled(cause, CANCELED_CODE)) for waiter in self._contenders()[::-1]]
        return any(ended)

    async def release(self) -> None:
        """Release the lock. Raise LockLost if it was lost before. If etcd is unreachable, it expires."""
        await _new_release(None)(self)

    async def __aenter__(self) -> Self:
        leave_mark(runtime.current_task())
        if (type(self).acquire, type(self).try_acquire) != (AsyncLock.acquire, AsyncLock.try_acquire):
            await self.acquire()  # a subclass relies on being called
            if (slot := self._slot_to_release(None)) is None:
                raise self._refusal()
            slot.is_block = True
        elif not await self._win(self._timeout, is_block=True):
            raise await self._contest.timeout_error(self._timeout)
        return self

    __aexit__ = _exit_block

    def _queue(self) -> list[Turn]:
        return self._queues.setdefault(os.getpid(), [])

    def _contenders(self) -> list[_Slot]:
        return [turn for turn in self._queue().copy() if isinstance(turn, _Slot)]

    async def _win(self, timeout: float | None, *, is_block: bool = False) -> int:
        """Take a slot and return its revision, or 0 after `timeout`."""
        slot = _Slot(self, is_block)
        deadline = CancellableDeadline(to_wait(timeout), slot.is_cancelled)
        try:
            slot.join()
            await self._depose_lost(slot)
            if claim := await slot.contend(deadline):
                slot.lease = claim.id
                for lost in _ownership.forgotten(list(self._slots), slot, is_exclusive=self._is_exclusive):
                    self._slots.pop(lost, None)
                self._slots[slot] = claim  # first, so that `resign` finds either a waiter or a holder
                if slot.decide():
                    claim.hold(
                        self._on_lost and partial(self._report_loss, self._on_lost, claim.id), slot.owners
                    )
                    return claim.revision
            if slot.error is not None:
                raise slot.error
            await slot.withdraw()
            return 0
        except BaseException:
            with Finally(slot.drop):
                self._slots.pop(slot, None)
                await slot.withdraw()
            raise

    async def _depose_lost(self, newcomer: _Slot) -> None:
        """End the turns of the holders that will not end them by themselves."""
        caller, (_, lease, reporter) = runtime.current_task(), _report.get()
        for slot, claim in self._slots.copy().items():
            if claim._inherited:
                slot.is_deposed = True
            elif claim.lost and not slot.is_block:
                if claim.id == lease and reporter in newcomer.owners:  # `on_lost` acts for the former holder
                    newcomer.owners |= {each for each in slot.owners if not runtime.has_ended(each)}
                slot.is_deposed = True
                await slot.withdraw()
            elif self._is_exclusive and caller in slot.owners:
                raise RuntimeError(f"{self._contest.title} is not reentrant: release it first")

    async def _report_loss(self, on_lost: OnLost, lease: int, error: errors.LeaseLost) -> None:
        _report.set((self, lease, runtime.current_task()))
        await runtime.invoke(on_lost, error)

    def _caller(self, *, to_release: bool) -> Caller:
        """Describe the caller. A task that `on_lost` has started may look at a later holder's slot."""
        forks.notice()
        task, (lock, lease, reporter) = runtime.current_task(), _report.get()
        return Caller(task, marks(), lease if lock is self and (to_release or task is reporter) else 0)

    def _named(self) -> dict[_Slot, Claim]:
        caller, slots = self._caller(to_release=False), self._slots.copy()
        named = _ownership.named(list(slots), caller, is_exclusive=self._is_exclusive)
        return {each: slots[each] for each in named}

    def _acquired(self) -> Claim:
        if len(claims := list(self._named().values())) == 1:
            return claims[0]
        several = "has several holders: ask in the thread or task that acquired it"
        raise RuntimeError(f"{self._contest.title} {several if claims else 'is not acquired'}")

    def _slot_to_release(self, start: Mark | None) -> _Slot | None:
        caller, slots = self._caller(to_release=True), list(self._slots)
        # A class that has replaced `__aexit__` may have looked up ours long ago, for all its blocks.
        exits = [vars(each)["__aexit__"] for each in type(self).__mro__ if "__aexit__" in vars(each)]
        if start is not None and exits[0] is _exit_block and (slot := _ownership.entered(slots, start)):
            return slot
        return _ownership.released(slots, caller, is_exclusive=self._is_exclusive, by_block=bool(start))

    def _refusal(self) -> RuntimeError:
        """Return why the caller has no slot to release."""
        if any(each.is_block for each in self._named()):  # the block would go on without the lock
            return RuntimeError(f"{self._contest.title} is held by a `with` block: leave that to release it")
        return RuntimeError(f"{self._contest.title} is not acquired")


class AsyncElection(AsyncLock):
    """A lock whose holder, the leader, publishes a value. A `with` block campaigns, and then resigns."""

    campaign = AsyncLock.acquire
    leader = AsyncLock.holder

    async def resign(self) -> None:
        """Give up the leadership as `release` does, or else end a waiting `campaign` as `cancel` does."""
        own, caller = list(self._named()), runtime.current_task()
        has_leader = _ownership.current(own or list(self._slots))
        # A deposed leader must not end the campaign of another thread.
        may_cancel = not own or any(caller in each.owners for each in self._contenders())
        if has_leader or not (may_cancel and self.cancel()):
            await self.release()

    async def proclaim(self, value: Data) -> None:
        """Change the published value without a new election. Raise LockLost if we no longer lead."""
        claim = self._acquired()
        claim.check()
        if not await self._client.txn(txn.when(claim.guard).then(txn.put(claim.key, value, lease=claim))):
            claim._lose("its key was deleted")
            claim.check()

    def observe(self) -> AsyncGenerator[KeyValue | None]:
        """Yield the current leader and then each change. None means that nobody leads.

        Changes in quick succession may be merged into the last one. Closing the generator also ends a
        wait for the next change.
        """
        return AsyncObserver(self._client._connection, self._contest.prefix)
