"""HTTP/2 flow control when a client pads its frames or changes its initial window."""

import struct
from contextlib import suppress

import pytest

from tests.native.wire_harness import (
    ACK,
    DATA,
    END_HEADERS,
    ENHANCE_YOUR_CALM,
    HEADERS,
    SETTINGS,
    WINDOW_UPDATE,
    Raw,
    frame,
    message,
    serving,
)

PADDED = 8
INITIAL_WINDOW_SIZE = 4
MANY = 12_000  # more streams than the budget has unproductive frames


@pytest.fixture
def harness():
    with serving(streamed_paths=["/hold/upload"]) as running:
        yield running


@pytest.fixture
def raw(harness):
    client = Raw(harness.port)
    client.until(SETTINGS, flags=ACK)
    yield client
    client.close()


def initial_window(size):
    return frame(SETTINGS, payload=struct.pack(">HI", INITIAL_WINDOW_SIZE, size))


def open_many(raw, path):
    first, later = raw.head(path), raw.head(path)
    raw.send(b"".join(frame(HEADERS, END_HEADERS, 2 * n + 1, later if n else first) for n in range(MANY)))


def test_the_padding_of_a_streamed_body_returns_to_the_window(raw):
    headers = [(":method", "POST"), (":scheme", "http"), (":path", "/hold/upload"), (":authority", "a")]
    raw.send(frame(HEADERS, END_HEADERS, 1, raw.encoder.encode(headers)))
    raw.send(frame(DATA, PADDED, 1, b"\xffx" + bytes(255)) * 4000)  # nearly the whole window
    assert int.from_bytes(raw.until(WINDOW_UPDATE, 1).payload) >= 512 << 10


def test_a_client_with_many_streams_may_enlarge_their_windows(harness, raw):
    """gRPC clients do so as they measure the bandwidth."""
    raw.send(initial_window(0))
    open_many(raw, "/test.Echo/Drip")
    harness.server.send_fanout([event.call for event in harness.wait("OPEN", MANY, timeout=60)], b"")
    last = 2 * MANY - 1
    raw.until(HEADERS, last)
    raw.send(b"".join(initial_window(1 << bits) for bits in range(17, 25)))
    assert raw.until(DATA, last).payload == message(b"")
    assert harness.server.refusals() == []


def test_enlarging_the_windows_of_many_streams_without_end_closes_the_connection(raw):
    open_many(raw, "/test.Echo/Hold")
    # The budget refills with time. These frames cost five times what it holds, but only for their streams.
    with suppress(ConnectionError):  # the refusal may overtake the rest
        raw.send(b"".join(initial_window(100_000 + n) for n in range(5000)))
    assert raw.goodbye() == ENHANCE_YOUR_CALM
