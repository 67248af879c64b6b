"""`--namespace`: confines clients to the keys with a prefix, and hides that prefix from them.

`proto.namespace` rewrites the requests and responses. A request with an empty key is refused, because it
would address the prefix itself.
"""

from __future__ import annotations

from pyetcd.proto import strict
from pyetcd.proto.namespace import TIME_TO_LIVE, add_prefix, remove_prefix
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest
from pyetcd.server.proxy.calls import CallContext, Done, Handle, Kv
from pyetcd.server.proxy.kv import COMPACT, DELETE_RANGE, PUT, RANGE, TXN

Requests = RangeRequest | PutRequest | DeleteRangeRequest | TxnRequest

_REQUESTS: dict[str, type[Requests]] = {
    RANGE: RangeRequest,
    PUT: PutRequest,
    DELETE_RANGE: DeleteRangeRequest,
    TXN: TxnRequest,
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
            done(message and remove_prefix(self._prefix, path, message), code, text)

        return self._kv.begin(path, prefixed, caller, answered)


def without_foreign_keys(prefix: bytes, answer: bytes) -> bytes:
    """Reduce the keys in a LeaseTimeToLive response to those of the namespace, without its prefix."""
    return remove_prefix(prefix, TIME_TO_LIVE, answer)
