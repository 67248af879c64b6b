"""Serves gateway requests whose response is a stream, with one line of JSON for each message.

Each message is a `{"result":…}` line. A failed stream ends with an `{"error":…}` line. If nothing was sent
before the error, it also sets the HTTP status. Each line is one HTTP chunk, because clients such as etcd3gw
parse chunk by chunk. Only a message that comes in parts, for lack of memory, takes several.

Small messages are converted to JSON at once. A large one is converted in a job, and later messages queue
behind it. Queued bytes count towards the client's backlog, so handlers pause and resume at the same limit as
on a gRPC stream.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Generator
from typing import Final

from pyetcd._native import FAILURES, HALF_CLOSE, MESSAGE, OPEN, WRITABLE, Meta
from pyetcd.proto.errors import OK, UNAVAILABLE, EtcdError
from pyetcd.server.api.gateway import decode
from pyetcd.server.api.gateway.encode import json_of
from pyetcd.server.api.gateway.exchanges import (
    FROM_GRPC,
    JSON,
    Exchange,
    ExchangeParts,
    check_size,
    first_message,
    joined,
    too_large,
)
from pyetcd.server.api.gateway.json_parts import JsonParts
from pyetcd.server.api.gateway.json_tokens import UnfitValue
from pyetcd.server.api.gateway.json_values import UNEXPECTED_EOF, BadJson, value_end
from pyetcd.server.api.gateway.paths import GatewayMethod
from pyetcd.server.api.gateway.status import http_status, status_json
from pyetcd.server.port.http_reply import Headers
from pyetcd.server.port.local_calls import Body

MESSAGES_PER_SLICE: Final = 16
LOOKS_MAX: Final = 64  # attempts to parse one value that turns out to be incomplete
BACKLOG_BYTES: Final = 1 << 20  # the wire's own bound
_RESULT, _LINE_END = b'{"result":', b"}\n"


class ResponseHalf(Exchange):
    """The response half of a stream. `_begin`, `_put` and `_over` write its lines as an HTTP body."""

    def __init__(
        self, parts: ExchangeParts, http: int, rpc: GatewayMethod, meta: Meta, headers: Headers
    ) -> None:
        super().__init__(parts, http, rpc, meta, headers)
        self._waiting: deque[tuple[bytes, int | None]] = deque()  # a part has its `message_bytes`
        self._line: JsonParts | None = None  # of a message that has begun in parts
        self._owed_bytes = 0  # of that message
        self._waiting_bytes = 0
        self._end: tuple[int, str] | None = None  # the final status, sent once the queue is empty
        self._has_begun = False
        self._is_full = False
        self._unsent = 0  # the backlog that the wire last reported
        self._converting = False
        self._input_bytes = 0

    def _consumed(self, count: int, unparsed: int) -> None:
        """Acknowledge input. Until its first answer, a call that waits for its token keeps all of it."""
        self._input_bytes += count
        self._parts.server.consumed(self._http, count, unparsed if self._has_begun else self._input_bytes)

    def replied(self, body: Body) -> None:
        raise AssertionError("a stream has no single answer")

    def sent(self, body: Body) -> int:
        return self._queue(joined(body), None)

    def sent_part(self, body: Body, message_bytes: int) -> int:
        return self._queue(joined(body), message_bytes)

    def _queue(self, data: bytes, message_bytes: int | None) -> int:
        self._waiting.append((data, message_bytes))
        self._count_waiting(len(data))
        self._convert()
        backlog = self._unsent + self._waiting_bytes
        if self._waiting and not self._parts.jobs.budget.has_room(self._meta):
            backlog += BACKLOG_BYTES
        if backlog > BACKLOG_BYTES:
            self._is_full = True
        return backlog if self._is_open else -1

    def _count_waiting(self, change: int) -> None:
        if self._is_open:
            self._waiting_bytes += change
            self._parts.jobs.budget.keep(self._meta, change)

    def _let_go(self) -> None:
        self._count_waiting(-self._waiting_bytes)
        super()._let_go()

    def ended(self, code: int, message: str) -> None:
        self._call = 0
        self._end = (code, message)
        self._convert()

    def on_writable(self) -> None:
        self._unsent = 0
        self._look_writable()

    def _look_writable(self) -> None:
        if self._is_full and not self._waiting and self._unsent <= BACKLOG_BYTES:
            self._is_full = False
            if self._call:
                self._tell(WRITABLE)

    def _convert(self) -> None:
        """Convert the queued messages to lines, in order."""
        while self._waiting and not self._converting and self._is_open:
            data, message_bytes = self._waiting[0]
            if message_bytes is None:
                self._converting = True
                self._convert_job(data)
            else:
                self._convert_part(data, message_bytes)
        if not self._waiting and self._is_open and self._end is not None:
            self._finish(*self._end)

    def _convert_part(self, data: bytes, message_bytes: int) -> None:
        self._count_waiting(-len(self._waiting.popleft()[0]))
        text = []
        if self._line is None:
            self._line, self._owed_bytes = JsonParts(self._rpc.response), message_bytes
            text.append(_RESULT)
        text += self._line.add(data)
        self._owed_bytes -= len(data)
        if not self._owed_bytes:
            text += (self._line.end(), _LINE_END)
            self._line = None
        self._put_part(text, is_first=message_bytes > 0, is_last=self._line is None)

    def _convert_job(self, data: bytes) -> None:
        job = json_of(self._rpc.response, data, html=True)
        try:
            next(job)
        except StopIteration as stop:
            self._converted(stop.value)
        except FAILURES as error:  # the sender serves other clients too, and must not be re-entered
            self._parts.loop.call_soon(self._failed, error)
        else:
            self._running = self._parts.jobs.start(
                job, self._converted_later, self._failed, meta=self._meta, queues=False
            )

    def _converted_later(self, pieces: list[bytes]) -> None:
        self._running = None
        self._converted(pieces)
        self._convert()
        self._look_writable()  # never from within `sent`, which would re-enter the sender

    def _converted(self, pieces: list[bytes]) -> None:
        self._converting = False
        self._count_waiting(-len(self._waiting.popleft()[0]))
        if not self._has_begun:
            self._has_begun = True
            self._begin(200, (*self._headers, *FROM_GRPC, *JSON))
        self._put([_RESULT, *pieces, _LINE_END])

    def _finish(self, code: int, message: str) -> None:
        if self._line is not None:  # no error line may follow half a line
            self._break_off(message)
            return
        if not self._has_begun:
            kind = JSON if code else ()
            self._begin(http_status(code), (*self._headers, *kind))
        if code != OK:
            self._put([b'{"error":', status_json(code, message, html=True), _LINE_END])
        self._let_go()
        self._over()

    def refuse(self, error: EtcdError) -> None:
        if self._has_begun and self._is_open:
            self._finish(error.code, error.message)
        else:
            super().refuse(error)

    # Output

    def _begin(self, status: int, headers: Headers) -> None:
        self._parts.server.http_reply(self._http, status, headers, b"", end=False)

    def _put(self, line: list[bytes]) -> None:
        self._unsent = self._parts.server.send_many([(self._http, b"".join(line))])[0]

    def _put_part(self, text: list[bytes], is_first: bool, is_last: bool) -> None:
        self._put(text)

    def _break_off(self, reason: str) -> None:
        self._let_go()
        self._parts.server.finish_many([(self._http, UNAVAILABLE, reason)])

    def _over(self) -> None:
        self._parts.server.finish_many([(self._http, OK, "")])


class StreamOfOne(ResponseHalf):
    """A server-streaming call. Its one request is validated before the call is opened."""

    def __init__(
        self, parts: ExchangeParts, http: int, rpc: GatewayMethod, meta: Meta, headers: Headers, body: bytes
    ) -> None:
        super().__init__(parts, http, rpc, meta, headers)
        self._run(first_message(rpc.request, body, parts.message_bytes_max), self._ask)

    def _ask(self, payload: bytes) -> None:
        self._open_call()
        self._tell(OPEN)
        for kind, data in ((MESSAGE, payload), (HALF_CLOSE, None)):
            if self._call:
                self._tell(kind, data)


class StreamOfMany(ResponseHalf):
    """A bidirectional call. Each JSON value in the body is a message, dispatched as soon as it is complete,
    so the client may keep the request open and send more. As in etcd, an invalid value silently ends the
    input."""

    def __init__(
        self, parts: ExchangeParts, http: int, rpc: GatewayMethod, meta: Meta, headers: Headers, body: bytes
    ) -> None:
        """`body` is the whole body if it came with the request. Otherwise it arrives by `on_message`."""
        super().__init__(parts, http, rpc, meta, headers)
        self._heard: deque[bytes] = deque()  # unparsed input; bounded by the wire's read-ahead
        self._has_ended = False  # the input has ended
        self._text = b""  # an incomplete value
        self._looks = 0  # attempts to parse it
        self._open_call()
        self._tell(OPEN)
        if body:
            self._has_ended = True
            self.on_message(body)

    def on_message(self, payload: bytes) -> None:
        self._heard.append(payload)
        self._listen()

    def on_half_close(self) -> None:
        self._has_ended = True
        self._listen()

    def _listen(self) -> None:
        if self._reading is not None or not self._call:
            return
        job = self._messages()
        try:
            next(job)
        except StopIteration:
            return
        except FAILURES as error:
            self._failed(error)
        else:
            self._reading = self._parts.jobs.start(job, self._has_listened, self._failed)

    def _has_listened(self, _: None) -> None:
        self._reading = None
        if self._heard or self._has_ended:
            self._listen()

    def _messages(self) -> Generator[None]:
        """Process the input received so far."""
        while self._heard and self._call:
            payload = self._heard.popleft()
            self._text += payload
            if b"}" in payload:  # else no message ends here
                yield from self._dispatch_complete()
            self._consumed(len(payload), len(self._text))
            if len(self._text) > 2 * self._parts.message_bytes_max:
                raise too_large(len(self._text), self._parts.message_bytes_max)
            if self._looks > LOOKS_MAX:
                self._has_ended = True
                self._heard.clear()
        if self._has_ended and self._call:
            self._tell(HALF_CLOSE)
            self._has_ended = False

    def _dispatch_complete(self) -> Generator[None]:
        """Dispatch each complete message and keep the rest."""
        text = self._text
        at = count = 0
        try:
            while self._call:
                end = yield from value_end(text, at)
                if end < 0:
                    at = len(text)
                    break
                payload = yield from decode.message(self._rpc.request, text[at:end].strip(b" \t\r\n"))
                at = end
                check_size(payload, self._parts.message_bytes_max)
                if self._call:
                    self._tell(MESSAGE, payload)
                count += 1
                if count % MESSAGES_PER_SLICE == 0:
                    yield
        except (BadJson, UnfitValue) as error:
            if str(error) != UNEXPECTED_EOF:
                self._has_ended = True
                self._heard.clear()
                at = len(text)
        self._text = text[at:]
        self._looks = 0 if at else self._looks + 1
