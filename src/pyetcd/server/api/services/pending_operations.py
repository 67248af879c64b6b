"""Makes writing transactions wait before they are proposed, while too many operations are unanswered.

An applied transaction cannot wait, and each of its reads takes about `OPERATION_BYTES` until the answer is
built. That is a hundred times its size in the request, by which the wire has admitted it.

A connection with few operations under way never waits. One transaction at a time may exceed the limit, so
each gets its turn, however large it is.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from pyetcd._native import FAILURES
from pyetcd.server.port.dispatch import Outbox
from pyetcd.store.mvcc.ranges import OPERATION_BYTES

FREE_OPERATIONS: Final = 4  # of a transaction; they are part of the fixed cost of its call
LIGHT_OPERATIONS: Final = 256  # of a connection


@dataclass(slots=True)
class _Transaction:
    """While it waits, it is a stream to the outbox, so that it learns when its client has gone."""

    owner: PendingOperations
    call: int
    connection: int
    operations: int
    propose: Callable[[], None]

    def on_cancel(self) -> None:
        self.owner.drop(self)

    def on_writable(self) -> None:
        raise AssertionError("nothing has been sent")

    def on_message(self, payload: bytes) -> None:
        raise AssertionError("a unary call has one request")

    def on_half_close(self) -> None:
        raise AssertionError("a unary call has ended its request")


class PendingOperations:
    """The transactions of all connections. Their operations may take `limit_bytes`.

    `flush_soon` sends the proposals that are queued outside a turn of the loop.
    """

    def __init__(self, outbox: Outbox, limit_bytes: int, flush_soon: Callable[[], None]) -> None:
        self._outbox = outbox
        self._flush_soon = flush_soon
        self._free = limit_bytes // OPERATION_BYTES
        self._by_connection: dict[int, int] = {}  # operations under way
        self._under_way: dict[int, _Transaction] = {}  # by call
        self._beyond: _Transaction | None = None  # it does not count against the limit
        self._lines: dict[int, OrderedDict[int, _Transaction]] = {}  # by connection, in rotation
        self._is_due = False  # a look at the lines is scheduled

    def enter(self, call: int, connection: int, operations: int, propose: Callable[[], None]) -> bool:
        """Call `propose` now or in the call's turn, and return whether it waits.

        `leave` must follow its answer. If `propose` raises, the call fails.
        """
        transaction = _Transaction(self, call, connection, operations, propose)
        if connection not in self._lines and self._begins(transaction):
            return False
        self._lines.setdefault(connection, OrderedDict())[call] = transaction
        self._outbox.streams[call] = transaction
        return True

    def leave(self, call: int) -> None:
        transaction = self._under_way.pop(call, None)
        if transaction is None:
            return
        left = self._by_connection.pop(transaction.connection) - transaction.operations
        if left:
            self._by_connection[transaction.connection] = left
        if transaction is self._beyond:
            self._beyond = None
        else:
            self._free += transaction.operations
        self._let_in_soon()

    def drop(self, transaction: _Transaction) -> None:
        """Forget a waiting transaction whose client has gone."""
        self._take(transaction)
        self._let_in_soon()

    def _let_in_soon(self) -> None:
        if self._lines and not self._is_due:
            self._is_due = True
            asyncio.get_running_loop().call_soon(self._let_in)

    def _take(self, transaction: _Transaction) -> None:
        line = self._lines[transaction.connection]
        del line[transaction.call]
        if not line:
            del self._lines[transaction.connection]

    def _let_in(self) -> None:
        self._is_due = False
        for connection in list(self._lines):
            while (line := self._lines.get(connection)) and self._begins(first := next(iter(line.values()))):
                self._lines[connection] = self._lines.pop(connection)
                self._take(first)
                self._flush_soon()

    def _begins(self, transaction: _Transaction) -> bool:
        """Propose a transaction if it may begin, and return whether it may."""
        call, operations = transaction.call, transaction.operations
        own = self._by_connection.get(transaction.connection, 0) + operations
        if own <= LIGHT_OPERATIONS or operations <= self._free:
            self._free -= operations
        elif self._beyond is None and not self._is_due:  # otherwise those that wait come first
            self._beyond = transaction
        else:
            return False
        self._by_connection[transaction.connection] = own
        self._under_way[call] = transaction
        self._outbox.streams.pop(call, None)
        try:
            transaction.propose()
        except FAILURES as error:
            self.leave(call)
            self._outbox.fail(call, error)
        return True
