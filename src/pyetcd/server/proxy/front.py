"""Dispatches client requests to the proxy's services, one batch per turn of the loop.

A unary handler starts a call and passes the result to a callback. The call is cancelled if its client goes
away. Responses gather in the `Outbox` and are sent together at the end of the turn.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, Protocol

from google.protobuf.message import DecodeError

from pyetcd._native import (
    CANCEL,
    FAILURES,
    HALF_CLOSE,
    HTTP,
    MESSAGE,
    OPEN,
    PANICKED,
    REJECTED,
    UNARY,
    WRITABLE,
    HttpRequest,
    HttpResponse,
    Meta,
    Server,
)
from pyetcd.base import logs
from pyetcd.base.logs.rejected import log_rejected
from pyetcd.proto.errors import INTERNAL
from pyetcd.server.port.dispatch import BAD_MESSAGE, BAD_REQUEST, Outbox, Stream
from pyetcd.server.proxy.admission import Admission, returns_of
from pyetcd.server.proxy.calls import CallContext, Done, Handle

EVENTS_PER_TURN: Final = 512

Unary = Callable[[bytes, CallContext, Done], Handle]
OpenStream = Callable[[int, Meta], Stream]
HttpHandler = Callable[[int, HttpRequest, Meta], None]

_log = logs.get("proxy")


class CallListener(Protocol):
    """Observes requests and responses, for `--experimental-enable-grpc-logging`."""

    def came(self, method: int, message: bytes, peer: str) -> None: ...

    def left(self, method: int, message: bytes | None, peer: str, error: str) -> None: ...


class Front:
    """Owns the clients' calls.

    `http` handles plain HTTP requests. `replied` receives the responses to the proxy's own HTTP requests.
    """

    def __init__(
        self,
        server: Server,
        outbox: Outbox,
        loop: asyncio.AbstractEventLoop,
        unary: Mapping[str, Unary],
        streams: Mapping[str, OpenStream],
        http: HttpHandler,
        replied: Callable[[int, HttpResponse | None], None],
    ) -> None:
        self._server = server
        self._outbox = outbox
        self._loop = loop
        self._paths = list(unary)
        self._unary = list(unary.values())
        self._admission = Admission(loop, server.unsent_bytes, lambda: server.held_bytes()[1])
        self._streams = list(streams.values())
        self._http = http
        self._replied = replied
        self._pending: dict[int, Handle] = {}
        self.watcher: CallListener | None = None
        self.malformed = [0] * (len(unary) + len(streams))

    @staticmethod
    def methods(unary: Sequence[str], streams: Sequence[str]) -> list[tuple[str, bool]]:
        """Return the method table for the wire. A method's index selects its handler."""
        return [(name, False) for name in unary] + [(name, True) for name in streams]

    def turn(self) -> bool:
        """Handle one batch of events. Return True if more may be waiting."""
        events = self._server.drain(EVENTS_PER_TURN)
        for kind, call, method, payload, meta in events:
            try:
                if kind == UNARY:
                    assert isinstance(payload, bytes)
                    assert meta is not None
                    self._admit(call, method, payload, meta)
                else:
                    self._other(kind, call, method, payload, meta)
            except FAILURES as error:
                self._failed(kind, call, method, error)
        return len(events) == EVENTS_PER_TURN

    def caller(self, meta: Meta) -> CallContext:
        seconds = meta.timeout_seconds
        return CallContext(meta.token or "", None if seconds is None else self._loop.time() + seconds)

    def _admit(self, call: int, method: int, payload: bytes, meta: Meta) -> None:
        if self.watcher is not None:
            self.watcher.came(method, payload, meta.peer)
        begin = partial(self._begin, call, method, payload, meta, self.caller(meta))
        returns = returns_of(self._paths[method], payload)
        if returns is None:
            begin()
        else:
            self._admission.enter(call, meta, returns, begin)

    def _begin(self, call: int, method: int, payload: bytes, meta: Meta, caller: CallContext) -> None:
        watcher = self.watcher
        ended = False

        def done(message: bytes | None, code: int, text: str) -> None:
            nonlocal ended
            ended = True
            self._pending.pop(call, None)
            self._admission.leave(call)
            if watcher is not None:
                watcher.left(method, message, meta.peer, text)
            if message is None:
                self._outbox.finish(call, code, text)
            else:
                self._outbox.reply(call, message)

        try:
            handle = self._unary[method](payload, caller, done)
        except FAILURES as error:
            self._admission.leave(call)
            self._failed(UNARY, call, method, error)
        else:
            if not ended:
                self._pending[call] = handle

    def _other(
        self,
        kind: int,
        call: int,
        method: int,
        payload: bytes | HttpRequest | HttpResponse | None,
        meta: Meta | None,
    ) -> None:
        streams = self._outbox.streams
        if kind == MESSAGE:
            stream = streams.get(call)
            if stream is not None:
                assert isinstance(payload, bytes)
                if self.watcher is not None:
                    self.watcher.came(method, payload, "")
                stream.on_message(payload)
        elif kind == OPEN:
            assert meta is not None
            streams[call] = self._streams[method - len(self._unary)](call, meta)
        elif kind == WRITABLE:
            stream = streams.get(call)
            if stream is not None:
                stream.on_writable()
        elif kind == HALF_CLOSE:
            stream = streams.get(call)
            if stream is not None:
                stream.on_half_close()
        elif kind == CANCEL:
            handle = self._pending.pop(call, None)
            if handle is not None:
                handle.cancel()
            self._admission.leave(call)
            self._drop_stream(call)
        elif kind == REJECTED:
            assert isinstance(payload, bytes)
            log_rejected(_log, "client", payload)
        elif kind == PANICKED:
            assert isinstance(payload, bytes)
            self._outbox.failures.note_panic(payload)
        elif kind == HTTP:
            assert isinstance(payload, HttpRequest)
            assert meta is not None
            self._http(call, payload, meta)
        else:
            self._replied(call, payload if isinstance(payload, HttpResponse) else None)

    def _drop_stream(self, call: int) -> None:
        stream = self._outbox.streams.pop(call, None)
        if stream is not None:
            self._outbox.failures.contain(stream.on_cancel)

    def _failed(self, kind: int, call: int, method: int, error: BaseException) -> None:
        self._drop_stream(call)
        if not isinstance(error, DecodeError):
            self._outbox.fail(call, error)
            return
        utf8 = "UTF-8" in str(error)
        text = (
            "string field contains invalid UTF-8" if utf8 else "proto: cannot parse invalid wire-format data"
        )
        if kind == UNARY:
            self.malformed[method] += 1
            self._outbox.finish(call, INTERNAL, BAD_REQUEST + text)
        else:
            self._outbox.finish(call, INTERNAL, BAD_MESSAGE + text)
