"""Refuses a write to the keys of limits unless it is root's, and would store a valid limit.

While authentication is off, everybody counts as root.
"""

from __future__ import annotations

from typing import Final

from pyetcd.base.gotext import quote
from pyetcd.proto import errors, limits
from pyetcd.proto.errors import INVALID_ARGUMENT, EtcdError
from pyetcd.proto.plain_put import PlainPut, PlainPuts, PlainUpdate, Request
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, TxnRequest
from pyetcd.store.auth.caller import NOBODY, Caller
from pyetcd.store.auth.store import AuthStore
from pyetcd.store.mvcc.ranges import upper_end
from pyetcd.store.mvcc.store import Store

RESERVED: Final[bytes] = limits.RESERVED
RESERVED_END: Final[bytes] = limits.RESERVED_END
QUOTED_BYTES: Final = 200  # of a key in an error


class ReservedKeys:
    """Guards the keys under RESERVED."""

    def __init__(self, store: Store, auth: AuthStore) -> None:
        self._store = store
        self._auth = auth

    def check(self, request: Request, payload: bytes, caller: Caller | None) -> None:
        """Raise EtcdError if any operation of the request, in any branch, must be refused."""
        if isinstance(request, PlainPut):
            if request.key.startswith(RESERVED):
                self._check_put(request.key, request.value, request.lease, caller)
        elif isinstance(request, PlainUpdate):
            self.check(request.put, payload, caller)
        elif isinstance(request, PlainPuts):
            for put in request.puts:
                self.check(put, payload, caller)
        elif not isinstance(request, TxnRequest) or RESERVED in payload or self._exist():
            self._check_message(request, caller)  # walking a transaction costs more than those two tests

    def _check_message(self, request: Request, caller: Caller | None) -> None:
        if isinstance(request, PutRequest):
            if request.key.startswith(RESERVED):
                self._check_put(request.key, request.value, request.lease, caller)
        elif isinstance(request, DeleteRangeRequest):
            end = upper_end(request.range_end) if request.range_end else request.key + b"\0"
            if request.key < RESERVED_END and (end is None or end > RESERVED) and self._exist():
                self._require_root(caller)
        elif isinstance(request, TxnRequest):
            for operation in [*request.success, *request.failure]:
                kind = operation.WhichOneof("request")
                if kind is not None:
                    self._check_message(getattr(operation, kind), caller)

    def _exist(self) -> bool:
        """Return whether there is any reserved key. Asking for a certain one would give its name away."""
        return self._store.index.keys.count(RESERVED, RESERVED_END) > 0

    def _check_put(self, key: bytes, value: bytes, lease: int, caller: Caller | None) -> None:
        self._require_root(caller)
        try:
            limits.decode(key, value, lease)
        except limits.LimitError as error:
            text = f"etcdserver: invalid limit {quote(key[:QUOTED_BYTES])}: {error}"
            raise EtcdError(INVALID_ARGUMENT, text) from None

    def _require_root(self, caller: Caller | None) -> None:
        if not self._auth.is_admin(caller or NOBODY):
            raise errors.USER_EMPTY() if caller is None else errors.PERMISSION_DENIED()
