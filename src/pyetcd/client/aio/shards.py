"""Shares numbered shards out among the live workers.

Each shard is the lock `<name>/shards/<number>`, which alone keeps two workers apart. Each worker registers
`<name>/workers/<random>`, and takes free shards or gives some up until it has its share. The oldest workers
get the remainder of the division. So no share grows when a worker comes, and none shrinks when one goes.
"""

from __future__ import annotations

import os
import random
from collections.abc import Callable
from functools import partial
from operator import attrgetter

from pyetcd.client import errors
from pyetcd.client.aio import runtime
from pyetcd.client.aio.acquisition import AsyncAcquisition
from pyetcd.client.aio.callbacks import checked
from pyetcd.client.aio.key_space import PagedKeySpace
from pyetcd.client.aio.lock_protocol import Claim, Contender, title_of
from pyetcd.client.aio.locks import AsyncLock
from pyetcd.client.aio.mirror import AsyncMirror
from pyetcd.client.aio.persisting import is_passing, keep_trying
from pyetcd.client.aio.registration import AsyncRegistration
from pyetcd.client.arguments import Data, Ttl, to_bytes, to_integer, to_key, to_ttl
from pyetcd.client.log import logger
from pyetcd.client.mirrored import MirrorSnapshot
from pyetcd.client.policy import PAUSE_SECONDS_MAX
from pyetcd.proto.errors import ABORTED

_PAGE_SIZE = 1000
_LOOK_SECONDS = 1.0  # a client that is closed tells nobody


class AsyncShard(AsyncAcquisition):
    """A shard that this worker has. It is no longer `held` once it is lost, or is to move elsewhere."""

    number: int
    """Which shard it is, from 0 to `count - 1`."""


class _ShardLock(AsyncLock[AsyncShard]):
    """One try for a shard, and the work on it."""

    def __init__(self, shards: AsyncShards, number: int) -> None:
        name = b"%s%d" % (shards._locks_prefix, number)
        super().__init__(shards._client, name, shards._holder, shards._ttl, 0, None)
        self.number = number
        self.has_begun = False
        self.has_ended = runtime.Flag()

    def _new_acquisition(
        self, contender: Contender, claim: Claim, on_release: Callable[[], object]
    ) -> AsyncShard:
        shard = AsyncShard(contender, claim, on_release)
        shard.number = self.number
        return shard


class AsyncShards:
    """One worker among all that share the shards of a name."""

    def __init__(self, client: PagedKeySpace, name: Data, count: int, holder: Data, ttl: Ttl) -> None:
        name = to_key(name, "name")
        self._client, self._count = client, to_integer(count, "count", 1)
        self._holder, self._ttl = to_bytes(holder, "holder"), to_ttl(ttl)
        self._prefix, self._title = name + b"/", title_of("the shards", name)
        self._locks_prefix, self._workers_prefix = name + b"/shards/", name + b"/workers/"
        self._locks: dict[int, _ShardLock] = {}
        self._failure: BaseException | None = None
        self._stopped, self._news = runtime.Flag(), runtime.Flag()
        self._unstarted = [True]

    async def run(self, work: Callable[[AsyncShard], object]) -> None:
        """Call `work` with each shard that this worker gets, in a thread or task of its own, until `stop`.

        If a shard is lost or is to move, it is no longer `held`, and a coroutine is cancelled. It is released
        when `work` has ended. An error of a passing outage ends only that call. Any other exception is raised
        here, after all shards have been given up.
        """
        checked(work, "work")
        try:
            self._unstarted.pop()
        except IndexError:
            raise RuntimeError(
                f"a worker runs only once: call client.shards again for {self._title}"
            ) from None
        await keep_trying(partial(self._take_part, work), self._stopped, f"a worker of {self._title}")
        if self._failure is not None:
            raise self._failure

    def stop(self) -> None:
        """Make `run` end the work on all shards, hand them over and return.

        This never waits, and any thread or signal handler may call it.
        """
        self._stopped.set()
        self._stop_locks()
        self._wake()

    def _wake(self, news: object = None) -> None:
        self._news.set()

    def _stop_locks(self) -> None:
        for lock in self._locks.copy().values():
            lock._stop()

    async def _take_part(self, work: Callable[[AsyncShard], object]) -> None:
        client, key = self._client, self._workers_prefix + os.urandom(8).hex().encode()
        try:
            async with (
                AsyncMirror(client, self._prefix, self._wake, _PAGE_SIZE, None, self._wake) as mirror,
                AsyncRegistration(client, key, b"%d" % self._count, self._ttl, None),
            ):
                try:
                    await self._follow(mirror, key, work)
                finally:
                    self._stop_locks()
        finally:
            for lock in self._locks.copy().values():
                if lock.has_begun:  # one that begins later finds itself stopped
                    await lock.has_ended.wait(None)

    async def _follow(self, mirror: AsyncMirror, key: bytes, work: Callable[[AsyncShard], object]) -> None:
        while True:
            self._news = runtime.Flag()  # first: it sees what the checks below miss
            if self._stopped.is_set():
                return
            self._client._connection.check_open()
            if mirror.connected and key in (keys := mirror.snapshot()) and keys[key].lease:
                self._balance(keys, self._share_of(keys, key), work)
            await self._news.wait(_LOOK_SECONDS)

    def _share_of(self, keys: MirrorSnapshot, key: bytes) -> int:
        """Return how many shards the worker `key` must have. A key without a lease is no live worker."""
        workers = [item for item in keys.values() if item.lease and item.key.startswith(self._workers_prefix)]
        workers.sort(key=attrgetter("create_revision"))
        if workers[0].value != b"%d" % self._count:
            count = workers[0].value.decode(errors="replace")
            cause = f"{self._title} are in use with count {count}, not {self._count}: all workers must agree"
            raise errors.Conflict(cause, ABORTED)
        share, remainder = divmod(self._count, len(workers))
        return share + (workers.index(keys[key]) < remainder)

    def _balance(self, keys: MirrorSnapshot, share: int, work: Callable[[AsyncShard], object]) -> None:
        locks = self._locks.copy()
        kept = [lock for lock in locks.values() if not lock._stopped.is_set()]
        for lock in kept[share:]:
            lock._stop()
        if len(kept) >= share:
            return
        # A key without a lease would never go. Trying its lock raises the error that names it.
        taken = {item.key.rpartition(b"/")[0] for item in keys.values() if item.lease}
        numbers = [number for number in range(self._count) if number not in locks]
        free = [number for number in numbers if b"%s%d" % (self._locks_prefix, number) not in taken]
        # Workers that choose at the same moment seldom collide, even if they were forked with one seed.
        for number in random.SystemRandom().sample(free, min(len(free), share - len(kept))):
            lock = self._locks[number] = _ShardLock(self, number)
            runtime.spawn(partial(self._serve, lock, work), "pyetcd-shard")

    async def _serve(self, lock: _ShardLock, work: Callable[[AsyncShard], object]) -> None:
        lock.has_begun = True
        try:
            if await self._hold(lock, work):
                await lock._stopped.wait(PAUSE_SECONDS_MAX)  # work that ends at once must not spin
        except BaseException as error:
            if runtime.is_cancellation(error):
                raise
            self._failure = self._failure or error
            self.stop()
        finally:
            del self._locks[lock.number]
            lock.has_ended.set()
            self._wake()

    async def _hold(self, lock: _ShardLock, work: Callable[[AsyncShard], object]) -> bool:
        """Work on a shard. Return False if another worker was faster."""
        try:
            await lock._hold_for(work)
        except errors.EtcdError as error:
            if isinstance(error, errors.LockTimeout | errors.Cancelled) and not any(lock._has_won.values()):
                return False
            if not is_passing(error):
                raise
            if not isinstance(error, errors.LeaseLost):  # a lease logs its own loss
                logger().warning(
                    "the work on shard %d of %s is interrupted: %s", lock.number, self._title, error
                )
        return True
