"""Locks and elections, with the same keys and protocol as etcdctl and Go's `concurrency` package.

Each contender puts the key `<name>/<lease ID>`, and the oldest key wins. The others each wait for the
deletion of the key just before their own. The winner watches its own key, to learn of its deletion at once.

Every attempt has its own lease, and ends by revoking it. That removes the key even if the outcome of the put
is unknown, and makes the server refuse a put that arrives late.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Self

from pyetcd.client import errors, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.aio.leases import AsyncLease, OnLost, to_callback
from pyetcd.client.aio.watch import AsyncWatch
from pyetcd.client.arguments import Data, to_bytes, to_integer, to_key, to_wait
from pyetcd.client.policy import PAUSE_SECONDS_MAX, Rpc
from pyetcd.client.results import KeyValue, RangeResult
from pyetcd.net.dialing import Deadline
from pyetcd.proto.errors import DEADLINE_EXCEEDED_CODE

ENQUEUE = Rpc("KV/Txn", repeatable=True)  # its put depends on the key's absence
POLL_SECONDS = 0.25  # how often a waiter checks its lease


class _Claim(AsyncLease):
    """One attempt to take a lock: a lease, and a key in the queue."""

    def __init__(self, client: AsyncKeySpace, prefix: bytes, ttl: int) -> None:
        self._client = client
        self._prefix = prefix
        self._watch: AsyncWatch | None = None
        self.revision = 0
        self.owner = runtime.current_task()
        self.in_block = False
        super().__init__(client._connection, ttl)

    @property
    def key(self) -> bytes:
        return b"%s%x" % (self._prefix, self.id)

    @property
    def guard(self) -> txn.Condition:
        return txn.create_revision(self.key) == self.revision

    async def win(self, value: bytes, deadline: Deadline, on_lost: OnLost | None) -> bool:
        """Join the queue and wait to be first. Return False if the deadline passes or the claim is lost."""
        try:
            if not self.lost:
                await self._enqueue(value)
        except errors.LeaseNotFound:
            self._lose("its lease has expired")
        while not self.lost:
            ahead = await self._predecessor()
            if self.lost:
                break
            if ahead.first is None:
                self._on_lost = on_lost
                runtime.spawn(self._monitor, "pyetcd-lock")
                return True
            if deadline.passed():
                break
            await self._wait_for_deletion(ahead.first.key, ahead.revision, deadline)
        return False

    async def _enqueue(self, value: bytes) -> None:
        read = txn.get(self.key)
        enqueue = txn.when(txn.missing(self.key)).then(txn.put(self.key, value, lease=self)).otherwise(read)
        response = await self._connection.call(ENQUEUE, enqueue.request, self._connection.deadline())
        result = enqueue.decode(response)
        self.revision = result.revision if result else result[read].items[0].create_revision

    async def _predecessor(self) -> RangeResult:
        """Read the key just before ours. If ours is gone, the claim is lost."""
        read = txn.get(
            self._prefix,
            prefix=True,
            limit=1,
            sort_by="create_revision",
            descending=True,
            max_create_revision=self.revision - 1,
        )
        result = await self._client.txn(txn.when(self.guard).then(read).otherwise(read))
        if not result:
            self._lose("its key was deleted")
        return result[read]._replace(revision=result.revision)

    async def _wait_for_deletion(self, key: bytes, after: int, deadline: Deadline) -> bool:
        """Return True if `key` is deleted after that revision, and False if the wait ends otherwise."""
        try:
            # Older servers drop a deletion at the compacted revision. Starting early makes that an error.
            async with self._client.watch(key, start_revision=after, only="delete") as watch:
                self._watch = watch
                while not (self._ended.is_set() or watch.closed or deadline.passed()):
                    if await watch.next(deadline.cap(POLL_SECONDS)):
                        return True
        except errors.Compacted:
            pass
        return False

    async def _monitor(self) -> None:
        """Report the deletion of our key. If the cluster is unreachable, the lease reports the loss."""
        present_at = self.revision
        while not self._ended.is_set():
            try:
                if await self._wait_for_deletion(self.key, present_at, Deadline()):
                    self._lose("its key was deleted")
                elif not self._ended.is_set():
                    present_at = (await self._predecessor()).revision
            except errors.ClientClosed:
                self._abandon()
            except errors.Unavailable:
                await self._ended.wait(PAUSE_SECONDS_MAX)
            except errors.EtcdError as error:
                self._lose(f"its key cannot be watched: {error}")

    async def _verify(self) -> None:
        if not await self._client.txn(txn.when(self.guard).then(txn.get(self.key))):
            self._lose("its key was deleted")

    async def revoke(self, *, timeout: float | None = None) -> None:
        try:
            await super().revoke(timeout=timeout)
        finally:
            if self._watch is not None:
                await self._watch.close()

    def _error(self) -> errors.LockLost:
        return errors.LockLost(f"{_shown(self._prefix)} is lost: {self._loss}")


def _shown(prefix: bytes) -> str:
    return f"lock {prefix[:-1].decode(errors='backslashreplace')!r}"


class AsyncLock:
    """A fair, distributed lock. A `with` block holds it or raises.

    A holder can lose the lock at any time, for example during a long pause. Protect writes to etcd with
    `guard`, and writes to other systems with `revision`. The lock is not reentrant. Threads or tasks that
    share this object take turns.
    """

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
        self._value = to_bytes(value, "value")
        self._ttl = to_integer(ttl, "ttl", 1)
        self._timeout = to_wait(timeout)
        self._on_lost = to_callback(on_lost)
        self._claim: _Claim | None = None
        self._turns: dict[int, runtime.Mutex] = {}  # by process, because a fork may copy a locked mutex

    @property
    def held(self) -> bool:
        """Whether the lock was acquired, and is neither released nor known to be lost. This makes no call."""
        claim = self._claim
        return claim is not None and not claim.lost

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
        """Return the key and value of whoever holds the lock now."""
        return (await self._oldest()).first

    async def acquire(self, timeout: float | None = None) -> int:
        """Wait for the lock and return its fencing revision.

        Raise LockTimeout after `timeout` seconds, which default to those of the lock. They limit the wait for
        other holders. If the cluster is down for the client's timeout, raise Unavailable.
        """
        timeout = self._timeout if timeout is None else timeout
        if not await self.try_acquire(timeout):
            cause = f"{_shown(self._prefix)} was not acquired within {timeout} s"
            raise errors.LockTimeout(cause, DEADLINE_EXCEEDED_CODE)
        return self.revision

    async def try_acquire(self, timeout: float | None = 0) -> bool:
        """Like `acquire`, but return whether the lock was acquired. By default, do not wait for it."""
        deadline, claim = Deadline(to_wait(timeout)), self._claim
        if claim is not None and claim.owner is runtime.current_task() and not claim._inherited:
            if claim.in_block or not claim.lost:
                raise RuntimeError(f"{_shown(self._prefix)} is not reentrant: release it first")
            await self.__aexit__(errors.LockLost)
        turn = self._turns.setdefault(os.getpid(), runtime.Mutex())
        if not await turn.acquire(deadline.left()):
            return False
        claim = None
        try:
            claim = await self._contend(deadline)
        finally:
            if claim is None:
                turn.release()
            else:
                self._claim = claim
        return claim is not None

    async def release(self) -> None:
        """Release the lock. Raise LockLost if it was lost before. If etcd is unreachable, it expires."""
        if self._acquired().in_block:  # it would go on without the lock, and then release the next holder's
            raise RuntimeError(f"{_shown(self._prefix)} is held by a `with` block: leave that to release it")
        await self.__aexit__(None)

    async def __aenter__(self) -> Self:
        await self.acquire()
        self._acquired().in_block = True
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *exception: object) -> None:
        claim, self._claim = self._acquired(), None
        if not claim._inherited:
            try:
                await claim.__aexit__(kind)
            finally:
                self._turns[os.getpid()].release()

    async def _contend(self, deadline: Deadline) -> _Claim | None:
        """Return a claim that has won. A waiter that loses its place joins the queue again."""
        while True:
            claim = await _Claim(self._client, self._prefix, self._ttl)
            won = False
            try:
                won = await claim.win(self._value, deadline, self._on_lost)
            finally:
                if not won:
                    await claim._discard()
            if won or deadline.passed():
                return claim if won else None

    async def _oldest(self) -> RangeResult:
        return await self._client.range(self._prefix, prefix=True, limit=1, sort_by="create_revision")

    def _acquired(self) -> _Claim:
        if (claim := self._claim) is None:
            raise RuntimeError(f"{_shown(self._prefix)} is not acquired")
        return claim


class AsyncElection(AsyncLock):
    """A lock whose holder, the leader, publishes a value. A `with` block campaigns, and then resigns."""

    campaign = AsyncLock.acquire
    resign = AsyncLock.release
    leader = AsyncLock.holder

    async def proclaim(self, value: Data) -> None:
        """Change the published value without a new election. Raise LockLost if we no longer lead."""
        claim = self._acquired()
        claim.check()
        if not await self._client.txn(txn.when(claim.guard).then(txn.put(claim.key, value, lease=claim))):
            claim._lose("its key was deleted")
            claim.check()

    async def observe(self) -> AsyncIterator[KeyValue | None]:
        """Yield the current leader and then each change. None means that nobody leads.

        Changes in quick succession may be merged into the last one.
        """
        leader = await self.leader()
        yield leader
        while True:
            with suppress(errors.Compacted):
                async for current in self._leaders():
                    if current != leader:
                        leader = current
                        yield leader
                return

    async def _leaders(self) -> AsyncIterator[KeyValue | None]:
        """Yield the leader now and after each batch of changes, until the client is closed."""
        items, watch = await self._client.list_and_watch(self._prefix)
        candidates = {item.key: item for item in items}
        async with watch:
            while not watch.closed:
                yield min(candidates.values(), key=lambda item: item.create_revision, default=None)
                for event in await watch.batch():
                    if event.type == "put":
                        candidates[event.key] = event.kv
                    else:
                        del candidates[event.key]
