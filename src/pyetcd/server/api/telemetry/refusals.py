"""Reports why clients were refused or had to wait, on the wire or in the member.

Each reason is a row of `pyetcd_flow_control_total`. The wire's refusals, which include malformed input, are
also rows of `pyetcd_wire_refusals_total`. The rows that have grown are logged every `SECONDS`, so that an
operator can find the client.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from pyetcd.base import logs
from pyetcd.base.metrics import Registry

SECONDS: Final = 10.0

Counts = Callable[[], Sequence[tuple[str, int, str]]]
"""Returns each reason with its count and the address of the latest client."""

_log = logs.get("api")


class Refusals:
    """Exports and logs the counts. `counts` is the wire's `refusals` method."""

    def __init__(
        self,
        registry: Registry,
        counts: Counts,
        loop: asyncio.AbstractEventLoop,
        member_refusals: Counts = list,
        waits: Counts = list,
    ) -> None:
        self._counts = (("refused", counts), ("refused", member_refusals), ("waited", waits))
        self._loop = loop
        self._logged_counts: dict[str, int] = {}
        registry.rows(
            "pyetcd_wire_refusals_total",
            "counter",
            "Requests and connections refused by the wire itself, by reason.",
            ("reason",),
        ).rows = lambda: [((reason,), count) for reason, count, _ in counts()]
        registry.rows(
            "pyetcd_flow_control_total",
            "counter",
            "Waits and refusals of clients' calls.",
            ("outcome", "reason"),
        ).rows = lambda: [((outcome, reason), count) for outcome, reason, count, _ in self._rows()]
        self._timer = loop.call_later(SECONDS, self._tick)

    def _rows(self) -> list[tuple[str, str, int, str]]:
        return [(outcome, *row) for outcome, counts in self._counts for row in counts()]

    def _tick(self) -> None:
        self._timer = self._loop.call_later(SECONDS, self._tick)
        self.tell()

    def tell(self) -> None:
        """Log the refusals and waits since the last call."""
        for outcome, reason, count, peer in self._rows():
            more = count - self._logged_counts.get(reason, 0)
            if more:
                self._logged_counts[reason] = count
                fields = {"reason": reason, "times": more, "latest-remote-addr": peer}
                if outcome == "refused":
                    _log.warn("refused clients", fields)
                else:
                    _log.info("clients had to wait", fields)

    def close(self) -> None:
        self._timer.cancel()
        self.tell()
