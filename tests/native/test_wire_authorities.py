"""Clients fill `:authority` in many ways. All of them are served, over TCP, TLS and Unix sockets."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterator
from pathlib import Path

import grpc
import pytest

from pyetcd._native import Tls
from tests.native.wire_harness import (
    CERTS,
    DATA,
    Harness,
    Raw,
    listen_tcp,
    listen_unix,
    message,
    pem,
    serving,
)

AUTHORITIES = {
    "grpc's C core with several endpoints": "127.0.0.1:2379,127.0.0.1:2381",
    "grpc's C core since 1.66 on a Unix socket": "tmp%2Fx.sock",
    "clientv3 3.5.0": "#initially=[http://127.0.0.1:2379]",
    "clientv3 3.5.0 with several endpoints": "#initially=[http://127.0.0.1:2379;http://127.0.0.1:2381]",
    "clientv3 3.5.1 to 3.5.9, a slash behind the endpoint": "127.0.0.1:2379/",
    "clientv3 3.4 and 3.5 on a Unix socket": "/tmp/x.sock",
    "clientv3 3.6 on a Unix socket": "x.sock",
    "etcdctl 3.3 and 3.4 for a member's status": "http://127.0.0.1:2379",
    "etcdctl 3.4 over TLS": "https://etcd-0.etcd.default.svc:2379",
    "an IPv6 address": "[::1]:2379",
    "an IPv6 address with a zone": "[fe80::1%eth0]:2379",
    "a name": "etcd.example.com",
    "a user": "root:secret@localhost:2379",
    "nothing": "",
    "spaces": "my etcd",
    "letters of any language": "b\u00fccher.example",
    "all that is no URI": '<>"{}|\\^`#?',
}


@pytest.fixture(scope="module")
def harness() -> Iterator[Harness]:
    with serving() as running:
        yield running


@pytest.fixture(scope="module")
def dial(harness: Harness, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Callable[[], Raw]]:
    """A new connection by each way there is."""
    path = str(tmp_path_factory.mktemp("wire") / "x.sock")
    listen_unix(harness.server, path)
    secured = listen_tcp(harness.server, tls=Tls(pem("server.pem"), pem("server.key")))
    context = ssl.create_default_context(cafile=str(CERTS / "ca.pem"))
    context.set_alpn_protocols(["h2"])
    return {
        "TCP": lambda: Raw(harness.port),
        "TLS": lambda: Raw(secured, tls=context),
        "Unix": lambda: Raw(0, path=path),
    }


@pytest.mark.parametrize("way", ["TCP", "TLS", "Unix"])
@pytest.mark.parametrize("who", AUTHORITIES)
def test_a_client_is_served_with_any_authority_header(
    harness: Harness, dial: dict[str, Callable[[], Raw]], who: str, way: str
) -> None:
    authority = AUTHORITIES[who]
    raw = dial[way]()
    heard = len(harness.events("UNARY"))
    raw.request(1, payload=b"first", authority=authority)
    assert raw.until(DATA, 1).payload == message(b"first")
    raw.request(3, payload=b"second", authority=authority)
    assert raw.until(DATA, 3).payload == message(b"second")
    raw.close()
    event = harness.wait("UNARY", heard + 1)[heard]
    assert event.meta is not None
    assert event.meta.authority == authority


def test_grpcio_is_served_with_several_endpoints(harness: Harness) -> None:
    other = listen_tcp(harness.server)
    with grpc.insecure_channel(f"ipv4:127.0.0.1:{harness.port},127.0.0.1:{other}") as channel:
        assert channel.unary_unary("/test.Echo/Say")(b"hi", timeout=10) == b"hi"


def test_grpcio_is_served_on_a_unix_socket(harness: Harness, tmp_path: Path) -> None:
    listen_unix(harness.server, str(tmp_path / "x.sock"))
    with grpc.insecure_channel(f"unix:{tmp_path}/x.sock") as channel:
        assert channel.unary_unary("/test.Echo/Say")(b"hi", timeout=10) == b"hi"
