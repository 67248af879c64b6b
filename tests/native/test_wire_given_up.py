"""A call that its client cancelled while the loop was busy never starts."""

from __future__ import annotations

import socket
import struct
import time
from collections.abc import Iterator
from contextlib import closing

import pytest

from pyetcd._native import UNARY
from tests.native.wire_harness import (
    ACK,
    DATA,
    PING,
    RST_STREAM,
    Harness,
    Raw,
    frame,
    message,
    serving,
    until,
)


@pytest.fixture
def harness() -> Iterator[Harness]:
    with serving() as running:
        yield running


@pytest.fixture
def raw(harness: Harness) -> Raw:
    return Raw(harness.port)


def give_up(raw: Raw, *streams: int) -> None:
    for stream in streams:
        raw.send(frame(RST_STREAM, 0, stream, struct.pack(">I", 8)))
    settle(raw)


def settle(raw: Raw) -> None:
    """Until the wire has read all that was sent."""
    raw.send(frame(PING, 0, 0, bytes(8)))
    assert raw.until(PING).flags == ACK


def test_a_call_given_up_while_the_loop_was_busy_is_never_delivered(harness: Harness, raw: Raw) -> None:
    harness.stop_draining()
    raw.request(1, "/test.Echo/Hold")
    raw.request(3, "/test.Echo/Drip", payload=b"more")
    raw.request(5, payload=b"wanted")
    give_up(raw, 1, 3)
    harness.resume_draining()
    assert raw.until(DATA, 5).payload == message(b"wanted")
    assert [event.kind for event in harness.seen] == ["UNARY"]


def test_a_call_whose_time_was_over_while_the_loop_was_busy_is_never_delivered(
    harness: Harness, raw: Raw
) -> None:
    harness.stop_draining()
    raw.request(1, "/test.Echo/Hold", grpc_timeout="100m")
    assert raw.status(1) == ("4", "context deadline exceeded")
    harness.resume_draining()
    raw.request(3, payload=b"wanted")
    assert raw.until(DATA, 3).payload == message(b"wanted")
    assert [event.kind for event in harness.seen] == ["UNARY"]


def test_events_behind_those_of_a_cancelled_call_are_delivered_at_once(harness: Harness, raw: Raw) -> None:
    streams = range(1, 11, 2)
    for stream in streams:
        raw.request(stream, "/test.Echo/Hold")
    calls = [event.call for event in harness.wait("UNARY", len(streams))]
    harness.stop_draining()
    give_up(raw, *streams)
    harness.server.finish_many([(call, 13, "too late") for call in calls])
    raw.request(11)
    settle(raw)
    assert [event[0] for event in harness.server.drain(len(calls))] == [UNARY]


@pytest.mark.parametrize("body", [b"", b"content-length: 2\r\n"])
def test_a_post_is_cancelled_when_its_client_half_closes(harness: Harness, body: bytes) -> None:
    """A half-closed GET is waited for. If a POST were too, it could not end before an earlier GET."""

    def half_close(client: Raw, request: bytes) -> int:
        count = len(harness.events("HTTP"))
        client.send(request)
        call = harness.wait("HTTP", count + 1)[-1].call
        client.socket.shutdown(socket.SHUT_WR)
        return call

    def cancelled() -> set[int]:
        return {event.call for event in harness.events("CANCEL")}

    def overtakes_a_get() -> bool:
        with closing(Raw(harness.port, hello=False)) as one, closing(Raw(harness.port, hello=False)) as two:
            get = half_close(one, b"GET /hold HTTP/1.1\r\nhost: h\r\n\r\n")
            time.sleep(0.05)  # or equal waits might end in either order
            post = half_close(two, b"POST /hold HTTP/1.1\r\nhost: h\r\n" + body + b"\r\n" + (body and b"{}"))
            until(lambda: post in cancelled())
            return get not in cancelled()

    until(overtakes_a_get)
