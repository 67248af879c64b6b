"""Evaluates a transaction's condition against a record or a missing key.

As in etcd, an unknown target compares as zero, and an unknown operator always holds (compareKV in
server/etcdserver/txn/txn.go).
"""

from __future__ import annotations

from typing import Final

from pyetcd.proto.rpc_pb2 import Compare
from pyetcd.proto.splice import view

# Compare.target
VERSION: Final = 0
CREATE: Final = 1
MOD: Final = 2
VALUE: Final = 3
LEASE: Final = 4
# Compare.result
EQUAL: Final = 0
GREATER: Final = 1
LESS: Final = 2
NOT_EQUAL: Final = 3


def satisfies(result: int, left: int | bytes, right: int | bytes) -> bool:
    if result == EQUAL:
        return left == right
    if result == NOT_EQUAL:
        return left != right
    if result == GREATER:
        return left > right  # type: ignore[operator]
    if result == LESS:
        return left < right  # type: ignore[operator]
    return True  # etcd accepts an unknown operator


def missing_holds(compare: Compare) -> bool:
    """Evaluate a condition for a missing key. It has no value, and all its other fields are zero."""
    target = compare.target
    if target == VALUE:
        return False
    return satisfies(compare.result, 0, _wanted(compare))


def _wanted(compare: Compare) -> int:
    target = compare.target
    if target == MOD:
        return compare.mod_revision
    if target == CREATE:
        return compare.create_revision
    if target == VERSION:
        return compare.version
    if target == LEASE:
        return compare.lease
    return 0


def record_holds(compare: Compare, record: bytes) -> bool:
    seen = view(record)
    target = compare.target
    if target == VALUE:
        return satisfies(compare.result, record[seen.value_start : seen.value_end], compare.value)
    if target == MOD:
        have = seen.mod_revision
    elif target == CREATE:
        have = seen.create_revision
    elif target == VERSION:
        have = seen.version
    elif target == LEASE:
        have = seen.lease
    else:
        have = 0
    return satisfies(compare.result, have, _wanted(compare))
