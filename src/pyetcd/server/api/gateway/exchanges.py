"""The base of unary and streaming gateway requests: ties one HTTP request to the call it makes.

To the dispatcher an exchange is a `Stream`, which is notified when the client disconnects or can take more.
To the handlers it is the `LocalReceiver` of their responses. It ends exactly once: after the last byte of
the response, or when the client disconnects.

Converting a body or a response starts at once, and continues as a job if it takes more than one slice.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Generator
from typing import Final, NamedTuple

from pyetcd._native import CANCEL, FAILURES, Meta, Server
from pyetcd.base.containers.fair_queue import LIGHT_BYTES
from pyetcd.member.flow.jobs import JobHandle, Jobs
from pyetcd.proto.errors import (
    CANCELED_CODE,
    DEADLINE_EXCEEDED_CODE,
    INTERNAL,
    INVALID_ARGUMENT,
    RESOURCE_EXHAUSTED,
    UNAUTHENTICATED,
    EtcdError,
)
from pyetcd.server.api.gateway import decode
from pyetcd.server.api.gateway.encode import json_of
from pyetcd.server.api.gateway.fields import Table
from pyetcd.server.api.gateway.json_tokens import UnfitValue
from pyetcd.server.api.gateway.json_values import BadJson, value_end
from pyetcd.server.api.gateway.paths import GatewayMethod
from pyetcd.server.api.gateway.status import http_status, status_json
from pyetcd.server.port.dispatch import Dispatcher, Outbox
from pyetcd.server.port.http_reply import Headers
from pyetcd.server.port.local_calls import Body

JSON: Final[Headers] = (("Content-Type", "application/json"),)
FROM_GRPC: Final[Headers] = (("Grpc-Metadata-Content-Type", "application/grpc"),)  # Go's answers have it
LATE: Final = EtcdError(DEADLINE_EXCEEDED_CODE, "context deadline exceeded")
CONVERTING_COPIES: Final = 3  # of a response: the message and its JSON, which is larger


class ExchangeParts(NamedTuple):
    """The dependencies that all exchanges share."""

    server: Server
    outbox: Outbox
    dispatcher: Dispatcher
    jobs: Jobs
    loop: asyncio.AbstractEventLoop
    message_bytes_max: int


class Exchange(ABC):
    """One HTTP request. `http` is its call ID on the wire; `headers` go on every response of this port."""

    def __init__(
        self, parts: ExchangeParts, http: int, rpc: GatewayMethod, meta: Meta, headers: Headers
    ) -> None:
        self._parts = parts
        self._http = http
        self._rpc = rpc
        self._meta = meta
        self._headers = headers
        self._call = 0  # the local call's ID, or 0
        self._running: JobHandle | None = None
        self._reading: JobHandle | None = None  # the job that parses a stream's input
        self._timer: asyncio.TimerHandle | None = None
        self._is_open = True
        self._began = parts.loop.time()
        parts.outbox.streams[http] = self
        if meta.timeout_seconds is not None:
            self._timer = parts.loop.call_later(max(meta.timeout_seconds, 0.0), self._expired)
        self._is_late = meta.timeout_seconds is not None and meta.timeout_seconds < 0

    # Called by the handlers

    @abstractmethod
    def replied(self, body: Body) -> None: ...
    @abstractmethod
    def ended(self, code: int, message: str) -> None: ...
    @abstractmethod
    def sent(self, body: Body) -> int: ...

    def sent_part(self, body: Body, message_bytes: int) -> int:
        raise AssertionError("only a stream has messages in parts")

    # Client events from the wire

    def on_message(self, payload: bytes) -> None:
        raise AssertionError("only a websocket's client says anything after its request")

    def on_half_close(self) -> None:
        raise AssertionError("only a websocket's client says anything after its request")

    @abstractmethod
    def on_writable(self) -> None: ...

    def on_cancel(self) -> None:
        """The client has gone."""
        self._let_go()
        self._give_up(CANCELED_CODE)

    # Helpers for subclasses

    def _open_call(self, takes_parts: bool = False) -> int:
        self._call = self._parts.outbox.local.open(self, self._http, takes_parts)
        return self._call

    def _tell(self, kind: int, payload: bytes | None = None) -> None:
        """Pass an event of the call to the handlers."""
        if self._is_late:
            self._expired()
            return
        self._parts.dispatcher.local(kind, self._call, self._rpc.name, payload, self._meta)

    def _give_up(self, code: int) -> None:
        """Cancel the call, and count it under the status `code`."""
        call, self._call = self._call, 0
        if call:
            self._parts.outbox.local.close(call, code)
            self._parts.dispatcher.local(CANCEL, call, self._rpc.name, None, None)

    def _let_go(self) -> None:
        """End the exchange: unregister it and cancel its timer and jobs."""
        self._is_open = False
        self._parts.outbox.streams.pop(self._http, None)
        if self._timer is not None:
            self._timer.cancel()
        for handle in (self._running, self._reading):
            if handle is not None:
                handle.cancel()

    def _is_overdue(self) -> bool:
        timeout = self._meta.timeout_seconds
        return timeout is not None and self._parts.loop.time() - self._began >= timeout

    def _expired(self) -> None:
        if self._is_open:
            self._give_up(LATE.code)
            self.ended(LATE.code, LATE.message)

    def _run_json(self, body: Body, done: Callable[[list[bytes]], None]) -> None:
        """Convert a unary response to JSON."""
        message = joined(body)
        self._run(json_of(self._rpc.response, message), done, CONVERTING_COPIES * len(message))

    def _run[Result](
        self, job: Generator[None, None, Result], done: Callable[[Result], None], kept_bytes: int = 0
    ) -> None:
        """Run the first slice now and the rest as a job. Only one such job may run at a time."""

        def finished(result: Result) -> None:
            self._running = None
            try:
                done(result)
            except FAILURES as error:
                self._failed(error)

        try:
            next(job)
        except StopIteration as stop:
            finished(stop.value)
        except FAILURES as error:
            self._failed(error)
        else:
            jobs, meta, is_large = self._parts.jobs, self._meta, kept_bytes > LIGHT_BYTES
            self._running = jobs.start(
                job, finished, self._failed, meta=meta, kept_bytes=kept_bytes, queues=is_large
            )

    def _failed(self, error: Exception) -> None:
        """Cancel the call and report the error of a failed conversion."""
        self._running = None
        self._give_up(CANCELED_CODE)
        self.refuse(error_of(error, self._parts))

    def refuse(self, error: EtcdError) -> None:
        """Respond with an error, in the form used before a call has sent anything."""
        if self._is_open:
            self._let_go()
            send_error(self._parts.server, self._http, error, self._headers)


def error_of(error: Exception, parts: ExchangeParts) -> EtcdError:
    """Return what the client is told of `error`. An unexpected one is also logged and counted."""
    if isinstance(error, EtcdError):
        return error
    if isinstance(error, (BadJson, UnfitValue)):
        return EtcdError(INVALID_ARGUMENT, str(error))
    parts.outbox.failures.note(error)
    return EtcdError(INTERNAL, f"internal error: {type(error).__name__}")


def send_error(server: Server, http: int, error: EtcdError, headers: Headers) -> None:
    if error.code == UNAUTHENTICATED:
        headers = (*headers, ("WWW-Authenticate", error.message))
    body = status_json(error.code, error.message)
    server.http_reply(http, http_status(error.code), (*headers, *JSON), body)


def first_message(table: Table, text: bytes, limit: int) -> Generator[None, None, bytes]:
    """Return the message that the body's first JSON value describes. An empty body is an empty message.

    Raises BadJson or UnfitValue for bad input, and EtcdError if the message is larger than `limit` bytes.
    """
    start = 0
    end = yield from value_end(text, start)
    if end < 0:
        return b""
    payload = yield from decode.message(table, text[start:end].strip(b" \t\r\n"))
    check_size(payload, limit)
    return payload


def check_size(payload: bytes, limit: int) -> None:
    """Raise EtcdError if the message exceeds the gRPC size limit."""
    if len(payload) > limit:
        raise too_large(len(payload), limit)


def too_large(size: int, limit: int) -> EtcdError:
    return EtcdError(RESOURCE_EXHAUSTED, f"grpc: received message larger than max ({size} vs. {limit})")


def joined(body: Body) -> bytes:
    return body if isinstance(body, bytes) else b"".join(body)
