"""Serves `--listen-metrics-urls`: addresses with metrics and health checks, but no client API.

They respond as soon as they listen, even before there is a leader, so that a probe can see a member that
fails to come up. They have their own wire, so scrapes and client requests never queue behind each other.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from pyetcd._native import Wake
from pyetcd.base import logs
from pyetcd.net.listen import Listener
from pyetcd.server.api.plain_http.health import HealthChecks, HealthSource
from pyetcd.server.api.plain_http.paths import HttpRoutes
from pyetcd.server.port.failures import Failures
from pyetcd.server.port.metrics import Scrapes
from pyetcd.server.port.metrics_wire import handle_events, metrics_server

_log = logs.get("api")


class MetricsPort:
    """All metrics addresses of one member."""

    def __init__(
        self,
        member: HealthSource,
        checks: HealthChecks,
        scrapes: Scrapes,
        loop: asyncio.AbstractEventLoop,
        failures: Failures,
    ) -> None:
        self._loop = loop
        self._failures = failures
        self._wake = Wake()
        self._server = metrics_server(self._wake)
        self._http = HttpRoutes(self._server, member, checks, scrapes, failures, client=None)

    def listen(self, listeners: Sequence[Listener]) -> None:
        """Start serving."""
        for listener in listeners:
            listener.open(self._server)
            _log.info("serving metrics", {"address": listener.url.text})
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
