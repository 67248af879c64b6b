"""Routes calls made inside this process: the JSON gateway's, and the watches of `server.api.local_client`.

A handler treats a local call like any other: it responds through the `Outbox` and sends stream messages to
the wire. A local call has a negative ID, and its `LocalReceiver` gets the output. `CallRouter` wraps the
native server to divert those messages. While no local call is open, this costs one check per batch.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import Protocol

from pyetcd._native import HALF_CLOSE, OPEN, UNARY, HttpRequest, HttpResponse, Meta, Server
from pyetcd.base.runtime.call_ids import is_local
from pyetcd.proto.errors import OK
from pyetcd.server.port.local_counts import LocalCounts

Body = bytes | Sequence[bytes]
Event = tuple[int, int, int, bytes | HttpRequest | HttpResponse | None, Meta | None]
OnSlow = Callable[[Event, Body | None, float, int, str], None]


def ignore_slow(event: Event, body: Body | None, seconds: float, code: int, message: str) -> None:
    """The `OnSlow` of a server that does not report slow calls."""


class LocalReceiver(Protocol):
    """Receives the output of a local call. The call no longer exists after `ended`."""

    def replied(self, body: Body) -> None:
        """Receive the response of a unary call, which ends it."""

    def ended(self, code: int, message: str) -> None:
        """The call has ended with this gRPC status."""

    def sent(self, body: Body) -> int:
        """Receive one stream message. Return the number of bytes that the client has yet to read."""

    def sent_part(self, body: Body, message_bytes: int) -> int:
        """Like `sent`, for a part of a message (see `Server.send_part`)."""


class _Open:
    """An open call, with the details needed to count and report it when it ends."""

    __slots__ = (
        "began",
        "caller",
        "http",
        "meta",
        "method",
        "parts_bytes",
        "payload",
        "reads",
        "takes_parts",
    )

    def __init__(self, caller: LocalReceiver, http: int, takes_parts: bool) -> None:
        self.caller = caller
        self.http = http
        self.takes_parts = takes_parts
        self.parts_bytes = 0
        self.method = -1  # the wire's method index; -1 unless the call has reached the dispatcher
        self.payload: bytes | None = None  # of a unary call
        self.meta: Meta | None = None
        self.began = 0.0
        self.reads = False  # a stream whose client may send more


class LocalCalls:
    """The open local calls, by ID.

    `clock` returns loop time. `counts` is set once the methods are known. As on the wire,
    unary calls that take longer than `slow_seconds` are reported to `on_slow`; 0 disables this.
    """

    def __init__(self, clock: Callable[[], float], slow_seconds: float, on_slow: OnSlow) -> None:
        self.counts = LocalCounts(0)
        self.slow_seconds = slow_seconds
        self.on_slow = on_slow
        self._clock = clock
        self._open: dict[int, _Open] = {}
        self._last = 0

    def __len__(self) -> int:
        return len(self._open)

    def open(self, caller: LocalReceiver, http: int = 0, takes_parts: bool = False) -> int:
        """`http` is the wire's call that carries this one. With `takes_parts`, a large response may go to
        `sent` in parts, and `replied` then only ends it."""
        self._last -= 1
        self._open[self._last] = _Open(caller, http, takes_parts)
        return self._last

    def is_sending_parts(self) -> bool:
        return any(known.parts_bytes for known in self._open.values())

    def http_of(self, call: int) -> int:
        return self._open[call].http if call in self._open else 0

    def came(self, kind: int, call: int, method: int, payload: bytes | None, meta: Meta | None) -> None:
        """Note an event that the dispatcher is about to handle."""
        known = self._open.get(call)
        if known is None:
            return
        counts = self.counts
        if kind in (UNARY, OPEN):
            assert meta is not None, "with the first event"
            known.method, known.payload, known.meta, known.began = method, payload, meta, self._clock()
            known.reads = kind == OPEN
            counts.began(method, meta.headers, is_stream=known.reads)
        if payload is not None:
            counts.received(method, len(payload))
        elif kind == HALF_CLOSE and known.reads:
            known.reads = False
            counts.read_to_end(method)

    def close(self, call: int, code: int) -> None:
        """End a call that its caller has abandoned, and count it under `code`."""
        self._end(call, code, None)

    def reply(self, call: int, body: Body) -> None:
        known = self._end(call, OK, body)
        if known is not None:
            known.caller.replied(body)

    def finish(self, call: int, code: int, message: str) -> None:
        known = self._end(call, code, None, message)
        if known is not None:
            known.caller.ended(code, message)

    def send(self, call: int, body: Body) -> int:
        known = self._open.get(call)
        if known is None:
            return -1
        if known.takes_parts:
            known.parts_bytes += _size(body)
        elif known.method >= 0:
            self.counts.sent(known.method, _size(body))
        return known.caller.sent(body)

    def send_part(self, call: int, body: Body, message_bytes: int) -> int:
        known = self._open.get(call)
        if known is None:
            return -1
        if message_bytes:
            self.counts.sent(known.method, message_bytes)
        return known.caller.sent_part(body, message_bytes)

    def _end(self, call: int, code: int, body: Body | None, message: str = "") -> _Open | None:
        known = self._open.pop(call, None)
        if known is None or known.method < 0:
            return known
        seconds = self._clock() - known.began
        if body is not None:
            self.counts.sent(known.method, known.parts_bytes or _size(body))
        if known.reads:
            self.counts.read_to_end(known.method)
        self.counts.ended(known.method, code, seconds)
        if known.payload is not None and 0 < self.slow_seconds < seconds:
            event = (UNARY, call, known.method, known.payload, known.meta)
            self.on_slow(event, body, seconds, code, message)
        return known


def _size(body: Body) -> int:
    return len(body) if isinstance(body, bytes) else sum(map(len, body))


class CallRouter:
    """Sends stream messages to the native wire, or to the `LocalReceiver` of a local call.

    The messages of a turn wake the wire's threads only at its end, together with its responses.
    """

    def __init__(self, server: Server, local: LocalCalls) -> None:
        self._server = server
        self._local = local
        self._is_in_turn = False
        self._holds = False

    def begin_turn(self) -> None:
        self._is_in_turn = True

    def hold(self) -> None:
        """Let the wire's threads sleep until `end_turn`. Outside a turn this does nothing."""
        if self._is_in_turn and not self._holds:
            self._holds = True
            self._server.hold()

    def end_turn(self) -> None:
        self._is_in_turn = False
        if self._holds:
            self._holds = False
            self._server.release()

    def stalled_seconds(self, call: int) -> float:
        """As `Server.stalled_seconds`."""
        on_wire = self._local.http_of(call) if is_local(call) else call
        return self._server.stalled_seconds(on_wire) if on_wire else math.inf

    def send_many(self, messages: Sequence[tuple[int, Body]]) -> list[int]:
        """As `Server.send_many`."""
        self.hold()
        local = self._local
        if not local:
            return self._server.send_many(messages)
        remote = [message for message in messages if message[0] >= 0]
        if len(remote) == len(messages):
            return self._server.send_many(remote)
        backlogs = iter(self._server.send_many(remote) if remote else ())
        return [local.send(call, body) if is_local(call) else next(backlogs) for call, body in messages]

    def send_part(self, call: int, data: Body, message_bytes: int) -> int:
        """As `Server.send_part`."""
        if call < 0:
            return self._local.send_part(call, data, message_bytes)
        return self._server.send_part(call, data, message_bytes)

    def send_fanout(self, calls: Sequence[int], body: Body) -> list[int]:
        """As `Server.send_fanout`."""
        self.hold()
        local = self._local
        if not local:
            return self._server.send_fanout(calls, body)
        remote = [call for call in calls if not is_local(call)]
        if len(remote) == len(calls):
            return self._server.send_fanout(remote, body)
        backlogs = iter(self._server.send_fanout(remote, body) if remote else ())
        return [local.send(call, body) if is_local(call) else next(backlogs) for call in calls]
