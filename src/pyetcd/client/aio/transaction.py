"""Optimistic read-modify-write over several keys."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from pyetcd.client import errors, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.arguments import Data, HasLeaseId, Ttl, to_bytes, to_key, to_lease_id, to_ttl
from pyetcd.client.policy import backoff
from pyetcd.client.results import KeyValue
from pyetcd.proto.errors import ABORTED, FAILED_PRECONDITION

if TYPE_CHECKING:
    from pyetcd.client.aio.receipt import Receipt

CONFLICT_PAUSE_SHARE = 0.1  # of the usual back-off, because a conflict is over within a commit


class SnapshotCompacted(errors.Compacted):
    """The revision of an attempt has been compacted, so it must start again."""


class AsyncTransaction:
    """One attempt of `client.transact`.

    All reads see one revision, plus this attempt's own writes. The writes are buffered, and are committed
    only if no key that was read has changed since.
    """

    def __init__(self, client: AsyncKeySpace, timeout: float | None) -> None:
        self._client = client
        self._timeout = timeout
        self._revision = 0
        self._reads: dict[bytes, KeyValue | None] = {}
        self._writes: dict[bytes, KeyValue | None] = {}
        self._ttls: dict[bytes, int] = {}

    async def get(self, key: Data) -> KeyValue | None:
        """Read a key. If this attempt has put it, its revisions and version are 0."""
        key = to_key(key)
        if key in self._writes:
            return self._writes[key]
        while key not in self._reads:
            revision = self._revision
            try:
                result = await self._client.range(key, revision=revision, timeout=self._timeout)
            except errors.Compacted as error:
                raise SnapshotCompacted(error.message) from None
            self._revision = self._revision or result.revision
            if self._revision == (revision or result.revision):  # a concurrent read may have chosen another
                self._reads[key] = result.first
        return self._reads[key]

    def put(
        self, key: Data, value: Data, *, lease: HasLeaseId | int | None = None, ttl: Ttl | None = None
    ) -> None:
        """Set a key at the commit. Without `lease` or `ttl`, that detaches it from its former lease."""
        key = to_key(key)
        if lease and ttl is not None:
            raise ValueError("pass only one of lease and ttl")
        item = KeyValue(key, to_bytes(value, "value"), 0, 0, 0, to_lease_id(lease))
        self._ttls[key] = 0 if ttl is None else to_ttl(ttl)
        self._writes[key] = item

    def delete(self, key: Data) -> None:
        """Delete a key at the commit."""
        key = to_key(key)
        self._writes[key], self._ttls[key] = None, 0

    async def _commit(self, required: txn.Txn | None, receipt: Receipt | None) -> bool:
        """Return False if the attempt must be repeated. Raise if a condition of `required` fails."""
        send = partial(self._send, required, receipt)
        if ttls := set(self._ttls.values()) - {0}:
            from pyetcd.client.aio.leases import AsyncLeases

            return await AsyncLeases(self._client._connection)._write_with(ttls, send, self._timeout)
        return await send({})

    async def _send(self, required: txn.Txn | None, receipt: Receipt | None, leases: dict[int, int]) -> bool:
        unchanged = [
            txn.mod_revision(key) == (item.mod_revision if item else 0) for key, item in self._reads.items()
        ]
        writes: list[txn.AnyOperation] = [
            txn.put(key, item.value, lease=leases.get(self._ttls[key], item.lease))
            if item
            else txn.delete(key)
            for key, item in self._writes.items()
        ]
        if receipt is None or not writes:
            return await self._send_if(required, txn.when(*unchanged).then(*writes))
        commit = txn.when(*unchanged, receipt.is_unused).then(*writes, receipt.use)
        return await receipt.settle(partial(self._send_if, required, commit))

    async def _send_if(self, required: txn.Txn | None, commit: txn.Txn) -> bool:
        if required is None:
            return not commit.writes or bool(await self._client.txn(commit, timeout=self._timeout))
        # Nesting also keeps a member from judging the conditions by its own, possibly stale, data.
        result = await self._client.txn(required.then(commit), timeout=self._timeout)
        if not result:
            raise errors.ConditionFailed(
                "a condition does not hold, so nothing was written", FAILED_PRECONDITION
            )
        return not commit.writes or bool(result[commit])


async def transact[T](
    client: AsyncKeySpace,
    function: Callable[[AsyncTransaction], Awaitable[T]],
    required: txn.Txn | None,
    receipt: Receipt | None,
    timeout: float | None,
) -> T:
    """Run `function` until its writes are committed, and return its result."""
    deadline, conflicts = client._connection.deadline(timeout), 0
    try:
        while True:
            if receipt is not None:
                await receipt.prepare()  # before the reads, which others could outdate meanwhile
            transaction = AsyncTransaction(client, timeout)
            with suppress(SnapshotCompacted):
                result = await function(transaction)
                if await transaction._commit(required, receipt):
                    return result
            if receipt is not None and receipt.is_void:  # the time went into an outage
                deadline = client._connection.deadline(timeout)
            conflicts += 1
            await runtime.sleep(deadline.cap(backoff(conflicts) * CONFLICT_PAUSE_SHARE))
            if deadline.passed():
                error = errors.Conflict(
                    f"other writers changed the keys in all {conflicts} attempts", ABORTED
                )
                error.retryable = True
                raise error
    finally:
        if receipt is not None:
            await receipt.discard()
