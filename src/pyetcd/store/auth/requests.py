"""Checks the permissions that each kind of request needs, including nested transactions.

The checks run when a read is served and when a write is applied, with the same result on every member. A put
with a lease needs write permission for all keys of that lease, because they are all deleted with it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from pyetcd.proto.plain_put import PlainPut, PlainPuts, PlainUpdate
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, RequestOp, TxnRequest
from pyetcd.store.auth.caller import Caller


class Rules(Protocol):
    """The auth store's permission checks. Each `check_` method raises EtcdError to deny."""

    def check_read(self, caller: Caller, key: bytes, range_end: bytes) -> None: ...
    def check_write(self, caller: Caller, key: bytes, range_end: bytes) -> None: ...
    def is_admin(self, caller: Caller) -> bool: ...

    # These check one key and return the end of the permitted range around it, or None if it is unbounded.
    def check_read_from(self, caller: Caller, key: bytes) -> bytes | None: ...
    def check_write_from(self, caller: Caller, key: bytes) -> bytes | None: ...


class Keys(Protocol):
    def first_from(self, start: bytes) -> bytes | None:
        """Return the first key at or after `start`."""


KeysOfLease = Callable[[int], Keys]
"""Returns the keys attached to a lease. An unknown lease has no keys."""


class RequestChecks:
    """Each method raises EtcdError if the caller lacks a permission. Use only while auth is enabled."""

    def __init__(self, rules: Rules, keys_of_lease: KeysOfLease) -> None:
        self._rules = rules
        self._keys_of_lease = keys_of_lease

    def put(self, caller: Caller, request: PutRequest | PlainPut) -> None:
        self._rules.check_write(caller, request.key, b"")
        if request.lease:
            self.write_lease(caller, request.lease)
        if isinstance(request, PutRequest) and request.prev_kv:
            self._rules.check_read(caller, request.key, b"")

    def delete_range(self, caller: Caller, request: DeleteRangeRequest) -> None:
        self._rules.check_write(caller, request.key, request.range_end)
        if request.prev_kv:
            self._rules.check_read(caller, request.key, request.range_end)

    def txn(self, caller: Caller, request: TxnRequest | PlainUpdate | PlainPuts) -> None:
        """Check the comparisons and both branches, regardless of which one will run."""
        if isinstance(request, PlainUpdate):
            self._rules.check_read(caller, request.put.key, b"")
            self.put(caller, request.put)
            return
        if isinstance(request, PlainPuts):
            for put in request.puts:
                self.put(caller, put)
            return
        for compare in request.compare:
            self._rules.check_read(caller, compare.key, compare.range_end)
        self._operations(caller, request.success)
        self._operations(caller, request.failure)

    def _operations(self, caller: Caller, operations: Sequence[RequestOp]) -> None:
        for operation in operations:
            which = operation.WhichOneof("request")
            if which == "request_range":
                asked = operation.request_range
                self._rules.check_read(caller, asked.key, asked.range_end)
            elif which == "request_put":
                self.put(caller, operation.request_put)
            elif which == "request_delete_range":
                self._delete_in_txn(caller, operation.request_delete_range)
            elif which == "request_txn":
                self.txn(caller, operation.request_txn)

    def _delete_in_txn(self, caller: Caller, request: DeleteRangeRequest) -> None:
        """Like `delete_range`, but in etcd's order for transactions, which decides the reported error."""
        if request.prev_kv:
            self._rules.check_read(caller, request.key, request.range_end)
        self._rules.check_write(caller, request.key, request.range_end)

    def write_lease(self, caller: Caller, lease: int) -> None:
        """Require write access to the lease's keys, as needed to revoke it, renew it or attach a key."""
        if self._rules.is_admin(caller):
            return
        _check_all(self._keys_of_lease(lease), lambda key: self._rules.check_write_from(caller, key))

    def read_lease(self, caller: Caller, lease: int) -> None:
        """Require read access to the lease's keys, as needed to list them."""
        if self._rules.is_admin(caller):
            return
        _check_all(self._keys_of_lease(lease), lambda key: self._rules.check_read_from(caller, key))


def _check_all(keys: Keys, check_from: Callable[[bytes], bytes | None]) -> None:
    """Check one key per permitted range, because a lease may have millions of keys."""
    key = keys.first_from(b"")
    while key is not None:
        end = check_from(key)
        key = None if end is None else keys.first_from(end)
