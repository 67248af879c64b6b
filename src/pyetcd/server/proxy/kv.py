"""The proxy's KV service: forwards requests and responses unchanged, and maintains the cache.

It parses a request only to learn which ranges are read or written. A write invalidates its keys both before
and after it is forwarded, because a read may refill the cache in between.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from pyetcd.proto import strict
from pyetcd.proto.errors import UNIMPLEMENTED, EtcdError
from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from pyetcd.proto.splice import VARINT, Malformed, fields, signed
from pyetcd.server.proxy.cache import RangeCache, Span
from pyetcd.server.proxy.calls import ENDED, CallContext, Done, Handle, Kv
from pyetcd.server.proxy.upstream import Upstream

RANGE: Final = "/etcdserverpb.KV/Range"
PUT: Final = "/etcdserverpb.KV/Put"
DELETE_RANGE: Final = "/etcdserverpb.KV/DeleteRange"
TXN: Final = "/etcdserverpb.KV/Txn"
COMPACT: Final = "/etcdserverpb.KV/Compact"
RANGE_STREAM: Final = "/etcdserverpb.KV/RangeStream"

NO_RANGE_STREAM: Final = "RangeStream is not supported by the gRPC proxy"


class DirectKv:
    """Sends key-value calls straight to the cluster."""

    def __init__(self, upstream: Upstream) -> None:
        self._upstream = upstream

    def begin(self, path: str, payload: bytes, caller: CallContext, done: Done) -> Handle:
        return self._upstream.begin(path, payload, caller, done, reads=path == RANGE)


class KvService:
    """Handles the KV methods, with the cache in front of `kv`."""

    def __init__(self, kv: Kv, cache: RangeCache) -> None:
        self._kv = kv
        self._cache = cache
        self.unary: Mapping[str, object] = {}

    def range(self, payload: bytes, caller: CallContext, done: Done) -> Handle:
        request = strict.parse(RangeRequest, payload)
        cache = self._cache
        if request.serializable:
            known = cache.get(request, caller.token)
            if known is not None:
                done(known, 0, "")
                return ENDED
        asked_at = cache.clock()

        def answered(message: bytes | None, code: int, text: str) -> None:
            if message is not None:
                cache.add(request, caller.token, message, revision_of(message), asked_at)
            done(message, code, text)

        return self._kv.begin(RANGE, payload, caller, answered)

    def put(self, payload: bytes, caller: CallContext, done: Done) -> Handle:
        request = strict.parse(PutRequest, payload)
        return self._write(PUT, payload, [(request.key, b"")], caller, done)

    def delete_range(self, payload: bytes, caller: CallContext, done: Done) -> Handle:
        request = strict.parse(DeleteRangeRequest, payload)
        return self._write(DELETE_RANGE, payload, [(request.key, request.range_end)], caller, done)

    def txn(self, payload: bytes, caller: CallContext, done: Done) -> Handle:
        request = strict.parse(TxnRequest, payload)
        spans = list(written((*request.success, *request.failure)))
        # A comparison may see newer data than the cache has, so invalidate its range too.
        spans += [(compare.key, compare.range_end) for compare in request.compare]
        return self._write(TXN, payload, spans, caller, done)

    def compact(self, payload: bytes, caller: CallContext, done: Done) -> Handle:
        request = strict.parse(CompactionRequest, payload)

        def answered(message: bytes | None, code: int, text: str) -> None:
            if message is not None:
                self._cache.compact(request.revision)
            done(message, code, text)

        return self._kv.begin(COMPACT, payload, caller, answered)

    def _write(self, path: str, payload: bytes, spans: list[Span], caller: CallContext, done: Done) -> Handle:
        cache = self._cache
        for key, end in spans:
            cache.invalidate(key, end)

        def answered(message: bytes | None, code: int, text: str) -> None:
            revision = revision_of(message) if message is not None else 0
            for key, end in spans:
                cache.invalidate(key, end, revision)
            done(message, code, text)

        return self._kv.begin(path, payload, caller, answered)


class NoRangeStream:
    """Refuses RangeStream, which the proxy does not support."""

    def on_message(self, payload: bytes) -> None:
        raise EtcdError(UNIMPLEMENTED, NO_RANGE_STREAM)

    def on_half_close(self) -> None:
        raise EtcdError(UNIMPLEMENTED, NO_RANGE_STREAM)

    def on_cancel(self) -> None: ...

    def on_writable(self) -> None: ...


def revision_of(answer: bytes) -> int:
    """Return the revision in a response's header, or 0 if there is none."""
    try:
        for number, _, start, end in fields(answer):
            if number == 1:
                for inner, kind, value, _ in fields(answer, start, end):
                    if inner == 3 and kind == VARINT:
                        return signed(value)
            break
    except Malformed:
        pass
    return 0


def written(operations: Iterable[RequestOp]) -> Iterable[Span]:
    """Yield the ranges that a transaction's operations may write, including nested transactions."""
    left = list(operations)
    while left:
        operation = left.pop()
        kind = operation.WhichOneof("request")
        if kind == "request_put":
            yield operation.request_put.key, b""
        elif kind == "request_delete_range":
            yield operation.request_delete_range.key, operation.request_delete_range.range_end
        elif kind == "request_txn":
            left += (*operation.request_txn.success, *operation.request_txn.failure)
