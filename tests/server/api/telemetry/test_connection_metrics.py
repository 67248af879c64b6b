"""The series of the heaviest connections."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pyetcd
from pyetcd._native import Meta
from pyetcd.base.metrics import Registry
from pyetcd.explore.fetching import fetch
from pyetcd.explore.metrics import Scrape
from pyetcd.member.telemetry.request_samples import RequestSamples
from pyetcd.proto.rpc_pb2 import AuthenticateRequest, AuthenticateResponse
from pyetcd.server.api.telemetry.connection_metrics import HEAVIEST, ConnectionMetrics
from pyetcd.store.auth.caller import Caller
from tests.interop.servers import Etcd, free_port

INFO = "pyetcd_connection_info"
Row = tuple[int, str, int, int, int, int, int]


class Exported:
    """The metrics of a wire that has these `rows`. `sweep` runs the timer."""

    sweep: Callable[[], None]

    def __init__(self, rows: list[Row], queued: dict[int, int]) -> None:
        self.registry, self.samples = Registry(), RequestSamples()
        wire = SimpleNamespace(heaviest=lambda most: rows, held_bytes=lambda: (13, 14))
        loop = SimpleNamespace(call_later=lambda seconds, sweep: setattr(self, "sweep", sweep))
        ConnectionMetrics(self.registry, wire, lambda: queued, lambda: {1: 5}, self.samples, loop)

    def scrape(self) -> Scrape:
        return Scrape.parse(b"".join(self.registry.parts(with_private=True)).decode(), 0.0)

    def addresses(self) -> set[str]:
        return {labels["address"] for labels, _ in self.scrape().series("pyetcd_connection_request_bytes")}


def test_connections_have_series_by_address_while_they_are_open() -> None:
    connections = [(1, "10.0.0.1:5", 11, 12, 13, 14, 10), (2, "@", 1, 0, 0, 0, 0), (3, "@", 2, 0, 0, 0, 0)]
    exported = Exported(connections, {1: 16})
    seen = exported.scrape()
    names = ("received_bytes_total", "sent_bytes_total", "request_bytes", "response_bytes")
    for figure, name in enumerate((*names, "waiting_requests", "queued_write_bytes"), start=11):
        assert seen.value(f"pyetcd_connection_{name}", address="10.0.0.1:5") == figure
    assert seen.value("pyetcd_connection_received_bytes_total", address="@") == 3
    connections.clear()
    assert exported.scrape().families == {
        "pyetcd_wire_held_bytes": [({"part": "requests"}, 13), ({"part": "responses"}, 14)]
    }


def test_a_bounded_number_of_waiting_and_of_heavy_connections_is_listed() -> None:
    heavy = [(number, f"heavy:{number}", 0, 0, 10**6, 0, 0) for number in range(100)]
    held_back = [(number, f"light:{number}", 0, 0, 0, 0, 1) for number in range(100, 105)]
    others = [(number, f"light:{number}", 0, 0, 0, 0, 0) for number in range(105, 200)]
    listed = Exported(heavy + held_back + others, dict.fromkeys(range(150, 200), 300)).addresses()
    light = {f"light:{number}" for number in (*range(100, 105), *range(150, 155))}
    assert listed == {f"heavy:{number}" for number in range(HEAVIEST)} | light


def test_a_connection_that_is_busy_now_displaces_those_that_were() -> None:
    connections = [(number, f"old:{number}", 10**12, 0, 0, 0, 0) for number in range(HEAVIEST)]
    exported = Exported(connections, {})
    exported.sweep()
    exported.sweep()
    connections.append((99, "new:1", 10**6, 0, 0, 0, 0))
    assert "new:1" in exported.addresses()


def test_names_stay_text_and_end_with_their_connection() -> None:
    meta = Meta(peer="10.0.0.1:5", authority="", headers=[])
    connections = [(meta.connection, meta.peer, 0, 0, 0, 0, 0)]
    exported = Exported(connections, {})
    exported.samples.watch(meta, Caller('"} 1\n\x1b[2J\\é' + "x" * 1000, 1), b"\xff\r/key")
    exported.sweep()
    ((labels, _),) = exported.scrape().series(INFO)
    assert labels["user"] == '"} 1\\n\\x1b[2J\\é' + "x" * 53
    assert labels["watch_prefix"] == "\\xff\\r/"
    closed = connections.pop()
    exported.sweep()
    connections.append(closed)  # another client has got the address
    assert exported.scrape().series(INFO) == []


def test_users_and_prefixes_are_shown_only_to_who_may_read_all_keys(tmp_path: Path) -> None:
    metrics_url = f"http://127.0.0.1:{free_port()}"
    with closing(Etcd(tmp_path, listen_metrics_urls=metrics_url, bcrypt_cost=4)) as member:

        def names(url: str, token: str = "") -> list[tuple[str, ...]]:
            scrape = Scrape.parse(fetch(f"{url}/metrics", None, 30, token), 0.0)
            assert scrape.series("pyetcd_connection_request_bytes")
            wanted = "user", "read_prefix", "watch_prefix", "write_prefix"
            return [tuple(labels[name] for name in wanted) for labels, _ in scrape.series(INFO)]

        def token_of(user: str) -> str:
            request = AuthenticateRequest(name=user, password="word")
            return member.call("Auth/Authenticate", request, AuthenticateResponse).token

        member.put(b"open/key", b"")
        assert names(member.client_url) == [("", "", "", "open/")]
        assert names(metrics_url) == []
        with pyetcd.connect(member.client_url) as client:
            client.auth.add_role("own")
            client.auth.grant_permission("own", "readwrite", "own/", prefix=True)
            for user, role in (("root", "root"), ("ann", "own")):
                client.auth.add_user(user, "word")
                client.auth.grant_role(user, role)
            client.auth.enable()
        root = token_of("root")
        with pyetcd.connect(member.client_url, user="ann", password="word") as ann:
            ann.put("own/read/secret", bytes(500_000))
            with ann.watch("own/watched/", prefix=True) as watch:
                for _ in range(3):
                    ann.put("own/watched/secret", bytes(70_000))
                next(iter(watch))
            ann.list("own/read/")
            assert ("ann", "own/read/", "own/watched/", "own/watched/") in names(member.client_url, root)
            for token in ("", "wrong", token_of("ann")):
                assert names(member.client_url, token) == []
            assert names(metrics_url, root) == []
