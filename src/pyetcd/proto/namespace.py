"""Confines encoded requests to the keys with a prefix, and hides that prefix in their responses.

The client's `namespace` and the gRPC proxy's `--namespace` share this. As in clientv3's namespace package,
the whole key space maps to the prefix's range. The tables have the field numbers of `rpc.proto`, because the
client does not import protobuf.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from pyetcd._native import trimmed
from pyetcd.proto.errors import EMPTY_KEY
from pyetcd.proto.key_ranges import prefix_end
from pyetcd.proto.splice import BYTES, field_bytes, fields

WATCH = "/etcdserverpb.Watch/Watch"
TIME_TO_LIVE = "/etcdserverpb.Lease/LeaseTimeToLive"
_KV = "/etcdserverpb.KV/"
_Rewrite = Callable[[bytes, bytes], bytes]  # takes the prefix and a message


def add_prefix(prefix: bytes, path: str, request: bytes) -> bytes:
    """Add `prefix` to every key and range of a request. Raise EMPTY_KEY if its own key is empty."""
    if not prefix or path not in _REQUESTS:
        return request
    if path not in (_KV + "Txn", WATCH) and not _take(request, 1)[0]:
        raise EMPTY_KEY
    return _REQUESTS[path](prefix, request)


def remove_prefix(prefix: bytes, path: str, response: bytes) -> bytes:
    """Remove `prefix` from the keys of a response. Of a lease's keys, omit those that lack it."""
    if prefix and path == TIME_TO_LIVE:
        return _lease_keys(prefix, response)
    return trimmed(response, _RESPONSES[path], len(prefix)) if prefix and path in _RESPONSES else response


def prefixed_span(prefix: bytes, key: bytes, end: bytes) -> tuple[bytes, bytes]:
    """Translate a client's range into the cluster's key space."""
    if end == b"\0":
        return prefix + key, prefix_end(prefix)
    return prefix + key, prefix + end if end else b""


def _payloads(message: bytes) -> Iterator[tuple[int, int, int, int]]:
    """Yield the number, the start, the payload's start and the end of each bytes or message field."""
    start = 0
    for number, wire_type, at, end in fields(message):
        if wire_type == BYTES:
            yield number, start, at, end
        start = end


def _extract(message: bytes, field: int) -> tuple[list[bytes], bytes]:
    """Return all values of a field, and the message without them."""
    values, rest, copied = [], [], 0
    for number, start, at, end in _payloads(message):
        if number == field:
            values.append(message[at:end])
            rest.append(message[copied:start])
            copied = end
    return values, b"".join([*rest, message[copied:]])


def _take(message: bytes, field: int) -> tuple[bytes, bytes]:
    """Return a field's value, which is its last one or else empty, and the message without it."""
    values, rest = _extract(message, field)
    return values[-1] if values else b"", rest


def _within(rewrites: dict[int, _Rewrite]) -> _Rewrite:
    """Return a function that rewrites these fields of a message, and keeps the others."""

    def rewrite(prefix: bytes, message: bytes) -> bytes:
        parts: list[bytes] = []
        copied = 0
        for number, start, at, end in _payloads(message):
            if number in rewrites:
                parts += message[copied:start], field_bytes(number, rewrites[number](prefix, message[at:end]))
                copied = end
        return b"".join([*parts, message[copied:]])

    return rewrite


def _span(key_field: int, end_field: int = 0) -> _Rewrite:
    """Return a function that adds the prefix to a message's key, even a missing one, and to its range end."""

    def rewrite(prefix: bytes, message: bytes) -> bytes:
        key, rest = _take(message, key_field)
        end, rest = _take(rest, end_field)
        key, end = prefixed_span(prefix, key, end)
        return field_bytes(key_field, key) + (field_bytes(end_field, end) if end else b"") + rest

    return rewrite


def _lease_keys(prefix: bytes, message: bytes) -> bytes:
    keys, rest = _extract(message, 5)
    return rest + b"".join([field_bytes(5, key[len(prefix) :]) for key in keys if key.startswith(prefix)])


_range, _put = _span(1, 2), _span(1)
_operation = _within({1: _range, 2: _put, 3: _range, 4: lambda prefix, nested: _txn(prefix, nested)})
_txn: _Rewrite = _within({1: _span(3, 64), 2: _operation, 3: _operation})
_REQUESTS = {
    _KV + "Range": _range,
    _KV + "RangeStream": _range,
    _KV + "Put": _put,
    _KV + "DeleteRange": _range,
    _KV + "Txn": _txn,
    WATCH: _within({1: _range}),
}

_KEY_VALUE = {1: True}  # these are rules of `trimmed`
_FOUND, _DELETED = {2: _KEY_VALUE}, {3: _KEY_VALUE}  # a put's response is like a range's
_RESULTS: dict[int, Any] = {}
_RESULTS[3] = {1: _FOUND, 2: _FOUND, 3: _DELETED, 4: _RESULTS}
_RESPONSES: dict[str, dict[int, Any]] = {
    _KV + "Range": _FOUND,
    _KV + "RangeStream": {1: _FOUND},
    _KV + "Put": _FOUND,
    _KV + "DeleteRange": _DELETED,
    _KV + "Txn": _RESULTS,
    WATCH: {11: {2: _KEY_VALUE, 3: _KEY_VALUE}},
}
