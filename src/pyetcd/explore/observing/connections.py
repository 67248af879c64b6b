"""Finds the connections that burden the members, in the metrics of the last two polls.

pyetcd reports its heaviest connections and those that wait, and Go etcd none. With authentication on, only
root learns their users and prefixes.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pyetcd.explore.observing.facts import Seen

HEAVY_BYTES = 10_000  # held, or moved in a second; the observer's own polls stay below it

_RECEIVED, _SENT = "pyetcd_connection_received_bytes_total", "pyetcd_connection_sent_bytes_total"
_NAMES = "pyetcd_connection_info"
_GAUGES = ("request_bytes", "response_bytes", "waiting_requests", "queued_write_bytes")


class Connection(NamedTuple):
    """Rates are bytes per second, or None if the poll before did not list the connection.

    `names` has the labels of `pyetcd_connection_info`.
    """

    address: str
    received_rate: float | None
    sent_rate: float | None
    request_bytes: int
    response_bytes: int
    waiting_requests: int
    queued_write_bytes: int
    names: Mapping[str, str]
    received: float = 0
    sent: float = 0

    @property
    def waits(self) -> bool:
        return bool(self.waiting_requests or self.queued_write_bytes)

    @property
    def prefixes(self) -> list[str]:
        """What it writes, or if more bytes go the other way, what it reads and watches."""
        written = [each for each in [self.names.get("write_prefix")] if each]
        read = [each for kind in ("read", "watch") if (each := self.names.get(f"{kind}_prefix"))]
        if self.request_bytes + (self.received_rate or 0) >= self.response_bytes + (self.sent_rate or 0):
            return written or list(dict.fromkeys(read))
        return list(dict.fromkeys(read)) or written

    @property
    def weight(self) -> float:
        """What it holds, and what it moves in a second."""
        return self.request_bytes + self.response_bytes + (self.received_rate or 0) + (self.sent_rate or 0)


def heavy_connections(seen: Seen) -> Iterator[Connection]:
    """Yield the connections of an endpoint that are heavy, or that must wait."""
    metrics = seen.metrics
    for labels, received in metrics.series(_RECEIVED):
        address = labels.get("address", "")
        requests, responses, waiting, queued = (
            metrics.whole(f"pyetcd_connection_{name}", address=address) for name in _GAUGES
        )
        names = next((labels for labels, _ in metrics.series(_NAMES, address=address)), {})
        rates = seen.rate(_RECEIVED, address=address), seen.rate(_SENT, address=address)
        sent = metrics.whole(_SENT, address=address)
        found = Connection(address, *rates, requests, responses, waiting, queued, names, received, sent)
        if found.waits or found.weight >= HEAVY_BYTES:
            yield found
