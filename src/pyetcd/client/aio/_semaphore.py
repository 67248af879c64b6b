"""A lock with several holders.

Each contender puts the key `<name>/semaphore-<size>/<lease ID>`, and the oldest `size` keys win. No older key
can appear later, so a winner stays one. The put depends on there being no other keys under `<name>/`. So all
contenders agree about the size, and it is forgotten with the last of them.

Any holder may leave first, so a waiter has to watch the whole queue. But none can win before an older one. So
only the oldest waiter of each client watches, and the others wait in the process until they are the oldest.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from pyetcd.client import errors, txn
from pyetcd.client._blocks import Block, Finally
from pyetcd.client._lineage import leave_mark, marks
from pyetcd.client._semaphores import name_and_size, queue_of
from pyetcd.client.aio import runtime
from pyetcd.client.aio._turns import Turn
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.aio.leases import OnLost
from pyetcd.client.aio.locks import ENQUEUE, AsyncLock, _Claim, _Contender, _current, _title
from pyetcd.client.arguments import Data, to_integer, to_span
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.results import KeyValue, RangeResult
from pyetcd.net.dialing import Deadline
from pyetcd.proto.errors import ABORTED


class _Line(list[Turn]):
    """The waiters of one client for one semaphore. A plain list cannot be referred to weakly."""


_lines: WeakValueDictionary[object, _Line] = WeakValueDictionary()


class _SemaphoreClaim(_Claim):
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
            cause = f"needs its prefix for itself, but a lock or other data has {_title('the key', key)}"
        return errors.Conflict(f"{self._title} {cause}", ABORTED)


def _is_lost_here(claim: _Claim | None) -> bool:
    """Return whether a claim is lost, other than by a fork, after which its work goes on in the parent."""
    return claim is not None and claim.lost and not claim._inherited


def _place_of_parent(holders: list[_Contender]) -> list[_Contender]:
    """Return the last place, if any, that an ancestor had asked for when it started the calling task."""
    for mark in marks():
        for each in reversed(holders):
            if each.asker is mark.task() and each.mark_number <= mark.number:
                return [each]
    return []


class AsyncSemaphore(AsyncLock):
    """A fair, distributed lock that has up to `size` holders. Acquiring raises Conflict for another size.

    Threads or tasks may share this object, and each acquisition takes one place. `revision` gives the order
    of arrival, and is no fencing token: an earlier holder may still hold.
    """

    _admits_owner_again = True

    def __init__(
        self,
        client: AsyncKeySpace,
        name: Data,
        size: int,
        holder: Data,
        ttl: int,
        timeout: float | None,
        on_lost: OnLost | None,
    ) -> None:
        super().__init__(client, name, holder, ttl, timeout, on_lost)
        name, self._size = self._prefix[:-1], to_integer(size, "size", 1)
        self._prefix, self._title = queue_of(name, self._size) + b"/", _title("semaphore", name)

    async def holders(self) -> list[KeyValue]:
        """Return the keys of all who hold it now, oldest first. Their values are the names that they gave."""
        oldest = await self._client.range(
            self._prefix, prefix=True, limit=self._size, sort_by="create_revision"
        )
        return oldest.items

    if not TYPE_CHECKING:  # or a type checker would accept any attribute

        def __getattribute__(self, name: str) -> object:
            """Mark who asks for a place. Of `wait_for(self.acquire())`, it may run only this lookup."""
            if name in ("acquire", "try_acquire"):
                leave_mark(runtime.current_task())
            return super().__getattribute__(name)

    def _new_contender(self, block: Block | None) -> _Contender:
        contender = super()._new_contender(block)
        if block is not None:
            leave_mark(contender.owner)
        if lineage := marks():
            contender.asker, contender.mark_number = lineage[0].task() or contender.owner, lineage[0].number
        return contender

    def _replaces(self, winner: _Contender, deposed: _Contender) -> bool:
        """Return True only for a call of `on_lost`. Any other may be nested, and have its own release."""
        return deposed.claim is not None and winner.follows == deposed.claim.id

    def _select_without_turn(
        self, holders: list[_Contender], deposed: list[_Contender], *, to_release: bool
    ) -> list[_Contender]:
        """Select the caller's lost places, or that of its parent task, or else those of others.

        A release takes a lost one of those first, since the work of each live one may still be running.
        """
        if own := deposed or _place_of_parent(holders):
            return own
        lost = [each for each in holders if each.block is None and _is_lost_here(each.claim)]
        return lost if to_release and lost else _current(holders)

    def _new_claim(self, is_cancelled: Callable[[], bool]) -> _Claim:
        return runtime._unstarted(_SemaphoreClaim, self, is_cancelled)
