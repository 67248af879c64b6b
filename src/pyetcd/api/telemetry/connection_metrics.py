"""Exports what the clients' connections hold and move.

The wire counts all of it, and it is read at a scrape, so a request costs nothing. Only `HEAVIEST` connections
have series. Users and keys are left out, because whoever reaches the port may read the metrics.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Final

from pyetcd._native import Server
from pyetcd.metrics import Registry

HEAVIEST: Final = 10

# By name, in the order of the figures of `Server.heaviest`; the last comes from the queue of writes.
_OF_A_CONNECTION: Final = {
    "pyetcd_connection_received_bytes_total": "Bytes that a heavy connection has sent to this member.",
    "pyetcd_connection_sent_bytes_total": "Bytes that this member has sent to a heavy connection.",
    "pyetcd_connection_request_bytes": "Size of a heavy connection's unanswered requests.",
    "pyetcd_connection_response_bytes": "Size of the responses that a heavy connection has not taken yet.",
    "pyetcd_connection_waiting_requests": "Requests that a heavy connection may not send yet.",
    "pyetcd_connection_queued_write_bytes": "Size of a heavy connection's writes that wait for the log.",
}


def export_connections(registry: Registry, server: Server, queued: Callable[[], Mapping[int, int]]) -> None:
    """Register the families. `queued` returns the bytes of waiting writes by `Meta.connection`."""
    # Figures are added up by address, which all clients of a Unix socket share.
    columns: list[Counter[tuple[str]]] = [Counter() for _ in _OF_A_CONNECTION]

    def gather() -> None:
        writes = queued()
        for column in columns:
            column.clear()
        for connection, address, *figures in server.heaviest(HEAVIEST):
            for column, figure in zip(columns, (*figures, writes.get(connection, 0)), strict=True):
                column[address,] += figure

    registry.on_scrape(gather)
    for (name, text), column in zip(_OF_A_CONNECTION.items(), columns, strict=True):
        kind = "counter" if name.endswith("_total") else "gauge"
        registry.rows(name, kind, text, ("address",)).rows = column.items
    registry.rows(
        "pyetcd_wire_held_bytes", "gauge", "Size of unanswered requests and unsent responses.", ("part",)
    ).rows = lambda: zip((("requests",), ("responses",)), server.held_bytes(), strict=True)
