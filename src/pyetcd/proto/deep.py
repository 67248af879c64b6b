"""Parses transactions that are nested more deeply than protobuf allows by default.

upb stops at 100 nested messages, which is 50 transactions. etcd allows as many levels as operations, 128 by
default, so a log may hold deeper ones. When parsing fails on depth, we measure the nesting without recursion
and retry with upb's other limit, 65,535. That depth would overflow the stack, so only measured messages get
it.

Rules that hold here:

* Up to `MAX_LEVELS` levels are parsed, which keeps recursive code far below Python's recursion limit.
* A deeper request fails with TOO_MANY_OPS, as in etcd unless `--max-txn-ops` is raised. Beyond `GO_LEVELS` it
  gets the error of Go's parser. A log entry between the two raises TooDeep: others can apply it, but we
  cannot.
* Measuring a request stops after `MAX_FIELDS` fields (about 10 ms), so it cannot stall the loop. Log entries
  are always measured in full.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from google.protobuf.internal import api_implementation
from google.protobuf.message import DecodeError, Message

from pyetcd.proto import errors, strict
from pyetcd.proto.errors import INTERNAL, EtcdError
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import RequestOp, TxnRequest
from pyetcd.proto.splice import BYTES, Malformed, fields

MAX_LEVELS: Final = 300
MAX_FIELDS: Final = 20_000
DISCARDED_LEVELS: Final = 16  # one call of DiscardUnknownFields reaches further than this
GO_LEVELS: Final = 4999  # the transactions that fit into Go's limit of 10,000 nested messages
TOO_DEEP: Final = "grpc: error unmarshalling request: proto: exceeded maximum recursion depth"

type Span = tuple[int, int]

_IN_ENTRY: Final = (InternalRaftRequest.TXN_FIELD_NUMBER,)
_IN_TXN: Final = (TxnRequest.SUCCESS_FIELD_NUMBER, TxnRequest.FAILURE_FIELD_NUMBER)
_IN_OPERATION: Final = (RequestOp.REQUEST_TXN_FIELD_NUMBER,)
_REASON: Final = "MaxDepth"  # in upb's text


class TooDeep(Exception):
    """An entry's transactions are nested more deeply than this version can apply."""


_lift: Final[Callable[[bool], None] | None] = getattr(
    getattr(api_implementation, "_c_module", None), "SetAllowOversizeProtos", None
)


def txn_request(data: bytes) -> TxnRequest:
    """Parse a request. Raise DecodeError if it is malformed, or EtcdError if it is nested too deeply."""
    try:
        return TxnRequest.FromString(data)
    except DecodeError as error:
        return _parse(TxnRequest, data, error, MAX_FIELDS)


def loggable(request: TxnRequest, encoded: bytes) -> bytes:
    """Finish the work of `strict.loggable`, which returned `encoded`. upb silently stops dropping unknown
    fields 64 messages down. This visits every operation, so check their number first."""
    transactions, levels = [request], 0
    while transactions:
        transactions = [
            operation.request_txn
            for transaction in transactions
            for operations in (transaction.success, transaction.failure)
            for operation in operations[:]
            if operation.HasField("request_txn")
        ]
        levels += 1
        if not levels % DISCARDED_LEVELS:
            for transaction in transactions:
                transaction.DiscardUnknownFields()
    return request.SerializeToString() if levels > DISCARDED_LEVELS else encoded


def raft_request(data: bytes) -> InternalRaftRequest:
    """Parse an entry's data. Raise DecodeError or EtcdError if no member can, TooDeep if only we cannot."""
    try:
        return InternalRaftRequest.FromString(data)
    except DecodeError as error:
        fields_max = len(data)  # in effect no limit
        if _REASON not in str(error):  # a Go member may have taken what upb refuses
            return strict.again(InternalRaftRequest, data, fields_max)
        try:
            return _parse(InternalRaftRequest, data, error, fields_max)
        except errors.TOO_MANY_OPS:
            raise TooDeep(f"more than {MAX_LEVELS} transactions within each other") from None


def _parse[Parsed: Message](kind: type[Parsed], data: bytes, error: DecodeError, fields_max: int) -> Parsed:
    if _lift is None or _REASON not in str(error):
        raise error
    levels = _levels(kind, data, fields_max)
    if levels > GO_LEVELS:
        raise EtcdError(INTERNAL, TOO_DEEP)
    if levels > MAX_LEVELS:
        raise errors.TOO_MANY_OPS
    _lift(True)
    try:
        return kind.FromString(data)
    finally:
        _lift(False)


def _levels(kind: type[Message], data: bytes, fields_max: int) -> int:
    """Count the levels of nesting, up to `GO_LEVELS` + 1. Raise TOO_MANY_OPS after `fields_max` fields."""
    fields_left = fields_max

    def within(spans: list[Span], numbers: tuple[int, ...]) -> list[Span]:
        """Return the spans of the embedded messages with these field numbers."""
        nonlocal fields_left
        found = []
        for start, end in spans:
            for number, wire_type, at, behind in fields(data, start, end):
                fields_left -= 1
                if not fields_left:
                    raise errors.TOO_MANY_OPS
                if wire_type == BYTES and number in numbers:
                    found.append((at, behind))
        return found

    transactions = [(0, len(data))]
    try:
        if kind is InternalRaftRequest:
            transactions = within(transactions, _IN_ENTRY)
        levels = 0
        while transactions and levels <= GO_LEVELS:
            levels += 1
            transactions = within(within(transactions, _IN_TXN), _IN_OPERATION)
        return levels
    except Malformed as error:
        raise DecodeError(str(error)) from None
