"""Finds the connections that burden the members, in the metrics of the last two polls.

pyetcd reports its ten heaviest connections, and Go etcd none.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from pyetcd.cli.etcdctl.extensions.top_samples import Seen

HEAVY_BYTES = 10_000  # held, or moved in a second; `top`'s own polls stay below it

_RECEIVED, _SENT = "pyetcd_connection_received_bytes_total", "pyetcd_connection_sent_bytes_total"
_GAUGES = ("request_bytes", "response_bytes", "waiting_requests", "queued_write_bytes")


class Connection(NamedTuple):
    """Rates are bytes per second, or None if the poll before did not list the connection."""

    address: str
    received_rate: float | None
    sent_rate: float | None
    request_bytes: int
    response_bytes: int
    waiting_requests: int
    queued_write_bytes: int

    @property
    def weight(self) -> float:
        """What it holds, and what it moves in a second."""
        return self.request_bytes + self.response_bytes + (self.received_rate or 0) + (self.sent_rate or 0)


def heavy_connections(seen: Seen) -> Iterator[Connection]:
    """Yield the connections of an endpoint that are heavy, or that must wait."""
    if seen.last is None:
        return
    metrics = seen.last.metrics
    for labels, _ in metrics.series(_RECEIVED):
        address = labels.get("address", "")
        gauges = (metrics.whole(f"pyetcd_connection_{name}", address=address) for name in _GAUGES)
        found = Connection(address, _rate(seen, _RECEIVED, address), _rate(seen, _SENT, address), *gauges)
        if found.waiting_requests or found.weight >= HEAVY_BYTES:
            yield found


def _rate(seen: Seen, counter: str, address: str) -> float | None:
    last, before = seen.last, seen.before
    if last is None or before is None or last.at <= before.at:
        return None
    new, old = (poll.metrics.value(counter, address=address) for poll in (last, before))
    return None if new is None or old is None or new < old else (new - old) / (last.at - before.at)
