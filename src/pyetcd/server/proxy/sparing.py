"""Keeps a client's deletions from taking the leasing keys, whose holders would go on reading from memory.

A deletion that reaches into the leasing prefix becomes a nested transaction, which deletes the ranges around
it. One that lies wholly within the prefix is meant for those keys, and stays as it is.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, DeleteRangeResponse, RequestOp, ResponseOp, TxnRequest
from pyetcd.server.proxy.cache import Span

_NO_END = b"\0"


def sparing(operations: Sequence[RequestOp], spared: Span) -> list[RequestOp]:
    """Return operations that do the same, but leave the keys of `spared` in place."""
    return [_sparing(operation, spared) for operation in operations]


def _sparing(operation: RequestOp, spared: Span) -> RequestOp:
    if operation.HasField("request_txn"):
        txn = operation.request_txn
        success, failure = sparing(txn.success, spared), sparing(txn.failure, spared)
        return RequestOp(request_txn=TxnRequest(compare=txn.compare, success=success, failure=failure))
    deletion = operation.request_delete_range
    parts = [
        RequestOp(request_delete_range=DeleteRangeRequest(key=key, range_end=end, prev_kv=deletion.prev_kv))
        for key, end in _around(deletion.key, deletion.range_end, spared)
    ]
    return RequestOp(request_txn=TxnRequest(success=parts)) if parts else operation


def _around(key: bytes, end: bytes, spared: Span) -> list[Span]:
    """Return the parts of a range before and behind `spared`, or none unless the two overlap."""
    first, last = spared
    if not key or not end or not _is_before(first, end) or not _is_before(key, last):
        return []
    parts = [(key, first)] if key < first else []
    if last != _NO_END and _is_before(last, end):
        parts.append((last, end))
    return parts


def _is_before(key: bytes, end: bytes) -> bool:
    return end == _NO_END or key < end


def rejoin(operations: Sequence[RequestOp], responses: Sequence[ResponseOp]) -> None:
    """Turn the responses to what `sparing` has made of `operations` into responses to these."""
    for operation, response in zip(operations, responses, strict=True):
        if not response.HasField("response_txn"):
            continue
        answer = response.response_txn
        if operation.HasField("request_txn"):
            txn = operation.request_txn
            rejoin(txn.success if answer.succeeded else txn.failure, answer.responses)
            continue
        parts = [each.response_delete_range for each in answer.responses]
        joined = DeleteRangeResponse(
            header=parts[-1].header,
            deleted=sum(part.deleted for part in parts),
            prev_kvs=[kv for part in parts for kv in part.prev_kvs],
        )
        response.response_delete_range.CopyFrom(joined)
