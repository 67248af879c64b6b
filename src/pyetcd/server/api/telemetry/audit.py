"""Writes the audit log (`--audit-log-path`): one JSON line for each client call, over gRPC or JSON.

A line records when the call began (`ts`), the caller and its address, the RPC, the keys (`audit_fields`) and
the outcome. `user` is the owner of the call's token, if the token was valid on arrival. `certificate` is the
name in the client's certificate. A caller refused for lack of credentials has neither field. Refused calls
are logged like any other. Requests that never reach an RPC (an unknown method, an oversized message, invalid
JSON) are not logged.

* A unary call is logged when it ends, with the revision of its response. The wire is set to report every call
  through `Outbox.on_slow`.
* A stream is logged when it ends or is refused on opening, with the keys of its first message and the number
  of messages.
* A watch is logged when it is requested, permitted or not, because watch streams stay open for days.

A member without an audit log pays nothing for it: no hook is set.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Final, Protocol

from google.protobuf.message import DecodeError

from pyetcd._native import FAILURES, HttpRequest, HttpResponse, Meta
from pyetcd.base import logs
from pyetcd.base.logs.texts import abridged
from pyetcd.base.runtime.call_ids import is_local
from pyetcd.member.client_requests.callers import BEARER
from pyetcd.proto.errors import CODE_NAMES, INTERNAL, OK, EtcdError
from pyetcd.proto.rpc_pb2 import LeaseKeepAliveRequest
from pyetcd.server.api.stream_interceptor import StreamInterceptor
from pyetcd.server.api.telemetry.audit_fields import Fields, fields_of, range_fields, result_of
from pyetcd.server.port.dispatch import Body, Event, OpenStream, Stream

WATCH: Final = "/etcdserverpb.Watch/Watch"
KEEP_ALIVE: Final = "/etcdserverpb.Lease/LeaseKeepAlive"
HEALTH: Final = "/grpc.health.v1.Health/"
NAMES_MAX: Final = 10_000
LEASES_MAX: Final = 64  # lease IDs listed for one keep-alive stream

Permit = Callable[[Meta, bytes, bytes], None]


class AuditLines(Protocol):
    def write(self, line: bytes) -> None: ...


class Names:
    """Caches the owners of recently valid tokens. A token never changes its owner."""

    def __init__(self) -> None:
        self._names: dict[str, str] = {}

    def note(self, token: str, name: str) -> None:
        names = self._names
        if token not in names:
            if len(names) >= NAMES_MAX:
                del names[next(iter(names))]
            names[token] = name

    def of(self, meta: Meta) -> str:
        token = meta.token
        return "" if token is None else self._names.get(token.removeprefix(BEARER), "")


class _Open:
    """A stream that has not ended."""

    __slots__ = ("began", "fields", "leases", "messages", "meta", "path")

    def __init__(self, path: str, meta: Meta, began: float) -> None:
        self.path = path
        self.meta = meta
        self.began = began
        self.messages = 0
        self.fields: Fields = {}
        self.leases: set[int] = set()


class Audit:
    """Builds the lines. `methods` is the wire's method list; `clock` returns monotonic seconds."""

    def __init__(self, methods: list[str], lines: AuditLines, clock: Callable[[], float]) -> None:
        self._methods = methods
        self._lines = lines
        self._clock = clock
        self._open: dict[int, _Open] = {}
        self._gateway: set[int] = set()  # id() of the Meta of each open gateway stream
        self.names = Names()

    def note(
        self,
        event: Event,
        body: Body | None,
        seconds: float,
        code: int,
        message: str,
    ) -> None:
        """Log a finished unary call. Has the signature of `Outbox.on_slow`."""
        _, call, method, payload, meta = event
        path = self._methods[method]
        if path.startswith(HEALTH):
            return
        assert not isinstance(payload, HttpRequest | HttpResponse | None)
        assert meta is not None
        fields = fields_of(path, payload, body)
        self._say(path, is_local(call), meta, seconds, fields, code, message, result_of(path, body))

    def outside(self, streams: Mapping[str, OpenStream]) -> dict[str, OpenStream]:
        """Wrap streams to record their opening. Install it outside all interceptors that may refuse them."""
        return {path: self._opener(path, opener) for path, opener in streams.items()}

    def _opener(self, path: str, opener: OpenStream) -> OpenStream:
        if path.startswith(HEALTH):
            return opener

        def opened(call: int, meta: Meta) -> Stream:
            self._open[call] = _Open(path, meta, self._clock())
            if is_local(call):
                self._gateway.add(id(meta))
            try:
                return opener(call, meta)
            except EtcdError as error:
                self.ended(call, error.code, error.message)
                raise
            except FAILURES:
                self.ended(call, INTERNAL, "")
                raise

        return opened

    def inside(self, streams: Mapping[str, OpenStream]) -> dict[str, OpenStream]:
        """Wrap streams to inspect their messages. Install it directly around the services."""
        return {
            path: opener if path == WATCH or path.startswith(HEALTH) else self._listening(opener)
            for path, opener in streams.items()
        }

    def _listening(self, opener: OpenStream) -> OpenStream:
        return lambda call, meta: _Heard(self, call, opener(call, meta))

    def heard(self, call: int, payload: bytes) -> None:
        stream = self._open.get(call)
        if stream is None:
            return
        stream.messages += 1
        if stream.path == KEEP_ALIVE:
            if len(stream.leases) < LEASES_MAX:
                stream.leases.add(_lease_of(payload))
        elif stream.messages == 1:
            stream.fields = fields_of(stream.path, payload)

    def ended(self, call: int, code: int, message: str) -> None:
        """Log a finished stream. Has the signature of `Outbox.on_stream_end`."""
        stream = self._open.pop(call, None)
        if stream is None:
            return
        self._gateway.discard(id(stream.meta))
        fields = stream.fields
        if stream.path != WATCH:
            fields["messages"] = stream.messages
        if stream.leases:
            fields["leases"] = sorted(stream.leases)
        seconds = self._clock() - stream.began
        self._say(stream.path, is_local(call), stream.meta, seconds, fields, code, message)

    def watches(self, permit: Permit) -> Permit:
        """Wrap the watch permission check so that it logs each decision."""

        def noted(meta: Meta, key: bytes, range_end: bytes) -> None:
            code, message = OK, ""
            try:
                permit(meta, key, range_end)
            except EtcdError as error:
                code, message = error.code, error.message
                raise
            finally:
                fields: Fields = {"watch": "create", **range_fields(key, range_end)}
                self._say(WATCH, id(meta) in self._gateway, meta, 0.0, fields, code, message)

        return noted

    def _say(
        self,
        path: str,
        is_json: bool,
        meta: Meta,
        seconds: float,
        fields: Fields,
        code: int,
        message: str,
        result: Fields | None = None,
    ) -> None:
        line: Fields = {"ts": logs.ago(seconds)}
        user = self.names.of(meta)
        if user:
            line["user"] = user
        if meta.common_name:
            line["certificate"] = meta.common_name
        line["remote"] = meta.peer
        if is_json:
            line["via"] = "gateway"
        line["rpc"] = path
        if fields:
            line["request"] = fields
        line["code"] = CODE_NAMES[code] if 0 <= code < len(CODE_NAMES) else str(code)
        if message:
            line["error"] = abridged(message)
        line |= result or {}
        line["seconds"] = round(seconds, 6)
        self._lines.write(json.dumps(line, separators=(",", ":")).encode())


class _Heard(StreamInterceptor):
    """Reports each message of a stream to the audit log."""

    __slots__ = ("_audit", "_call")

    def __init__(self, audit: Audit, call: int, stream: Stream) -> None:
        super().__init__(stream)
        self._audit = audit
        self._call = call

    def on_message(self, payload: bytes) -> None:
        self._audit.heard(self._call, payload)
        self.stream.on_message(payload)


def _lease_of(payload: bytes) -> int:
    """Return the lease ID, or 0 for a malformed message, which the service will refuse."""
    try:
        return LeaseKeepAliveRequest.FromString(payload).ID
    except DecodeError:
        return 0
