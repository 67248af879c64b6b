"""The series of the heaviest connections."""

from types import SimpleNamespace

from pyetcd.api.telemetry.connection_metrics import export_connections
from pyetcd.metrics import Registry


def scraped(registry: Registry) -> dict[str, str]:
    lines = registry.expose().decode().splitlines()
    return dict(line.split() for line in lines if not line.startswith("#"))


def test_connections_have_series_by_address_while_they_are_open() -> None:
    connections = [(1, "10.0.0.1:5", 11, 12, 13, 14, 15), (2, "@", 1, 0, 0, 0, 0), (3, "@", 2, 0, 0, 0, 0)]
    wire = SimpleNamespace(heaviest=lambda most: connections, held_bytes=lambda: (13, 14))
    registry = Registry()
    export_connections(registry, wire, lambda: {1: 16})
    seen = scraped(registry)
    names = ("received_bytes_total", "sent_bytes_total", "request_bytes", "response_bytes")
    for figure, name in enumerate((*names, "waiting_requests", "queued_write_bytes"), start=11):
        assert seen[f'pyetcd_connection_{name}{{address="10.0.0.1:5"}}'] == str(figure)
    assert seen['pyetcd_connection_received_bytes_total{address="@"}'] == "3"
    connections.clear()
    assert scraped(registry) == {
        'pyetcd_wire_held_bytes{part="requests"}': "13",
        'pyetcd_wire_held_bytes{part="responses"}': "14",
    }
