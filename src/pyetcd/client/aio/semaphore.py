"""A lock with several holders.

Each contender puts the key `<name>/semaphore-<size>/<lease ID>`, and the oldest `size` keys win. No older key
can appear later, so a winner stays one. The put depends on there being no other keys under `<name>/`. So all
contenders agree about the size, and it is forgotten with the last of them.

Any holder may leave first, so a waiter has to watch the whole queue. But none can win before an older one. So
only the oldest waiter of each client watches, and the others wait in the process until they are the oldest.
"""

from __future__ import annotations

from collections.abc import Callable
from weakref import WeakValueDictionary

from pyetcd.client import errors, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.acquisition import AsyncAcquisition
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.aio.leases import OnLost
from pyetcd.client.aio.lock_protocol import ENQUEUE, Claim, Contender, title_of
from pyetcd.client.aio.locks import AsyncLock
from pyetcd.client.aio.owned import Finally
from pyetcd.client.aio.turns import Turn
from pyetcd.client.arguments import Data, Ttl, to_integer, to_key, to_span
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.results import KeyValue, RangeResult
from pyetcd.client.semaphores import name_and_size, queue_of
from pyetcd.net.dialing import Deadline
from pyetcd.proto.errors import ABORTED


class _Line(list[Turn]):
    """The waiters of one client for one semaphore. A plain list cannot be referred to weakly."""


_lines: WeakValueDictionary[object, _Line] = WeakValueDictionary()


class _SemaphoreClaim(Claim):
    _turn: Turn | None = None  # to watch the queue

    async def win(self, value: bytes, deadline: Deadline) -> bool:
        with Finally(self._leave_line):
            return await super().win(value, deadline)

    async def _wait_behind(self, ahead: RangeResult, deadline: Deadline) -> None:
        if self._turn is None:
            line = _lines.setdefault((self._connection, self._prefix, runtime.current_reactor()), _Line())
            self._turn = Turn(line, rank=self.revision)
            self._turn.join()
        if self._turn.has_come:
            await super()._wait_behind(ahead, deadline)
        else:
            await self._turn.wait(CancellableDeadline(deadline.left(), self._ended.is_set))

    def _leave_line(self) -> None:
        if self._turn is not None:
            self._turn.leave()
        self._turn = None

    def _wake(self) -> None:
        super()._wake()
        if turn := self._turn:
            turn.wake()

    async def _enqueue(self, value: bytes) -> None:
        name, _ = name_and_size(self._prefix[:-1])
        start, end = to_span(name + b"/", True, None)
        own_start, own_end = to_span(self._prefix, True, None)
        conditions = txn.missing(self.key), txn.missing(start, end=own_start), txn.missing(own_end, end=end)
        own = txn.get(self.key)
        others = txn.get(start, end=own_start, limit=1), txn.get(own_end, end=end, limit=1)
        enqueue = txn.when(*conditions).then(txn.put(self.key, value, lease=self)).otherwise(own, *others)
        result = enqueue.decode(await self._connection.call(ENQUEUE, enqueue.request, self._call_deadline()))
        if result:
            self.revision = result.revision
        elif item := result[own].first:  # an earlier attempt has put it
            self.revision = item.create_revision
        else:
            raise self._conflict(name, next(item.key for read in others for item in result[read].items))

    def _conflict(self, name: bytes, key: bytes) -> errors.Conflict:
        other_name, other_size = name_and_size(key.rpartition(b"/")[0])
        if other_size and other_name == name:
            cause = f"is in use with size {other_size}, not {self._size}: all its users must agree"
        else:
            cause = f"needs its prefix for itself, but a lock or other data has {title_of('the key', key)}"
        return errors.Conflict(f"{self.title} {cause}", ABORTED)


class AsyncSlot(AsyncAcquisition):
    """One acquisition of a semaphore. Its `revision` fences nobody: an earlier holder may still hold."""

    async def holders(self) -> list[KeyValue]:
        """Return the keys of all who hold it now, oldest first. Their values are the names that they gave."""
        return (await self._contest.holders()).items


class AsyncSemaphore(AsyncLock[AsyncSlot]):
    """A fair, distributed lock that has up to `size` holders. Acquiring raises Conflict for another size.

    Threads or tasks may share this object, and each acquisition takes one slot. `revision` gives the order
    of arrival, and is no fencing token: an earlier holder may still hold.
    """

    _is_exclusive = False

    def __init__(
        self,
        client: AsyncKeySpace,
        name: Data,
        size: int,
        holder: Data,
        ttl: Ttl,
        timeout: float | None,
        on_lost: OnLost | None,
    ) -> None:
        super().__init__(client, name, holder, ttl, timeout, on_lost)
        contest, name = self._contest, to_key(name, "name")
        contest.size, contest.claim_type = to_integer(size, "size", 1), _SemaphoreClaim
        contest.prefix, contest.title = queue_of(name, size) + b"/", title_of("semaphore", name)

    async def holders(self) -> list[KeyValue]:
        """Return the keys of all who hold it now, oldest first. Their values are the names that they gave."""
        return (await self._contest.holders()).items

    def _new_acquisition(
        self, contender: Contender, claim: Claim, on_release: Callable[[], object]
    ) -> AsyncSlot:
        return AsyncSlot(contender, claim, on_release)
