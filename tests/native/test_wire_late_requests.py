"""Clients that stand still after their requests were admitted cannot flood the member when they wake."""

import socket

from pyetcd._native import Limits
from tests.native.wire_harness import (
    ACK,
    DATA,
    END_HEADERS,
    END_STREAM,
    HEADERS,
    PING,
    SETTINGS,
    WINDOW_UPDATE,
    Raw,
    frame,
    message,
    serving,
    until,
)

LIMITS = Limits(request_bytes=1_000_000)
LARGE = bytes(1_500_000)
CLIENTS = 6  # so many large requests are a flood
STREAMS = range(3, 200, 2)
PREFIX_BYTES = 5
FRAME_BYTES = 16384
SOCKET_WAIT = "memory for requests that were sent at once"


def finish(raw, stream, data):
    for at in range(0, len(data), FRAME_BYTES):
        raw.send(frame(DATA, 0, stream, data[at : at + FRAME_BYTES]))
    raw.send(frame(DATA, END_STREAM, stream, b""))


def await_lapse(harness):
    until(lambda: harness.server.held_bytes()[0] < 50_000)


def reasons(harness):
    return [row[0] for row in harness.server.waits()]


def silent_client(harness):
    """Return a client with narrow windows that has announced many requests, and sent none of them."""
    raw, earlier = Raw(harness.port), len(harness.events("UNARY"))
    raw.request(1, "/test.Echo/Hold", None)
    finish(raw, 1, message(LARGE))
    first = harness.wait("UNARY", earlier + 1)[-1]
    raw.send(frame(SETTINGS, ACK) * 2)
    prefix = message(LARGE)[:PREFIX_BYTES]
    heads = {stream: frame(HEADERS, END_HEADERS, stream, raw.head("/test.Echo/Hold")) for stream in STREAMS}
    raw.send(b"".join(head + frame(DATA, 0, stream, prefix) for stream, head in heads.items()))
    harness.server.reply_many([(first.call, b"")])
    raw.until(WINDOW_UPDATE, STREAMS[0])
    await_lapse(harness)
    return raw


def test_late_messages_are_read_in_turn():
    with serving(LIMITS) as harness:
        raws = [silent_client(harness) for _ in range(CLIENTS)]
        assert SOCKET_WAIT not in reasons(harness)
        for count, raw in enumerate(raws, CLIENTS + 1):
            finish(raw, STREAMS[0], LARGE)
            assert harness.wait("UNARY", count)[-1].payload == LARGE
        assert SOCKET_WAIT in reasons(harness)


def test_late_http_bodies_are_read_in_turn():
    head = b"POST /hold HTTP/1.1\r\nHost: test\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n"
    with serving(LIMITS) as harness:
        clients = [socket.create_connection(("127.0.0.1", harness.port)) for _ in range(CLIENTS)]
        for client in clients:
            client.sendall(head % len(LARGE))
            assert b"100 Continue" in client.recv(100)
        await_lapse(harness)
        for count, client in enumerate(clients, 1):
            client.sendall(LARGE)
            assert harness.wait("HTTP", count)[-1].payload.body == LARGE
        assert SOCKET_WAIT in reasons(harness)


def test_a_silent_client_is_admitted_no_more_until_it_answers_a_ping():
    with serving(LIMITS) as harness:
        raw = silent_client(harness)
        ping = raw.until(PING)
        assert harness.server.heaviest(1)[0][6] == len(STREAMS) - 1
        raw.send(frame(PING, ACK, 0, ping.payload))
        raw.until(WINDOW_UPDATE, STREAMS[1])
