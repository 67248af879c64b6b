"""Legitimate client behaviour that other HTTP/2 servers have mistaken for an attack or left unanswered."""

from __future__ import annotations

import socket
import struct
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyetcd._native import Limits
from tests.native.wire_harness import (
    DATA,
    END_HEADERS,
    END_STREAM,
    HEADERS,
    PING,
    RST_STREAM,
    SETTINGS,
    WINDOW_UPDATE,
    Harness,
    Raw,
    frame,
    message,
    serving,
    until,
)
from tests.support.real_time import ahead_of_timer

CANCEL = 8  # HTTP/2's error code
HALF_CLOSED_SECONDS = 2  # `HALF_CLOSED_MAX` in http1.rs


@pytest.fixture
def harness() -> Iterator[Harness]:
    with serving(Limits(recv_message_bytes=10_000, keepalive_min_time=0)) as running:
        yield running


@pytest.fixture
def raw(harness: Harness) -> Raw:
    return Raw(harness.port)


def plain(raw: Raw, stream: int, method: str, path: str) -> dict[str, str]:
    """The head of the answer to a plain request."""
    headers = [(":method", method), (":scheme", "http"), (":path", path), (":authority", "a")]
    raw.send(frame(HEADERS, END_HEADERS | END_STREAM, stream, raw.encoder.encode(headers)))
    found = raw.until(HEADERS, stream)
    head = dict(raw.decoder.decode(found.payload))
    head["ends"] = str(bool(found.flags & END_STREAM))
    return head


def test_head_is_answered_without_a_body(harness: Harness, raw: Raw) -> None:
    head = plain(raw, 1, "HEAD", "/version")
    assert (head[":status"], head["content-length"], head["ends"]) == ("200", "15", "True")
    assert plain(raw, 3, "GET", "/version")[":status"] == "200"
    assert raw.until(DATA, 3).payload == b"GET /version 0"


def test_head_of_an_answer_that_goes_on_ends_with_it(harness: Harness, raw: Raw) -> None:
    harness.on_http = lambda call, _: harness.server.http_reply(call, 200, [], b"one", end=False)
    assert plain(raw, 1, "HEAD", "/metrics")[":status"] == "200"
    call = harness.wait("HTTP")[0].call
    assert harness.server.send_many([(call, bytes(100))]) != [-1]
    harness.server.finish_many([(call, 0, "")])
    found = raw.until(DATA, 1)
    assert (found.payload, found.flags) == (b"", END_STREAM)


@pytest.mark.parametrize(
    "header",
    [("content-length", "999"), ("te", ""), ("transfer-encoding", "chunked"), ("keep-alive", "timeout=5")],
)
def test_headers_that_grpc_go_ignores_are_ignored(raw: Raw, header: tuple[str, str]) -> None:
    raw.send(frame(HEADERS, END_HEADERS, 1, raw.head("/test.Echo/Chat") + raw.encoder.encode([header])))
    raw.send(frame(DATA, END_STREAM, 1, message(b"here")))
    assert raw.until(DATA, 1).payload == message(b"here")


def test_a_settings_ack_that_nobody_asked_for_is_ignored(raw: Raw) -> None:
    raw.send(frame(SETTINGS, 1, 0) * 3)
    assert plain(raw, 1, "GET", "/version")[":status"] == "200"


def test_thousands_of_empty_frames_are_borne(harness: Harness, raw: Raw) -> None:
    raw.request(1, "/test.Echo/Chat", payload=None)
    raw.send(frame(DATA, 0, 1) * 5000)
    raw.send(frame(DATA, END_STREAM, 1, message(b"here")))
    assert raw.until(DATA, 1).payload == message(b"here")


def test_thousands_of_small_messages_that_nobody_read_for_a_while_arrive(harness: Harness, raw: Raw) -> None:
    raw.request(1, "/test.Echo/Drip", payload=None)
    harness.wait("OPEN")
    harness.stop_draining()
    for _ in range(100):
        raw.send(frame(DATA, 0, 1, message(b"alive")) * 300)
    harness.resume_draining()
    assert len(harness.wait("MESSAGE", 30_000)) == 30_000
    assert not harness.events("CANCEL")


def test_many_refused_requests_leave_the_others_of_their_connection_alone(harness: Harness, raw: Raw) -> None:
    raw.request(1, "/test.Echo/Chat", payload=None)
    harness.wait("OPEN")
    too_large = message(bytes(10_001))
    streams = range(3, 6003, 2)
    for stream in streams:
        raw.send(frame(HEADERS, END_HEADERS, stream, raw.head()) + frame(DATA, END_STREAM, stream, too_large))
    assert {raw.status(stream)[0] for stream in streams} == {"8"}
    raw.send(frame(DATA, 0, 1, message(b"still here")))
    assert raw.until(DATA, 1).payload == message(b"still here")
    assert not harness.events("CANCEL")


def test_many_calls_given_up_late_are_no_attack(harness: Harness, raw: Raw) -> None:
    """As when all of a client's calls have waited for a leader until their time was over."""
    streams = range(1, 12_001, 2)
    raw.send(b"".join(frame(HEADERS, END_HEADERS, n, raw.head("/test.Echo/Hold")) for n in streams))
    raw.send(b"".join(frame(DATA, END_STREAM, n, message(b"")) for n in streams))
    harness.wait("UNARY", len(streams))
    time.sleep(1.1)  # what is given up sooner is counted
    raw.send(b"".join(frame(RST_STREAM, 0, n, struct.pack(">I", 8)) for n in streams))
    harness.wait("CANCEL", len(streams))
    raw.request(20_001)
    assert raw.until(DATA, 20_001)


@pytest.mark.parametrize("path", ["/test.Echo/Hold", "/test.Echo/Drip"])
def test_a_call_ends_at_its_deadline_though_its_client_says_nothing(harness: Harness, path: str) -> None:
    def begin() -> tuple[Raw, float]:
        harness.seen.clear()
        raw, begun = Raw(harness.port), time.monotonic()
        raw.request(1, path, grpc_timeout="300m")
        raw.request(3, payload=b"behind")
        until(lambda: any(event.payload == b"behind" for event in harness.events("UNARY")))
        assert harness.seen[0].payload != b"behind", "Python never heard of the call"
        return raw, begun

    raw, begun = ahead_of_timer(0.3, begin)
    event = harness.wait("CANCEL")[0]
    assert time.monotonic() - begun > 0.25
    assert event.call == harness.wait("UNARY" if path.endswith("Hold") else "OPEN")[0].call
    assert raw.status(1) == ("4", "context deadline exceeded")


def test_a_deadline_within_a_reply_resets_its_stream(harness: Harness) -> None:
    """grpc-go would report trailers after half a message as `Internal: unexpected EOF`."""

    def begin() -> Raw:
        harness.seen.clear()
        raw = Raw(harness.port)
        raw.request(1, "/test.Echo/Hold", grpc_timeout="500m")
        call = harness.wait("UNARY")[0].call
        harness.server.reply_in_parts(call, 8)
        harness.server.send_many([(call, b"half")])
        raw.until(DATA, 1)
        return raw

    raw = ahead_of_timer(0.5, begin)
    assert raw.until(RST_STREAM, 1).payload == struct.pack(">I", CANCEL)
    assert harness.wait("CANCEL")


def test_deadlines_are_kept_whatever_their_order(harness: Harness, raw: Raw) -> None:
    for stream, timeout in ((1, "1H"), (3, "500m"), (5, "200m")):
        raw.request(stream, "/test.Echo/Hold", grpc_timeout=timeout)
    ends = [raw.until(HEADERS, flags=END_STREAM) for _ in range(2)]
    statuses = {end.stream: dict(raw.decoder.decode(end.payload))["grpc-status"] for end in ends}
    assert statuses == {3: "4", 5: "4"}
    until(lambda: len(harness.events("CANCEL")) == len(harness.events("UNARY")) - 1)
    harness.server.reply_many([(harness.wait("UNARY")[0].call, b"in time")])
    assert raw.until(DATA, 1).payload == message(b"in time")


def test_a_probe_that_half_closes_is_answered(harness: Harness) -> None:
    """`printf 'GET /metrics HTTP/1.0\\r\\n\\r\\n' | nc -N host port`"""

    def ask() -> None:
        probe = Raw(harness.port, hello=False)
        probe.send(b"GET /metrics HTTP/1.0\r\n\r\n")
        probe.socket.shutdown(socket.SHUT_WR)
        answer = b""
        while more := probe.socket.recv(4096):
            answer += more
        assert answer.endswith(b"GET /metrics 0")

    ahead_of_timer(HALF_CLOSED_SECONDS, ask)


def test_a_half_closed_client_is_not_waited_for_without_end(harness: Harness) -> None:
    probe = Raw(harness.port, hello=False)
    probe.send(b"GET /hold HTTP/1.1\r\nhost: h\r\n\r\n")
    harness.wait("HTTP")
    probe.socket.shutdown(socket.SHUT_WR)
    harness.wait("CANCEL")
    until(lambda: harness.server.connections() == 0)


def test_both_ends_of_a_connection_have_tcp_keepalive(harness: Harness) -> None:
    harness.server.dial(f"127.0.0.1:{harness.port}", "GET", "/hold", [])
    harness.wait("HTTP")
    port = f"{harness.port:04X}"

    def timers() -> list[str]:
        """Of both ends; 02 is that of keep-alive."""
        lines = [line.split() for line in Path("/proc/self/net/tcp").read_text().splitlines()[1:]]
        established = [fields for fields in lines if fields[3] == "01"]
        return [fields[5][:2] for fields in established if port in (fields[1][-4:], fields[2][-4:])]

    until(lambda: timers() == ["02", "02"])


@pytest.mark.parametrize("count", [1, 3])
def test_pings_after_a_response_are_all_acknowledged_in_order(raw: Raw, count: int) -> None:
    raw.request(1)
    assert raw.status(1)[0] == "0"
    pings = [b"%8d" % number for number in range(count)]
    raw.send(b"".join(frame(PING, 0, 0, ping) for ping in pings))
    assert [raw.until(PING).payload for _ in pings] == pings


def test_a_slow_upload_gets_signs_of_life(harness: Harness) -> None:
    """A client that hears nothing pings, and gives up while that ping waits behind its upload."""
    raw = Raw(harness.port)
    raw.until(WINDOW_UPDATE, 0)  # of the greeting
    raw.request(1, payload=None)
    time.sleep(1.1)  # `RETURN_INTERVAL` in session.rs
    raw.send(frame(DATA, 0, 1, message(bytes(9000))[:5000]))
    assert raw.until(WINDOW_UPDATE, 0).payload == struct.pack(">I", 5000)


def test_a_proxy_may_cancel_a_request_that_it_has_not_sent(harness):
    raw = Raw(harness.port)
    raw.request(1)
    raw.send(frame(RST_STREAM, 0, 3, struct.pack(">I", 8)))
    raw.request(5, payload=b"later")
    assert harness.wait("UNARY", 2)[1].payload == b"later"
