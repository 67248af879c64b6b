"""Locks and elections, with the same keys and protocol as etcdctl and Go's `concurrency` package.

Each contender puts the key `<name>/<lease ID>`, and the oldest key wins. The others each wait for the
deletion of the key just before their own. The winner watches its own key, to learn of its deletion at once.

Every attempt has its own lease, and ends by revoking it. That removes the key even if the outcome of the put
is unknown, and makes the server refuse a put that arrives late.
"""

from __future__ import annotations

import os
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from typing import Literal, Self, overload

from pyetcd.client import errors, forks, txn
from pyetcd.client._blocks import Block, Finally, entered_block, guarded_exit
from pyetcd.client.aio import runtime
from pyetcd.client.aio._feed import Feed
from pyetcd.client.aio._turns import Turn
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.aio.leases import REVOKE_SECONDS_MIN, AsyncLease, OnLost, to_callback
from pyetcd.client.aio.observer import AsyncObserver
from pyetcd.client.aio.watch import RANGE, WAIT_SECONDS
from pyetcd.client.arguments import Data, to_bytes, to_integer, to_key, to_span, to_wait
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.log import logger
from pyetcd.client.policy import PAUSE_SECONDS_MAX, Rpc
from pyetcd.client.results import KeyValue, RangeResult
from pyetcd.net.dialing import Deadline
from pyetcd.proto.errors import CANCELED_CODE, DEADLINE_EXCEEDED_CODE

ENQUEUE = Rpc("KV/Txn", repeatable=True)  # its put depends on the key's absence
_READ = Rpc("KV/Txn", repeatable=True)
_reported: ContextVar[_Claim | None] = ContextVar("pyetcd_reported", default=None)  # set for `on_lost`
_NAMES_SHOWN_MAX = 5
_NAME_BYTES_SHOWN_MAX = 100


class _Contender(Turn):
    """One call of `acquire`, until its release. Those that share a lock object take turns."""

    def __init__(self, lock: AsyncLock, block: Block | None) -> None:
        super().__init__(lock._queue(), lock._size)
        self.owner = runtime.current_task()
        self.asker = self.owner  # or the task that has started the owner for this call
        self.mark_number = 0  # of the asker's mark, if it has left one
        lost = lock._reported_claim()
        self.follows = lost.id if lost else None  # the lease whose `on_lost` makes this call
        self.block = block
        self.claim: _Claim | None = None
        self.error: errors.EtcdError | None = None  # why the wait was cancelled
        self.is_deposed = False  # it has lost the lock and its turn, but its owner has not released it
        self._lock = lock
        self._undecided = [True]  # popping is atomic, and needs no lock that a signal handler could wait for

    def is_cancelled(self) -> bool:
        return self.error is not None

    def is_orphan(self) -> bool:
        return runtime.has_ended(self.owner) and runtime.has_ended(self.asker)

    def drop(self) -> None:
        """Give up all that it has, from any state. The lease is revoked in the background."""
        self._lock._holders.pop(self, None)
        self.step_aside()
        if self.block is not None:
            self.block.dismiss()

    def step_aside(self) -> None:
        if (claim := self.claim) is not None:
            claim._drop()
            self._lock._remember_if_unrevoked(claim)
        self.leave()

    def decide(self) -> bool:
        """Return True only the first time. This settles a race between winning and being cancelled."""
        try:
            return self._undecided.pop()
        except IndexError:
            return False

    def cancel(self, error: errors.EtcdError) -> bool:
        """Make the call raise `error`. Return False if it has already got the lock."""
        if self.decide():
            self.error = error
            self.wake()
            if self.claim is not None:
                self.claim._ended.set()
        return self.is_cancelled()

    def _abandon(self) -> None:
        self.cancel(errors.ClientClosed("the client is closed", CANCELED_CODE))

    async def _shut_down(self, deadline: Deadline) -> None:
        """Do nothing: the client revokes the claim as it does any lease."""

    def _after_fork(self) -> None:
        """Do nothing: the child has a queue of its own."""


class _Claim(AsyncLease):
    """One attempt to take a lock: a lease, and a key in the queue."""

    def __init__(self, lock: AsyncLock, is_cancelled: Callable[[], bool]) -> None:
        self.lock = lock
        self._is_cancelled = is_cancelled
        self._prefix, self._size, self._title = lock._prefix, lock._size, lock._title
        self._watch: Feed | None = None
        self.revision = 0
        self.reporter: object = None  # the thread or task that calls `on_lost`
        self._was_held = False
        super().__init__(lock._client._connection, lock._ttl)

    @property
    def key(self) -> bytes:
        return b"%s%x" % (self._prefix, self.id)

    @property
    def guard(self) -> txn.Condition:
        return txn.create_revision(self.key) == self.revision

    async def win(self, value: bytes, deadline: Deadline) -> bool:
        """Join the queue and wait for our turn. Return False if the deadline passes or the claim is lost."""
        try:
            if not (self.lost or self.revision):
                await self._enqueue(value)
        except errors.LeaseNotFound:
            self._lose("its lease has expired")
        while not self.lost:
            ahead = await self._predecessors()
            if self.lost:
                break
            if len(ahead.items) < self._size:
                return True
            if deadline.passed():
                break
            await self._wait_behind(ahead, deadline)
        return False

    def hold(self, on_lost: OnLost | None) -> None:
        self._on_lost, self._was_held = on_lost, True
        runtime.spawn(self._monitor, "pyetcd-lock")

    def _call_deadline(self) -> Deadline:
        return CancellableDeadline(self._connection.config.timeout, self._is_cancelled)

    async def _read(self, transaction: txn.Txn, deadline: Deadline) -> txn.TxnResult:
        return transaction.decode(await self._connection.call(_READ, transaction.request, deadline))

    async def _enqueue(self, value: bytes) -> None:
        read = txn.get(self.key)
        enqueue = txn.when(txn.missing(self.key)).then(txn.put(self.key, value, lease=self)).otherwise(read)
        response = await self._connection.call(ENQUEUE, enqueue.request, self._call_deadline())
        result = enqueue.decode(response)
        self.revision = result.revision if result else result[read].items[0].create_revision

    async def _predecessors(self) -> RangeResult:
        """Read the `_size` keys just before ours. If ours is gone, the claim is lost."""
        read = txn.get(
            self._prefix,
            prefix=True,
            limit=self._size,
            sort_by="create_revision",
            descending=True,
            max_create_revision=self.revision - 1,
        )
        result = await self._read(txn.when(self.guard).then(read).otherwise(read), self._call_deadline())
        if not result:
            self._lose("its key was deleted")
        return result[read]._replace(revision=result.revision)

    async def _wait_behind(self, ahead: RangeResult, deadline: Deadline) -> None:
        """Wait until it is worth reading the queue again."""
        await self._wait_for_deletion({item.key for item in ahead.items}, ahead.revision, deadline)

    async def _wait_for_deletion(self, keys: set[bytes], after: int, deadline: Deadline) -> bool:
        """Return True if one of `keys` is deleted after that revision, and False if the wait ends otherwise.

        A reconnection ends it too. The cluster may have been restored, and the watch then skips a deletion.
        """
        span = (min(keys), b"") if len(keys) == 1 else to_span(self._prefix, True, None)
        # Older servers drop a deletion at the compacted revision. Starting early makes that an error.
        watch = runtime._unstarted(Feed, self._connection, span, start_revision=after, only="delete")
        self._watch = watch
        try:
            async with watch:
                while not (
                    self._ended.is_set() or watch.closed or watch.has_reconnected or deadline.passed()
                ):
                    if any(event.key in keys for event in await watch.step(deadline.cap(WAIT_SECONDS))):
                        return True
        except errors.Compacted:
            pass
        except errors.FutureRevision as error:
            self._lose(str(error))
        return False

    async def _monitor(self) -> None:
        """Report the deletion of our key. If the cluster is unreachable, the lease reports the loss."""
        present_at = self.revision
        while not self._ended.is_set():
            try:
                if await self._wait_for_deletion({self.key}, present_at, Deadline()):
                    self._lose("its key was deleted")
                elif not self._ended.is_set():
                    present_at = (await self._predecessors()).revision
            except errors.ClientClosed:
                self._abandon()
            except errors.Unavailable:
                await self._ended.wait(PAUSE_SECONDS_MAX)
            except errors.EtcdError as error:
                self._lose(f"its key cannot be watched: {error}")

    async def _verify(self, deadline: Deadline) -> None:
        if not await self._read(txn.when(self.guard).then(txn.get(self.key)), deadline):
            self._lose("its key was deleted")

    async def _keep_alive(self) -> None:
        self.reporter = runtime.current_task()
        try:
            await super()._keep_alive()
        finally:
            self._wake()

    async def _report_loss(self) -> None:
        _reported.set(self)
        await super()._report_loss()

    def _wake(self) -> None:
        """End the wait of the contender or the monitor."""
        if self._watch is not None:
            self._watch._close()

    def _error(self) -> errors.LockLost:
        what = self._title if self._was_held else f"the place in the queue of {self._title}"
        return errors.LockLost(f"{what} is lost: {self._loss}")


def _current(holders: list[_Contender]) -> list[_Contender]:
    return [each for each in holders if not each.is_deposed]


def _first_to_release(holders: list[_Contender]) -> _Contender | None:
    """Return the latest holder whose thread or task has ended, or else the latest."""
    return max(reversed(holders), key=_Contender.is_orphan, default=None)


def _title(kind: str, name: bytes) -> str:
    return f"{kind} {name.decode(errors='backslashreplace')!r}"


def _naming(holders: list[KeyValue]) -> str:
    """Return the end of a message that names the holders, or "" if none has a name."""
    names = [item.value[:_NAME_BYTES_SHOWN_MAX] for item in holders if item.value][:_NAMES_SHOWN_MAX]
    if not names:
        return ""
    listed = ", ".join(repr(name.decode(errors="backslashreplace")) for name in names)
    others = len(holders) - len(names)
    return f": it is held by {listed}" + (f" and {others} more" if others else "")


class AsyncLock:
    """A fair, distributed lock. A `with` block holds it or raises.

    A holder can lose the lock at any time, for example during a long pause. Protect writes to etcd with
    `guard`, and writes to other systems with `revision`. The lock is not reentrant. Threads or tasks that
    share this object take turns.
    """

    _size = 1  # how many may hold it
    _admits_owner_again = False

    def __init__(
        self,
        client: AsyncKeySpace,
        name: Data,
        value: Data,
        ttl: int,
        timeout: float | None,
        on_lost: OnLost | None,
    ) -> None:
        self._client = client
        self._prefix = to_key(name, "name") + b"/"
        self._title = _title("lock", self._prefix[:-1])
        self._value = to_bytes(value, "value")
        self._ttl = to_integer(ttl, "ttl", 1)
        self._timeout = to_wait(timeout)
        self._on_lost = to_callback(on_lost)
        self._holders: dict[_Contender, _Claim] = {}  # until they release, even if lost; the oldest is first
        self._unrevoked: _Claim | None = None  # its key may outlast an outage
        self._queues: dict[int, list[Turn]] = {}  # by process, because a fork copies the contenders

    @property
    def held(self) -> bool:
        """Whether the lock was acquired, and is neither released nor known to be lost. This makes no call."""
        claims = self._own_holders().values()
        return bool(claims) and not any(claim.lost for claim in claims)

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
        return (await self._oldest()).first

    @overload
    async def acquire(self, timeout: float | None = None, *, blocking: Literal[True] = True) -> int: ...
    @overload
    async def acquire(self, timeout: None = None, *, blocking: Literal[False]) -> bool: ...
    @overload
    async def acquire(self, timeout: float | None = None, *, blocking: bool) -> int: ...
    async def acquire(self, timeout: float | None = None, *, blocking: bool = True) -> int:
        """Wait for the lock and return its fencing revision.

        Raise LockTimeout after `timeout` seconds, which default to those of the lock. An outage is waited out
        for as long, and then raises Unavailable. So does a cluster that this client has never reached.
        Raise Cancelled after a call of `cancel`. With `blocking=False`, this is `try_acquire()`.
        """
        if blocking:
            timeout = self._timeout if timeout is None else timeout
            return await self._take(self._new_contender(None), timeout, must_win=True)
        if timeout is not None:
            raise ValueError("acquire takes no timeout with blocking=False")
        return await type(self).try_acquire(self)  # a lookup on a semaphore would leave another mark

    async def try_acquire(self, timeout: float | None = 0) -> bool:
        """Like `acquire`, but return whether the lock was acquired. By default, do not wait for it."""
        return await self._take(self._new_contender(None), timeout, must_win=False) > 0

    def cancel(self) -> bool:
        """Make the calls that are waiting to acquire this object raise Cancelled. Return whether any was.

        A holder keeps the lock. This never waits, and any thread or signal handler may call it.
        """
        cause = f"the wait for {self._title} was cancelled"
        # The last goes first, so that none gets its turn meanwhile.
        ended = [waiter.cancel(errors.Cancelled(cause, CANCELED_CODE)) for waiter in self._contenders()[::-1]]
        return any(ended)

    async def release(self) -> None:
        """Release the lock. Raise LockLost if it was lost before. If etcd is unreachable, it expires."""
        holder = None
        try:
            while not await self._release(holder := self._releasable(), None):
                pass
        except BaseException as error:
            self._finish_release(holder, error)
            raise

    async def __aenter__(self) -> Self:
        block = entered_block(self)
        if type(self).acquire is not AsyncLock.acquire:  # a subclass relies on being called, so no guard fits
            await self.acquire()
            self._releasable().block = Block()
            return self
        contender = self._new_contender(block)
        try:
            block.exit = partial(self._leave_block, contender)
            block.guard(contender.drop)
            await self._take(contender, self._timeout, must_win=True)
            return self
        except BaseException:
            contender.drop()
            raise

    @guarded_exit
    async def __aexit__(self, kind: type[BaseException] | None, *exception: object) -> None:
        """End a block of an `ExitStack` or the like. A `with` statement calls `_leave_block` instead."""
        while not await self._release(self._stacked_holder() or self._releasable(), kind):
            pass

    def _queue(self) -> list[Turn]:
        return self._queues.setdefault(os.getpid(), [])

    def _contenders(self) -> list[_Contender]:
        return [turn for turn in self._queue().copy() if isinstance(turn, _Contender)]

    # Taking it

    async def _take(self, contender: _Contender, timeout: float | None, *, must_win: bool) -> int:
        """Return the revision at which `contender` holds the lock. After `timeout`, return 0 or raise."""
        try:
            if revision := await self._win_or_leave(contender, to_wait(timeout)):
                return revision
            if contender.error is not None:
                raise contender.error
            if must_win:
                raise await self._timeout_error(timeout)
            return 0
        except BaseException:
            contender.drop()
            raise

    async def _win_or_leave(self, contender: _Contender, seconds: float | None) -> int:
        """Return the revision, or else wait for the key's removal, since the program may end next."""
        revision = 0
        try:
            revision = await self._win(contender, CancellableDeadline(seconds, contender.is_cancelled))
        finally:
            if not revision:
                self._holders.pop(contender, None)
                if contender.claim is not None:
                    await contender.claim._discard()
                contender.drop()
        return revision

    async def _win(self, contender: _Contender, deadline: Deadline) -> int:
        forks.notice()
        contender.join()
        await self._clear_way(contender)
        self._client._connection.adopt(contender)
        if not await contender.wait(deadline) or contender.is_cancelled():
            return 0
        if (claim := await self._contend(contender, deadline)) is None:
            return 0
        for holder in self._holders.copy():
            if holder.is_deposed and (self._replaces(contender, holder) or holder.is_orphan()):
                self._holders.pop(holder, None)
        self._holders[contender] = claim
        if not contender.decide():
            return 0
        claim.hold(self._on_lost)
        return claim.revision

    def _replaces(self, winner: _Contender, deposed: _Contender) -> bool:
        """Return whether `deposed` needs no release any more."""
        return winner.owner is deposed.owner

    async def _clear_way(self, contender: _Contender) -> None:
        """End the turns of the holders that will not end them by themselves."""
        for holder, claim in self._holders.copy().items():
            if claim._inherited:
                holder.is_deposed = True
            elif claim.lost and holder.block is None:
                if contender.owner is claim.reporter:  # `on_lost` acts for the former holder
                    contender.owner = holder.owner
                if not holder.is_deposed:
                    with Finally(holder.step_aside):
                        holder.is_deposed = True
                        await claim._discard()
            elif holder.owner is contender.owner and not self._admits_owner_again:
                raise RuntimeError(f"{self._title} is not reentrant: release it first")

    async def _contend(self, contender: _Contender, deadline: Deadline) -> _Claim | None:
        """Return a claim that has won. A contender that loses its place joins the queue again."""
        has_warned = False
        while True:
            claim = contender.claim = contender.claim or self._new_claim(contender.is_cancelled)
            try:
                await claim._start()
                await self._revoke_leftover()
                if await claim.win(self._value, deadline):
                    return claim
                if deadline.passed():
                    return None
            except errors.Unavailable as error:
                if contender.is_cancelled():
                    return None
                if deadline.passed() or not self._client._connection.has_been_served:
                    raise
                if not has_warned:
                    has_warned = True
                    logger().warning("still waiting for %s: %s", self._title, error)
                await runtime.sleep(deadline.cap(PAUSE_SECONDS_MAX))
            if claim.lost:
                await claim._discard()
                self._remember_if_unrevoked(claim)
                contender.claim = None

    def _new_contender(self, block: Block | None) -> _Contender:
        return _Contender(self, block)

    def _new_claim(self, is_cancelled: Callable[[], bool]) -> _Claim:
        return runtime._unstarted(_Claim, self, is_cancelled)

    async def _timeout_error(self, timeout: float | None) -> errors.LockTimeout:
        """Return the error, with the names of the holders if the cluster tells them soon."""
        cause, connection = f"{self._title} was not acquired within {timeout} s", self._client._connection
        read = txn.get(self._prefix, prefix=True, limit=self._size, sort_by="create_revision")
        with suppress(errors.EtcdError):
            holders = read.decode(await connection.call(RANGE, read.request, connection.cleanup_deadline()))
            cause += _naming(holders.items)
        return errors.LockTimeout(cause, DEADLINE_EXCEEDED_CODE)

    def _remember_if_unrevoked(self, claim: _Claim) -> None:
        if claim.revision and claim._needs_revoking():
            self._unrevoked = claim

    async def _revoke_leftover(self) -> None:
        """Remove our key from before an outage. A new leader restarts its TTL, and we would wait for it."""
        if (claim := self._unrevoked) is not None:
            await claim._try_to_revoke(Deadline(REVOKE_SECONDS_MIN))
            if claim._is_revoked or claim._inherited:
                self._unrevoked = None

    async def _oldest(self) -> RangeResult:
        return await self._client.range(self._prefix, prefix=True, limit=1, sort_by="create_revision")

    # Giving it up

    async def _leave_block(self, holder: _Contender, kind: type[BaseException] | None, *_: object) -> None:
        await self._release(holder, kind)

    async def _release(self, holder: _Contender, kind: type[BaseException] | None) -> bool:
        """Release what `holder` has. Return False if another caller has been faster."""
        with Finally(holder.drop):
            if claim := self._holders.pop(holder, None):
                await claim._leave_block(has_raised=kind is not None)
            return claim is not None

    def _finish_release(self, holder: _Contender | None, error: BaseException) -> None:
        """Drop the holder of a release that has raised, perhaps before it had found that holder."""
        was_refused = type(error) is RuntimeError  # another thread may have acquired it since
        if holder is None and not was_refused:
            holder = self._blockless_holder()
        if holder is not None:
            holder.drop()

    # Finding the caller's claim

    def _reported_claim(self) -> _Claim | None:
        """Return the lost claim, if the caller is this object's `on_lost` or a task that it has started."""
        claim = _reported.get()
        return claim if claim is not None and claim.lock is self else None

    def _own_holders(self) -> dict[_Contender, _Claim]:
        """Return the holders that the caller refers to, and their claims."""
        forks.notice()
        holders = self._holders.copy()
        return {each: holders[each] for each in self._select(list(holders), to_release=False)}

    def _select(self, holders: list[_Contender], *, to_release: bool) -> list[_Contender]:
        """Return what the caller has acquired, or else what others hold.

        `on_lost` may run late, so it gets only the lost claim and what it has acquired itself.
        """
        caller, lost = runtime.current_task(), self._reported_claim()
        own = [each for each in holders if caller in (each.owner, each.asker)]
        if lost is not None and not own and (to_release or caller is lost.reporter):
            own = [each for each in holders if each.claim is lost or each.follows == lost.id]
            return _current(own) or own
        return _current(own) or self._select_without_turn(holders, own, to_release=to_release)

    def _select_without_turn(
        self, holders: list[_Contender], deposed: list[_Contender], *, to_release: bool
    ) -> list[_Contender]:
        """Select for a caller that has only `deposed`. With any, it gets no claim of a running thread."""
        if deposed:
            return [each for each in _current(holders) if each.is_orphan()] or deposed
        return _current(holders)

    def _blockless_holder(self) -> _Contender | None:
        """Return the holder that `release` ends."""
        forks.notice()
        selected = self._select(list(self._holders), to_release=True)
        return _first_to_release([each for each in selected if each.block is None])

    def _stacked_holder(self) -> _Contender | None:
        """Return the holder that an `ExitStack` ends, which is never that of a `with` statement."""
        forks.notice()
        stacked = [each for each in self._holders.copy() if each.block and each.block.manager is None]
        return _first_to_release(self._select(stacked, to_release=True))

    def _releasable(self) -> _Contender:
        if holder := self._blockless_holder():
            return holder
        if any(each.block for each in self._own_holders()):  # the block would go on without the lock
            raise RuntimeError(f"{self._title} is held by a `with` block: leave that to release it")
        raise RuntimeError(f"{self._title} is not acquired")

    def _acquired(self) -> _Claim:
        holders = self._own_holders()
        if not holders:
            raise RuntimeError(f"{self._title} is not acquired")
        if len({each.owner for each in holders}) > 1 and len({each.asker for each in holders}) > 1:
            raise RuntimeError(
                f"{self._title} has several holders: ask in the thread or task that acquired it"
            )
        return holders.popitem()[1]


class AsyncElection(AsyncLock):
    """A lock whose holder, the leader, publishes a value. A `with` block campaigns, and then resigns."""

    campaign = AsyncLock.acquire
    leader = AsyncLock.holder

    async def resign(self) -> None:
        """Give up the leadership as `release` does, or else end a waiting `campaign` as `cancel` does."""
        holder = None
        try:
            if not self._ends_campaign():
                await self._release(holder := self._releasable(), None)
        except BaseException as error:
            self._finish_release(holder, error)
            raise

    def _ends_campaign(self) -> bool:
        """Cancel the waiting campaigns unless the caller leads. Return whether there were any."""
        holders, caller = self._own_holders(), runtime.current_task()
        if _current(list(holders or self._holders)):
            return False
        # A deposed leader must not end the campaign of another thread.
        return (not holders or any(each.owner is caller for each in self._contenders())) and self.cancel()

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
        return AsyncObserver(self._client._connection, self._prefix)
