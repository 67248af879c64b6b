"""Implements the native wire's interface on the simulated network.

`Server` replaces `_native.Server`. It serves clients' calls (`GrpcCall`) and other members' requests, and
dials those members. Each peer request is its own connection (`Exchange`), which can break before the request
arrives, after it, or during the response. As in the native wire, events queue until the loop drains them, and
`Wake` wakes the loop.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from mypy_extensions import mypyc_attr

from pyetcd._native import (
    CANCEL,
    FAILED,
    HALF_CLOSE,
    HTTP,
    MESSAGE,
    OPEN,
    RESPONSE,
    UNARY,
    WRITABLE,
    Limits,
    Meta,
)
from pyetcd.base.containers.fair_queue import FREE_BYTES, SMALL_BYTES
from pyetcd.member.flow import response_budget
from pyetcd.member.peer.wire import SNAPSHOT_PATH
from pyetcd.server.api import server as client_port
from tests.simulator.world.network import Connection, Network

if TYPE_CHECKING:
    from tests.simulator.world.surroundings import Surroundings

Body = bytes | Sequence[bytes]
Headers = Sequence[tuple[str, str]]
UNAVAILABLE: Final = 14
CLOSED: Final = "transport is closing"
NOT_READ: Final = "etcdserver: the stream was ended because its client stopped reading"
BEGINNINGS: Final = frozenset((UNARY, OPEN, HTTP))  # events that a call begins with


def _lowered(headers: Headers) -> Headers:
    """The native wire delivers header names in lower case."""
    return [(name.lower(), value) for name, value in headers]


@lru_cache(maxsize=512)
def _meta(peer: str, authority: str, headers: Headers, timeout_seconds: float | None) -> Meta:
    """As in the native wire, calls with equal metadata share one object."""
    return Meta(peer=peer, authority=authority, headers=headers, timeout_seconds=timeout_seconds)


def joined(body: Body) -> bytes:
    return body if isinstance(body, bytes) else b"".join(body)


class Request:
    """`_native.HttpRequest`."""

    cut_bytes = 0

    def __init__(self, method: str, target: str, headers: Headers, body: bytes) -> None:
        self.method = method
        self.target = target
        self.headers = headers
        self.body = body


class Response:
    """`_native.HttpResponse`."""

    def __init__(self, status: int, headers: Headers, body: bytes) -> None:
        self.status = status
        self.headers = headers
        self.body = body


class Wake:
    """`_native.Wake`: its descriptor is a number that only simulated loops know."""

    def __init__(self, around: Surroundings) -> None:
        self._loop = around.loop
        self._fd = around.new_descriptor()
        self._rung = False

    def fileno(self) -> int:
        return self._fd

    def clear(self) -> None:
        self._rung = False

    def ring(self) -> None:
        if not self._rung:
            self._rung = True
            self._loop.readable(self._fd)


class Server:
    """`_native.Server` of one process."""

    def __init__(
        self,
        around: Surroundings,
        wake: Wake,
        methods: Sequence[tuple[str, bool]],
        limits: Limits,
        *,
        streamed_paths: Sequence[str] = (),
        **_: object,
    ) -> None:
        self.around = around
        self.network: Network = around.network
        self.name = around.name
        self.methods = {name: (place, streams) for place, (name, streams) in enumerate(methods)}
        self.streamed_paths = frozenset(streamed_paths)
        self.backlog_bytes = 1 << 20
        self._limits = limits
        self._looks_for_unread = False
        self._wake = wake
        self._events: list[tuple[Any, ...]] = []
        self._given_up: set[int] = set()  # calls whose clients have gone since events were drained
        self._calls: dict[int, Exchange | GrpcCall] = {}
        self._sending: dict[GrpcCall, None] = {}  # those that may have a backlog
        self._count = 0
        self._addresses: list[str] = []
        self.on_http_reply: Callable[[int, int, bytes], object] = lambda call, status, body: None
        self.goodbyes = 0
        self.is_closed = False
        around.servers.append(self)

    # Events

    def add(self, connection: Exchange | GrpcCall) -> int:
        self._count += 1
        self._calls[self._count] = connection
        return self._count

    def tell(
        self, kind: int, call: int, method: int = 0, payload: object = None, meta: Meta | None = None
    ) -> None:
        if self.is_closed:
            return
        if kind == CANCEL:
            self._given_up.add(call)
        self._events.append((kind, call, method, payload, meta))
        self._wake.ring()

    def over(self, call: int) -> None:
        self._calls.pop(call, None)

    def may_serve(self, call: int) -> bool:
        """Return whether the process may take a call for open: it has not answered, nor learned of an end."""
        return self.is_closed or call in self._calls or any(each[1] == call for each in self._events)

    def drain(self, max_events: int) -> list[tuple[Any, ...]]:
        """Return the queued events, dropping the first event of any call that is already cancelled."""
        if self._given_up:
            gone, self._given_up = self._given_up, set()
            kept = [event for event in self._events if event[0] not in BEGINNINGS or event[1] not in gone]
            self._events = kept
        events = self._events
        if len(events) <= max_events:
            self._events = []
            return events
        drained, self._events = events[:max_events], events[max_events:]
        self._wake.ring()
        return drained

    # Serving

    def listen(
        self,
        descriptor: Any,
        tls: object = None,
        also_plain: bool = True,
        grpc: bool = True,
        http: bool = True,
    ) -> None:
        self.network.listeners[descriptor] = self
        self._addresses.append(descriptor)

    def stop_accepting(self) -> None:
        for address in self._addresses:
            if self.network.listeners.get(address) is self:
                del self.network.listeners[address]
        self._addresses.clear()

    def reply_many(self, replies: Sequence[tuple[int, Body]]) -> list[Any]:
        for call, body in replies:
            connection = self._calls.pop(call, None)
            if isinstance(connection, GrpcCall):
                self._sending[connection] = None
                connection.reply(joined(body))
        return []

    def reply_in_parts(self, call: int, message_bytes: int, answers_write: bool = False) -> None:
        connection = self._calls.get(call)
        if isinstance(connection, GrpcCall):
            connection.owed_bytes = message_bytes

    def finish_many(self, ends: Sequence[tuple[int, int, str]]) -> list[Any]:
        for call, code, message in ends:
            connection = self._calls.get(call)
            if isinstance(connection, GrpcCall):
                del self._calls[call]
                connection.finish(code, message)
            elif connection is not None:
                connection.end_body(self, code)
        return []

    def send_many(self, messages: Sequence[tuple[int, Body]]) -> list[int]:
        unsent: list[int] = []
        for call, body in messages:
            connection = self._calls.get(call)
            if isinstance(connection, GrpcCall):
                self._sending[connection] = None
            unsent.append(-1 if connection is None else connection.send(self, joined(body)))
        return unsent

    def send_part(self, call: int, data: Body, message_bytes: int) -> int:
        connection = self._calls.get(call)
        if not isinstance(connection, GrpcCall):
            return -1
        self._sending[connection] = None
        return connection.send_part(self, joined(data), message_bytes)

    def send_fanout(self, calls: Sequence[int], body: Body) -> list[int]:
        whole = joined(body)
        return self.send_many([(call, whole) for call in calls])

    def hold(self) -> None:
        """There is no thread to wake."""

    def release(self) -> None: ...

    def http_reply(self, call: int, status: int, headers: Headers, body: Body, end: bool = True) -> None:
        connection = self._calls.get(call)
        self.on_http_reply(call, status, joined(body))
        if isinstance(connection, Exchange):
            connection.answer(status, headers, joined(body), end)

    def consumed(self, call: int, count: int, kept: int = 0) -> None:
        """Reading ahead has no bound here."""

    def hang_up(self, call: int) -> None:
        connection = self._calls.pop(call, None)
        if connection is not None:
            connection.broken(self)

    # Dialling

    def dial(
        self,
        target: str,
        method: str,
        path: str,
        headers: Headers,
        body: Body = b"",
        *,
        tls: object = None,
        stream: bool = False,
        upload: bool = False,
        connect_timeout: float = 0.0,
        idle_timeout: float = 0.0,
        timeout: float = 0.0,
    ) -> int:
        if self.is_closed:
            raise RuntimeError("the wire is closed")
        exchange = Exchange(
            self, target, Request(method, path, _lowered(headers), joined(body)), stream, upload
        )
        exchange.begin(connect_timeout, idle_timeout, timeout)
        return exchange.call

    # The rest

    def connections(self) -> int:
        return len(self._calls)

    def message_bytes(self) -> tuple[int, int]:
        return 0, 0

    def call_counts(self) -> list[tuple[int, int, int, int, list[int], list[int], float]]:
        return [(0, 0, 0, 0, [0] * 17, [0], 0.0) for _ in self.methods]

    def caller_counts(self) -> list[tuple[str, int, int]]:
        return []

    def refusals(self) -> list[tuple[str, int, str]]:
        return []

    def waits(self) -> list[tuple[str, int, str]]:
        return []

    def held_bytes(self) -> tuple[int, int]:
        return 0, sum([call.backlog for call in self._sending])

    def unsent_bytes(self, meta: Meta, only_small: bool = False) -> int:
        """All calls of one machine count as one connection."""
        self._sending = {call: None for call in self._sending if call.backlog}
        own = [call for call in self._sending if call.peer == meta.peer]
        return sum([call.backlog for call in own if call.is_small or not only_small])

    def has_room(self, meta: Meta) -> bool:
        free = self._limits.read_ahead_bytes - self.held_bytes()[1]
        light: int = vars(response_budget)["LIGHT_BYTES"]  # as this run has drawn it
        return self.unsent_bytes(meta) <= max(free, light)

    def stalled_seconds(self, call: int) -> float:
        connection = self._calls.get(call)
        return connection.stalled_seconds if isinstance(connection, GrpcCall) else float("inf")

    def look_for_unread(self) -> None:
        if not self._looks_for_unread:
            self._looks_for_unread = True
            self.network.world.after(response_budget.STALLED_SECONDS / 10, self._end_unread)

    def _end_unread(self) -> None:
        """The last resort. Here it ends only calls whose clients pause."""
        self._looks_for_unread = False
        unread = [call for call in self._sending if call.stalled_seconds and call.backlog > FREE_BYTES]
        if self.is_closed or not unread:
            return
        self.look_for_unread()
        if self.held_bytes()[1] > self._limits.response_bytes:
            for call in sorted(unread, key=lambda each: -each.stalled_seconds):
                is_due = call.stalled_seconds >= response_budget.STALLED_SECONDS
                if is_due and self.held_bytes()[1] > self._limits.read_ahead_bytes:
                    call.break_off(self)

    def heaviest(self, most: int) -> list[tuple[int, str, int, int, int, int, int]]:
        return []

    def certificates(self) -> list[tuple[str, int]]:
        return []

    def ask_to_reconnect(self, call: int, age_seconds: float) -> None:
        """Only count it, because each simulated call has a connection of its own."""
        self.goodbyes += 1

    def ask_all_to_reconnect(self) -> None:
        self.goodbyes += 1

    def say_goodbye(self) -> None:
        """Do nothing: simulated clients fail over by themselves."""

    def is_settled(self) -> bool:
        return True

    def shutdown(self, grace_seconds: float) -> None:
        self.close()

    def close(self) -> None:
        """Close all connections, as a stopping process or the kernel of a killed one does."""
        for connection in self.vanish():
            connection.broken(self)

    def vanish(self) -> list[Exchange | GrpcCall]:
        """Power off without notifying the other ends. Return the connections that were open."""
        self.stop_accepting()
        self.is_closed = True
        self._events.clear()
        calls, self._calls = self._calls, {}
        return list(calls.values())


class Exchange(Connection):
    """A request of one member to another, and its answer."""

    def __init__(self, dialler: Server, address: str, request: Request, stream: bool, upload: bool) -> None:
        super().__init__(dialler.network, dialler.name, address.rpartition(":")[0])
        self._dialler = dialler
        self._address = address
        self._request = request
        self._stream = stream
        self._upload = upload
        self.call = dialler.add(self)
        self._server: Server | None = None
        self._served = 0
        self._head: tuple[int, Headers] | None = None
        self._gathered: list[bytes] = []
        self._is_over = False
        self._moved_at = self.network.world.now

    def begin(self, connect_timeout: float, idle_timeout: float, timeout: float) -> None:
        around = self._dialler.around
        self.to_server(len(self._request.body) + 200, "request")
        if connect_timeout:
            around.later(connect_timeout, self._connect_timed_out)
        if idle_timeout:
            around.later(idle_timeout, self._look, idle_timeout)
        if timeout:
            around.later(timeout, self._fail, "i/o timeout")

    def _connect_timed_out(self) -> None:
        if self._server is None:
            self._fail(f"dial tcp {self._address}: i/o timeout")

    def _look(self, idle_timeout: float) -> None:
        """Fail the exchange if it has been idle for `idle_timeout`."""
        if self._is_over:
            return
        world = self.network.world
        left = self._moved_at + idle_timeout - world.now
        if left <= 0:
            self._fail("i/o timeout")
        else:
            self._dialler.around.later(left, self._look, idle_timeout)

    # At the server

    def arrived(self, what: str, data: Any) -> None:
        if what == "request":
            self._accepted()
            return
        server = self._server
        if server is None or self._served not in server._calls:
            return
        if what == "part":
            server.tell(MESSAGE, self._served, payload=self._perhaps_changed(data))
            if self.up.unsent < self._dialler.backlog_bytes:
                self._dialler.tell(WRITABLE, self.call)
        elif what == "end":
            server.tell(HALF_CLOSE, self._served)
        elif what == "gone":
            server.over(self._served)
            server.tell(CANCEL, self._served)

    def _perhaps_changed(self, data: bytes) -> bytes:
        """Return a part of a request. On a lossy or frail link, one bit of a snapshot may change."""
        link, chance = self.up.link, self.network.world.random
        is_bad = link.loss or link.ends in self.network.frail
        if not (is_bad and data and self._request.target == SNAPSHOT_PATH and chance.random() < 0.2):
            return data
        changed = bytearray(data)
        changed[chance.randrange(len(data))] ^= 1 << chance.randrange(8)
        return bytes(changed)

    def _accepted(self) -> None:
        request = self._request
        server = self.network.listeners.get(self._address)
        if server is None or server.is_closed or (self.source, self.target) in self.network.rejected:
            self.to_client(0, "failed", f"dial tcp {self._address}: connect: connection refused")
            return
        self._server = server
        self._served = server.add(self)
        meta = _meta(f"{self._dialler.name}:40000", self._address, tuple(request.headers), None)
        streamed = request.target.partition("?")[0] in server.streamed_paths
        if not streamed:
            server.tell(HTTP, self._served, payload=request, meta=meta)
            return
        head = Request(request.method, request.target, request.headers, b"")
        server.tell(HTTP, self._served, payload=head, meta=meta)
        if not self._upload:
            if request.body:
                server.tell(MESSAGE, self._served, payload=request.body)
            server.tell(HALF_CLOSE, self._served)

    def answer(self, status: int, headers: Headers, body: bytes, end: bool) -> None:
        self.to_client(len(body) + 200, "head", (status, _lowered(headers)))
        if body:
            self.to_client(len(body), "part", body)
        if end:
            self.to_client(0, "end")
            self._server_done()

    def _server_done(self) -> None:
        if self._server is not None:
            self._server.over(self._served)

    # At the dialler

    def returned(self, what: str, data: Any) -> None:
        if self._is_over:
            return
        dialler, call = self._dialler, self.call
        self._moved_at = dialler.network.world.now
        if what == "failed":
            self._fail(data)
        elif what == "head":
            self._head = data
            if self._stream:
                dialler.tell(RESPONSE, call, payload=Response(data[0], data[1], b""))
        elif what == "part":
            if self._stream:
                dialler.tell(MESSAGE, call, payload=data)
            else:
                self._gathered.append(data)
        elif what == "end":
            self._end()
            if self._stream:
                dialler.tell(HALF_CLOSE, call)
            else:
                assert self._head is not None, "an answer has a head"
                status, headers = self._head
                dialler.tell(RESPONSE, call, payload=Response(status, headers, b"".join(self._gathered)))

    def _fail(self, reason: str) -> None:
        if not self._is_over:
            self.broken(self._dialler)
            self._dialler.tell(FAILED, self.call, payload=reason.encode())

    def _end(self) -> None:
        """End the exchange on the dialler's side."""
        self._is_over = True
        self.network.connections.pop(self, None)
        self.down.close()
        self._dialler.over(self.call)

    # At either end

    def send(self, by: Server, data: bytes) -> int:
        flow = self.up if by is self._dialler else self.down
        self._moved_at = self.network.world.now
        flow.send(self, len(data), "part", data)
        return flow.unsent

    def end_body(self, by: Server, code: int) -> None:
        if by is self._dialler:
            if code:
                by.over(self.call)
                self.broken(by)
            else:
                self.to_server(0, "end")
        else:
            if code:
                self.to_client(0, "failed", "unexpected EOF")
            else:
                self.to_client(0, "end")
            self._server_done()

    def reset(self) -> None:
        self.up.break_off()
        self.down.break_off()
        if self._server is not None and self._served in self._server._calls:
            self._server.over(self._served)
            self._server.tell(CANCEL, self._served)
        if not self._is_over:
            self._end()
            self._dialler.tell(FAILED, self.call, payload=b"read: connection reset by peer")

    def broken(self, by: Server) -> None:
        if by is self._dialler:
            self._end()
            self.to_server(0, "gone")
        else:
            self.to_client(0, "failed", "EOF")


@mypyc_attr(allow_interpreted_subclasses=True)
class GrpcCall(Connection):
    """A client's call. It calls `told("message", bytes)` for each response, then
    `told("end", (code, text))`.

    Responses that are on their way, or that a paused client has not read, are the stream's backlog. As in the
    native wire, a stream is full above the limit, and the member gets WRITABLE once it is below again.
    """

    def __init__(
        self,
        client: Surroundings,
        address: str,
        method: str,
        told: Callable[[str, Any], object],
        metadata: Headers = (),
        timeout_seconds: float | None = None,
        payload: bytes | None = None,
    ) -> None:
        """With a payload the call is unary."""
        super().__init__(client.network, client.name, address.rpartition(":")[0])
        self._address = address
        self._method = method
        self._told = told
        self._metadata = metadata
        self._timeout_seconds = timeout_seconds
        self._server: Server | None = None
        self._served = 0
        self.is_over = False
        self.was_answered = False  # the server has replied, even if the reply was lost
        self.on_member_told: Callable[[], None] | None = None  # that the client has left
        self.on_opened: Callable[[], None] | None = None  # the call has reached a member
        self.peer = f"{self.source}:50000"
        self.meta: Meta | None = None
        self.owed_bytes: int | None = None  # of a unary response that is sent in parts
        self._message_owed_bytes = 0  # of a stream's message that is sent in parts
        self.times_full = 0
        self._parts: list[bytes] = []
        self._full_seconds = 0.0
        self._full_since: float | None = None
        self._unread: list[tuple[str, Any]] | None = None  # while the client pauses
        self._unread_bytes = 0
        self._unread_since = 0.0
        self._passed_bytes = 0  # the limit that has made the stream full
        self.is_small = False  # its reply is
        self.sent_bytes = 0  # by the member
        self.to_server(len(payload or b"") + 100, "open", payload)

    # The client

    def message(self, payload: bytes) -> None:
        self.to_server(len(payload), "message", payload)

    def half_close(self) -> None:
        self.to_server(0, "half-close")

    def pause(self) -> None:
        """Stop reading responses."""
        if self._unread is None:
            self._unread = []

    def resume(self) -> None:
        unread, self._unread, self._unread_bytes = self._unread or [], None, 0
        for what, data in unread:
            self.returned(what, data)

    @property
    def backlog(self) -> int:
        return 0 if self.is_over else self.down.unsent + self._unread_bytes

    @property
    def stalled_seconds(self) -> float:
        return self.network.world.now - self._unread_since if self._unread_bytes > FREE_BYTES else 0.0

    def break_off(self, server: Server) -> None:
        self.down.close()
        self._unread, self._unread_bytes = [("end", (UNAVAILABLE, NOT_READ))], 0
        if self._served in server._calls:
            self._tell_cancel(server)

    @property
    def full_seconds(self) -> float:
        """For how long the stream has been full, in all."""
        since = self._full_since
        return self._full_seconds + (0.0 if since is None else self.network.world.now - since)

    def cancel(self) -> None:
        """Cancel the call. `told` is not called again."""
        if not self.is_over:
            self._end()
            self.to_server(0, "cancel")

    def _end(self) -> None:
        self.is_over = True
        self.network.connections.pop(self, None)

    def reset(self) -> None:
        self.up.break_off()
        self.down.break_off()
        server = self._server
        if server is not None and self._served in server._calls:
            self._tell_cancel(server)
        self.returned("end", (UNAVAILABLE, "error reading from server: connection reset by peer"))

    def returned(self, what: str, data: Any) -> None:
        if self.is_over:
            return
        if self._unread is not None:
            if self._unread_bytes <= FREE_BYTES and self._server is not None:
                self._unread_since = self.network.world.now
                self._server.look_for_unread()
            self._unread.append((what, data))
            self._unread_bytes += 0 if what == "end" else len(data)
            return
        if what == "end":
            self._end()
        elif self._full_since is not None and self.down.unsent < self._passed_bytes:
            self._full_seconds, self._full_since = self.full_seconds, None
            if self._server is not None and self._served in self._server._calls:
                self._server.tell(WRITABLE, self._served)
        if what == "part":
            self._parts.append(data)
            return
        if what == "last part":
            what, data, self._parts = "message", b"".join([*self._parts, data]), []
        if what == "end" and self._parts and not data[0]:
            self._told("message", b"".join(self._parts))
        self._told(what, data)

    # The server

    def arrived(self, what: str, payload: Any) -> None:
        if what == "open":
            self._opened(payload)
            return
        server = self._server
        if server is None or self._served not in server._calls:
            return
        if what == "cancel":
            self._tell_cancel(server)
        else:
            if what == "message":
                server.around.on_request(server, self._served, self._method, payload)
            server.tell(MESSAGE if what == "message" else HALF_CLOSE, self._served, payload=payload)

    def _opened(self, payload: bytes | None) -> None:
        server = self.network.listeners.get(self._address)
        if server is None or server.is_closed:
            refused = f"connection error: dial tcp {self._address}: connect: connection refused"
            self.to_client(0, "end", (UNAVAILABLE, refused))
            return
        place, _ = server.methods[self._method]
        self._server = server
        self._served = server.add(self)
        meta = self.meta = _meta(self.peer, self._address, tuple(self._metadata), self._timeout_seconds)
        if self.on_opened is not None:
            self.on_opened()
        if payload is not None:
            server.around.on_request(server, self._served, self._method, payload)
        server.tell(OPEN if payload is None else UNARY, self._served, place, payload, meta)
        if self._timeout_seconds is not None:
            self.network.world.after(self._timeout_seconds, self._timed_out, server)

    def _timed_out(self, server: Server) -> None:
        """Cancel the call at its deadline, as the wire does even without a word from the client."""
        if self._served in server._calls:
            self._tell_cancel(server)

    def _tell_cancel(self, server: Server) -> None:
        server.over(self._served)
        server.tell(CANCEL, self._served)
        if self.on_member_told is not None:
            self.on_member_told()

    def reply(self, body: bytes) -> None:
        self.was_answered, self.is_small, self.sent_bytes = True, len(body) <= SMALL_BYTES, len(body)
        self.to_client(len(body), "message", body)
        self.to_client(0, "end", (0, ""))

    def finish(self, code: int, message: str) -> None:
        assert code or not self.owed_bytes, "a response has the size that was announced"
        if self._message_owed_bytes:  # the wire resets the stream
            code, message = UNAVAILABLE, NOT_READ
        self.was_answered = self.was_answered or self.owed_bytes is not None
        self.to_client(0, "end", (code, message))

    def send(self, by: Server, data: bytes) -> int:
        if self.owed_bytes is not None:
            self.owed_bytes -= len(data)
        assert not self._message_owed_bytes, "nothing is sent within a message"
        return self._send(by, "message" if self.owed_bytes is None else "part", data)

    def send_part(self, by: Server, data: bytes, message_bytes: int) -> int:
        assert bool(message_bytes) != bool(self._message_owed_bytes), "one message follows the other"
        self._message_owed_bytes += message_bytes - len(data)
        assert self._message_owed_bytes >= 0, "a message has the size that was announced"
        return self._send(by, "part" if self._message_owed_bytes else "last part", data)

    def _send(self, by: Server, what: str, data: bytes) -> int:
        self.to_client(len(data), what, data)
        self.sent_bytes += len(data)
        backlog, limit = self.down.unsent + self._unread_bytes, client_port.STREAM_BACKLOG_BYTES
        if backlog > SMALL_BYTES and self.meta is not None and not by.has_room(self.meta):
            backlog, limit = max(backlog, limit + 1), min(SMALL_BYTES, limit)
        if backlog > limit:
            self._passed_bytes = limit
            if self._full_since is None:
                self._full_since = self.network.world.now
                self.times_full += 1
        return backlog

    def end_body(self, by: Server, code: int) -> None:
        raise NotImplementedError("a call is finished")

    def broken(self, by: Server) -> None:
        self.to_client(0, "end", (UNAVAILABLE, CLOSED))
