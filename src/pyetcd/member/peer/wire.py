"""Runs the native `Server` that accepts and dials peer connections, and dispatches its events.

It is separate from the clients' server, so peer messages never queue behind client requests. Rules that hold
here:

* A new request goes to `on_request`, or gets 503 until that is set.
* Other events go to the call's owner, which is unregistered with the call's last event.
* A handler's exception is logged and affects no other call.
* `dial` never raises. It reports every failure as a FAILED event with Go's error text.
* Events are handled inside `run_turn`, which a member sets to its `Turn.run`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from functools import lru_cache
from typing import Final, Protocol

from pyetcd._native import (
    CANCEL,
    FAILED,
    FAILURES,
    HALF_CLOSE,
    HTTP,
    PANICKED,
    REJECTED,
    RESPONSE,
    ClientTls,
    HttpRequest,
    HttpResponse,
    Limits,
    Meta,
    Server,
    Wake,
)
from pyetcd.base import logs
from pyetcd.base.logs.rejected import log_rejected
from pyetcd.base.runtime.outcome import Outcome
from pyetcd.member.peer.url_order import UrlOrder
from pyetcd.net.urls import Url

EVENTS_PER_TURN = 512
STREAM_BACKLOG_BYTES: Final = 1 << 20  # unsent bytes of a call beyond which its sender should wait
HEADER_BYTES: Final = (1 << 20) + 4096  # the limit of Go's HTTP server
REQUEST_BYTES: Final = 64 << 10  # non-raft requests are small, and anyone can send them
TARGETS_CACHED: Final = 64
RAFT_PATH: Final = "/raft"
SNAPSHOT_PATH: Final = "/raft/snapshot"
BOUND_PATH: Final = "/raft/bound"  # for proposals with a term; a program that would ignore it answers 404
STREAMED_PATHS: Final = (RAFT_PATH, BOUND_PATH, SNAPSHOT_PATH)  # their request bodies are streamed
SHUTDOWN_GRACE_SECONDS: Final = 0.0

_log = logs.get("peer")


class Unreachable(Exception):
    """Another member did not respond. The text is Go's."""

    @property
    def has_left(self) -> bool:
        """Whether the request may have reached the member and taken effect."""
        return not str(self).startswith("dial ")

    @property
    def is_failed_lookup(self) -> bool:
        """Whether the member's name could not be resolved."""
        return str(self).startswith("dial tcp: lookup ")


class CallOwner(Protocol):
    """Receives a call's events. The last one is FAILED, CANCEL, a complete RESPONSE, or the HALF_CLOSE of a
    stream that we dialled."""

    def on_event(self, kind: int, payload: object) -> None: ...


OnRequest = Callable[[int, HttpRequest, Meta], None]


class PeerWire:
    """The network endpoint for peers. It needs `start` and `close`, and is only called from the loop.

    * `tls` is used to dial https URLs. None trusts the system's authorities and sends no certificate.
    * `connections` limits concurrent incoming connections; 0 means no limit.
    * `local_address` is the source address for dialling. With None, the system chooses.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        *,
        tls: ClientTls | None,
        dial_timeout_seconds: float,
        connections: int = 0,
        local_address: str | None = None,
    ) -> None:
        self._loop = loop
        self._wake = Wake()
        limits = Limits(
            http_body_bytes=REQUEST_BYTES,
            stream_backlog_bytes=STREAM_BACKLOG_BYTES,
            header_bytes=HEADER_BYTES,
            connections=connections,
        )
        self.server = Server(
            self._wake,
            [],
            limits,
            streamed_paths=STREAMED_PATHS,
            local_address=local_address,
        )
        self.connections = connections
        self._tls = tls
        self._dial_timeout_seconds = dial_timeout_seconds
        self._owners: dict[int, CallOwner] = {}
        self._dialled: dict[int, tuple[bool, str]] = {}  # calls we made: is it a stream, and to which URL
        self.url_order = UrlOrder()
        self._cut_off: Collection[str] = ()
        self._failures = 0
        self._closed = False
        self.internal_errors = 0  # unexpected exceptions and panics while serving peers
        self.headers: Sequence[tuple[str, str]] = ()  # added to every request and accepted stream
        # Gets the ID and the response headers of a peer that has accepted a request for a stream.
        self.on_stream: Callable[[int, Sequence[tuple[str, str]]], None] = lambda id, headers: None
        self.on_request: OnRequest = self._not_ready  # until a `PeerPort` takes over
        self.run_turn: Callable[[Callable[[], None]], None] = lambda handle_events: handle_events()

    def start(self) -> None:
        """Handle events from now on."""
        self._loop.add_reader(self._wake.fileno(), self._turn)

    def cut_off(self, urls: Collection[str]) -> None:
        """Fail open and future requests to exactly these URLs. The test fixtures partition members so."""
        self._cut_off = urls
        for call, (_, url) in list(self._dialled.items()):
            if url in urls:
                self.server.hang_up(call)
                self._hand_over(FAILED, call, b"read: network is unreachable")

    async def request(
        self,
        url: Url,
        method: str,
        path: str,
        headers: Sequence[tuple[str, str]] = (),
        body: bytes = b"",
        *,
        timeout_seconds: float,
    ) -> HttpResponse:
        """Send a request and return its complete response, whatever the status. Raises Unreachable."""
        waiter = _Waiter(self._loop)
        call = self.dial(url, method, path, headers, waiter, body=body, timeout_seconds=timeout_seconds)
        return await self._response(call, waiter)

    async def connect_anew(self, url: Url, path: str, timeout_seconds: float) -> None:
        """Get a path over a connection that is opened for that alone. Raises Unreachable."""
        waiter = _Waiter(self._loop)
        call = self.dial(url, "GET", path, (), waiter, stream=True, timeout_seconds=timeout_seconds)
        await self._response(call, waiter)

    async def _response(self, call: int, waiter: _Waiter) -> HttpResponse:
        try:
            return await waiter.answer.wait()
        except asyncio.CancelledError:
            self.hang_up(call)
            raise

    def dial(
        self,
        url: Url,
        method: str,
        path: str,
        headers: Sequence[tuple[str, str]],
        owner: CallOwner,
        *,
        stream: bool = False,
        upload: bool = False,
        idle_timeout_seconds: float = 0,
        body: bytes = b"",
        timeout_seconds: float = 0,
    ) -> int:
        """Start a request whose events go to `owner`. A timeout of 0 means none.

        With `stream`, the response arrives in pieces. With `upload`, the caller sends the body through
        `server.send_many` and ends it with `server.finish_many`.
        """
        if url.text in self._cut_off:
            self.url_order.failed(url.text)
            return self._fail_soon(owner, f"dial tcp {url.host}: connect: network is unreachable")
        try:
            if url.is_secure and self._tls is None:
                self._tls = ClientTls()  # as Go does without a flag: the system's authorities
            call = self.server.dial(
                target_of(url),
                method,
                path,
                (*headers, *self.headers),
                body,
                tls=self._tls if url.is_secure else None,
                stream=stream,
                upload=upload,
                connect_timeout=self._dial_timeout_seconds,
                idle_timeout=idle_timeout_seconds,
                timeout=timeout_seconds,
            )
        except (ValueError, RuntimeError) as error:  # an invalid request, or the wire is closed
            return self._fail_soon(owner, str(error))
        self._owners[call] = owner
        self._dialled[call] = stream, url.text
        return call

    def hang_up(self, call: int) -> None:
        """Abort a served or dialled call. Unsent bytes are dropped, and its owner gets no more events."""
        self._dialled.pop(call, None)
        self._owners.pop(call, None)
        if call >= 0:
            self.server.hang_up(call)

    def own(self, call: int, owner: CallOwner) -> None:
        """From now on the events of this served call go to `owner`."""
        self._owners[call] = owner

    def disown(self, call: int) -> None:
        """Stop delivering this call's events."""
        self._owners.pop(call, None)
        self._dialled.pop(call, None)

    async def close(self) -> None:
        """Stop serving and drop all connections."""
        if self._closed:
            return
        self._closed = True
        self.server.stop_accepting()
        self._loop.remove_reader(self._wake.fileno())
        self._owners.clear()
        self._dialled.clear()
        await self._loop.run_in_executor(None, self.server.shutdown, SHUTDOWN_GRACE_SECONDS)

    def _turn(self) -> None:
        if self._closed:
            return
        self._wake.clear()
        self.run_turn(self._handle_events)

    def _handle_events(self) -> None:
        events = self.server.drain(EVENTS_PER_TURN)
        for kind, call, _, payload, meta in events:
            try:
                if kind == HTTP:
                    self.on_request(call, payload, meta)  # type: ignore[arg-type]
                elif kind == REJECTED:
                    assert isinstance(payload, bytes)
                    log_rejected(_log, "peer", payload)
                elif kind == PANICKED:
                    assert isinstance(payload, bytes)
                    self.internal_errors += 1
                    _log.error(
                        "internal error in the network code; please report it",
                        {"error": payload.decode(errors="replace")},
                    )
                else:
                    self._hand_over(kind, call, payload)
            except FAILURES as error:
                self.internal_errors += 1
                _log.error(
                    "internal error in handling a peer; please report it", {"error": repr(error)}, exc=error
                )
                if kind == HTTP:  # if the handler has already responded, this response is dropped
                    self.server.http_reply(call, 500, (), b"")
        if len(events) == EVENTS_PER_TURN:
            self._loop.call_soon(self._turn)

    def _hand_over(self, kind: int, call: int, payload: object) -> None:
        owner = self._owners.get(call)
        if owner is None:
            return
        if kind in (FAILED, CANCEL):
            if call in self._dialled:
                self.url_order.failed(self._dialled[call][1])
            self.disown(call)
        elif kind in (RESPONSE, HALF_CLOSE) and call in self._dialled:
            is_stream, url = self._dialled[call]
            self.url_order.answered(url)
            if kind == (HALF_CLOSE if is_stream else RESPONSE):
                self.disown(call)
        owner.on_event(kind, payload)

    def _not_ready(self, call: int, request: HttpRequest, meta: Meta) -> None:
        self.server.http_reply(call, 503, (), b"")

    def _fail_soon(self, owner: CallOwner, reason: str) -> int:
        """Schedule FAILED for a request that could not start, and return a negative call ID for it."""
        self._failures += 1
        call = -self._failures
        self._owners[call] = owner
        self._loop.call_soon(self._hand_over, FAILED, call, reason.encode())
        return call


class _Waiter:
    """Receives a call's response."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.answer: Outcome[HttpResponse] = Outcome(loop)

    def on_event(self, kind: int, payload: object) -> None:
        if kind == RESPONSE:
            self.answer.succeed(payload)  # type: ignore[arg-type]
        elif kind in (FAILED, CANCEL):
            self.answer.fail(Unreachable(reason_of(payload)))


def reason_of(payload: object) -> str:
    """The text of a FAILED event."""
    return payload.decode("utf-8", "replace") if isinstance(payload, bytes) else "EOF"


@lru_cache(TARGETS_CACHED)
def target_of(url: Url) -> str:
    """Convert a URL to the wire's target: `host:port` or `unix:path`."""
    if url.is_unix:
        return "unix:" + url.socket_path
    if url.port:
        return url.host
    return f"{url.host.removesuffix(':')}:{443 if url.is_secure else 80}"
