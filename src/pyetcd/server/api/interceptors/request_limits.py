"""Puts the rates of requests (`request_rates`) before the handlers.

Each message on a stream counts as a request, and a stream that exceeds a rate is ended. Every stream is
wrapped, because it may outlive a change of the stored limits. Unary calls pass no check while no rate is set.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from pyetcd._native import Meta
from pyetcd.proto.errors import EtcdError
from pyetcd.server.api.interceptors.request_rates import HEALTH, RequestRates
from pyetcd.server.api.stream_interceptor import StreamInterceptor
from pyetcd.server.port.dispatch import Admit, OpenStream, Outbox, Stream

KEEP_ALIVE: Final = "/etcdserverpb.Lease/LeaseKeepAlive"

Admission = Callable[[], Admit | None]


class RequestLimits:
    """The interceptor."""

    def __init__(self, rates: RequestRates, outbox: Outbox) -> None:
        self._rates = rates
        self._outbox = outbox

    def admission(self, others: Admission) -> Admission:
        """Return an admission check for unary calls that applies the limits and then runs `others`."""

        def current() -> Admit | None:
            admit = others()
            if not self._rates.are_set():
                return admit
            return self._rates.admit if admit is None else partial(self._admit_before, admit)

        return current

    def _admit_before(self, admit: Admit, method: str, payload: bytes, meta: Meta) -> None:
        self._rates.admit(method, payload, meta)
        admit(method, payload, meta)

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
        """Count one request on a stream. Raise EtcdError if it exceeds a limit."""
        if self._rates.are_set():
            self._rates.admit("", b"", meta)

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
