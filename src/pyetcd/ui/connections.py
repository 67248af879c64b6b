"""Finds a member's heaviest client connections in its metrics. Only pyetcd's members report them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from pyetcd.doctor.scrapes import Scrape

FAMILY: Final = "pyetcd_connection_"
BACKLOG_BYTES_MIN: Final = 100_000  # every busy connection holds a little
APART_SECONDS_MAX: Final = 30.0  # a rate over a longer time says nothing about now


@dataclass(frozen=True, slots=True)
class Connection:
    """Bytes as the member sees them. `backlog` is its unanswered requests and the responses not yet taken."""

    address: str
    received: float
    sent: float
    received_per_second: float | None
    sent_per_second: float | None
    backlog: float


def heaviest(now: Scrape, before: Scrape) -> list[Connection] | None:
    """Return the connections that both scrapes list, and any with a backlog. None asks for another scrape.

    This leaves out connections for a single request, such as that of the scrape itself.
    """
    seconds = now.at - before.at
    if not 0 < seconds <= APART_SECONDS_MAX:
        return None

    def figure(name: str, address: str) -> float:
        return now.value(FAMILY + name, address=address) or 0

    def rate(name: str, address: str) -> float | None:
        new, old = figure(name, address), before.value(FAMILY + name, address=address)
        return None if old is None or new < old else (new - old) / seconds

    found = []
    for labels, received in now.series(FAMILY + "received_bytes_total"):
        address = labels.get("address", "")
        held = figure("request_bytes", address) + figure("response_bytes", address)
        backlog = held if held >= BACKLOG_BYTES_MIN else 0
        rates = rate("received_bytes_total", address), rate("sent_bytes_total", address)
        if backlog or None not in rates:
            found.append(Connection(address, received, figure("sent_bytes_total", address), *rates, backlog))
    return found
