"""`--namespace`: confines clients to the keys with a prefix, and hides that prefix from them.

`proto.namespace` rewrites the requests. One with an empty key is refused, because it would address the
prefix itself. Responses can have many keys, so protobuf rewrites them, which is five times faster.
"""

from __future__ import annotations

from google.protobuf.message import Message

from pyetcd.proto import strict
from pyetcd.proto.namespace import TIME_TO_LIVE, add_prefix, remove_prefix
from pyetcd.proto.rpc_pb2 import (
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    TxnRequest,
    TxnResponse,
)
from pyetcd.server.proxy.calls import CallContext, Done, Handle, Kv
from pyetcd.server.proxy.kv import COMPACT, DELETE_RANGE, PUT, RANGE, TXN

Requests = RangeRequest | PutRequest | DeleteRangeRequest | TxnRequest
Answers = RangeResponse | PutResponse | DeleteRangeResponse | TxnResponse

_REQUESTS: dict[str, type[Requests]] = {
    RANGE: RangeRequest,
    PUT: PutRequest,
    DELETE_RANGE: DeleteRangeRequest,
    TXN: TxnRequest,
}
_ANSWERS: dict[str, type[Answers]] = {
    RANGE: RangeResponse,
    PUT: PutResponse,
    DELETE_RANGE: DeleteRangeResponse,
    TXN: TxnResponse,
}


class NamespaceKv:
    """The namespace layer in front of `kv`."""

    def __init__(self, kv: Kv, prefix: bytes) -> None:
        self._kv = kv
        self._prefix = prefix

    def begin(self, path: str, payload: bytes, caller: CallContext, done: Done) -> Handle:
        if path == COMPACT:
            return self._kv.begin(path, payload, caller, done)
        request = strict.parse(_REQUESTS[path], payload)
        request.DiscardUnknownFields()  # `add_prefix` cannot skip a group
        prefixed = add_prefix(self._prefix, path, request.SerializeToString())

        def answered(message: bytes | None, code: int, text: str) -> None:
            if message is not None:
                answer = _ANSWERS[path].FromString(message)
                _shorten_keys(answer, len(self._prefix))
                message = answer.SerializeToString()
            done(message, code, text)

        return self._kv.begin(path, prefixed, caller, answered)


def _shorten_keys(answer: Message, hidden: int) -> None:
    """Remove the first `hidden` bytes of each key."""
    if isinstance(answer, RangeResponse | DeleteRangeResponse):
        for kv in answer.kvs if isinstance(answer, RangeResponse) else answer.prev_kvs:
            kv.key = kv.key[hidden:]
    elif isinstance(answer, PutResponse) and answer.HasField("prev_kv"):
        answer.prev_kv.key = answer.prev_kv.key[hidden:]
    elif isinstance(answer, TxnResponse):
        for response in answer.responses:
            if kind := response.WhichOneof("response"):
                _shorten_keys(getattr(response, kind), hidden)


def without_foreign_keys(prefix: bytes, answer: bytes) -> bytes:
    """Reduce the keys in a LeaseTimeToLive response to those of the namespace, without its prefix."""
    return remove_prefix(prefix, TIME_TO_LIVE, answer)
