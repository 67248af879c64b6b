"""Logs a `request stats` line for each unary call slower than `--warning-unary-request-duration`.

The fields follow etcd (api/v3rpc/interceptor.go): sizes and counts for four KV requests, and -1 for all
others. Values are left out of the request text. At the debug level every call is logged. The wire times the
calls and reports only the slow ones, so the others cost nothing.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from google.protobuf.message import DecodeError, Message

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.base.logs import duration
from pyetcd.member.telemetry.request_text import Shown, request_text
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest
from pyetcd.proto.splice import read_varint
from pyetcd.server.port.dispatch import Body, Event

EVERY_CALL_SECONDS: Final = 1e-9

_KINDS: Final[dict[str, type[Message]]] = {
    "/etcdserverpb.KV/Range": RangeRequest,
    "/etcdserverpb.KV/Put": PutRequest,
    "/etcdserverpb.KV/DeleteRange": DeleteRangeRequest,
    "/etcdserverpb.KV/Txn": TxnRequest,
}
_SUCCEEDED: Final = b"\x10\x01"  # TxnResponse.succeeded
_DELETED: Final = 0x10  # DeleteRangeResponse.deleted
_COUNT: Final = 0x20  # RangeResponse.count

_log = logs.get("v3rpc")


class RequestStats:
    """Writes the lines. `methods` is the wire's method list. `note` is an `Outbox.on_slow` hook."""

    def __init__(self, methods: list[str], warn_seconds: float) -> None:
        self._methods = methods
        self._warn_seconds = warn_seconds

    @property
    def slow_seconds(self) -> float:
        """The duration above which the wire should report a call."""
        logs_all = _log.enabled(logs.DEBUG) or self._warn_seconds < 0
        return EVERY_CALL_SECONDS if logs_all else self._warn_seconds

    def note(self, event: Event, body: Body | None, seconds: float, code: int, message: str) -> None:
        """Log a finished call. `body` is its response, or None if it failed."""
        debug = _log.enabled(logs.DEBUG)
        if not debug and seconds < self._warn_seconds:
            return
        _, _, method, payload, meta = event
        path = self._methods[method]
        assert isinstance(payload, bytes)
        assert isinstance(meta, Meta)
        fields: dict[str, Any] = {
            "start time": logs.ago(seconds),
            "time spent": duration(seconds),
            "remote": meta.peer,
            "response type": path,
            **_sizes(_KINDS.get(path), payload, body),
        }
        if debug:
            _log.debug("request stats", fields)
        else:
            _log.warn("request stats", fields)


class Abridged(list[bytes]):
    """The last parts of a response of `size_bytes`."""

    def __init__(self, parts: Sequence[bytes], size_bytes: int) -> None:
        super().__init__(parts)
        self.size_bytes = size_bytes


def _sizes(kind: type[Message] | None, payload: bytes, body: Body | None) -> dict[str, object]:
    """Counts, sizes and the text of a request and its answer."""
    if kind is None:
        return _row(-1, -1, -1, -1, "")
    try:
        request = kind.FromString(payload)
    except DecodeError:
        return _row(0, len(payload), 0, 0, "")
    parts = [] if body is None else [body] if isinstance(body, bytes) else list(body)
    answer_size = body.size_bytes if isinstance(body, Abridged) else sum(map(len, parts))
    text = Shown(lambda: request_text(request))
    if isinstance(request, TxnRequest):
        if body is None:
            return _row(0, 0, 0, 0, "")
        branch = request.success if _SUCCEEDED in parts[1:2] else request.failure
        return _row(len(branch), sum(each.ByteSize() for each in branch), 0, answer_size, text)
    if isinstance(request, PutRequest):
        return _row(1, len(payload), 0, answer_size, text)
    if isinstance(request, DeleteRangeRequest):
        return _row(0, len(payload), _number(parts[1:2], _DELETED), answer_size, text)
    return _row(0, len(payload), _number(parts[-1:], _COUNT), answer_size, text)


def _row(
    request_count: int, request_size: int, response_count: int, response_size: int, content: object
) -> dict[str, object]:
    return {
        "request count": request_count,
        "request size": request_size,
        "response count": response_count,
        "response size": response_size,
        "request content": content,
    }


def _number(parts: list[bytes], tag: int) -> int:
    """Return the varint in the first part if it has this tag, else 0. mvcc gives each count its own part."""
    if not parts or parts[0][:1] != bytes((tag,)):
        return 0
    return read_varint(parts[0], 1)[0]
