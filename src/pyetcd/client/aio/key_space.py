"""The part of the client on which locks, transactions, registrations and mirrors are built."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from typing import Literal, Protocol, Unpack

from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.watch import AsyncWatch
from pyetcd.client.arguments import Data, RangeOptions
from pyetcd.client.results import KeyValue, RangeResult
from pyetcd.client.txn import Txn, TxnResult


class AsyncKeySpace(Protocol):
    _connection: Connection

    async def range(
        self,
        key: Data,
        *,
        prefix: bool = False,
        timeout: float | None = None,
        **options: Unpack[RangeOptions],
    ) -> RangeResult: ...

    async def txn(self, transaction: Txn, *, timeout: float | None = None) -> TxnResult: ...

    def watch(
        self, key: Data, *, start_revision: int = 0, only: Literal["put", "delete"] | None = None
    ) -> AsyncWatch: ...

    async def list_and_watch(self, prefix: Data = "") -> tuple[list[KeyValue], AsyncWatch]: ...


class PagedKeySpace(AsyncKeySpace, Protocol):
    def pages(
        self, prefix: Data, *, page_size: int, revision: int, timeout: float | None
    ) -> AsyncGenerator[RangeResult]: ...
