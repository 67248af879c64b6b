"""Serves `--listen-metrics-urls`: addresses with metrics and health checks, but no client API.

They respond as soon as they listen, even before there is a leader, so that a probe can see a member that
fails to come up. They have their own wire, so scrapes and client requests never queue behind each other.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from pyetcd import logs
from pyetcd._native import FAILURES, HTTP, PANICKED, REJECTED, HttpRequest, Limits, Meta, Server, Wake
from pyetcd.api.failures import Failures
from pyetcd.api.http_reply import Reply
from pyetcd.api.plain_http.health import HealthChecks, HealthSource
from pyetcd.api.plain_http.metrics import Scrapes
from pyetcd.api.plain_http.paths import HttpRoutes
from pyetcd.logs.rejected import log_rejected
from pyetcd.net.listen import Entrance

EVENTS_PER_TURN = 64
CONNECTIONS_MAX = 64
HELD_BYTES_MAX = 64 << 20

_log = logs.get("api")


def metrics_server(wake: Wake) -> Server:
    """Make the wire for a member's or a proxy's metrics addresses."""
    return Server(
        wake, [], Limits(connections=CONNECTIONS_MAX, calls_make_way=True, held_bytes=HELD_BYTES_MAX)
    )


def handle_events(server: Server, http: Callable[[int, HttpRequest, Meta], None], failures: Failures) -> bool:
    """Handle one batch of that wire's events. Return whether more may be waiting."""
    events = server.drain(EVENTS_PER_TURN)
    for kind, call, _, payload, meta in events:
        if kind == HTTP:
            assert isinstance(payload, HttpRequest)
            assert meta is not None
            try:
                http(call, payload, meta)
            except FAILURES as error:
                failures.note(error)
                server.http_reply(call, *Reply.error(500, "Internal Server Error"))
        elif kind == REJECTED:
            assert isinstance(payload, bytes)
            log_rejected(_log, "client", payload)
        elif kind == PANICKED:
            assert isinstance(payload, bytes)
            failures.note_panic(payload)
    return len(events) == EVENTS_PER_TURN


class MetricsPort:
    """All metrics addresses of one member."""

    def __init__(
        self,
        member: HealthSource,
        checks: HealthChecks,
        scrapes: Scrapes,
        loop: asyncio.AbstractEventLoop,
        failures: Failures | None = None,
    ) -> None:
        self._loop = loop
        self._failures = failures or Failures()
        self._wake = Wake()
        self._server = metrics_server(self._wake)
        self._http = HttpRoutes(self._server, member, checks, scrapes, failures=self._failures)

    def listen(self, entrances: Sequence[Entrance]) -> None:
        """Start serving."""
        for entrance in entrances:
            entrance.open(self._server)
            _log.info("serving metrics", {"address": entrance.url.text})
        self._loop.add_reader(self._wake.fileno(), self._turn)

    def _turn(self) -> None:
        self._wake.clear()
        if handle_events(self._server, self._http.handle, self._failures):
            self._loop.call_soon(self._turn)

    async def close(self) -> None:
        """Stop serving."""
        self._server.stop_accepting()
        self._loop.remove_reader(self._wake.fileno())
        await self._http.close()
        await self._loop.run_in_executor(None, self._server.shutdown, 0.0)
