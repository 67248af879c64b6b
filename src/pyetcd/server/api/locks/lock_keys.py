"""Puts a caller's key into a lock queue (`lock_queue`), waits there, and releases it if the caller leaves.

A lock key is named after its lease, so several calls may share one. After a timeout or a lost connection,
a client retries with the same lease: here, through another member, or with its own recipe. A retry that finds
the key need not write anything, and may win before this member has noticed that the first call is over. To
delete the key then would make two holders, whereas a key that stays only blocks others until its lease
ends. So these rules hold:

* A key that is first in its queue is never released. The releasing transaction checks that itself, because
  it may be applied long after it was proposed. A key that is not first has never been.
* A member releases a key that it has created when its last call there has left, unless the key has been
  written since this member wrote it, or the log shows that somebody else has asked for it. etcd's Campaign,
  and the Mutex of older clients, do not look at their key again after waiting. The member's `inquiries`
  cover the applied entries, and its `abandoned_lock_keys` the rest.
* A call that must wait at a key that another may release rewrites it, which voids that release.
* A call succeeds only if its key has survived the wait.
"""

from __future__ import annotations

import asyncio
from typing import Final, NamedTuple

from pyetcd.proto import errors
from pyetcd.proto.errors import RESOURCE_EXHAUSTED, UNAVAILABLE, EtcdError
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.rpc_pb2 import (
    PutRequest,
    RangeRequest,
    RequestOp,
    ResponseOp,
    TxnRequest,
    TxnResponse,
)
from pyetcd.server.api.local_client import LocalClient
from pyetcd.server.api.locks import lock_queue

RETRY_SECONDS: Final = 0.5
JUDGED_MAX: Final = 20  # attempts at a release that fails with an outdated auth revision


class WaitResult(NamedTuple):
    """The result of waiting in the queue.

    `created` is the key's create revision, and `asked` the revision of the transaction that asked for the
    key. `came` is the revision at which the key was seen to be first, or None if it had been deleted by
    then.
    """

    key: bytes
    created: int
    asked: int
    came: int | None


class LockKeys:
    """The keys at which this member has calls, or which it is releasing."""

    def __init__(self) -> None:
        self._lock_keys: dict[bytes, _LockKey] = {}  # by key
        self._callers: set[_Wish] = set()

    def connections(self) -> set[int]:
        """Return the connections that have a call here."""
        return {meta.connection for wish in self._callers if (meta := wish.client.meta) is not None}

    async def turn(
        self, client: LocalClient, name: bytes, lease: int, value: bytes | None = None
    ) -> WaitResult:
        """Queue up and wait for the caller's turn. `value` is stored in the key. With None, an existing key
        keeps its value and a new one is empty."""
        wish = _Wish(client, lock_queue.prefix_of(name), lease, value)
        lock_key = self._enter(wish)
        try:
            asked, created, is_first = await _take(wish, lock_key)
            client.require_write(wish.key)
            if is_first and value is not None:  # as in etcd, a candidate still looks for predecessors
                await lock_queue.until_first(client, wish.prefix, created)
            came = asked if is_first else await _wait(wish, created)
            if lock_key.created == created:
                lock_key.written = 0  # it is first or gone, so there is nothing to release
            return WaitResult(wish.key, created, asked, came)
        finally:
            self._leave(wish, lock_key)

    def _enter(self, wish: _Wish) -> _LockKey:
        lock_key = self._lock_keys.get(wish.key)
        if lock_key is None:
            lock_key = self._lock_keys[wish.key] = _LockKey()
            wish.client.inquiries[wish.key] = 0
        elif lock_key.release is not None:
            lock_key.release.cancel()
            lock_key.release = None
        lock_key.calls += 1
        self._callers.add(wish)
        return lock_key

    def _leave(self, wish: _Wish, lock_key: _LockKey) -> None:
        self._callers.remove(wish)
        lock_key.calls -= 1
        if lock_key.calls:
            return
        if lock_key.written and lock_key.is_own:
            lock_key.release = asyncio.get_running_loop().create_task(self._release(wish, lock_key))
        else:
            self._forget(wish)

    async def _release(self, wish: _Wish, lock_key: _LockKey) -> None:
        """Try until the release is answered, or refused for good. The next call at this key cancels it."""
        judged = 0
        while judged < JUDGED_MAX:
            try:
                await wish.client.get(RangeRequest(key=wish.key))  # to apply the retries that are in the log
                if wish.client.inquiries[wish.key] == lock_key.inquiries:
                    lock_key.is_doomed = True
                    await wish.client.release(wish.key, lock_key.created, lock_key.written)
                break
            except errors.AUTH_OLD_REVISION:
                judged += 1  # bounded, because a JWT keeps its revision and never becomes valid again
            except EtcdError as error:
                if error.code not in (UNAVAILABLE, RESOURCE_EXHAUSTED) or isinstance(error, errors.STOPPED):
                    break
            await asyncio.sleep(RETRY_SECONDS)
        self._forget(wish)

    def _forget(self, wish: _Wish) -> None:
        del self._lock_keys[wish.key]
        del wish.client.inquiries[wish.key]


class _LockKey:
    """What this member knows of a lock key."""

    def __init__(self) -> None:
        self.calls = 0
        self.inquiries = 0  # how many of the applied ones are known to come from these calls
        self.created = 0  # the key's create revision
        self.written = 0  # the revision at which this member last wrote the key; 0 if it must not release it
        self.is_own = False  # this member has created the key
        self.is_doomed = False  # a release of what was written has been proposed
        self.release: asyncio.Task[None] | None = None

    def wrote(self, created: int, written: int) -> None:
        if created != self.created:
            self.is_own = created == written
        self.created, self.written, self.is_doomed = created, written, False


class _Wish:
    """A caller's request for a key. Builds the transactions for it."""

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


async def _take(wish: _Wish, lock_key: _LockKey) -> tuple[int, int, bool]:
    """Create or find the key. Return the request's revision, the key's create revision, and whether the key
    is first."""
    while True:
        taken = await wish.client.txn(wish.take())
        lock_key.inquiries += 1
        asked, is_first = taken.header.revision, wish.is_first_in(taken)
        if taken.succeeded:
            lock_key.wrote(asked, asked)
            return asked, asked, is_first
        present = _key_in(taken.responses[0])
        created = present.create_revision
        is_safe = is_first or (present.mod_revision == lock_key.written and not lock_key.is_doomed)
        if is_safe and wish.value in (None, present.value):
            return asked, created, is_first
        written = await wish.client.txn(wish.write_again(created))
        if written.succeeded:
            lock_key.wrote(created, written.header.revision)
            return asked, created, wish.is_first_in(written)


async def _wait(wish: _Wish, created: int) -> int | None:
    """Wait until the key is first. Return a revision at which it was, or None if it is gone."""
    await lock_queue.until_first(wish.client, wish.prefix, created)
    now = await wish.client.get(RangeRequest(key=wish.key))
    return now.header.revision if now.kvs and now.kvs[0].create_revision == created else None
