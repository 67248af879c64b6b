"""The lock object, which makes acquisitions. `lock_protocol` has the protocol with etcd."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Literal, cast, overload
from weakref import WeakKeyDictionary

from pyetcd.client import errors, forks, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.acquisition import AsyncAcquisition
from pyetcd.client.aio.block_exit import BlockExit
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.aio.leases import OnLost, to_callback
from pyetcd.client.aio.lock_protocol import Claim, Contender, Contest
from pyetcd.client.aio.owned import Finally
from pyetcd.client.aio.turns import Turn
from pyetcd.client.arguments import Data, Ttl, to_bytes, to_key, to_ttl, to_wait
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.results import KeyValue
from pyetcd.proto.errors import CANCELED_CODE

_REMEDY = (
    "is not acquired by this thread or task: to use it in another, pass on what its `with` block yields, "
    "or its `acquisition` after `acquire()`"
)


def _new_exit(task: object, since: int) -> Callable[..., Any]:
    """Return a method that ends the block which `task` has entered after that moment."""
    chosen: list[AsyncAcquisition | None] = []  # so that an exception never gives up a second one

    def give_up(lock: AsyncLock) -> None:
        if acquisition := chosen[0] if chosen else lock._block_to_leave(task, since):
            acquisition._drop()

    async def leave(lock: AsyncLock, kind: type[BaseException] | None = None, *exception: object) -> None:
        chosen[:] = [acquisition := lock._block_to_leave(task, since)]
        if acquisition is None:
            raise RuntimeError(f"{lock._contest.title} is in no `with` block of this thread or task")
        await acquisition._release(has_raised=kind is not None)

    return runtime.guarded(leave, give_up)


class AsyncLock[Held: AsyncAcquisition = AsyncAcquisition]:
    """A fair, distributed lock. A `with` block holds it or raises, and yields its acquisition.

    The lock is not reentrant. Threads or tasks that share this object take turns. For each of them, `guard`,
    `release` and the like stand for the latest acquisition that it has made itself, and not released.
    """

    _is_exclusive = True

    def __init__(
        self,
        client: AsyncKeySpace,
        name: Data,
        value: Data,
        ttl: Ttl,
        timeout: float | None,
        on_lost: OnLost | None,
    ) -> None:
        name, value = to_key(name, "name"), to_bytes(value, "value")
        self._contest = Contest(client._connection, name, value, to_ttl(ttl))
        self._timeout = to_wait(timeout)
        self._on_lost = to_callback(on_lost)
        self._acquisitions: dict[Contender, Held] = {}  # the unreleased ones, with the oldest first
        self._has_won: WeakKeyDictionary[object, bool] = WeakKeyDictionary()  # each caller's latest attempt
        self._queues: dict[int, list[Turn]] = {}  # by process, because a fork copies the contenders
        self._stopped = runtime.Flag()

    @property
    def acquisition(self) -> Held:
        """The caller's acquisition, which it may hand to any thread or task."""
        acquisition = self._own(runtime.current_task())
        acquisition._claim.is_handed_out = True
        return acquisition

    @property
    def held(self) -> bool:
        """Whether the caller's latest attempt holds the lock, or if it has made none, anybody's."""
        caller = runtime.current_task()
        if caller not in self._has_won:
            return any(each.held for each in self._acquisitions.copy().values())
        own = self._made_by(caller)
        return self._has_won[caller] and bool(own) and own[-1].held

    @property
    def revision(self) -> int:
        """The fencing token. It is greater than that of every earlier holder."""
        return self._own(runtime.current_task()).revision

    @property
    def guard(self) -> txn.Condition:
        """A transaction condition that holds only as long as the caller's acquisition does."""
        return self._own(runtime.current_task()).guard

    @property
    def key(self) -> bytes:
        """The key that represents this holder in etcd."""
        return self._own(runtime.current_task()).key

    def check(self) -> None:
        """Raise LockLost if the lock is lost."""
        self._own(runtime.current_task()).check()

    @runtime.eager
    def wait_lost(self, timeout: float | None = None) -> Awaitable[bool]:
        """Wait until the lock is lost or released, for at most `timeout` seconds. Return True if lost."""
        return self._own(runtime.current_task()).wait_lost(timeout)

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
        Raise Cancelled after a call of `cancel`, and Conflict for a key without a lease under the lock's
        name. With `blocking=False`, this is `try_acquire()`.
        """
        if not blocking and timeout is not None:
            raise ValueError("acquire takes no timeout with blocking=False")
        return self._revision_of(self._begin(), timeout) if blocking else self.try_acquire()

    async def _revision_of(self, contender: Contender, timeout: float | None) -> int:
        acquisition = await self._acquire(contender, timeout)
        return acquisition._claim.revision

    async def _acquire(self, contender: Contender, timeout: float | None) -> Held:
        timeout = self._timeout if timeout is None else timeout
        if acquisition := await self._win(contender, timeout):
            return acquisition
        raise await self._contest.timeout_error(timeout)

    @runtime.eager
    def try_acquire(self, timeout: float | None = 0) -> Awaitable[bool]:
        """Like `acquire`, but return whether the lock was acquired. By default, do not wait for it."""
        return self._try_acquire(self._begin(), timeout)

    async def _try_acquire(self, contender: Contender, timeout: float | None) -> bool:
        return await self._win(contender, timeout) is not None

    def cancel(self) -> bool:
        """Make the calls that are waiting to acquire this object raise Cancelled. Return whether any was.

        A holder keeps the lock. This never waits, and any thread or signal handler may call it.
        """
        return self._cancel(self._contenders())

    @runtime.eager
    def release(self) -> Awaitable[None]:
        """Release the lock. Raise LockLost if it was lost before. If etcd is unreachable, it expires."""
        return self._release(runtime.current_task())

    async def _release(self, caller: object) -> None:
        acquisition = self._own(caller)
        self._has_won[caller] = True  # `held` now means the acquisition before this one
        await acquisition.release()

    async def __aenter__(self) -> Held:
        if type(self).acquire is AsyncLock.acquire:
            return await self._acquire(self._begin(is_block=True), None)
        await self.acquire()  # a subclass relies on being called
        acquisition = self._own(runtime.current_task())
        acquisition._claim.is_block = True
        return acquisition

    __aexit__: Any = BlockExit(_new_exit)

    def _new_acquisition(self, contender: Contender, claim: Claim, on_release: Callable[[], object]) -> Held:
        return cast(Held, AsyncAcquisition(contender, claim, on_release))

    def _queue(self) -> list[Turn]:
        return self._queues.setdefault(os.getpid(), [])

    def _contenders(self) -> list[Contender]:
        return [turn for turn in self._queue().copy() if isinstance(turn, Contender)]

    def _cancel(self, waiters: list[Contender]) -> bool:
        cause = f"the wait for {self._contest.title} was cancelled"
        # The last goes first, so that none gets its turn meanwhile.
        ended = [waiter.cancel(errors.Cancelled(cause, CANCELED_CODE)) for waiter in waiters[::-1]]
        return any(ended)

    def _stop(self) -> None:
        """End all present and future waits, and ask the holder to end its work. This never waits."""
        self._stopped.set()
        self.cancel()
        for acquisition in self._acquisitions.copy().values():
            acquisition._claim.must_stop.set()

    async def _hold_for(self, work: Callable[[Held], object]) -> None:
        """Acquire the lock, and keep it until `work` has ended. A loss or `_stop` ends that."""
        async with self as acquisition:
            if acquisition.held:
                await runtime.invoke_until(acquisition._claim.must_stop, work, acquisition)

    def _made_by(self, caller: object) -> list[Held]:
        forks.notice()
        return [held for contender, held in self._acquisitions.copy().items() if contender.caller is caller]

    def _own(self, caller: object) -> Held:
        """Return the caller's latest acquisition. After a failure, not one that it has handed out."""
        own = self._made_by(caller)
        if own and (self._has_won[caller] or not own[-1]._claim.is_handed_out):
            return own[-1]
        raise RuntimeError(f"{self._contest.title} {_REMEDY}")

    def _begin(self, *, is_block: bool = False) -> Contender:
        """Start an attempt. This runs in the caller, even if another task goes on with it."""
        forks.notice()
        contender = Contender(self._contest, self._queue(), is_block=is_block)
        self._has_won[contender.caller] = False
        return contender

    async def _win(self, contender: Contender, timeout: float | None) -> Held | None:
        """Return a new acquisition, or None after `timeout`."""
        deadline = CancellableDeadline(to_wait(timeout), contender.is_cancelled)
        forget = partial(self._acquisitions.pop, contender, None)
        try:
            contender.join()
            if self._stopped.is_set():
                self.cancel()
            await self._depose_lost()
            if claim := await contender.contend(deadline):
                # These come first, so that `resign` and `close` find either a waiter or a holder.
                acquisition = self._acquisitions[contender] = self._new_acquisition(contender, claim, forget)
                claim.hold(contender.caller, self._on_lost, is_block=contender.is_block)
                if contender.decide():
                    self._forget_replaced(contender)
                    self._has_won[contender.caller] = True
                    return acquisition
            if contender.error is not None:
                raise contender.error
            self._has_won[contender.caller] = False  # a concurrent attempt of this caller may have won
            await contender.withdraw()
            return None
        except BaseException:
            with Finally(contender.step_aside):
                forget()
                self._has_won[contender.caller] = False
                await contender.withdraw()
            raise

    def _forget_replaced(self, winner: Contender) -> None:
        """Forget what a fork has copied, and the lock that the winner had lost. A semaphore's slots nest."""
        for contender, acquisition in self._acquisitions.copy().items():
            is_replaced = self._is_exclusive and contender is not winner and contender.caller is winner.caller
            if (is_replaced or acquisition._claim._inherited) and not acquisition._claim.is_block:
                self._acquisitions.pop(contender, None)

    async def _depose_lost(self) -> None:
        """End the turns of lost holders outside a block. Raise RuntimeError for a wait for oneself."""
        for contender, acquisition in self._acquisitions.copy().items():
            claim = acquisition._claim
            is_own = contender.caller is runtime.current_task() and (
                claim.is_block or not claim.is_handed_out
            )
            if claim.lost and not claim.is_block:
                await contender.withdraw()
            elif self._is_exclusive and is_own and not claim._inherited:
                raise RuntimeError(f"{self._contest.title} is not reentrant: release it first")

    def _block_to_leave(self, task: object, since: int) -> Held | None:
        """Return the first block that `task` has entered since that moment, as a `with` statement does.

        A wrapper looks the method up only as it leaves. It means its caller's latest block, or the only one.
        """
        blocks = {key: each for key, each in self._acquisitions.copy().items() if each._claim.is_block}
        # A class that has replaced `__aexit__` may have looked up ours long ago, for all its blocks.
        exits = [vars(each)["__aexit__"] for each in type(self).__mro__ if "__aexit__" in vars(each)]
        entered = [each for each in blocks if each.caller is task and each.asked_at >= since]
        if entered and isinstance(exits[0], BlockExit):
            return blocks[entered[0]]
        own = [each for each in blocks if each.caller is runtime.current_task()]
        return blocks[(own or list(blocks))[-1]] if own or len(blocks) == 1 else None
