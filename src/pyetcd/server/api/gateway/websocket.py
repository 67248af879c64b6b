"""Serves the gateway's paths over a websocket. The client's messages form the request body, and each line of
the response is sent as one text message. A unary response that comes in parts has a frame for each.

wsproto handles the frames, except our texts, and `handshake` the upgrade; the wire carries the raw bytes.

Two things differ from etcd. At the end of a stream the client gets a close frame, whereas etcd's proxy drops
the connection. A unary path responds as soon as its request is complete, whereas etcd waits for the body to
end, which it never does.

A JSON value may span `PARTS_MAX` messages and be `_text_max` bytes long. Nothing more is read from a client
while its earlier input is still being parsed.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Generator
from typing import Final

from wsproto.connection import Connection, ConnectionState, ConnectionType
from wsproto.events import BytesMessage, CloseConnection, Event, Ping, TextMessage
from wsproto.frame_protocol import CloseReason
from wsproto.utilities import LocalProtocolError, RemoteProtocolError

from pyetcd._native import FAILURES, HALF_CLOSE, MESSAGE, OPEN, UNARY, WRITABLE, HttpRequest, Meta
from pyetcd.proto.errors import INVALID_ARGUMENT, OK, EtcdError
from pyetcd.server.api.gateway import decode
from pyetcd.server.api.gateway.exchanges import ExchangeParts, check_size, joined
from pyetcd.server.api.gateway.handshake import acceptance
from pyetcd.server.api.gateway.json_parts import JsonParts
from pyetcd.server.api.gateway.json_tokens import UnfitValue
from pyetcd.server.api.gateway.json_values import UNEXPECTED_EOF, BadJson, value_end
from pyetcd.server.api.gateway.paths import GatewayMethod
from pyetcd.server.api.gateway.status import status_json
from pyetcd.server.api.gateway.streams import ResponseHalf
from pyetcd.server.port.http_reply import Headers
from pyetcd.server.port.local_calls import Body

PARTS_MAX: Final = 64
CHUNK_BYTES: Final = 2_048
_CONTINUATION, _TEXT, _FINAL = 0x00, 0x01, 0x80  # of a frame's first byte (RFC 6455, section 5.2)


class WebSocket(ResponseHalf):
    """One open websocket and its call. The constructor accepts the handshake."""

    def __init__(
        self, parts: ExchangeParts, http: int, rpc: GatewayMethod, meta: Meta, request: HttpRequest
    ) -> None:
        super().__init__(parts, http, rpc, meta, ())
        self._frames = Connection(ConnectionType.SERVER)
        self._heard: deque[bytes] = deque()  # unparsed frames; bounded by the wire's read-ahead
        self._text = bytearray()  # JSON not yet dispatched
        self._text_max = 2 * parts.message_bytes_max
        self._parts_seen = 0  # messages that the first value in the text spans
        self._is_deaf = False  # further input is ignored
        self._has_spoken = False  # a message has ended since the text was last read
        self._is_listening = False
        self._json: JsonParts | None = None  # of a unary response that has begun in parts
        parts.server.http_reply(http, 101, acceptance(request), b"", end=False)
        if rpc.takes_several:
            self._open_call()
            self._tell(OPEN)

    # From the client

    def on_message(self, payload: bytes) -> None:
        self._heard.append(payload)
        if self._is_listening:
            return
        self._is_listening = True
        job = self._listen()
        try:
            next(job)
        except StopIteration:
            self._has_listened(None)
        except FAILURES as error:
            self._failed(error)
        else:
            self._reading = self._parts.jobs.start(job, self._has_listened, self._failed)

    def on_half_close(self) -> None:
        """The connection has been closed."""
        self.on_cancel()
        self._parts.server.finish_many([(self._http, OK, "")])

    def _has_listened(self, _: None) -> None:
        self._is_listening = False
        self._reading = None

    def _listen(self) -> Generator[None]:
        """Process the input in small chunks, since each frame may carry as little as one byte."""
        while self._heard and self._is_open:
            payload = self._heard.popleft()
            for at in range(0, len(payload), CHUNK_BYTES):
                if at:
                    yield
                self._hear(payload[at : at + CHUNK_BYTES])
                if self._has_spoken and self._is_open:
                    self._has_spoken = False
                    yield from self._messages()
            if self._is_open:
                self._consumed(len(payload), len(self._text))

    def _hear(self, data: bytes) -> None:
        try:
            self._frames.receive_data(data)
            for event in self._frames.events():
                if self._is_open:
                    self._on_event(event)
        except RemoteProtocolError as error:
            if self._is_open:
                self._close(error.event_hint or CloseConnection(CloseReason.PROTOCOL_ERROR))

    def _on_event(self, event: Event) -> None:
        if isinstance(event, (TextMessage, BytesMessage)):
            if self._is_deaf:
                return
            self._text += event.data.encode() if isinstance(event, TextMessage) else event.data
            if event.message_finished:
                self._text += b"\n"
                self._parts_seen += 1
                self._has_spoken = True
            if len(self._text) > self._text_max or self._parts_seen > PARTS_MAX:
                self._close(CloseConnection(CloseReason.MESSAGE_TOO_BIG))
        elif isinstance(event, Ping):
            self._send(event.response())
        elif isinstance(event, CloseConnection):
            self._close(event.response())

    def _messages(self) -> Generator[None]:
        """Dispatch each complete JSON value in the text."""
        text = bytes(self._text)
        at = 0
        try:
            while self._is_open and not self._is_deaf:
                end = yield from value_end(text, at)
                if end < 0:
                    at = len(text)
                    self._parts_seen = 0
                    break
                payload = yield from decode.message(self._rpc.request, text[at:end].strip(b" \t\r\n"))
                check_size(payload, self._parts.message_bytes_max)
                at = end
                self._parts_seen = 1  # what follows may have begun in the last message
                self._say(payload)
        except BadJson as error:
            if str(error) != UNEXPECTED_EOF:
                self._malformed(error)
        except UnfitValue as error:
            self._malformed(error)
        del self._text[:at]

    def _say(self, payload: bytes) -> None:
        """Pass a message to the call. For an RPC that takes only one, this also opens the call."""
        if self._rpc.takes_several:
            if self._call:
                self._tell(MESSAGE, payload)
            return
        self._is_deaf = True
        self._open_call(takes_parts=not self._rpc.gives_several)
        if not self._rpc.gives_several:
            self._tell(UNARY, payload)
            return
        self._tell(OPEN)
        for kind, data in ((MESSAGE, payload), (HALF_CLOSE, None)):
            if self._call:
                self._tell(kind, data)

    def _malformed(self, error: Exception) -> None:
        """Ignore all further input. As in etcd, a bidirectional stream gets no error."""
        self._is_deaf = True
        self._text.clear()
        if not self._rpc.takes_several:
            self.refuse(EtcdError(INVALID_ARGUMENT, str(error)))
        elif self._call:
            self._tell(HALF_CLOSE)

    # To the client

    def sent(self, body: Body) -> int:
        if self._rpc.gives_several:
            return super().sent(body)
        kind = _TEXT if self._json is None else _CONTINUATION
        if self._json is None:
            self._json = JsonParts(self._rpc.response)
            if self._timer is not None:  # the timeout does not cover the download
                self._timer.cancel()
        self._put_frame(kind, self._json.add(joined(body)))
        return self._unsent

    def on_writable(self) -> None:
        if self._json is None:
            super().on_writable()
        elif self._call:
            self._tell(WRITABLE)

    def replied(self, body: Body) -> None:
        self._call = 0
        if self._json is None:
            self._run_json(body, self._answer)
        else:
            self._put_frame(_FINAL | _CONTINUATION, [self._json.end()])
            self._let_go()
            self._over()

    def ended(self, code: int, message: str) -> None:
        if self._json is None:
            super().ended(code, message)
        else:
            self._call = 0
            self.refuse(EtcdError(code, message))

    def _answer(self, pieces: list[bytes]) -> None:
        self._put(pieces)
        self._let_go()
        self._over()

    def refuse(self, error: EtcdError) -> None:
        if self._is_open and (self._json or self._line):  # no other message may follow half a message
            self._break_off(error.message)
        elif self._is_open:
            self._put([status_json(error.code, error.message)])
            self._let_go()
            self._over()

    def _begin(self, status: int, headers: Headers) -> None:
        """Do nothing: the handshake has already sent the status and headers."""

    def _put(self, line: list[bytes]) -> None:
        self._put_frame(_FINAL | _TEXT, [*line[:-1], line[-1].removesuffix(b"\n")])

    def _put_part(self, text: list[bytes], is_first: bool, is_last: bool) -> None:
        first_byte = (_TEXT if is_first else _CONTINUATION) | (_FINAL if is_last else 0)
        self._put_frame(first_byte, [*text[:-1], text[-1].removesuffix(b"\n")])

    def _break_off(self, reason: str) -> None:
        self._close(CloseConnection(CloseReason.INTERNAL_ERROR, reason))

    def _put_frame(self, first_byte: int, text: list[bytes]) -> None:
        """wsproto would copy the text several times in one step, which holds the loop if it is long."""
        if self._frames.state is ConnectionState.OPEN:
            frame = [_frame_header(first_byte, sum(map(len, text))), *text]
            self._unsent = self._parts.server.send_many([(self._http, frame)])[0]

    def _over(self) -> None:
        self._close(CloseConnection(CloseReason.NORMAL_CLOSURE))

    def _send(self, event: Event) -> None:
        try:
            frame = self._frames.send(event)
        except LocalProtocolError:  # the close frame has been sent
            return
        self._unsent = self._parts.server.send_many([(self._http, frame)])[0]

    def _close(self, goodbye: Event) -> None:
        """Send a close frame and end the connection."""
        self._send(goodbye)
        if self._is_open:
            self.on_cancel()
        self._parts.server.finish_many([(self._http, OK, "")])


def _frame_header(first_byte: int, length: int) -> bytes:
    """The header of an unmasked frame (RFC 6455, section 5.2)."""
    if length < 126:
        return bytes((first_byte, length))
    if length < 1 << 16:
        return bytes((first_byte, 126)) + length.to_bytes(2, "big")
    return bytes((first_byte, 127)) + length.to_bytes(8, "big")


def refuse_path(parts: ExchangeParts, http: int, request: HttpRequest, error: EtcdError) -> None:
    """Accept the websocket, send the error, and close it."""
    frames = Connection(ConnectionType.SERVER)
    said = frames.send(TextMessage(status_json(error.code, error.message).decode()))
    goodbye = frames.send(CloseConnection(CloseReason.NORMAL_CLOSURE))
    parts.server.http_reply(http, 101, acceptance(request), b"", end=False)
    parts.server.send_many([(http, [said, goodbye])])
    parts.server.finish_many([(http, OK, "")])
