"""Raw traffic after an HTTP upgrade (status 101), and `Meta` objects constructed from Python."""

import socket
import ssl
import time

import pytest

from pyetcd._native import Limits, Meta, Tls
from tests.native.wire_harness import (
    CERTS,
    HOUR,
    Harness,
    listen_unix,
    pem,
    pouring,
    until,
)
from tests.support.real_time import ahead_of_timer

HEAD = b"GET /raw HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: raw\r\n\r\n"
AHEAD_BYTES = 1 << 20  # what the wire reads ahead of Python


class Upgrading(Harness):
    """Accepts every upgrade; what comes then is the test's."""

    def on_http(self, call, request):
        if request.target == "/raw":
            headers = [("Connection", "upgrade"), ("Upgrade", "raw")]
            self.server.http_reply(call, 101, headers, b"", end=False)
        else:
            super().on_http(call, request)


@pytest.fixture
def header_timeout():
    return HOUR


@pytest.fixture
def harness(header_timeout):
    running = Upgrading(Limits(header_timeout=header_timeout, keepalive_min_time=0))
    running.listen()
    yield running
    running.close()


def upgraded(harness, behind=b"", connection=None):
    connection = connection or socket.create_connection(("127.0.0.1", harness.port), timeout=10)
    earlier = len(harness.events("HTTP"))
    connection.sendall(HEAD + behind)
    answer = b""
    while not answer.endswith(b"\r\n\r\n"):
        answer += read(connection, 1)
    assert answer.startswith(b"HTTP/1.1 101 Switching Protocols\r\n")
    return connection, harness.wait("HTTP", earlier + 1)[-1].call


def heard(harness, size):
    """What the client has said, once it is so much."""
    until(lambda: sum(len(event.payload) for event in harness.events("MESSAGE")) >= size)
    return b"".join(event.payload for event in harness.events("MESSAGE"))


def read(connection, size):
    data = b""
    while len(data) < size:
        more = connection.recv(size - len(data))
        assert more
        data += more
    return data


def test_bytes_go_both_ways(harness):
    connection, call = upgraded(harness)
    connection.sendall(b"\x00\xffhello")
    assert heard(harness, 7) == b"\x00\xffhello"
    assert harness.server.send_many([(call, [b"good", b"bye\x00"])]) != [-1]
    assert read(connection, 8) == b"goodbye\x00"
    connection.close()


def test_what_is_sent_right_behind_the_request_is_not_lost(harness):
    connection, _ = upgraded(harness, behind=b"early")
    connection.sendall(b" and late")
    assert heard(harness, 14) == b"early and late"
    connection.close()


def test_a_client_that_goes_away_is_reported(harness):
    connection, call = upgraded(harness)
    connection.close()
    assert harness.wait("HALF_CLOSE")[0].call == call
    harness.server.finish_many([(call, 0, "")])
    until(lambda: harness.server.connections() == 0)


def test_a_client_that_pauses_gets_the_tail_that_tls_has_held_back(harness, tmp_path):
    """Some of the sizes exceed the socket's buffer by less than TLS buffers."""
    listen_unix(harness.server, str(tmp_path / "s"), Tls(pem("server.pem"), pem("server.key")))
    context = ssl.create_default_context(cafile=CERTS / "ca.pem")
    paused = {}
    for size in range(100_000, 500_000, 25_000):
        plain = socket.socket(socket.AF_UNIX)
        plain.settimeout(10)
        plain.connect(str(tmp_path / "s"))
        paused[size], call = upgraded(harness, b"", context.wrap_socket(plain, server_hostname="localhost"))
        harness.server.send_many([(call, bytes(size))])
        harness.server.finish_many([(call, 0, "")])
    time.sleep(1.5)  # longer than the wire lingers
    for size, connection in paused.items():
        with connection:
            assert read(connection, size) == bytes(size)


def test_finishing_sends_what_is_queued_and_closes(harness):
    connection, call = upgraded(harness)
    body = b"x" * 3_000_000
    harness.server.send_many([(call, body)])
    harness.server.finish_many([(call, 0, "")])
    assert read(connection, len(body)) == body
    assert connection.recv(1) == b""
    connection.close()
    until(lambda: harness.server.connections() == 0)


def test_a_client_is_read_no_faster_than_python_deals_with_it(harness):
    connection, call = upgraded(harness)
    with pouring(connection, 64 << 20) as sender:
        heard(harness, AHEAD_BYTES)
        sender.join(0.5)
        assert sender.is_alive()
        waiting = len(heard(harness, AHEAD_BYTES))
        assert waiting < 2 * AHEAD_BYTES
        harness.server.consumed(call, waiting)
        heard(harness, waiting + 1)


@pytest.mark.parametrize("header_timeout", [0.3])
def test_an_open_connection_outlives_the_header_timeout(harness, header_timeout):
    connection, call = ahead_of_timer(header_timeout, lambda: upgraded(harness))
    connection.settimeout(0.6)  # twice the timeout of headers
    with pytest.raises(TimeoutError):
        connection.recv(1)
    connection.settimeout(10)
    harness.server.send_many([(call, b"still here")])
    assert read(connection, 10) == b"still here"
    connection.close()


def test_hanging_up_closes_at_once(harness):
    connection, call = upgraded(harness)
    harness.server.hang_up(call)
    assert connection.recv(1) == b""
    until(lambda: harness.server.connections() == 0)


def test_shutting_down_does_not_wait_for_an_open_connection(harness):
    connection, _ = upgraded(harness)
    harness.server.shutdown(0.1)
    try:
        assert connection.recv(1) == b""
    except ConnectionResetError:
        pass


def test_meta_can_be_constructed_in_python():
    meta = Meta(
        peer="127.0.0.1:9",
        authority="a",
        headers=[("token", "t"), ("x", "é"), ("x", "2")],
        timeout_seconds=1.5,
        certificate_names=["c"],
    )
    assert (meta.peer, meta.authority, meta.token, meta.timeout_seconds) == ("127.0.0.1:9", "a", "t", 1.5)
    assert list(meta.headers) == [("token", "t"), ("x", "é"), ("x", "2")]
    assert list(meta.certificate_names) == ["c"]
    assert Meta(peer="", authority="", headers=[("authorization", "b")]).token == "b"


@pytest.mark.parametrize("header", [("a b", "x"), ("a", "x\n"), ("a", "\u0100")])
def test_an_invalid_header_is_refused(header):
    with pytest.raises(ValueError, match="of header"):
        Meta(peer="", authority="", headers=[header])


def test_a_slow_reader_that_still_sends_gets_everything(harness):
    connection, call = upgraded(harness)
    harness.server.send_many([(call, bytes(300_000))])
    harness.server.finish_many([(call, 0, "")])
    for _ in range(30):  # for longer than other connections linger
        assert read(connection, 10_000) == bytes(10_000)
        connection.sendall(b"ping")
        time.sleep(0.06)
    assert connection.recv(1) == b""
