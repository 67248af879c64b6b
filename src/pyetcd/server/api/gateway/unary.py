"""Serves gateway requests whose response is a single message.

A response with a large list comes in parts. Each leaves as a chunk of one object.
"""

from __future__ import annotations

from pyetcd._native import UNARY, WRITABLE, Meta
from pyetcd.proto.errors import OK, EtcdError
from pyetcd.server.api.gateway.exchanges import (
    FROM_GRPC,
    JSON,
    LATE,
    Exchange,
    ExchangeParts,
    first_message,
    joined,
)
from pyetcd.server.api.gateway.json_parts import JsonParts
from pyetcd.server.api.gateway.paths import GatewayMethod
from pyetcd.server.port.http_reply import Headers
from pyetcd.server.port.local_calls import Body


class Unary(Exchange):
    """A unary exchange. The constructor starts it."""

    def __init__(
        self, parts: ExchangeParts, http: int, rpc: GatewayMethod, meta: Meta, headers: Headers, body: bytes
    ) -> None:
        super().__init__(parts, http, rpc, meta, headers)
        self._json: JsonParts | None = None  # of a response that has begun in parts
        self._run(first_message(rpc.request, body, parts.message_bytes_max), self._ask)

    def _ask(self, payload: bytes) -> None:
        self._open_call(takes_parts=True)
        self._tell(UNARY, payload)

    def replied(self, body: Body) -> None:
        self._call = 0
        if self._json is not None:
            self._parts.server.send_many([(self._http, self._json.end())])
            self._end_body(OK)
        else:
            self._run_json(body, self._answer)

    def _answer(self, pieces: list[bytes]) -> None:
        self._let_go()
        self._parts.server.http_reply(self._http, 200, (*self._headers, *FROM_GRPC, *JSON), pieces)

    def ended(self, code: int, message: str) -> None:
        self._call = 0
        # The member drops a proposal at its client's deadline too, and its tick may come before our timer.
        error = EtcdError(LATE.code, LATE.message) if self._is_overdue() else EtcdError(code, message)
        self.refuse(error)

    def refuse(self, error: EtcdError) -> None:
        if self._json is not None:
            self._end_body(error.code)
        else:
            super().refuse(error)

    def _end_body(self, code: int) -> None:
        """Any code but OK breaks the body off, so that the client sees that it is incomplete."""
        self._let_go()
        self._parts.server.finish_many([(self._http, code, "")])

    def on_writable(self) -> None:
        if self._call:
            self._tell(WRITABLE)

    def sent(self, body: Body) -> int:
        if self._json is None:
            self._json = JsonParts(self._rpc.response)
            if self._timer is not None:  # as in etcd, the timeout does not cover the download
                self._timer.cancel()
            self._parts.server.http_reply(
                self._http, 200, (*self._headers, *FROM_GRPC, *JSON), b"", end=False
            )
        return self._parts.server.send_many([(self._http, self._json.add(joined(body)))])[0]
