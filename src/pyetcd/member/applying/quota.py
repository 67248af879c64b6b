"""The space quota: estimates the cost of a request, and checks that the database has room for it.

Costs are etcd's estimates (storage/quota.go's constants), so that a member refuses when a Go member would.
There is one exception. A compaction keeps the tombstones of its own revision, and only a compaction at a
later one frees them. So if they keep the database full, it has room for that one revision.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd.proto.plain_put import PlainPut, PlainPuts, PlainUpdate, Request
from pyetcd.proto.rpc_pb2 import LeaseGrantRequest, PutRequest, RequestOp, TxnRequest
from pyetcd.store.mvcc.store import Store
from pyetcd.store.storage.backend import Backend

DEFAULT_BYTES = 2 << 30
LEASE_COST: Final = 64
KEY_COST: Final = 256
ROOM_SHARE: Final = 0.9  # of the quota; a fuller database would soon raise the alarm

Admit = Callable[[Request], None]  # raises EtcdError to refuse a write


def put_cost(request: PutRequest | PlainPut) -> int:
    return KEY_COST + len(request.key) + len(request.value)


def lease_cost(request: LeaseGrantRequest) -> int:
    return LEASE_COST


def _operation_cost(operation: RequestOp) -> int:
    which = operation.WhichOneof("request")
    if which == "request_put":
        return put_cost(operation.request_put)
    if which == "request_txn":
        return txn_cost(operation.request_txn)
    return 0


def txn_cost(request: TxnRequest) -> int:
    """Return the cost of the more expensive branch, or 0 if neither writes."""
    return max(sum(map(_operation_cost, request.success)), sum(map(_operation_cost, request.failure)))


def cost_of(request: Request) -> int:
    """Return the cost of any request; 0 if it stores nothing."""
    if isinstance(request, (PlainPut, PutRequest)):
        return put_cost(request)
    if isinstance(request, PlainUpdate):
        return put_cost(request.put)
    if isinstance(request, PlainPuts):
        return sum(put_cost(put) for put in request.puts)
    if isinstance(request, TxnRequest):
        return txn_cost(request)
    return lease_cost(request) if isinstance(request, LeaseGrantRequest) else 0


def dearest(max_request_bytes: int) -> int:
    """Bound the cost of any request: its bytes, plus `KEY_COST` per put. A put takes at least 7 bytes."""
    return max_request_bytes * (1 + KEY_COST // 7)


class Quota:
    """The room left in this member's database."""

    def __init__(
        self, backend: Backend, store: Store, limit: int | None, max_request_bytes: int, admit: Admit | None
    ) -> None:
        self.limit_bytes = limit
        self.on_exceeded: Callable[[], None] = lambda: None  # `Writes.raise_no_space`
        self.admit = admit
        self._backend = backend
        self._store = store
        self._dearest = dearest(max_request_bytes)
        self._max_request_bytes = max_request_bytes
        self._room = 0
        self._room_as_of = -1

    def size_with_room(self, max_txn_ops: int) -> int:
        """Return the size of the file up to which the largest request still fits, or 0 without a quota.

        Where that request would take more than a quarter of the quota, a quarter is left instead.
        """
        limit = self.limit_bytes or 0
        return limit - min(self._max_request_bytes + KEY_COST * max_txn_ops, limit // 4)

    def is_nearly_full(self) -> bool:
        """Whether any one request could exceed the quota. If not, nobody needs to compute a cost."""
        return not self.has_room(self._dearest)

    def fits(self, request: Request) -> bool:
        if not self.is_nearly_full():
            return True
        cost = cost_of(request)
        return not cost or self.allows(cost)

    def allows(self, cost: int) -> bool:
        """Whether a write of this cost has room, or may make the revision that frees the tombstones.

        A lease grant, which costs less than any key, makes no revision.
        """
        return self.has_room(cost) or (
            cost >= KEY_COST
            and self._store.keeps_latest_tombstones
            and self._backend.size_in_use_bytes > ROOM_SHARE * (self.limit_bytes or 0)
        )

    def has_room(self, cost: int) -> bool:
        if self.limit_bytes is None:
            return True
        if self._room_as_of != self._backend.commits:  # only a commit changes the size
            self._room_as_of = self._backend.commits
            self._room = self.limit_bytes - self._backend.size_bytes
        return cost < self._room
