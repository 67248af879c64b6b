"""Reports input that the wire refuses before it reaches Python: malformed requests, broken frames, floods.

Each reason is a row of `pyetcd_wire_refusals_total`. The rows that have grown are logged once a minute, so
that an operator can find a client that gets nothing but errors.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from pyetcd import logs
from pyetcd.metrics import Registry

SECONDS: Final = 60.0

_log = logs.get("api")


class Refusals:
    """Exports and logs the counts. `counts` is the wire's `refusals` method."""

    def __init__(
        self,
        registry: Registry,
        counts: Callable[[], Sequence[tuple[str, int, str]]],
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self._counts = counts
        self._loop = loop
        self._told: dict[str, int] = {}
        registry.rows(
            "pyetcd_wire_refusals_total",
            "counter",
            "Requests and connections refused by the wire itself, by reason.",
            ("reason",),
        ).rows = lambda: [((reason,), count) for reason, count, _ in counts()]
        self._timer = loop.call_later(SECONDS, self._look)

    def _look(self) -> None:
        self._timer = self._loop.call_later(SECONDS, self._look)
        self.tell()

    def tell(self) -> None:
        """Log the refusals since the last call."""
        for reason, count, peer in self._counts():
            more = count - self._told.get(reason, 0)
            if more:
                self._told[reason] = count
                _log.warn("refused clients", {"reason": reason, "times": more, "latest-remote-addr": peer})

    def close(self) -> None:
        self._timer.cancel()
        self.tell()
