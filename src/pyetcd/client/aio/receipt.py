"""Finds out whether a commit without an answer was applied, and keeps it from being applied later.

The commit also creates a key, its receipt, and depends on that key's absence. Without an answer, the client
tries to create the receipt itself, as void. Only one of the two can succeed, and the value tells which. The
receipt has a lease. Revoking that removes it, and makes the server refuse a commit that arrives even later.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from pyetcd.client import errors, txn
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.leases import AsyncLeases
from pyetcd.client.aio.persisting import confirm
from pyetcd.net.dialing import Deadline

RECEIPT_SECONDS = 86_400  # for which a client may be away and still learn the outcome
_APPLIED, _VOID = b"applied", b"void"


class Receipt:
    """The receipt of one call of `transact`, with a key under `prefix`."""

    def __init__(self, connection: Connection, prefix: bytes, timeout: float | None) -> None:
        self._connection, self._prefix, self._timeout = connection, prefix, timeout
        self._leases = AsyncLeases(connection)
        self._lease = 0
        self.is_void = False

    @property
    def is_unused(self) -> txn.Condition:
        return txn.missing(self._key)

    @property
    def use(self) -> txn.AnyOperation:
        return txn.put(self._key, _APPLIED, lease=self._lease)

    @property
    def _key(self) -> bytes:
        return b"%s%x" % (self._prefix, self._lease)

    async def prepare(self) -> None:
        """Make it ready for a commit."""
        if self.is_void:
            await self.discard()
        if not self._lease:
            self._lease = await self._leases.grant(RECEIPT_SECONDS, timeout=self._timeout)

    async def discard(self) -> None:
        lease, self._lease, self.is_void = self._lease, 0, False
        if lease:
            await self._leases._discard(lease)

    async def settle(self, commit: Callable[[], Awaitable[bool]]) -> bool:
        """Call `commit`, and return whether it was applied. If not, it never will be."""
        try:
            return await commit()
        except (errors.OutcomeUnknown, errors.NoSpace) as error:  # Go etcd may apply what it refuses
            failure = error
        read, deadline, subject = txn.get(self._key), Deadline(self._timeout), "an unconfirmed transaction"
        try:
            # A read comes first, because it also works while the quota refuses all puts.
            item = (await confirm(self._connection, txn.when().then(read), deadline, subject))[read].first
            if item is None and isinstance(failure, errors.OutcomeUnknown):
                void = txn.when(self.is_unused).then(txn.put(self._key, _VOID, lease=self._lease), read)
                item = (await confirm(self._connection, void.otherwise(read), deadline, subject))[read].first
        except errors.EtcdError as error:
            cause = (
                f"outcome unknown: the transaction was not confirmed, and its receipt does not tell: {error}"
            )
            raise errors.OutcomeUnknown(cause, failure.code) from error
        if item is None:
            raise failure
        self.is_void = item.value == _VOID
        return not self.is_void
