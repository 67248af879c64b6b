"""Go serves some ports with grpc-go's server and others with net/http. Their rules differ, and so do ours."""

from __future__ import annotations

import ssl
from collections.abc import Iterator

import pytest

from pyetcd._native import Limits, Tls
from tests.native.wire_harness import (
    DATA,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HEADERS,
    PING,
    PROTOCOL_ERROR,
    RST_STREAM,
    Harness,
    Raw,
    frame,
    listen_tcp,
    message,
    pem,
    serving,
)

Headers = list[tuple[str, str]]
GRPC: Headers = [(":method", "POST"), (":scheme", "http"), (":path", "/test.Echo/Say")]
CONTENT = ("content-type", "application/grpc")


@pytest.fixture(scope="module")
def harness() -> Iterator[Harness]:
    with serving(Limits(keepalive_min_time=5.0, http_rules_over_tls=True)) as running:
        yield running


def connect(harness: Harness, *, secure: bool, http: bool = True) -> Raw:
    if not secure:
        return Raw(listen_tcp(harness.server, http=http))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=pem("ca.pem").decode())
    context.set_alpn_protocols(["h2"])
    tls = Tls(pem("server.pem"), pem("server.key"))
    return Raw(listen_tcp(harness.server, tls=tls, http=http), tls=context)


def bears_pings(raw: Raw) -> bool:
    raw.send(frame(PING, 0, 0, bytes(8)) * 6)
    raw.request(1)
    while (found := raw.frame()) is not None and found.kind not in (GOAWAY, DATA):
        pass
    assert found is not None
    return found.kind == DATA


@pytest.mark.parametrize("secure", [False, True])
@pytest.mark.parametrize("http", [False, True])
def test_pings_are_limited_except_on_a_shared_tls_port(harness: Harness, secure: bool, http: bool) -> None:
    assert bears_pings(connect(harness, secure=secure, http=http)) is (secure and http)


def test_a_proxy_limits_pings_over_tls_too() -> None:
    with serving(Limits(keepalive_min_time=5.0)) as harness:
        assert not bears_pings(connect(harness, secure=True))


def is_served(raw: Raw, headers: Headers) -> bool:
    raw.send(frame(HEADERS, END_HEADERS, 1, raw.encoder.encode(headers)))
    raw.send(frame(DATA, END_STREAM, 1, message(b"hi")))
    while (found := raw.frame()) is not None and found.kind not in (RST_STREAM, DATA):
        pass
    assert found is not None
    assert found.kind == DATA or found.error == PROTOCOL_ERROR
    return found.kind == DATA


@pytest.mark.parametrize(
    "more",
    [
        [("content-length", "6")],
        [("content-length", "8")],
        [("content-length", "+7")],
        [("content-length", "8"), ("content-length", "7")],
        [("transfer-encoding", "chunked")],
        [("keep-alive", "5")],
        [("upgrade", "h2c")],
        [("te", "gzip")],
    ],
    ids=str,
)
def test_only_grpc_gos_server_overlooks_these_headers(harness: Harness, more: Headers) -> None:
    assert is_served(connect(harness, secure=False), [*GRPC, CONTENT, *more])
    assert is_served(connect(harness, secure=True, http=False), [*GRPC, CONTENT, *more])
    assert not is_served(connect(harness, secure=True), [*GRPC, CONTENT, *more])
    assert not is_served(connect(harness, secure=False), [*GRPC, *more])


def test_a_right_content_length_is_served(harness: Harness) -> None:
    assert is_served(connect(harness, secure=True), [*GRPC, CONTENT, ("content-length", "7")])


@pytest.mark.parametrize(
    "headers",
    [[*GRPC, (":authority", "a\r\nb: c")], [(":path", ""), *GRPC], [*GRPC, *[(":authority", "")] * 2]],
    ids=["line break", "second path", "second authority"],
)
def test_no_server_takes_these_pseudo_headers(harness: Harness, headers: Headers) -> None:
    assert not is_served(connect(harness, secure=False), [*headers, CONTENT])


def test_a_connection_that_begins_with_empty_lines_is_closed(harness: Harness) -> None:
    raw = Raw(listen_tcp(harness.server, grpc=False), hello=False)
    raw.send(b"\r\n" * 10)
    assert raw.socket.recv(100) == b""
