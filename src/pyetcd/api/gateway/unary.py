"""Serves gateway requests whose response is a single message."""

from __future__ import annotations

from pyetcd._native import UNARY, Meta
from pyetcd.api.gateway.exchanges import FROM_GRPC, JSON, LATE, Exchange, ExchangeParts, first_message
from pyetcd.api.gateway.paths import GatewayMethod
from pyetcd.api.local.calls import Body
from pyetcd.api.plain_http.reply import Headers
from pyetcd.proto.errors import EtcdError


class Unary(Exchange):
    """A unary exchange. The constructor starts it."""

    def __init__(
        self, parts: ExchangeParts, http: int, rpc: GatewayMethod, meta: Meta, headers: Headers, body: bytes
    ) -> None:
        super().__init__(parts, http, rpc, meta, headers)
        self._run(first_message(rpc.request, body, parts.message_bytes_max), self._ask)

    def _ask(self, payload: bytes) -> None:
        self._open_call()
        self._tell(UNARY, payload)

    def replied(self, body: Body) -> None:
        self._call = 0
        self._run_json(body, self._answer)

    def _answer(self, pieces: list[bytes]) -> None:
        self._let_go()
        self._parts.server.http_reply(self._http, 200, (*self._headers, *FROM_GRPC, *JSON), pieces)

    def ended(self, code: int, message: str) -> None:
        self._call = 0
        # The member drops a proposal at its client's deadline too, and its tick may come before our timer.
        error = EtcdError(LATE.code, LATE.message) if self._is_overdue() else EtcdError(code, message)
        self.refuse(error)

    def on_writable(self) -> None:
        raise AssertionError("the answer is sent as a whole")

    def sent(self, body: Body) -> int:
        raise AssertionError("a unary call sends nothing before its answer")
