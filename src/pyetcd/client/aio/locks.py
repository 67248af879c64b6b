"""Locks and elections, as programs see them.

`lock_protocol` has the protocol with etcd. `client.ownership` decides whose slot a call means.
"""

from __future__ import annotations

import os
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Hashable
from copy import copy
from functools import partial
from typing import Any, Literal, Self, overload

from pyetcd.client import errors, forks, ownership, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.block_exit import BlockExit
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.aio.leases import OnLost, to_callback
from pyetcd.client.aio.lock_protocol import Claim, Contender, Contest
from pyetcd.client.aio.observer import AsyncObserver
from pyetcd.client.aio.owned import Finally
from pyetcd.client.aio.turns import Turn
from pyetcd.client.arguments import Data, to_bytes, to_integer, to_key, to_wait
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.ownership import Attempt, Caller
from pyetcd.client.results import KeyValue
from pyetcd.proto.errors import CANCELED_CODE

_UNCLEAR = "may have several users: call from the one that acquired it, or name it with `on_behalf_of`"


class _Slot(Contender):
    """The contender of one attempt."""

    def __init__(self, lock: AsyncLock, attempt: Attempt) -> None:
        super().__init__(lock._contest, lock._queue())
        self.attempt, self._slots = attempt, lock._slots

    def drop(self) -> None:
        self._slots.pop(self.attempt, None)
        self.attempt.is_over = True
        self.step_aside()


def _new_release(choose: Callable[[AsyncLock], _Slot | None]) -> Callable[..., Any]:
    """Return a method that releases the slot which `choose` returns."""
    chosen: list[_Slot | None] = []  # so that an exception never gives up a second one

    def give_up(lock: AsyncLock) -> None:
        if slot := chosen[0] if chosen else choose(lock):
            slot.drop()

    async def release(lock: AsyncLock, kind: type[BaseException] | None = None, *exception: object) -> None:
        while True:
            chosen[:] = [slot := choose(lock)]
            if slot is None:
                raise lock._refusal()
            with Finally(slot.drop):
                if entry := lock._slots.pop(slot.attempt, None):  # unless another caller has been faster
                    slot.attempt.is_over = True
                    if slot.attempt in (lock._caller() or ()):  # later child tasks mean the slot before it
                        lock._remember(lock._unfinished())
                    return await entry[1]._leave_block(has_raised=kind is not None)

    return runtime.guarded(release, give_up)


class AsyncLock:
    """A fair, distributed lock. A `with` block holds it or raises.

    A holder can lose the lock at any time, for example during a long pause. Protect writes to etcd with
    `guard`, and writes to other systems with `revision`. The lock is not reentrant. Threads or tasks that
    share this object take turns.
    """

    _is_exclusive = True
    _name: object = None  # for which this object acts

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
        self._slots: dict[Attempt, tuple[_Slot, Claim]] = {}  # the oldest is first
        self._recent: deque[Attempt] = deque(maxlen=2)
        self._queues: dict[int, list[Turn]] = {}  # by process, because a fork copies the contenders

    @property
    def held(self) -> bool:
        """Whether the caller's latest attempt holds the lock, as far as is known without a call."""
        claims = self._meant(caller := self._caller())
        return bool(claims) and (not caller or caller[-1].has_won) and not any(each.lost for each in claims)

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

    def on_behalf_of(self, name: Hashable) -> Self:
        """Return a view whose calls mean the acquisition of `name`, in whichever thread or task they run."""
        view = copy(self)
        view._name = (name,)  # so that even None is a name
        return view

    def check(self) -> None:
        """Raise LockLost if the lock is lost."""
        self._acquired().check()

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lock is lost or released, for at most `timeout` seconds. Return True if lost."""
        is_lost = await self._acquired().wait_lost(timeout)
        self._meant(self._caller())  # notes that the caller has seen it
        return is_lost

    async def holder(self) -> KeyValue | None:
        """Return the key of whoever holds the lock now. Its value is the name that the holder gave."""
        return (await self._contest.holders()).first

    @overload
    async def acquire(self, timeout: float | None = None, *, blocking: Literal[True] = True) -> int: ...
    @overload
    async def acquire(self, timeout: None = None, *, blocking: Literal[False]) -> bool: ...
    @overload
    async def acquire(self, timeout: float | None = None, *, blocking: bool) -> int: ...
    @runtime.eager
    def acquire(self, timeout: float | None = None, *, blocking: bool = True) -> Awaitable[int]:
        """Wait for the lock and return its fencing revision.

        Raise LockTimeout after `timeout` seconds, which default to those of the lock. An outage is waited out
        for as long, and then raises Unavailable. So does a cluster that this client has never reached.
        Raise Cancelled after a call of `cancel`. With `blocking=False`, this is `try_acquire()`.
        """
        if not blocking and timeout is not None:
            raise ValueError("acquire takes no timeout with blocking=False")
        return self._acquire(self._begin(), timeout) if blocking else self.try_acquire()

    async def _acquire(self, attempts: list[Attempt], timeout: float | None) -> int:
        timeout = self._timeout if timeout is None else timeout
        if revision := await self._win(attempts, timeout):
            return revision
        raise await self._contest.timeout_error(timeout)

    @runtime.eager
    def try_acquire(self, timeout: float | None = 0) -> Awaitable[bool]:
        """Like `acquire`, but return whether the lock was acquired. By default, do not wait for it."""
        return self._try_acquire(self._begin(), timeout)

    async def _try_acquire(self, attempts: list[Attempt], timeout: float | None) -> bool:
        return await self._win(attempts, timeout) > 0

    def cancel(self) -> bool:
        """Make the calls that are waiting to acquire this object raise Cancelled. Return whether any was.

        A holder keeps the lock. This never waits, and any thread or signal handler may call it.
        """
        return self._cancel(self._contenders())

    @runtime.eager
    def release(self) -> Awaitable[None]:
        """Release the lock. Raise LockLost if it was lost before. If etcd is unreachable, it expires."""
        caller = self._caller()
        release: Callable[..., Awaitable[None]] = _new_release(lambda lock: lock._slot_to_release(caller))
        return release(self)

    async def __aenter__(self) -> Self:
        if type(self).acquire is AsyncLock.acquire:
            await self._acquire(self._begin(is_block=True), None)
        else:  # a subclass relies on being called
            await self.acquire()
            if (slot := self._slot_to_release(self._caller())) is None:
                raise self._refusal()
            slot.attempt.is_block = True
        return self

    __aexit__: Any = BlockExit(lambda *start: _new_release(lambda lock: lock._slot_of_block(*start)))

    def _queue(self) -> list[Turn]:
        return self._queues.setdefault(os.getpid(), [])

    def _contenders(self) -> list[_Slot]:
        return [turn for turn in self._queue().copy() if isinstance(turn, _Slot)]

    def _cancel(self, waiters: list[_Slot]) -> bool:
        cause = f"the wait for {self._contest.title} was cancelled"
        # The last goes first, so that none gets its turn meanwhile.
        ended = [waiter.cancel(errors.Cancelled(cause, CANCELED_CODE)) for waiter in waiters[::-1]]
        return any(ended)

    def _caller(self) -> Caller:
        forks.notice()
        if self._name is None:
            return ownership.recall(self._contest, runtime.current_task()) or None
        attempts = {*self._slots.copy(), *[each.attempt for each in self._contenders()]}
        return sorted([each for each in attempts if each.name == self._name], key=lambda each: each.asked_at)

    def _unfinished(self) -> list[Attempt]:
        """Return the attempts that wait or have a slot, and that the caller has not merely inherited."""
        attempts, task = self._caller() or (), runtime.current_task()
        return [each for each in attempts if (self._name or each.task is task) and not each.is_over]

    def _begin(self, *, is_block: bool = False) -> list[Attempt]:
        """Return the caller's attempts with a new one. This runs in the caller, also under `wait_for`."""
        self._recent.append(attempt := Attempt(runtime.current_task(), self._name, is_block=is_block))
        attempt.is_sole = ownership.is_sole(list(self._recent), attempt, self._caller())
        return self._remember([*self._unfinished(), attempt])

    def _remember(self, attempts: list[Attempt]) -> list[Attempt]:
        if self._name is None:
            ownership.remember(self._contest, attempts)
        return attempts

    async def _win(self, attempts: list[Attempt], timeout: float | None) -> int:
        """Take a slot for the last of the caller's attempts. Return its revision, or 0 after `timeout`."""
        *earlier, attempt = self._remember(attempts)  # another task may be running the call
        slot = _Slot(self, attempt)
        deadline = CancellableDeadline(to_wait(timeout), slot.is_cancelled)
        try:
            slot.join()
            await self._depose_lost(earlier)
            if claim := await slot.contend(deadline):
                # These come first, so that `resign` and `close` find either a waiter or a holder.
                self._slots[attempt], attempt.has_won = (slot, claim), True
                claim.hold(self._on_lost and partial(self._report_loss, self._on_lost, attempt), attempt)
                if slot.decide():
                    self._forget_replaced(earlier)
                    return claim.revision
            if slot.error is not None:
                raise slot.error
            await slot.withdraw()
            attempt.is_over = True
            return 0
        except BaseException:
            with Finally(slot.drop):
                self._slots.pop(attempt, None)
                attempt.has_won = False
                await slot.withdraw()
            raise

    def _forget_replaced(self, earlier: list[Attempt]) -> None:
        """Forget what a fork has copied, and the lock that the winner had lost. A semaphore's slots nest.

        A winner that has not seen its loss may be a pool's thread, whose earlier job is still at work.
        """
        for attempt, (slot, claim) in self._slots.copy().items():
            is_replaced = self._is_exclusive and attempt in earlier and (attempt.is_known_lost or self._name)
            if (is_replaced or claim._inherited) and not attempt.is_block:
                slot.drop()

    async def _depose_lost(self, earlier: list[Attempt]) -> None:
        """End the turns of lost holders outside a block. Raise RuntimeError for a wait for oneself."""
        for attempt, (slot, claim) in self._slots.copy().items():
            is_own = attempt.task is runtime.current_task() and (attempt.is_block or attempt in earlier)
            if claim.lost and not attempt.is_block:
                await slot.withdraw()
            elif self._is_exclusive and is_own and not claim._inherited:
                raise RuntimeError(f"{self._contest.title} is not reentrant: release it first")

    async def _report_loss(self, on_lost: OnLost, attempt: Attempt, error: errors.LeaseLost) -> None:
        ownership.remember(self._contest, [attempt])
        await runtime.invoke(on_lost, error)

    def _meant(self, caller: Caller) -> list[Claim]:
        slots = self._slots.copy()
        claims = {each: slots[each][1] for each in ownership.meant(slots, caller)}
        for attempt, claim in claims.items():
            attempt.is_known_lost |= bool(caller) and claim.lost
        return list(claims.values())

    def _acquired(self) -> Claim:
        if len(claims := self._meant(self._caller())) == 1:
            return claims[0]
        raise RuntimeError(f"{self._contest.title} {_UNCLEAR if claims else 'is not acquired'}")

    def _slot_to_release(self, caller: Caller, *, by_block: bool = False) -> _Slot | None:
        slots = self._slots.copy()
        attempt = ownership.released(slots, caller, list(self._recent), by_block=by_block)
        return slots[attempt][0] if attempt else None

    def _slot_of_block(self, task: object, since: int) -> _Slot | None:
        # A class that has replaced `__aexit__` may have looked up ours long ago, for all its blocks.
        exits = [vars(each)["__aexit__"] for each in type(self).__mro__ if "__aexit__" in vars(each)]
        slots = self._slots.copy()
        if isinstance(exits[0], BlockExit) and (attempt := ownership.entered(slots, task, since)):
            return slots[attempt][0]
        return self._slot_to_release(self._caller(), by_block=True)

    def _refusal(self) -> RuntimeError:
        """Return why the caller has no slot to release."""
        meant = ownership.meant(self._slots.copy(), self._caller())
        if meant and all(each.is_block for each in meant):  # the block would go on without the lock
            return RuntimeError(f"{self._contest.title} is held by a `with` block: leave that to release it")
        return RuntimeError(f"{self._contest.title} {_UNCLEAR if meant else 'is not acquired'}")


class AsyncElection(AsyncLock):
    """A lock whose holder, the leader, publishes a value. A `with` block campaigns, and then resigns."""

    campaign = AsyncLock.acquire
    leader = AsyncLock.holder

    async def resign(self) -> None:
        """Give up the leadership as `release` does, or else end a waiting `campaign` as `cancel` does."""
        caller = self._caller()  # a former leader must not end the campaign of another thread
        waiters = [each for each in self._contenders() if caller is None or each.attempt in caller]
        if not all(claim.lost for claim in self._meant(caller)) or not self._cancel(waiters):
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
