"""Dispatches the wire's events to their handlers, one batch per turn, and collects the responses.

Rules that hold here:

* A **unary** handler is a plain function `(call, payload, meta) -> Body | None`, where a body is bytes or a
  sequence of bytes. It returns the encoded response, or None if it responds through `Outbox.reply` or
  `Outbox.fail`. It raises `EtcdError` to fail the call. No task or future is created per request, which saves
  CPU time.
* An **async** handler is a coroutine function with the same parameters that returns the body. Use it only for
  infrequent calls.
* A **stream** method is a class (or function) called with `(call, meta)` at OPEN, which returns a `Stream`.
* An exception in a handler fails only that call, with a clear status. So does a panic of the crate. Both are
  reported to `Failures`. A payload that cannot be decoded (protobuf's DecodeError) gets grpc-go's error.
* A request ends with its client. If the call ends while its proposal is still queued, the proposal is
  dropped.
* Responses collect in the `Outbox` and leave in one `reply_many` at the end of the turn. The wire counts and
  times the calls, and reports the slow ones.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple, Protocol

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
from pyetcd.base.runtime.call_ids import is_local
from pyetcd.proto import errors
from pyetcd.proto.errors import (
    CANCELED_CODE,
    DEADLINE_EXCEEDED_CODE,
    INTERNAL,
    OK,
    UNIMPLEMENTED,
    EtcdError,
)
from pyetcd.server.port.failures import Failures
from pyetcd.server.port.held_stream import HeldStream
from pyetcd.server.port.local_calls import CallRouter, LocalCalls, ignore_slow
from pyetcd.store.storage.bolt import DatabaseError

MESSAGE_BYTES_MAX: Final = (1 << 31) - 1  # gRPC's limit
FIRST_WINDOW_BYTES: Final = 65_535 - 5  # of a message, which HTTP/2 clients take without reading it
Body = bytes | Sequence[bytes]
Unary = Callable[[int, bytes, Meta], Body | None]
AsyncUnary = Callable[[int, bytes, Meta], Coroutine[None, None, Body]]
Admit = Callable[[str, bytes, Meta], None]
"""`(method, payload, meta)`: raises EtcdError to refuse a unary call."""

Defer = Callable[[Meta, Callable[[], None], Callable[[Exception], None]], bool]
"""`(meta, run, fail)`: returns whether a call must wait. If so, it later calls `run`, or `fail` with an
error."""

Divert = Callable[[int, str, bytes, Meta], bool]
"""`(call, method, payload, meta)`: returns whether it takes a new call over, so that no handler sees it. A
stream has no payload. It may also raise EtcdError."""

Event = tuple[int, int, int, bytes | HttpRequest | HttpResponse | None, Meta | None]
"""`(kind, call, method, payload, meta)`, as the wire hands it over."""

OnSlow = Callable[[Event, Body | None, float, int, str], None]
"""`(event, response, seconds, code, message)`: reports a slow unary call. A failed one has no response."""

OnStreamEnd = Callable[[int, int, str], None]
"""`(call, code, message)`: reports a stream that either side has ended."""

MAX_EVENTS_PER_TURN = 512
UNKNOWN: Final = 2  # the gRPC code for an unexpected error
BAD_REQUEST: Final = "grpc: error unmarshalling request: "
BAD_MESSAGE: Final = "grpc: failed to unmarshal the received message: "
TOO_LATE: Final = "context deadline exceeded"

_HANDLER_FAILURES: Final[tuple[type[BaseException], ...]] = (*FAILURES, asyncio.CancelledError)

_log = logs.get("api")


class Stream(Protocol):
    """One open stream, as its service sees it. After `on_cancel` the call id is dead."""

    def on_message(self, payload: bytes) -> None: ...
    def on_half_close(self) -> None: ...
    def on_cancel(self) -> None: ...
    def on_writable(self) -> None: ...


OpenStream = Callable[[int, Meta], Stream]
HttpHandler = Callable[[int, HttpRequest, Meta], None]


class Outbox:
    """Collects responses. During a turn, which `begin_turn` announces, the turn flushes them at its end.
    Outside a turn the outbox schedules its own flush."""

    def __init__(
        self,
        server: Server,
        loop: asyncio.AbstractEventLoop,
        slow_seconds: float = 0.0,
        on_slow: OnSlow = ignore_slow,
        on_stream_end: OnStreamEnd | None = None,
    ) -> None:
        """`slow_seconds` is the threshold for local calls. `server` has its own."""
        self._server = server
        self.local = LocalCalls(loop.time, slow_seconds, on_slow)
        self.server = CallRouter(server, self.local)  # for the messages of streams
        self.streams: dict[int, Stream] = {}  # open ones: the dispatcher adds, `finish` removes
        self.replies: list[tuple[int, Body]] = []
        self.on_slow = on_slow
        self.on_stream_end = on_stream_end
        self.on_damage: Callable[[BaseException], None] = lambda error: None
        self.failures = Failures()
        self._loop = loop
        self._ends: list[tuple[int, int, str]] = []
        self._logged_bodies: dict[int, Body] = {}  # for those of `_ends` that were sent in parts
        self._callbacks: list[Callable[[], object]] = []
        self._scheduled = False  # a flush is due, by callback or at the end of the turn

    def begin_turn(self) -> None:
        self._scheduled = True
        self.server.begin_turn()

    def call_soon(self, callback: Callable[[], object], /) -> None:
        """Call `callback` at the start of the next flush, so that what it sends leaves with the responses."""
        self._callbacks.append(callback)
        if not self._scheduled:
            self._schedule()

    def reply(self, call: int, body: Body) -> None:
        """Finish a unary call with a response."""
        if is_local(call):
            self.local.reply(call, body)
            return
        self.replies.append((call, body))
        if not self._scheduled:
            self._schedule()

    def reply_to_read(self, call: int, parts: list[bytes]) -> None:
        """Like `reply`, for a call that has changed nothing.

        The wire's last resort lets a client repeat its call only if the response is sent in parts.
        """
        size = 0
        for part in parts:
            size += len(part)
        if is_local(call) or not FIRST_WINDOW_BYTES < size <= MESSAGE_BYTES_MAX:
            self.reply(call, parts)
            return
        self._server.reply_in_parts(call, size)
        self._server.send_many([(call, parts)])
        self.finish_parts(call, parts)

    def reply_in_parts(self, call: int, size: int, sender: Stream, answers_write: bool) -> None:
        """Begin a unary response of `size` bytes. `sender` goes on as with a stream, up to `finish_parts`."""
        if not is_local(call):
            self._server.reply_in_parts(call, size, answers_write)
        self.streams[call] = sender

    def finish_parts(self, call: int, told: Body) -> None:
        """Finish a response that was sent in parts. `on_slow` gets `told` in its place."""
        if is_local(call):
            self.streams.pop(call, None)
            self.local.reply(call, told)
            return
        self._logged_bodies[call] = told
        self.finish(call, OK, "")

    def finish(self, call: int, code: int, message: str) -> None:
        """Finish a call or stream with a gRPC status. It gets no more events."""
        if self.streams.pop(call, None) is not None and self.on_stream_end is not None:
            self.failures.contain(partial(self.on_stream_end, call, code, message))
        if is_local(call):
            self.local.finish(call, code, message)
            return
        self._ends.append((call, code, message))
        if not self._scheduled:
            self._schedule()

    def fail(self, call: int, error: BaseException) -> None:
        """Finish a call with the status its error stands for."""
        if isinstance(error, EtcdError):
            cause = error.__cause__
            if isinstance(cause, DatabaseError):
                self.on_damage(cause)
            self.finish(call, error.code, error.message)
            return
        if isinstance(error, DatabaseError):
            _log.error("a request read damaged data from the database; replace this member", {"error": error})
            self.on_damage(error)
            self.finish(call, errors.CORRUPT.code, errors.CORRUPT.message)
            return
        self.failures.note(error)
        self.finish(call, UNKNOWN, f"internal error: {type(error).__name__}")

    def _schedule(self) -> None:
        self._scheduled = True
        self._loop.call_soon(self.flush)

    def flush(self) -> None:
        self._scheduled = False
        if self._callbacks:
            callbacks, self._callbacks = self._callbacks, []
            for callback in callbacks:
                try:
                    callback()
                except FAILURES as error:
                    self.failures.note(error)
        if self._ends:
            self.server.hold()
        if self.replies:
            replies, self.replies = self.replies, []
            try:
                for event, at, seconds in self._server.reply_many(replies):
                    self.on_slow(event, replies[at][1], seconds, OK, "")
            except FAILURES as error:  # the replies have left nevertheless
                self.failures.note(error)
        if self._ends:
            ends, self._ends = self._ends, []
            logged, self._logged_bodies = self._logged_bodies, {}
            for event, at, seconds in self._server.finish_many(ends):
                call, code, message = ends[at]
                self.failures.contain(partial(self.on_slow, event, logged.get(call), seconds, code, message))
        self.server.end_turn()


class Handlers(NamedTuple):
    """The handlers of gRPC methods, by their paths."""

    unary: Mapping[str, Unary]
    coroutines: Mapping[str, AsyncUnary]
    streams: Mapping[str, OpenStream]


class Dispatcher:
    """Calls the handler of each event's method."""

    def __init__(
        self,
        server: Server,
        outbox: Outbox,
        methods: Sequence[str],
        handlers: Handlers,
        http: HttpHandler,
        admission: Callable[[], Admit | None],
        on_ended: Callable[[Collection[int]], None],
        deferring: Callable[[], Defer | None] = lambda: None,
        diverting: Callable[[], Divert | None] = lambda: None,
    ) -> None:
        """Once a turn, `admission` returns the check for unary calls and `deferring` the check that may make
        a call wait. That of `diverting` comes before both. None means no check. `on_ended` receives the unary
        calls whose clients have left."""
        self._diverting = diverting
        self._deferring = deferring
        self._server = server
        self._outbox = outbox
        self._unary: list[Unary | None] = [handlers.unary.get(name) for name in methods]
        self._coroutines: list[AsyncUnary | None] = [handlers.coroutines.get(name) for name in methods]
        self._open: list[OpenStream | None] = [handlers.streams.get(name) for name in methods]
        self._names = methods
        self._places = {name: place for place, name in enumerate(methods)}
        self._http = http
        self._admission = admission
        self._on_ended = on_ended
        self._streams = outbox.streams
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._deferred: set[int] = set()  # unary calls that wait for their token to be known
        self._ended: list[int] = []  # unary calls whose clients have gone, in this turn
        self.has_more = False  # the last batch was full, so more events may be waiting
        self.malformed = [0] * len(methods)  # undecodable unary requests, by method

    def handle_events(self) -> None:
        """Handle one batch of the wire's events. This is step 2 of `Turn.run`."""
        events = self._server.drain(MAX_EVENTS_PER_TURN)
        unary = self._unary
        replies = self._outbox.replies
        admit = self._admission() if events else None  # most turns after an fsync have none
        defer = self._deferring() if events else None
        divert = self._diverting() if events else None
        for kind, call, method, payload, meta in events:
            try:
                if kind == UNARY:
                    if divert is not None and divert(call, self._names[method], payload, meta):  # type: ignore[arg-type]
                        continue
                    if defer is not None and self._defers(defer, call, method, payload, meta):  # type: ignore[arg-type]
                        continue
                    if admit is not None:
                        admit(self._names[method], payload, meta)  # type: ignore[arg-type]
                    handler = unary[method]
                    if handler is not None:
                        body = handler(call, payload, meta)  # type: ignore[arg-type]
                        if body is not None:
                            replies.append((call, body))
                    else:
                        self._start(call, method, payload, meta)  # type: ignore[arg-type]
                else:
                    self._other(kind, call, method, payload, meta)
            except _HANDLER_FAILURES as error:
                self._failed(kind, call, method, error)
        if self._ended:
            self._tell_ended()
        self.has_more = len(events) == MAX_EVENTS_PER_TURN

    def _tell_ended(self) -> None:
        ended, self._ended = self._ended, []
        self._outbox.failures.contain(partial(self._on_ended, set(ended)))

    def local(self, kind: int, call: int, name: str, payload: bytes | None, meta: Meta | None) -> None:
        """Handle one event of a local call, like one from the wire."""
        method = self._places.get(name, -1)
        try:
            if method < 0:
                raise EtcdError(UNIMPLEMENTED, self._unknown(name))
            self._outbox.local.came(kind, call, method, payload, meta)
            if kind == UNARY:
                assert payload is not None
                assert meta is not None
                defer = self._deferring()
                if defer is None or not self._defers(defer, call, method, payload, meta):
                    self._answer(call, method, payload, meta)
            else:
                self._other(kind, call, method, payload, meta)
                if self._ended:  # no turn may follow that would report it
                    self._tell_ended()
        except FAILURES as error:
            self._failed(kind, call, method, error)

    def _answer(self, call: int, method: int, payload: bytes, meta: Meta) -> None:
        """Handle one unary call outside a batch."""
        admit = self._admission()
        if admit is not None:
            admit(self._names[method], payload, meta)
        handler = self._unary[method]
        if handler is None:
            self._start(call, method, payload, meta)
            return
        body = handler(call, payload, meta)
        if body is not None:
            self._outbox.reply(call, body)

    def _defers(self, defer: Defer, call: int, method: int, payload: bytes, meta: Meta) -> bool:
        def run() -> None:
            if call not in self._deferred:
                return  # its client has gone
            self._deferred.remove(call)
            try:
                self._answer(call, method, payload, meta)
            except FAILURES as error:
                self._failed(UNARY, call, method, error)

        def fail(error: Exception) -> None:
            self._deferred.discard(call)
            self._outbox.fail(call, error)

        if not defer(meta, run, fail):
            return False
        self._deferred.add(call)
        return True

    def _defers_stream(self, defer: Defer, call: int, method: int, meta: Meta, opener: OpenStream) -> bool:
        held = HeldStream()

        def run() -> None:
            if held.is_cancelled or self._streams.get(call) is not held:
                return
            del self._streams[call]
            try:
                stream = self._streams[call] = opener(call, meta)
                for payload in held.messages:
                    if self._streams.get(call) is stream:
                        stream.on_message(payload)
                if held.is_half_closed and self._streams.get(call) is stream:
                    stream.on_half_close()
            except FAILURES as error:
                self._failed(OPEN, call, method, error)

        def fail(error: Exception) -> None:
            if not held.is_cancelled and self._streams.get(call) is held:
                self._outbox.fail(call, error)

        if not defer(meta, run, fail):
            return False
        self._streams[call] = held
        return True

    def _unknown(self, name: str) -> str:
        service, _, method = name[1:].rpartition("/")
        if any(each.startswith(f"/{service}/") for each in self._places):
            return f"unknown method {method} for service {service}"
        return f"unknown service {service}"

    def _failed(self, kind: int, call: int, method: int, error: BaseException) -> None:
        """Fail the call whose handler raised `error`. Cleaning up after it may fail too."""
        failures = self._outbox.failures
        stream = self._streams.get(call)
        if stream is not None:
            failures.contain(stream.on_cancel)
        failures.contain(partial(self._finish_failed, kind, call, method, error))

    def _finish_failed(self, kind: int, call: int, method: int, error: BaseException) -> None:
        if not isinstance(error, DecodeError):
            self._outbox.fail(call, error)
        elif kind == UNARY:
            self.malformed[method] += 1
            self._outbox.finish(call, INTERNAL, BAD_REQUEST + _decode_text(error))
        else:
            self._outbox.finish(call, INTERNAL, BAD_MESSAGE + _decode_text(error))

    def _other(
        self,
        kind: int,
        call: int,
        method: int,
        payload: bytes | HttpRequest | HttpResponse | None,
        meta: Meta | None,
    ) -> None:
        if kind == MESSAGE:
            stream = self._streams.get(call)
            if stream is not None:
                stream.on_message(payload)  # type: ignore[arg-type]
        elif kind == OPEN:
            opener = self._open[method]
            assert opener is not None, "the wire opens only methods announced as streams"
            assert meta is not None
            divert = self._diverting()
            if divert is not None and divert(call, self._names[method], b"", meta):
                return
            defer = self._deferring()
            if defer is None or not self._defers_stream(defer, call, method, meta, opener):
                self._streams[call] = opener(call, meta)
        elif kind == WRITABLE:
            stream = self._streams.get(call)
            if stream is not None:
                stream.on_writable()
        elif kind == HALF_CLOSE:
            stream = self._streams.get(call)
            if stream is not None:
                stream.on_half_close()
        elif kind == CANCEL:
            self._drop(call)
        elif kind == REJECTED:
            assert isinstance(payload, bytes)
            log_rejected(_log, "client", payload)
        elif kind == PANICKED:
            assert isinstance(payload, bytes)
            self._outbox.failures.note_panic(payload)
        else:
            assert kind == HTTP
            assert isinstance(payload, HttpRequest)
            assert meta is not None
            self._http(call, payload, meta)

    def _drop(self, call: int) -> None:
        stream = self._streams.pop(call, None)
        if stream is not None:
            stream.on_cancel()
            if self._outbox.on_stream_end is not None:
                self._outbox.on_stream_end(call, CANCELED_CODE, "")
            return
        task = self._tasks.pop(call, None)
        if task is not None:
            task.cancel()
        elif call in self._deferred:
            self._deferred.remove(call)
        else:
            self._ended.append(call)

    def _start(self, call: int, method: int, payload: bytes, meta: Meta) -> None:
        handler = self._coroutines[method]
        assert handler is not None, "every announced unary method has a handler"
        self._tasks[call] = asyncio.get_running_loop().create_task(
            self._run(handler, call, method, payload, meta)
        )

    async def _run(self, handler: AsyncUnary, call: int, method: int, payload: bytes, meta: Meta) -> None:
        limit = asyncio.timeout(meta.timeout_seconds)
        try:
            async with limit:
                body = await handler(call, payload, meta)
        except asyncio.CancelledError as error:
            task = asyncio.current_task()
            if task is None or task.cancelling():
                return  # a cancelled task would keep the error, whose traceback holds this frame and the task
            self._failed(UNARY, call, method, error)  # something that the handler awaited was cancelled
        except FAILURES as error:
            if limit.expired():
                self._outbox.finish(call, DEADLINE_EXCEEDED_CODE, TOO_LATE)
            else:
                self._failed(UNARY, call, method, error)
        else:
            self._outbox.reply(call, body)
        finally:
            self._tasks.pop(call, None)

    async def close(self) -> None:
        """Cancel all open streams and running tasks."""
        for call in list(self._streams):
            self._drop(call)
        tasks = list(self._tasks.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def _decode_text(error: DecodeError) -> str:
    """Return the text that Go's protobuf has for this error."""
    if "UTF-8" in str(error):
        return "string field contains invalid UTF-8"
    return "proto: cannot parse invalid wire-format data"
