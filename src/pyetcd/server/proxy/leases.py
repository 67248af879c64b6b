"""The proxy's LeaseKeepAlive service: merges concurrent renewals of a lease into one upstream request.

One renewal is in flight for each lease and token. The requests that arrive meanwhile share the next one,
because the lease may have been revoked since the first left. The proxy never answers from a cache, and never
keeps a lease alive for clients that have gone.

The requests of one token share an upstream stream. If it breaks, pending renewals are sent again, because
renewing twice is harmless.
"""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Final

from pyetcd._native import Meta
from pyetcd.proto.errors import NO_LEADER, OK, UNAVAILABLE, EtcdError
from pyetcd.proto.retries import TURNED_AWAY, may_reopen
from pyetcd.proto.rpc_pb2 import LeaseKeepAliveRequest, LeaseKeepAliveResponse
from pyetcd.server.port.dispatch import Outbox
from pyetcd.server.proxy.calls import CallContext
from pyetcd.server.proxy.leadership import LeaderWatch, wants_leader
from pyetcd.server.proxy.upstream import Line, Upstream

KEEP_ALIVE: Final = "/etcdserverpb.Lease/LeaseKeepAlive"
UNANSWERED_MAX: Final = 100_000  # requests per client stream; Go's client repeats each twice a second
UNSENT_BYTES_MAX: Final = 1 << 20
PAUSES_SECONDS: Final = (0.01, 0.5)
IDLE_SECONDS: Final = 60.0  # an upstream stream is closed after this long without requests
TOO_MANY: Final = "grpc-proxy: too many keepalives without an answer"


class KeepAliveLine:
    """The upstream stream of one token, and the clients that wait for each lease."""

    def __init__(self, service: LeaseStreams, upstream: Upstream, token: str) -> None:
        self._service = service
        self._upstream = upstream
        self._token = token
        self._sent: dict[int, list[KeepAlives]] = {}  # by lease
        self._unsent: dict[int, list[KeepAlives]] = {}
        self._due: deque[int] = deque()  # those of `_unsent` that wait only for the stream
        self._line: Line | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._pause = PAUSES_SECONDS[0]

    def ask(self, lease: int, who: KeepAlives) -> None:
        if lease not in self._unsent and lease not in self._sent:
            self._due.append(lease)
        self._unsent.setdefault(lease, []).append(who)
        if self._line is not None:
            self._send_due()
        elif self._timer is None:
            self._open()

    def forget(self, who: KeepAlives) -> None:
        """Forget a client that has gone. Its renewals that were sent may still complete."""
        for waiting in (*self._sent.values(), *self._unsent.values()):
            if who in waiting:
                waiting[:] = [each for each in waiting if each is not who]
        self._unsent = {lease: waiting for lease, waiting in self._unsent.items() if waiting}
        self._due = deque(lease for lease in self._due if lease in self._unsent)

    def on_message(self, message: bytes) -> None:
        assert self._line is not None
        self._line.read()
        self._pause = PAUSES_SECONDS[0]
        lease = LeaseKeepAliveResponse.FromString(message).ID
        for who in self._sent.pop(lease, ()):
            who.answer(message)
        if lease in self._unsent:
            self._due.append(lease)
        self._send_due()
        if not self._sent and self._timer is None:
            self._timer = self._upstream.loop.call_later(IDLE_SECONDS, self._close_if_idle)

    def on_end(self, code: int, text: str) -> None:
        self._line = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        sent, self._sent = self._sent, {}
        for lease, waiting in sent.items():
            if waiting:
                self._unsent.setdefault(lease, []).extend(waiting)
        self._due = deque(self._unsent)
        if not self._unsent:
            self._service.idle(self._token)
        elif text == TURNED_AWAY:  # the member has paused already
            self._open()
        elif may_reopen(code) and text != NO_LEADER.message:
            self._open_later()
        else:
            unsent, self._unsent = self._unsent, {}
            for who in {who for each in unsent.values() for who in each}:
                who.end(code, text)
            self._service.idle(self._token)

    def _open_later(self) -> None:
        self._timer = self._upstream.loop.call_later(self._pause, self._open)
        self._pause = min(self._pause * 2, PAUSES_SECONDS[1])

    def _open(self) -> None:
        self._timer = None
        try:
            self._line = self._upstream.open(KEEP_ALIVE, CallContext(self._token), self)
        except EtcdError as error:
            self.on_end(error.code, error.message)
            return
        self._send_due()

    def _send_due(self) -> None:
        """Send renewals until the stream takes no more. Its next response or its end lets the rest go on."""
        assert self._line is not None
        while self._due and self._line.send(LeaseKeepAliveRequest(ID=self._due[0]).SerializeToString()):
            lease = self._due.popleft()
            self._sent[lease] = self._unsent.pop(lease)

    def _close_if_idle(self) -> None:
        self._timer = None
        if not self._sent and not self._unsent and self._line is not None:
            self._line.cancel()
            self._line = None
            self._service.idle(self._token)


class KeepAlives:
    """A client's stream."""

    def __init__(self, service: LeaseStreams, call: int, token: str) -> None:
        self._service = service
        self._call = call
        self._token = token
        self._unanswered = 0
        self._is_half_closed = False

    def on_message(self, payload: bytes) -> None:
        if self._unanswered >= UNANSWERED_MAX:
            raise EtcdError(UNAVAILABLE, TOO_MANY)
        lease = LeaseKeepAliveRequest.FromString(payload).ID
        self._unanswered += 1
        self._service.line(self._token).ask(lease, self)

    def on_half_close(self) -> None:
        self._is_half_closed = True
        if not self._unanswered:
            self.end(OK, "")

    def on_cancel(self) -> None:
        if self._unanswered:
            self._service.line(self._token).forget(self)
        self._service.closed(self)

    def on_writable(self) -> None: ...

    def answer(self, message: bytes) -> None:
        self._unanswered -= 1
        if self._service.send(self._call, message) > UNSENT_BYTES_MAX:
            self.end(UNAVAILABLE, "grpc-proxy: keepalives are not read")
        elif self._is_half_closed and not self._unanswered:
            self.end(OK, "")

    def end(self, code: int, text: str) -> None:
        self.on_cancel()
        self._service.finish(self._call, code, text)


class LeaseStreams:
    """Owns the keep-alive streams to clients and to the cluster."""

    def __init__(self, upstream: Upstream, outbox: Outbox, leadership: LeaderWatch) -> None:
        self.finish = outbox.finish
        self._upstream = upstream
        self._outbox = outbox
        self._leadership = leadership
        self._lines: dict[str, KeepAliveLine] = {}

    def open(self, call: int, meta: Meta) -> KeepAlives:
        stream = KeepAlives(self, call, meta.token or "")
        if wants_leader(meta):
            if not self._leadership.can_renew:
                raise NO_LEADER
            self._leadership.renewals.add(stream)
        return stream

    def line(self, token: str) -> KeepAliveLine:
        line = self._lines.get(token)
        if line is None:
            line = self._lines[token] = KeepAliveLine(self, self._upstream, token)
        return line

    def idle(self, token: str) -> None:
        """Drop the token's line, which has no pending requests."""
        self._lines.pop(token, None)

    def send(self, call: int, message: bytes) -> int:
        return self._outbox.server.send_many([(call, message)])[0]

    def closed(self, stream: KeepAlives) -> None:
        self._leadership.renewals.discard(stream)
