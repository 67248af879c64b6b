"""What a running member does with unusual but honest clients, and with idle ones."""

from __future__ import annotations

import base64
import json
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from pyetcd.proto.rpc_pb2 import RangeRequest
from pyetcd.server.port.metrics_wire import CONNECTIONS_MAX
from tests.interop.gateway_twins import Asked, ask
from tests.interop.servers import Etcd, RealEtcd, Server, free_port
from tests.interop.tls_servers import TlsServer, context
from tests.native.wire_harness import (
    GOAWAY,
    HEADERS,
    PING,
    REFUSED_STREAM,
    RST_STREAM,
    WINDOW_UPDATE,
    Raw,
    frame,
)


def chunks(server: Server, path: str, body: bytes) -> Iterator[bytes]:
    with socket.create_connection(("127.0.0.1", server.port), 30) as link, link.makefile("rb") as reader:
        head = f"POST {path} HTTP/1.1\r\nHost: h\r\nContent-Length: {len(body)}\r\n\r\n"
        link.sendall(head.encode() + body)
        while reader.readline().strip():
            pass
        while size := int(reader.readline(), 16):
            yield reader.read(size + 2)[:-2]


@pytest.mark.parametrize("sizes", [[50_000], [1_400_000], [100] * 400], ids=["50 KB", "1.4 MB", "400 small"])
def test_each_message_of_a_json_stream_is_one_chunk(etcd: Etcd, sizes: list[int]) -> None:
    for size in sizes:
        etcd.put(b"a", b"v" * size)
    received = []
    for chunk in chunks(etcd, "/v3/watch", b'{"create_request":{"key":"YQ==","start_revision":2}}'):
        events = json.loads(chunk)["result"].get("events", [])
        received += [len(base64.b64decode(event["kv"]["value"])) for event in events]
        if len(received) >= len(sizes):
            break
    assert received == sizes


def test_an_endless_value_on_a_json_stream_gets_an_error(etcd: Etcd) -> None:
    told = ask(etcd, Asked("/v3/watch", b'{"create_request":{"key":"' + b"A" * (5 << 20)))
    assert (told.status, json.loads(told.body)["code"]) == (429, 8)


def test_binary_metadata_with_control_characters_is_no_error(etcd: Etcd) -> None:
    asked = Asked("/v3/kv/range", b'{"key":"YQ=="}', headers=["Grpc-Metadata-Trace-Bin: AQID"])
    assert ask(etcd, asked).status == 200


def bears_pings(port: int, tls: ssl.SSLContext | None) -> bool:
    with closing(Raw(port, tls=tls)) as raw:
        raw.send(frame(PING, 0, 0, bytes(8)) * 6)
        raw.request(1, "/etcdserverpb.Maintenance/Status", b"")
        while (found := raw.frame()) is not None and found.kind not in (GOAWAY, HEADERS):
            pass
        if found is not None and found.kind == HEADERS:  # etcd may answer before it says GOAWAY
            raw.send(frame(PING, 0, 0, b"the last"))
            while (found := raw.frame()) is not None and found.kind != GOAWAY:
                if found.payload == b"the last":
                    return True
        return False


@pytest.mark.parametrize("kind", ["plain", "shared tls", "grpc-only tls"])
def test_pings_are_limited_where_etcd_limits_them(mainetcd: Path, tmp_path: Path, kind: str) -> None:
    for executable in (None, mainetcd):
        directory = tmp_path / str(executable is None)
        split = {"listen_client_http_urls": f"https://127.0.0.1:{free_port()}"} if "only" in kind else {}
        server: Server
        if kind == "plain":
            server = RealEtcd(executable, directory) if executable else Etcd(directory)
        else:
            server = TlsServer(executable, directory, auto_tls=True, **split)
        with closing(server):
            tls = None if kind == "plain" else context(None, alpn=["h2"])
            assert bears_pings(server.port, tls) is (kind == "shared tls"), executable


def test_a_probe_gets_past_idle_connections_to_the_metrics_port(tmp_path: Path) -> None:
    address = ("127.0.0.1", free_port())
    with ExitStack() as stack:
        stack.enter_context(closing(Etcd(tmp_path, listen_metrics_urls="http://{}:{}".format(*address))))
        links = [socket.create_connection(address, 10) for _ in range(2 * CONNECTIONS_MAX + 1)]
        for link in links:
            stack.enter_context(link)
        links[-1].sendall(b"GET /livez HTTP/1.1\r\nHost: h\r\n\r\n")
        assert links[-1].recv(100).startswith(b"HTTP/1.1 200")


def test_a_read_whose_whole_response_nobody_takes_ends_so_that_its_client_repeats_it(tmp_path: Path) -> None:
    """A list would be sent in pieces, and hold little. A single value is always whole."""
    request, limits = RangeRequest(key=b"k"), {"memory_budget_bytes": 16 << 20, "max_request_bytes": 11 << 20}
    with closing(Etcd(tmp_path, **limits)) as etcd, closing(Raw(etcd.port)) as raw:
        etcd.put(b"k", bytes(10 << 20))
        raw.socket.settimeout(None)
        raw.send(frame(WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4, "big")))
        raw.request(1, "/etcdserverpb.KV/Range", request.SerializeToString())
        raw.until(HEADERS, 1)
        end = next(each for each in iter(raw.frame, None) if each.kind in (HEADERS, RST_STREAM))
        assert (end.kind, end.error) == (RST_STREAM, REFUSED_STREAM)
