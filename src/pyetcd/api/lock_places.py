"""Takes a place in a lock queue (`lock_queue`) for a caller, waits there, and releases it if the caller
leaves.

A place is a key named after its lease, so several calls may share one. After a timeout or a lost connection,
a client retries with the same lease, perhaps through another member, while the first member is still
releasing the place. These rules keep that release from costing the client its turn:

* A member releases a place when its last call there has left, and only if the key has not been written since
  this member wrote it.
* A call that finds a key unknown to this member rewrites it before reporting success. If that key is already
  first in the queue, it is never released, because a caller of another member may hold the lock.
* Once a call has reported success, only its client or the end of the lease releases the place.

When a caller leaves, the transaction that takes its place may already be in the log or with the leader. If it
is applied later, the place is released then. If a leader's snapshot covers its entry, the result comes from a
receipt (`member/receipts.py`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from functools import partial
from typing import Final, NamedTuple

from pyetcd.api import lock_queue
from pyetcd.api.local_client import LocalClient
from pyetcd.proto import errors
from pyetcd.proto.errors import RESOURCE_EXHAUSTED, UNAVAILABLE, EtcdError
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    ResponseOp,
    TxnRequest,
    TxnResponse,
)

TOLD_MAX: Final = 10_000
RETRY_SECONDS: Final = 0.5
JUDGED_MAX: Final = 20  # attempts at a release that fails with an outdated auth revision


class Turn(NamedTuple):
    """The result of waiting in the queue.

    `created` is the key's create revision, and `asked` the revision of the transaction that asked for the
    place. For a lock, `came` is the revision at which the key was seen to be first, or None if it had been
    deleted by then.
    """

    key: bytes
    created: int
    asked: int
    came: int | None


class Places:
    """The places that this member has taken for callers."""

    def __init__(self) -> None:
        self._waited_at: dict[bytes, _Place] = {}  # by key
        self._told: dict[bytes, int] = {}  # key -> create revision, for calls that reported success
        self._giving_back: set[asyncio.Task[None]] = set()

    async def turn(self, client: LocalClient, name: bytes, lease: int, value: bytes | None = None) -> Turn:
        """Queue up and wait for the caller's turn. `value` is stored in the key. With None, an existing key
        keeps its value and a new one is empty."""
        wish = _Wish(client, lock_queue.prefix_of(name), lease, value)
        asked, found = await self._take(wish)
        # As in etcd, a candidate checks for predecessors even if it is first.
        came = asked if found.is_first and value is None else await self._wait(wish, found)
        if came is not None:
            if len(self._told) >= TOLD_MAX:
                del self._told[next(iter(self._told))]
            self._told[wish.key] = found.created
        return Turn(wish.key, found.created, asked, came)

    async def _take(self, wish: _Wish) -> tuple[int, _Found]:
        """Create or find the key. Return the revision of the request, and the place."""
        while True:
            taken = await wish.client.txn(wish.take(), partial(self._taken_in_vain, wish))
            asked = taken.header.revision
            is_first = wish.is_first_in(taken)
            if taken.succeeded:
                return asked, _Found(asked, asked, is_first)
            present = _key_in(taken.responses[0])
            created = present.create_revision
            if self._knows(wish.key, created) and wish.value in (None, present.value):
                return asked, _Found(created, 0, is_first)
            in_vain = partial(self._written_in_vain, wish, created)
            written = await wish.client.txn(wish.write_again(created), in_vain)
            if written.succeeded:
                return asked, _Found(created, written.header.revision, wish.is_first_in(written))

    async def _wait(self, wish: _Wish, found: _Found) -> int | None:
        """Wait until the key is first. Return the revision at which it was, or None if it is gone."""
        key, created = wish.key, found.created
        place = self._waited_at.get(key)
        if place is None or place.created != created:
            place = self._waited_at[key] = _Place(created)
        place.written = max(place.written, found.written)
        place.calls += 1
        stays = False
        try:
            await lock_queue.until_first(wish.client, wish.prefix, created)
            came = await self._came(wish, created)
            stays = True
        finally:
            place.calls -= 1
            if not place.calls:
                if self._waited_at.get(key) is place:
                    del self._waited_at[key]
                if not stays and self._told.get(key) != created:
                    self._give_back(wish, place.written)
        return came

    async def _came(self, wish: _Wish, created: int) -> int | None:
        """Check that a lock's key has survived the wait. As in etcd, a candidate skips this."""
        if wish.value is not None:
            return created
        now = await wish.client.get(RangeRequest(key=wish.key))
        return now.header.revision if now.kvs and now.kvs[0].create_revision == created else None

    def _knows(self, key: bytes, created: int) -> bool:
        """Return whether a call of this member waits at this place, or has reported success for it."""
        place = self._waited_at.get(key)
        return self._told.get(key) == created or (place is not None and place.created == created)

    def _taken_in_vain(self, wish: _Wish, taken: TxnResponse) -> None:
        """Release a place that was created after its caller had left."""
        if taken.succeeded:
            self._give_back(wish, taken.header.revision)

    def _written_in_vain(self, wish: _Wish, created: int, written: TxnResponse) -> None:
        place = self._waited_at.get(wish.key)
        if not written.succeeded:
            return
        if place is not None and place.created == created:
            place.written = written.header.revision
        elif not written.responses:
            self._start(_delete_unless_first(wish, written.header.revision))
        elif not wish.is_first_in(written):
            self._give_back(wish, written.header.revision)

    def _give_back(self, wish: _Wish, written: int) -> None:
        self._start(_delete(wish.client, wish.key, written))

    def _start(self, release: Coroutine[None, None, None]) -> None:
        task = asyncio.get_running_loop().create_task(release)
        self._giving_back.add(task)
        task.add_done_callback(self._giving_back.discard)


class _Found(NamedTuple):
    """A place as a call found or created it. `created` is the key's create revision. `written` is the
    revision at which this call wrote the key, or 0. `is_first` means that it heads the queue."""

    created: int
    written: int
    is_first: bool


class _Place:
    """A place where calls of this member wait. `created` is the key's create revision, and `written` the
    revision at which this member last wrote it."""

    def __init__(self, created: int) -> None:
        self.created = created
        self.written = created
        self.calls = 0


class _Wish:
    """A caller's request for a place. Builds the transactions for it."""

    def __init__(self, client: LocalClient, prefix: bytes, lease: int, value: bytes | None) -> None:
        self.client = client
        self.prefix = prefix
        self.value = value
        self.key = key = lock_queue.key_of(prefix, lease)
        self._put = RequestOp(request_put=PutRequest(key=key, value=value or b"", lease=lease))
        self._put_again = self._put
        if value is None:
            self._put_again = RequestOp(request_put=PutRequest(key=key, lease=lease, ignore_value=True))
        self._first = RequestOp(request_range=lock_queue.first_in(prefix))

    def take(self) -> TxnRequest:
        own = RequestOp(request_range=RangeRequest(key=self.key))
        compare = [lock_queue.created_at(self.key, 0)]
        return TxnRequest(compare=compare, success=[self._put, self._first], failure=[own, self._first])

    def write_again(self, created: int) -> TxnRequest:
        compare = [lock_queue.created_at(self.key, created)]
        return TxnRequest(compare=compare, success=[self._put_again, self._first])

    def is_first_in(self, response: TxnResponse) -> bool:
        return _key_in(response.responses[1]).key == self.key


def _key_in(response: ResponseOp) -> KeyValue:
    return response.response_range.kvs[0]


async def _delete_unless_first(wish: _Wish, written: int) -> None:
    """`_delete` a key, unless it headed the queue at that revision."""
    first = lock_queue.first_in(wish.prefix)
    first.revision = written
    found = await _insist(wish.client, TxnRequest(success=[RequestOp(request_range=first)]))
    if found is not None and _key_in(found.responses[0]).key != wish.key:
        await _delete(wish.client, wish.key, written)


async def _delete(client: LocalClient, key: bytes, written: int) -> None:
    """Delete a key, unless it has been written since that revision."""
    unchanged = Compare(key=key, target=Compare.MOD, result=Compare.EQUAL, mod_revision=written)
    delete = RequestOp(request_delete_range=DeleteRangeRequest(key=key))
    await _insist(client, lock_queue.only_if(unchanged, delete))


async def _insist(client: LocalClient, request: TxnRequest) -> TxnResponse | None:
    """Repeat a step of a release until it is answered. Return None if it is refused for good; the key then
    goes when its lease ends."""
    judged = 0
    while judged < JUDGED_MAX:
        try:
            return await client.txn(request)
        except errors.AUTH_OLD_REVISION:
            judged += 1  # bounded, because a JWT keeps its revision and never becomes valid again
        except EtcdError as error:
            if error.code not in (UNAVAILABLE, RESOURCE_EXHAUSTED) or isinstance(error, errors.STOPPED):
                break
        await asyncio.sleep(RETRY_SECONDS)
    return None
