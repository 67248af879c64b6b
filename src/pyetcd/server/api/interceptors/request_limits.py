"""Limits request rates: `--max-requests-per-user` and `--max-requests-per-connection`, both per second. They
are off by default, and then cost nothing.

Each user or connection has a token bucket that holds one second's worth of requests and refills evenly. A
request that finds it empty is refused with ResourceExhausted (429 over JSON) before any work is done. Each
message on a stream counts as a request, and a stream that exceeds the limit is ended. Health checks and the
renewals of leases are exempt, because their refusal would restart a member or take a lock from its holder.
So are logins, because Go's client needs one for each keep-alive stream.

A valid token or certificate identifies the user, so the per-user limit applies only while authentication is
on. Unix socket connections have no address and share one bucket. A bucket that has been idle for a second is
full again, and is dropped.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from pyetcd._native import Meta
from pyetcd.member.client_requests.callers import Callers
from pyetcd.member.telemetry.flow_reasons import Reasons
from pyetcd.proto.errors import RESOURCE_EXHAUSTED, EtcdError
from pyetcd.server.api.stream_interceptor import StreamInterceptor
from pyetcd.server.port.dispatch import Admit, OpenStream, Outbox, Stream

HEALTH: Final = "/grpc.health.v1.Health/"
AUTHENTICATE: Final = "/etcdserverpb.Auth/Authenticate"
KEEP_ALIVE: Final = "/etcdserverpb.Lease/LeaseKeepAlive"
FULL_SECONDS: Final = 1.0
TEXT: Final = "etcdserver: too many requests of this {}, at most {} a second"

Admission = Callable[[], Admit | None]


class TokenBuckets:
    """A token bucket for each user or connection, by name. `clock` returns monotonic seconds."""

    def __init__(self, a_second: int, of: str, clock: Callable[[], float]) -> None:
        self._a_second = a_second
        self._clock = clock
        self._left: dict[str, tuple[float, float]] = {}  # name -> (requests left, time of that count)
        self._swept = clock()
        self._text = TEXT.format(of, a_second)

    def take(self, name: str) -> None:
        """Count one request. Raise EtcdError if the bucket is empty."""
        now = self._clock()
        if now - self._swept > FULL_SECONDS:
            self._sweep(now)
        left, at = self._left.get(name, (self._a_second, now))
        left = min(self._a_second, left + (now - at) * self._a_second)
        if left < 1.0:
            self._left[name] = left, now
            raise EtcdError(RESOURCE_EXHAUSTED, self._text)
        self._left[name] = left - 1.0, now

    def _sweep(self, now: float) -> None:
        """Drop full buckets, so that only the callers of the last two seconds use memory."""
        self._swept = now
        self._left = {name: known for name, known in self._left.items() if now - known[1] < FULL_SECONDS}

    def __len__(self) -> int:
        return len(self._left)


class RequestLimits:
    """Enforces both limits. A limit of 0 is off."""

    def __init__(
        self,
        per_user: int,
        per_connection: int,
        identity: Callers,
        outbox: Outbox,
        clock: Callable[[], float],
        refusals: Reasons,
    ) -> None:
        self._refusals = refusals
        self._users = TokenBuckets(per_user, "user", clock) if per_user else None
        self._connections = TokenBuckets(per_connection, "connection", clock) if per_connection else None
        self._identity = identity
        self._outbox = outbox

    def admission(self, others: Admission) -> Admission:
        """Return an admission check for unary calls that applies the limits and then runs `others`."""

        def limited(method: str, payload: bytes, meta: Meta) -> None:
            if not method.startswith((HEALTH, AUTHENTICATE)):
                self.take(meta)
            admit = others()
            if admit is not None:
                admit(method, payload, meta)

        return lambda: limited

    def streams(self, openers: Mapping[str, OpenStream]) -> dict[str, OpenStream]:
        """Wrap streams to count their messages. Install it directly around the services."""
        return {
            path: opener if path.startswith((HEALTH, KEEP_ALIVE)) else self._limited(opener)
            for path, opener in openers.items()
        }

    def _limited(self, opener: OpenStream) -> OpenStream:
        def opened(call: int, meta: Meta) -> Stream:
            self.take(meta)
            return _Limited(self, call, meta, opener(call, meta))

        return opened

    def take(self, meta: Meta) -> None:
        """Count one request. Raise EtcdError if it exceeds a limit."""
        try:
            if self._connections is not None:
                self._connections.take(meta.peer)
            if self._users is not None and (name := self._user(meta)):
                self._users.take(name)
        except EtcdError:
            self._refusals.note("a limit on the request rate", meta)
            raise

    def _user(self, meta: Meta) -> str:
        """Return the caller's name, or "" without valid credentials, which the handler will report."""
        try:
            caller = self._identity.caller(meta)
        except EtcdError:
            return ""
        return "" if caller is None else caller.name

    def end(self, call: int, error: EtcdError) -> None:
        """End a stream that has exceeded a limit."""
        self._outbox.fail(call, error)


class _Limited(StreamInterceptor):
    """A stream whose messages are counted."""

    __slots__ = ("_call", "_has_begun", "_limits", "_meta")

    def __init__(self, limits: RequestLimits, call: int, meta: Meta, stream: Stream) -> None:
        super().__init__(stream)
        self._limits = limits
        self._call = call
        self._meta = meta
        self._has_begun = False  # its opening and the first message are one request

    def on_message(self, payload: bytes) -> None:
        try:
            if self._has_begun:
                self._limits.take(self._meta)
            self._has_begun = True
        except EtcdError as error:
            self.stream.on_cancel()
            self._limits.end(self._call, error)
            return
        self.stream.on_message(payload)
