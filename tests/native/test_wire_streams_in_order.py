"""A connection whose frames are passed in order, as by HAProxy, keeps moving when memory is short."""

import socket

import pytest
from h2.connection import H2Connection

from pyetcd._native import Limits
from tests.native.wire_harness import HANG_SECONDS, message, serving, until

REQUESTS = 60
BODY = bytes(range(250)) * 1600
FRAME_BYTES = 16384


class InOrder:
    """Sends a frame of each stream in turn. A closed window stops all streams, but PINGs are answered."""

    def __init__(self, port):
        self._socket = socket.create_connection(("127.0.0.1", port), HANG_SECONDS)
        self._h2 = H2Connection()
        self._h2.initiate_connection()

    def send(self, path, content_type, body, count):
        head = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "test"}
        streams = []
        for _ in range(count):
            streams.append(self._h2.get_next_available_stream_id())
            self._h2.send_headers(streams[-1], [*head.items(), ("content-type", content_type)])
        for at in range(0, len(body), FRAME_BYTES):
            for stream in streams:
                self._send_data(stream, body[at : at + FRAME_BYTES])
        for stream in streams:
            self._h2.end_stream(stream)
        self._flush()
        return streams

    def cancel(self, streams):
        for stream in streams:
            self._h2.reset_stream(stream)
        self._flush()

    def _send_data(self, stream, data):
        while self._h2.local_flow_control_window(stream) < len(data):
            self._flush()
            received = self._socket.recv(1 << 16)
            assert received, "the connection was closed"
            self._h2.receive_data(received)
        self._h2.send_data(stream, data)

    def _flush(self):
        self._socket.sendall(self._h2.data_to_send())


@pytest.fixture
def harness():
    with serving(Limits(request_bytes=1_000_000)) as running:
        yield running


def waiting(harness):
    return harness.server.heaviest(1)[0][6]


@pytest.mark.parametrize("kind", ["UNARY", "HTTP"])
def test_requests_wait_after_they_have_arrived_and_a_small_call_passes_them(harness, kind):
    client = InOrder(harness.port)
    if kind == "UNARY":
        client.send("/test.Echo/Hold", "application/grpc", message(BODY), REQUESTS)
    else:
        client.send("/hold", "application/json", BODY, REQUESTS)
    client.send("/test.Echo/Chat", "application/grpc", message(b"keep-alive"), 1)
    harness.wait("MESSAGE")
    assert len(harness.events(kind)) < REQUESTS // 2
    for answered in range(REQUESTS):
        event = harness.wait(kind, answered + 1)[answered]
        if kind == "UNARY":
            assert event.payload == BODY
            harness.server.reply_many([(event.call, b"")])
        else:
            assert event.payload.body == BODY
            harness.server.http_reply(event.call, 200, [], b"")
    until(lambda: harness.server.held_bytes() == (0, 0))
    assert not harness.server.refusals()


def test_a_request_that_is_cancelled_while_it_waits_never_begins(harness):
    client = InOrder(harness.port)
    streams = client.send("/test.Echo/Hold", "application/grpc", message(BODY), REQUESTS)
    until(lambda: len(harness.events("UNARY")) + waiting(harness) == REQUESTS)
    client.cancel(streams)
    until(lambda: harness.server.held_bytes() == (0, 0))
    assert len(harness.events("UNARY")) < REQUESTS // 2
