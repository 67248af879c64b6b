"""Optimistic read-modify-write over several keys."""

from __future__ import annotations

from pyetcd.client import errors, txn
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.arguments import Data, HasLeaseId, to_bytes, to_key, to_lease_id
from pyetcd.client.results import KeyValue
from pyetcd.proto.errors import FAILED_PRECONDITION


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

    def put(self, key: Data, value: Data, *, lease: HasLeaseId | int | None = None) -> None:
        """Set a key at the commit. Without `lease`, that detaches it from its former one."""
        key = to_key(key)
        self._writes[key] = KeyValue(key, to_bytes(value, "value"), 0, 0, 0, to_lease_id(lease))

    def delete(self, key: Data) -> None:
        """Delete a key at the commit."""
        self._writes[to_key(key)] = None

    async def _commit(self, required: txn.Txn | None) -> bool:
        """Return False if a key that was read has changed. Raise if a condition of `required` fails."""
        unchanged = [
            txn.mod_revision(key) == (item.mod_revision if item else 0) for key, item in self._reads.items()
        ]
        writes: list[txn.AnyOperation] = [
            txn.put(key, item.value, lease=item.lease) if item else txn.delete(key)
            for key, item in self._writes.items()
        ]
        commit = txn.when(*unchanged).then(*writes)
        if required is None:
            return not writes or bool(await self._client.txn(commit, timeout=self._timeout))
        # Nesting also keeps a member from judging the conditions by its own, possibly stale, data.
        result = await self._client.txn(required.then(commit), timeout=self._timeout)
        if not result:
            raise errors.ConditionFailed(
                "a condition does not hold, so nothing was written", FAILED_PRECONDITION
            )
        return not writes or bool(result[commit])
