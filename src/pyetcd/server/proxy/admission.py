"""Bounds the responses that clients can make the proxy hold.

A response arrives whole, and its size shows only then. So only a few calls that may return records go to the
cluster at once, and none while the connection has left much unread. The others wait in their order. A client
that reads nothing does not make them wait for good, because the wire then ends its unread responses.

All connections together have bounds too. But a connection that holds nothing may always have one call of each
kind under way, so no client stops another.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from pyetcd._native import Meta
from pyetcd.base.containers.fair_queue import LIGHT_BYTES
from pyetcd.proto import strict
from pyetcd.proto.plain_put import plain_get, plain_put
from pyetcd.proto.rpc_pb2 import (
    DeleteRangeRequest,
    LeaseTimeToLiveRequest,
    PutRequest,
    RangeRequest,
    TxnRequest,
)
from pyetcd.server.proxy.kv import DELETE_RANGE, PUT, RANGE, TXN

UNREAD_BYTES_MAX: Final = 96 << 20  # as for a member's responses; a few stalled watch streams take less
SHARES: Final = 2  # all connections together may have so many times what one may have
POLL_SECONDS: Final = 0.005  # between two looks at a connection that waits for memory
_TIME_TO_LIVE: Final = "/etcdserverpb.Lease/LeaseTimeToLive"
_LEASES: Final = "/etcdserverpb.Lease/LeaseLeases"


class Returns(Enum):
    """What a response may have. The value is how many such calls a connection may have under way."""

    A_VALUE = 64  # values of 1.5 MiB then take UNREAD_BYTES_MAX
    A_LIST = 4


def returns_of(path: str, payload: bytes) -> Returns | None:
    """Return None for a call whose response has no records. Raises DecodeError."""
    if path == RANGE:
        values = 1 if plain_get(payload) else _values(strict.parse(RangeRequest, payload))
    elif path == PUT:
        values = 0 if plain_put(payload, 0, len(payload)) else _values(strict.parse(PutRequest, payload))
    elif path == DELETE_RANGE:
        values = _values(strict.parse(DeleteRangeRequest, payload))
    elif path == TXN:
        values = _values(strict.parse(TxnRequest, payload))
    elif path == _TIME_TO_LIVE:
        return Returns.A_LIST if strict.parse(LeaseTimeToLiveRequest, payload).keys else None
    else:
        return Returns.A_LIST if path == _LEASES else None
    return None if not values else Returns.A_VALUE if values == 1 else Returns.A_LIST


def _values(request: RangeRequest | PutRequest | DeleteRangeRequest | TxnRequest) -> int:
    """Return how many records the response can have, where 2 or more stands for any number."""
    if isinstance(request, TxnRequest):
        return max(
            sum(_values(getattr(each, kind)) for each in branch if (kind := each.WhichOneof("request")))
            for branch in (request.success, request.failure)
        )
    if isinstance(request, RangeRequest):
        return 0 if request.count_only else 2 if request.range_end and request.limit != 1 else 1
    if not request.prev_kv:
        return 0
    return 2 if isinstance(request, DeleteRangeRequest) and request.range_end else 1


@dataclass(slots=True)
class _Line:
    """One connection's calls of one kind."""

    meta: Meta
    returns: Returns
    under_way: set[int] = field(default_factory=set)
    waiting: OrderedDict[int, Callable[[], None]] = field(default_factory=OrderedDict)
    is_due: bool = False  # a look at the waiting calls is scheduled


class Admission:
    """`unsent_bytes` tells what the connection of a call has left unread, and `all_unsent_bytes` the sum."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        unsent_bytes: Callable[[Meta], int],
        all_unsent_bytes: Callable[[], int],
    ) -> None:
        self._loop = loop
        self._unsent_bytes = unsent_bytes
        self._all_unsent_bytes = all_unsent_bytes
        self._further = dict.fromkeys(Returns, 0)  # calls under way beyond the first of each line
        self._lines: dict[tuple[int, Returns], _Line] = {}
        self._by_call: dict[int, _Line] = {}

    def enter(self, call: int, meta: Meta, returns: Returns, begin: Callable[[], None]) -> None:
        """Call `begin` now or once it is the call's turn. `leave` must follow in either case."""
        line = self._lines.get((meta.connection, returns))
        if line is None:
            line = self._lines[meta.connection, returns] = _Line(meta, returns)
        self._by_call[call] = line
        line.waiting[call] = begin
        if not line.is_due:
            self._let_in(line)

    def leave(self, call: int) -> None:
        """Note that a call has ended, whether or not it has begun."""
        line = self._by_call.pop(call, None)
        if line is None:
            return
        if call in line.under_way:
            line.under_way.remove(call)
            self._further[line.returns] -= bool(line.under_way)
        line.waiting.pop(call, None)
        if not line.waiting and not line.under_way:
            del self._lines[line.meta.connection, line.returns]
        elif line.waiting and not line.is_due:
            line.is_due = True
            self._loop.call_soon(self._let_in, line)  # by then, the wire has this call's response

    def _let_in(self, line: _Line) -> None:
        line.is_due = False
        while line.waiting and len(line.under_way) < line.returns.value and not line.is_due:
            if line.under_way and self._further[line.returns] >= SHARES * line.returns.value:
                return  # until one of its calls ends
            unsent = self._unsent_bytes(line.meta)
            if unsent > LIGHT_BYTES and unsent > SHARES * UNREAD_BYTES_MAX - self._all_unsent_bytes():
                line.is_due = True
                self._loop.call_later(POLL_SECONDS, self._let_in, line)
            else:
                call, begin = line.waiting.popitem(last=False)
                self._further[line.returns] += bool(line.under_way)
                line.under_way.add(call)
                begin()
