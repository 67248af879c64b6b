"""The proxy's client of the cluster: sends each call and stream to the next ready endpoint.

A call waits while endpoints are still being probed, and fails once all are known to be unreachable.
`proto.retries` decides whether a failed call may be sent again. A broken stream is not retried here. Its
owner must reopen it.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from pyetcd._native import Calls, Wake
from pyetcd.proto import retries
from pyetcd.proto.errors import (
    DEADLINE_EXCEEDED_CODE,
    OK,
    RESOURCE_EXHAUSTED,
    TIMEOUT,
    UNAVAILABLE,
    EtcdError,
)
from pyetcd.server.proxy.calls import ENDED, CallContext, Done, Handle, StreamOwner
from pyetcd.server.proxy.endpoints import Dial, Endpoint, Endpoints

NEWS_PER_TURN: Final = 512
WAITING_MAX: Final = 10_000  # calls that wait for an endpoint
UNDER_WAY_MAX: Final = 100_000
TOO_MANY: Final = "grpc-proxy: too many calls wait for the cluster"


@dataclass(frozen=True, slots=True)
class SizeLimits:
    """The size limits for requests and responses, in bytes."""

    send: int
    receive: int


class Call:
    """The state of a unary call across its attempts."""

    __slots__ = (
        "_upstream",
        "attempts",
        "caller",
        "done",
        "endpoint",
        "number",
        "path",
        "payload",
        "reads",
        "timer",
    )

    def __init__(
        self, upstream: Upstream, path: str, payload: bytes, caller: CallContext, done: Done, reads: bool
    ) -> None:
        self._upstream = upstream
        self.path = path
        self.payload = payload
        self.caller = caller
        self.done: Done | None = done
        self.reads = reads
        self.attempts = 0
        self.number = 0  # the wire's call number while an attempt is in flight
        self.endpoint: Endpoint | None = None
        self.timer: asyncio.TimerHandle | None = None

    def cancel(self) -> None:
        if self.done is not None:
            self.done = None
            self._upstream.forget(self)

    def end(self, message: bytes | None, code: int, text: str) -> None:
        done, self.done = self.done, None
        if done is not None:
            done(message, code, text)


class Line:
    """A stream to the cluster."""

    __slots__ = ("_calls", "_lines", "endpoint", "may_move", "number", "owner")

    def __init__(
        self, calls: Calls, lines: dict[int, Line], number: int, endpoint: Endpoint, owner: StreamOwner
    ) -> None:
        self._calls = calls
        self._lines = lines
        self.number = number
        self.endpoint = endpoint
        self.owner: StreamOwner | None = owner
        self.may_move = False  # the owner sets it if it would reopen the stream

    def send(self, message: bytes) -> bool:
        """Queue a message. Return False if the send buffer is full or the stream has ended."""
        return self._calls.send(self.number, message)

    def half_close(self) -> None:
        self._calls.half_close(self.number)

    def read(self, count: int = 1) -> None:
        """Acknowledge `count` messages, so that the wire delivers more."""
        self._calls.read(self.number, count)

    def cancel(self) -> None:
        """Cancel the stream. Its owner gets no further callbacks."""
        self.owner = None
        self._lines.pop(self.number, None)
        self._calls.cancel(self.number)


class Upstream:
    """Owns the calls and streams to the cluster. Call `turn` when the wake descriptor is readable."""

    def __init__(
        self,
        wake: Wake,
        loop: asyncio.AbstractEventLoop,
        endpoints: Sequence[str],
        dial: Dial,
        sizes: SizeLimits,
    ) -> None:
        self.loop = loop
        self._calls = Calls(wake)
        self._sizes = sizes
        self._under_way: dict[int, Call] = {}
        self._lines: dict[int, Line] = {}
        self._waiting: deque[Call] = deque()
        self.endpoints = Endpoints(self._calls, dial, loop, self._endpoints_changed, self._leave)
        self.endpoints.set(endpoints)

    def begin(
        self, path: str, payload: bytes, caller: CallContext, done: Done, *, reads: bool = False
    ) -> Handle:
        """Start a unary call. `reads` says that it changes nothing and may be retried freely."""
        if len(payload) > self._sizes.send:
            done(None, RESOURCE_EXHAUSTED, retries.too_large(len(payload), self._sizes.send, sent=True))
            return ENDED
        if len(self._under_way) >= UNDER_WAY_MAX:
            done(None, RESOURCE_EXHAUSTED, TOO_MANY)
            return ENDED
        call = Call(self, path, payload, caller, done, reads)
        self._attempt(call)
        return call

    def open(self, path: str, caller: CallContext, owner: StreamOwner, *, has_leader: bool = False) -> Line:
        """Open a stream at a ready endpoint. Raise EtcdError if there is none."""
        endpoint = self.endpoints.pick()
        if endpoint is None or endpoint.channel is None:
            raise EtcdError(UNAVAILABLE, self.endpoints.failure or "no endpoint has answered yet")
        metadata = retries.metadata(caller.token, has_leader=has_leader)
        number = self._calls.open(endpoint.channel, path, metadata, self._left(caller))
        line = self._lines[number] = Line(self._calls, self._lines, number, endpoint, owner)
        return line

    def turn(self) -> bool:
        """Handle one batch of responses. Return True if more may be waiting."""
        news = self._calls.drain(NEWS_PER_TURN)
        for number, message, code, text, unsent in news:
            call = self._under_way.get(number)
            if call is not None:
                del self._under_way[number]
                call.number = 0
                if message is None:
                    self._failed(call, code, text, unsent)
                elif len(message) > self._sizes.receive:
                    text = retries.too_large(len(message), self._sizes.receive, sent=False)
                    call.end(None, RESOURCE_EXHAUSTED, text)
                else:
                    call.end(message, OK, "")
                continue
            line = self._lines.get(number)
            if line is None:
                self.endpoints.on_probe_result(number, code, text, unsent, message)
            elif message is None:
                del self._lines[number]
                self._line_ended(line, code, text)
            elif line.owner is not None:
                line.owner.on_message(message)
        return len(news) == NEWS_PER_TURN

    def forget(self, call: Call) -> None:
        """Stop the attempt and the timer of a cancelled call."""
        if call.number:
            self._under_way.pop(call.number, None)
            self._calls.cancel(call.number)
        if call.timer is not None:
            call.timer.cancel()

    def _attempt(self, call: Call) -> None:
        """Send the call to the next endpoint, or queue it until one is ready."""
        call.timer = None
        if call.done is None:
            return
        left = self._left(call.caller)
        if left is not None and left <= 0:
            call.end(None, DEADLINE_EXCEEDED_CODE, retries.TOO_LATE)
            return
        endpoint = self.endpoints.pick()
        if endpoint is None or endpoint.channel is None:
            failure = self.endpoints.failure
            if failure:
                self._failed(call, UNAVAILABLE, failure, unsent=True)
            elif len(self._waiting) >= WAITING_MAX:
                call.end(None, RESOURCE_EXHAUSTED, TOO_MANY)
            else:
                self._waiting.append(call)
                if left is not None:
                    call.timer = self.loop.call_later(left, self._attempt, call)
            return
        call.attempts += 1
        call.endpoint = endpoint
        metadata = retries.metadata(call.caller.token, has_leader=call.caller.has_leader)
        call.number = self._calls.unary(endpoint.channel, call.path, call.payload, metadata, left)
        self._under_way[call.number] = call

    def _failed(self, call: Call, code: int, text: str, unsent: bool) -> None:
        """Retry the call if that is safe and attempts remain. Otherwise report the failure."""
        never_left = retries.never_sent(code, unsent)
        endpoint, call.endpoint = call.endpoint, None
        if code == UNAVAILABLE and endpoint is not None and (never_left or text not in _ANSWERS):
            self.endpoints.lost(endpoint)
        if not retries.may_resend(code, text, reads=call.reads, unsent=unsent):
            call.end(None, code, text)
        elif never_left and endpoint is not None and call.attempts <= len(self.endpoints.names):
            self._attempt(call)
        elif (call.reads or text == retries.TURNED_AWAY) and call.attempts < retries.ATTEMPTS_MAX:
            call.attempts += endpoint is None
            call.timer = self.loop.call_later(retries.RETRY_SECONDS, self._attempt, call)
        elif text == retries.TURNED_AWAY:  # which our client may not know, or would repeat as often again
            call.end(None, TIMEOUT.code, TIMEOUT.message)
        else:
            call.end(None, code, text)

    def _leave(self, endpoint: Endpoint) -> None:
        """End the streams at `endpoint` that their owners can open elsewhere."""
        for line in list(self._lines.values()):
            owner = line.owner
            if line.endpoint is endpoint and line.may_move and owner is not None:
                line.cancel()
                owner.on_end(UNAVAILABLE, retries.TURNED_AWAY)

    def _line_ended(self, line: Line, code: int, text: str) -> None:
        if code == UNAVAILABLE and text not in _ANSWERS:
            self.endpoints.lost(line.endpoint)
        owner, line.owner = line.owner, None
        if owner is not None:
            owner.on_end(code, text)

    def _endpoints_changed(self) -> None:
        waiting, self._waiting = self._waiting, deque()
        for call in waiting:
            if call.timer is not None:
                call.timer.cancel()
            self._attempt(call)

    def _left(self, caller: CallContext) -> float | None:
        return None if caller.deadline is None else caller.deadline - self.loop.time()


# These errors come from a live server, so they do not mark its endpoint as lost.
_ANSWERS: Final = frozenset(
    {
        "etcdserver: no leader",
        "etcdserver: not capable",
        "etcdserver: request timed out",
        "etcdserver: request timed out, possibly due to connection lost",
        "etcdserver: request timed out, possibly due to previous leader failure",
        "etcdserver: request timed out, waiting for the applied index took too long",
        "etcdserver: server stopped",
        "etcdserver: unhealthy cluster",
        "etcdserver: leader changed",
        "etcdserver: rpc not supported for learner",
        retries.TURNED_AWAY,
    }
)


def status_text(code: int, text: str) -> str:
    """Format a status as clientv3 does. A cancellation appears without its code."""
    return text if text == "context canceled" else retries.error_text(code, text)
