"""Exports what the clients' connections hold and move, and who uses them.

The wire counts the bytes, and they are read at a scrape. Only the `HEAVIEST` connections have series, and as
many again of those that wait. Users and prefixes are in one private family, because whoever reaches the port
may read the others.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Final, NamedTuple

from pyetcd._native import Server
from pyetcd.base.metrics import Registry, Row
from pyetcd.member.telemetry.request_samples import CONNECTIONS_MAX, RequestSamples

HEAVIEST: Final = 10
COMPARED: Final = CONNECTIONS_MAX // 2  # the wire's heaviest, among which the listed ones are chosen
SWEEP_SECONDS: Final = 10.0
USER_CHARACTERS_MAX: Final = 64

# The help texts by name. Each name is a field of `_Connection`, with `_total` for a counter.
_FIGURES: Final = {
    "received_bytes_total": "Bytes that a heavy connection has sent to this member.",
    "sent_bytes_total": "Bytes that this member has sent to a heavy connection.",
    "request_bytes": "Size of a heavy connection's unanswered requests.",
    "response_bytes": "Size of the responses that a heavy connection has not taken yet.",
    "waiting_requests": "Requests that a heavy connection may not send yet, and its unfinished long reads.",
    "queued_write_bytes": "Size of a heavy connection's writes that wait for the log.",
}
_NAMES: Final = ("address", "read_prefix", "user", "watch_prefix", "write_prefix")


class _Connection(NamedTuple):
    """A row of `Server.heaviest`, and the figure from the queue of writes."""

    number: int
    address: str
    received_bytes: int
    sent_bytes: int
    request_bytes: int
    response_bytes: int
    waiting_requests: int
    queued_write_bytes: int = 0

    @property
    def moved_bytes(self) -> int:
        return self.received_bytes + self.sent_bytes


class ConnectionMetrics:
    """Registers the families. By connection, `queued` returns the bytes of waiting writes, `jobs` a count."""

    def __init__(
        self,
        registry: Registry,
        server: Server,
        queued: Callable[[], Mapping[int, int]],
        jobs: Callable[[], Mapping[int, int]],
        samples: RequestSamples,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self._server = server
        self._queued = queued
        self._jobs = jobs
        self._samples = samples
        self._loop = loop
        self._listed: list[_Connection] = []
        # What each connection had moved at the last sweep, and at the one before.
        self._moved_last: dict[int, int] = {}
        self._moved_before: dict[int, int] = {}
        registry.on_scrape(self._choose)
        for name, text in _FIGURES.items():
            kind = "counter" if name.endswith("_total") else "gauge"
            family = registry.rows(f"pyetcd_connection_{name}", kind, text, ("address",))
            family.rows = self._column(name.removesuffix("_total"))
        names = registry.rows(
            "pyetcd_connection_info", "gauge", "1, with a heavy connection's user and usual prefixes.", _NAMES
        )
        names.rows, names.is_private = self._names, True
        registry.rows(
            "pyetcd_wire_held_bytes", "gauge", "Size of unanswered requests and unsent responses.", ("part",)
        ).rows = lambda: zip((("requests",), ("responses",)), server.held_bytes(), strict=True)
        self._timer = loop.call_later(SWEEP_SECONDS, self._sweep)

    def close(self) -> None:
        self._timer.cancel()

    def _sweep(self) -> None:
        """Forget closed connections, before a new one gets the address of one of them."""
        self._timer = self._loop.call_later(SWEEP_SECONDS, self._sweep)
        connections = (_Connection(*row) for row in self._server.heaviest(COMPARED))
        self._moved_before = self._moved_last
        self._moved_last = {each.number: each.moved_bytes for each in connections}
        self._samples.keep(self._moved_last.keys())

    def _choose(self) -> None:
        queued, jobs = self._queued(), self._jobs()
        connections = [
            _Connection(*row[:6], row[6] + jobs.get(row[0], 0), queued.get(row[0], 0))
            for row in self._server.heaviest(COMPARED)
        ]
        connections.sort(key=self._weight, reverse=True)
        waiting = [
            each for each in connections[HEAVIEST:] if each.waiting_requests or each.queued_write_bytes
        ]
        self._listed = connections[:HEAVIEST] + waiting[:HEAVIEST]

    def _weight(self, each: _Connection) -> float:
        """What it holds, and about what it moves in a second. Its age does not make a connection heavy."""
        lately = each.moved_bytes - self._moved_before.get(each.number, 0)
        return each.request_bytes + each.response_bytes + lately / SWEEP_SECONDS

    def _column(self, field: str) -> Callable[[], Iterator[Row]]:
        def rows() -> Iterator[Row]:
            sums: Counter[tuple[str]] = Counter()  # all clients of a Unix socket share one address
            for each in self._listed:
                sums[each.address,] += getattr(each, field)
            return iter(sums.items())

        return rows

    def _names(self) -> Iterator[Row]:
        """Yield a row for each address. That of a Unix socket has the names of its heaviest client."""
        named: set[str] = set()
        for each in self._listed:
            client = self._samples.clients.get(each.number)
            if client is not None and each.address not in named:
                named.add(each.address)
                kinds = client.reads, client.watches, client.writes
                read, watch, write = (kind.usual().decode(errors="backslashreplace") for kind in kinds)
                texts = each.address, read, client.user[:USER_CHARACTERS_MAX], watch, write
                yield tuple(map(_printable, texts)), 1


def _printable(text: str) -> str:
    """Spell out control characters, which would reach a terminal through `curl`."""
    return "".join(each if each.isprintable() else each.encode("unicode_escape").decode() for each in text)
