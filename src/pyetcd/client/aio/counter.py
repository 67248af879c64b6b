"""A counter that counts exactly, even if answers are lost."""

from __future__ import annotations

from pyetcd.client import errors
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.aio.receipt import Receipt
from pyetcd.client.aio.transaction import AsyncTransaction, transact
from pyetcd.client.arguments import INT64_END, Data, to_integer, to_key
from pyetcd.client.results import KeyValue
from pyetcd.client.txn import Condition, when
from pyetcd.proto.errors import ABORTED


class AsyncCounter:
    """An integer that starts at 0. The key `<name>/value` holds it as decimal text."""

    def __init__(self, client: AsyncKeySpace, name: Data) -> None:
        name = to_key(name, "name")
        self._client, self._key, self._receipts = client, name + b"/value", name + b"/receipts/"

    async def get(self, *, timeout: float | None = None) -> int:
        """Return the current number."""
        return _number((await self._client.range(self._key, timeout=timeout)).first)

    async def add(self, amount: int = 1, *conditions: Condition, timeout: float | None = None) -> int:
        """Add `amount` once, and return the new number. The rest is as in `transact` with `once`."""
        to_integer(amount, "amount", -INT64_END)

        async def attempt(transaction: AsyncTransaction) -> int:
            number = _number(await transaction.get(self._key)) + amount
            transaction.put(self._key, str(number))
            return number

        receipt = Receipt(self._client._connection, self._receipts, timeout)
        return await transact(
            self._client, attempt, when(*conditions) if conditions else None, receipt, timeout
        )


def _number(item: KeyValue | None) -> int:
    if item is None:
        return 0
    try:
        return int(item.value)
    except ValueError:
        raise errors.Conflict(f"the counter's key {item.key!r} holds no integer", ABORTED) from None
