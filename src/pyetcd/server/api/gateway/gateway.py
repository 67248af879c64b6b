"""Routes a request under `/v3/` to its RPC, or responds with one of the gateway's own errors."""

from __future__ import annotations

from pyetcd._native import FAILURES, HttpRequest, Meta
from pyetcd.proto.errors import EtcdError
from pyetcd.server.api.gateway import handshake
from pyetcd.server.api.gateway.exchanges import ExchangeParts, error_of, send_error, too_large
from pyetcd.server.api.gateway.handshake import header
from pyetcd.server.api.gateway.metadata import meta_of
from pyetcd.server.api.gateway.paths import rpcs
from pyetcd.server.api.gateway.status import NO_SUCH_METHOD, NO_SUCH_PATH
from pyetcd.server.api.gateway.streams import StreamOfMany, StreamOfOne
from pyetcd.server.api.gateway.unary import Unary
from pyetcd.server.port.http_reply import Headers

_FORM = "application/x-www-form-urlencoded"


class Gateway:
    """Serves the paths."""

    def __init__(self, parts: ExchangeParts) -> None:
        self._parts = parts

    def handle(self, call: int, request: HttpRequest, meta: Meta, path: str, headers: Headers) -> None:
        """Serve a request. `path` is already unescaped; `headers` go on every response of this port."""
        try:
            self._route(call, request, meta, path, headers)
        except FAILURES as error:
            exchange = self._parts.outbox.streams.get(call)
            if exchange is not None:
                exchange.on_cancel()
            send_error(self._parts.server, call, error_of(error, self._parts), headers)

    def _route(self, call: int, request: HttpRequest, meta: Meta, path: str, headers: Headers) -> None:
        if handshake.is_upgrade(request):
            self._open_socket(call, request, meta, path, headers)
            return
        method, body = request.method, request.body
        override = header(request, "x-http-method-override")
        if override and method == "POST" and header(request, "content-type") == _FORM:
            method, body = override.upper(), b""  # Go has consumed the body as a form
        rpc = rpcs().get(path)
        if rpc is None or method != "POST":
            error = NO_SUCH_PATH if rpc is None else NO_SUCH_METHOD
            send_error(self._parts.server, call, error, headers)
            return
        passed = meta_of(request.headers, meta)
        if request.cut_bytes:
            raise too_large(request.cut_bytes, self._parts.message_bytes_max)
        if rpc.takes_several:
            StreamOfMany(self._parts, call, rpc, passed, headers, body)
        elif rpc.gives_several:
            StreamOfOne(self._parts, call, rpc, passed, headers, body)
        else:
            Unary(self._parts, call, rpc, passed, headers, body)

    def _open_socket(self, call: int, request: HttpRequest, meta: Meta, path: str, headers: Headers) -> None:
        from pyetcd.server.api.gateway import websocket  # rarely needed, and takes 30 ms to import

        reply = handshake.refusal(request)
        if reply is not None:
            self._parts.server.http_reply(call, reply.status, (*headers, *reply.headers), reply.body)
            return
        rpc = rpcs().get(path)
        try:
            if rpc is None:
                raise NO_SUCH_PATH
            passed = meta_of(handshake.passed_headers(request), meta)
        except EtcdError as error:
            websocket.refuse_path(self._parts, call, request, error)
            return
        websocket.WebSocket(self._parts, call, rpc, passed, request)
