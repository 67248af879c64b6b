"""What a client can make the wire hold or do follows from the bytes it sends, and is bounded."""

from __future__ import annotations

import gzip
import struct
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import takewhile

import pytest

from pyetcd._native import Limits
from tests.native.wire_harness import (
    ACK,
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    HEADERS,
    PING,
    REFUSED_STREAM,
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

HELD_BYTES = 4 << 20
SHARE = 800_000  # below the quarter that one connection may hold
PIECE = 16_000
HEAVIEST = "the connection that held most memory"
LARGE = ("x-large", "v" * 3000)  # fits into HPACK's table, so each repetition is one byte


@pytest.fixture
def harness() -> Iterator[Harness]:
    with serving(Limits(held_bytes=HELD_BYTES), streamed_paths=["/hold-streamed"]) as running:
        yield running


def refusals(harness: Harness) -> dict[str, int]:
    return {reason: count for reason, count, _ in harness.server.refusals()}


def plain_head(raw: Raw, path: str) -> bytes:
    return raw.encoder.encode([(":method", "POST"), (":scheme", "http"), (":path", path)])


def begin_with_large_headers(raw: Raw, stream: int, head: bytes) -> None:
    """Each request differs from the one before, so they share nothing."""
    block = head + raw.encoder.encode([*[LARGE] * 16, ("x-number", str(stream))])
    raw.send(frame(HEADERS, END_HEADERS, stream, block))


def test_headers_that_decode_to_far_more_than_they_took_are_refused(harness: Harness) -> None:
    raw = Raw(harness.port)
    raw.send(frame(HEADERS, END_HEADERS, 1, raw.head() + raw.encoder.encode([LARGE] * 250)))
    assert dict(raw.decoder.decode(raw.until(HEADERS, 1).payload))[":status"] == "431"


def test_thousands_of_tiny_headers_that_are_spelled_out_are_served(harness: Harness) -> None:
    raw = Raw(harness.port)
    raw.send(frame(HEADERS, END_HEADERS, 1, raw.head() + b"\0\1a\0" * 4000))
    raw.send(frame(DATA, END_STREAM, 1, message(b"hi")))
    assert raw.until(DATA, 1).payload == message(b"hi")


@pytest.mark.parametrize("path", ["/test.Echo/Say", "/test.Echo/Drip", "/plain", "/hold-streamed"])
def test_the_decoded_headers_of_open_requests_count(harness: Harness, path: str) -> None:
    raw = Raw(harness.port)
    for stream in range(1, 61, 2):
        begin_with_large_headers(raw, stream, raw.head(path) if "Echo" in path else plain_head(raw, path))
    raw.send(frame(PING, 0, 0, bytes(8)))
    found = raw.until(RST_STREAM)
    assert 1 < found.stream < 61
    assert raw.until(PING, flags=ACK), "the connection goes on"


def test_streams_count_even_if_they_hold_nothing_else(harness: Harness) -> None:
    raw = Raw(harness.port)
    raw.send(b"".join(frame(HEADERS, END_HEADERS, stream, raw.head()) for stream in range(1, 6001, 2)))
    assert raw.until(RST_STREAM).error == REFUSED_STREAM


def compressed(size: int) -> bytes:
    packed = gzip.compress(bytes(size))
    return b"\1" + struct.pack(">I", len(packed)) + packed


def test_unary_messages_count_at_their_full_size_until_they_are_answered(harness: Harness) -> None:
    raw = Raw(harness.port)
    for stream in (1, 3, 5):
        raw.request(stream, "/test.Echo/Hold", payload=None, grpc_encoding="gzip")
    for stream in (1, 3, 5):
        raw.send(frame(DATA, END_STREAM, stream, compressed(SHARE)))
    assert raw.status(5)[0] == "8"
    harness.server.finish_many([(event.call, 5, "") for event in harness.wait("UNARY", 2)])
    assert raw.status(3)[0] == "5"
    raw.request(7, payload=bytes(PIECE))
    assert raw.status(7)[0] == "0"


@pytest.mark.parametrize("is_answered", [False, True])
def test_the_messages_of_a_stream_count_until_its_first_answer(harness: Harness, is_answered: bool) -> None:
    raw = Raw(harness.port)
    raw.request(1, "/test.Echo/Drip", payload=None, grpc_encoding="gzip")
    call = harness.wait("OPEN")[0].call
    if is_answered:
        harness.server.send_many([(call, b"")])
        raw.until(DATA, 1)
    raw.send(frame(DATA, 0, 1, compressed(SHARE)) * 3)
    if is_answered:
        assert len(harness.wait("MESSAGE", 3)) == 3
    else:
        assert raw.status(1)[0] == "8"


def test_what_has_ended_counts_no_longer(harness: Harness) -> None:
    raw = Raw(harness.port)
    for stream in range(1, 201, 2):
        begin_with_large_headers(raw, stream, raw.head())
        raw.send(frame(DATA, END_STREAM, stream, message(b"")))
        assert raw.status(stream)[0] == "0"
        harness.seen.clear()  # the metadata counts for as long as Python keeps it
    assert not refusals(harness)


def hold_headers(harness: Harness, raw: Raw) -> None:
    for stream in range(1, 17, 2):
        begin_with_large_headers(raw, stream, raw.head())


def hold_a_header_block(harness: Harness, raw: Raw) -> None:
    raw.send(frame(HEADERS, 0, 1, raw.head()) + frame(CONTINUATION, 0, 1, bytes(PIECE)) * (SHARE // PIECE))


def hold_a_message(harness: Harness, raw: Raw) -> None:
    raw.request(1, payload=None)
    raw.send(frame(DATA, 0, 1, b"\0" + struct.pack(">I", 2 * SHARE)))
    raw.send(frame(DATA, 0, 1, bytes(PIECE)) * (SHARE // PIECE))


def hold_a_response(harness: Harness, raw: Raw) -> None:
    harness.on_http = lambda call, _: harness.server.http_reply(call, 200, [], bytes(SHARE))
    raw.send(frame(SETTINGS, 0, 0, struct.pack(">HI", 4, 0)))
    raw.send(frame(HEADERS, END_HEADERS | END_STREAM, 1, plain_head(raw, "/metrics")))


def hold_an_http1_head(harness: Harness, raw: Raw) -> None:
    raw.send(b"GET / HTTP/1.1\r\nx: " + b"v" * SHARE)


def hold_an_http1_body(harness: Harness, raw: Raw) -> None:
    raw.send(b"POST / HTTP/1.1\r\nhost: h\r\ncontent-length: %d\r\n\r\n" % (2 * SHARE) + bytes(SHARE))


def hold_an_http1_request(harness: Harness, raw: Raw) -> None:
    raw.send(b"POST /hold HTTP/1.1\r\nhost: h\r\ncontent-length: %d\r\n\r\n" % SHARE + bytes(SHARE))


def hold_an_http1_body_in_python(harness: Harness, raw: Raw) -> None:
    harness.on_http = lambda call, _: harness.server.consumed(call, 0, SHARE)
    raw.send(b"POST /hold-streamed HTTP/1.1\r\nhost: h\r\ncontent-length: 1\r\n\r\n")


@pytest.mark.parametrize(
    "hold",
    [
        hold_headers,
        hold_a_header_block,
        hold_a_message,
        hold_a_response,
        hold_an_http1_head,
        hold_an_http1_body,
        hold_an_http1_request,
        hold_an_http1_body_in_python,
    ],
)
def test_when_all_together_hold_too_much_the_heaviest_go(
    harness: Harness, hold: Callable[[Harness, Raw], None]
) -> None:
    honest = Raw(harness.port)
    honest.request(1, "/test.Echo/Chat", payload=None)
    harness.wait("OPEN")
    heavy = [Raw(harness.port, hello="http1" not in hold.__name__) for _ in range(9)]
    for raw in heavy:
        with suppress(ConnectionError):
            hold(harness, raw)
    until(lambda: refusals(harness).get(HEAVIEST, 0) >= 3)
    honest.send(frame(DATA, 0, 1, message(b"still here")))
    assert honest.until(DATA, 1).payload == message(b"still here")
    assert harness.server.connections() > 1, "only as many go as must"


def establish(raw: Raw, streams: range, token_bytes: int = 600) -> None:
    """Open streams that share no metadata, and wait for an answer on each."""
    for stream in streams:
        raw.request(stream, "/test.Echo/Chat", payload=None, token="t" * token_bytes, trace=str(stream))
        assert echoes(raw, stream)


def echoes(raw: Raw, stream: int) -> bool:
    raw.send(frame(DATA, 0, stream, message(b"echo")))
    return raw.until(DATA, stream).payload == message(b"echo")


def upload_a_little(harness: Harness, raw: Raw) -> None:
    raw.send(b"POST / HTTP/1.1\r\nhost: h\r\ncontent-length: %d\r\n\r\n" % SHARE + bytes(SHARE // 8))


def establish_with_huge_headers(harness: Harness, raw: Raw) -> None:
    head = raw.head("/test.Echo/Chat") + raw.encoder.encode([LARGE] * 16)
    raw.send(frame(HEADERS, END_HEADERS, 1, head) + frame(DATA, 0, 1, message(b"")))
    with suppress(AssertionError):  # it may be the one that is closed
        raw.until(DATA, 1)


@pytest.mark.parametrize("hold", [upload_a_little, establish_with_huge_headers])
def test_a_crowd_of_lighter_connections_does_not_displace_established_streams(
    harness: Harness, hold: Callable[[Harness, Raw], None]
) -> None:
    honest = Raw(harness.port)
    establish(honest, range(1, 501, 2))
    crowd = [Raw(harness.port, hello=hold is not upload_a_little) for _ in range(50)]
    for raw in crowd:
        with suppress(ConnectionError):
            hold(harness, raw)
    until(lambda: refusals(harness).get(HEAVIEST, 0) >= 3)
    assert echoes(honest, 1)


def test_established_streams_that_take_all_memory_do_not_displace_a_request(harness: Harness) -> None:
    honest = Raw(harness.port)
    honest.request(1, payload=None, token="t" * 5000)
    heavy = [Raw(harness.port) for _ in range(6)]
    for raw in heavy:
        establish(raw, range(1, 201, 2), token_bytes=3000)
    until(lambda: HEAVIEST in refusals(harness))
    assert echoes(honest, 1)


def test_established_streams_may_take_more_than_the_quarter_of_a_connection(harness: Harness) -> None:
    establish(Raw(harness.port), range(1, 1401, 2))
    assert not refusals(harness)


def test_established_streams_survive_any_number_of_refused_ones(harness: Harness) -> None:
    raw = Raw(harness.port)
    establish(raw, range(1, 3, 2))
    stream = 1
    while not refusals(harness):
        stream += 2
        raw.request(stream, "/test.Echo/Chat", payload=None, token="t" * 3000, trace=str(stream))
        raw.send(frame(DATA, 0, stream, message(b"")))
        while (found := raw.frame()) and not (found.stream == stream and found.kind in {DATA, RST_STREAM}):
            if found.kind == HEADERS:
                raw.decoder.decode(found.payload)
    raw.request(stream + 2, payload=None)
    head = raw.head()  # it only refers to HPACK's table by now
    for first in range(stream + 4, stream + 40_000, 1000):
        raw.send(
            b"".join(
                frame(HEADERS, END_HEADERS, refused, head)
                + frame(DATA, 0, refused, message(b""))
                + frame(RST_STREAM, 0, refused, bytes(4))
                for refused in range(first, first + 1000, 2)
            )
        )
        assert raw.until(RST_STREAM, first).error == REFUSED_STREAM
        assert echoes(raw, 1)
    assert list(refusals(harness)) == ["requests that hold too much memory"]


def test_a_client_may_cancel_many_streams_that_the_server_has_just_ended() -> None:
    """Both ends do that when the streams share a deadline."""
    with serving() as harness:
        raw = Raw(harness.port)
        establish(raw, range(1, 2))
        raw.request(3, "/test.Echo/Missing", payload=None)
        head, streams = raw.head("/test.Echo/Missing"), range(5, 30_005, 2)
        for at in range(0, len(streams), 500):
            raw.send(b"".join(frame(HEADERS, END_HEADERS, stream, head) for stream in streams[at : at + 500]))
            raw.until(RST_STREAM, streams[at + 499])
        raw.send(b"".join(frame(RST_STREAM, 0, stream, bytes(4)) for stream in streams))
        assert echoes(raw, 1)


def test_the_connection_that_is_idle_for_longest_makes_way_for_a_new_one() -> None:
    with serving(Limits(connections=3)) as harness:
        busy = Raw(harness.port)
        busy.request(1, "/test.Echo/Chat", payload=None)
        harness.wait("OPEN")
        used, silent = Raw(harness.port), Raw(harness.port, hello=False)
        until(lambda: harness.server.connections() == 3)
        used.request(1)
        used.until(DATA, 1)
        newcomers = []
        for idle in (silent, used):
            new = Raw(harness.port)
            newcomers.append(new)
            new.request(1, "/test.Echo/Chat", payload=None)
            new.send(frame(DATA, 0, 1, message(b"new")))
            assert new.until(DATA, 1)
            assert idle.ends()
        busy.send(frame(DATA, 0, 1, message(b"still here")))
        assert busy.until(DATA, 1).payload == message(b"still here")
        assert refusals(harness) == {"a connection made way for a new one": 2}


LONG = 32 << 20  # more than the sockets buffer


def upload_by_http1(harness: Harness) -> Iterator[None]:
    raw = Raw(harness.port, hello=False)
    raw.send(b"POST / HTTP/1.1\r\nhost: h\r\nexpect: 100-continue\r\ncontent-length: 1\r\n\r\n")
    assert b" 100 " in raw.socket.recv(1000)
    yield
    raw.send(b"x")
    assert b" 200 " in raw.socket.recv(1000)


def upload_by_http2(harness: Harness) -> Iterator[None]:
    raw = Raw(harness.port)
    raw.request(1, payload=None)
    raw.send(frame(PING, 0, 0, bytes(8)))
    raw.until(PING, flags=ACK)
    yield
    assert echoes(raw, 1)


def download_by_http1(harness: Harness) -> Iterator[None]:
    raw = Raw(harness.port, hello=False)
    raw.send(b"GET /hold HTTP/1.1\r\nhost: h\r\n\r\n")
    harness.server.http_reply(harness.wait("HTTP")[0].call, 200, [], bytes(LONG))
    with raw.socket.makefile("rb") as response:
        assert b" 200 " in response.readline()
        yield
        assert len(response.read(LONG)) == LONG


def download_by_http2(harness: Harness) -> Iterator[None]:
    raw = Raw(harness.port)
    raw.request(1, "/test.Echo/Parts", payload=b"1 100000")
    raw.until(DATA, 1)
    yield
    raw.send(b"".join(frame(WINDOW_UPDATE, 0, stream, struct.pack(">I", 100_000)) for stream in (0, 1)))
    assert raw.status(1)[0] == "0"


@pytest.mark.parametrize("transfer", [upload_by_http1, upload_by_http2, download_by_http1, download_by_http2])
def test_a_silent_connection_makes_way_before_an_older_transfer(
    transfer: Callable[[Harness], Iterator[None]],
) -> None:
    with serving(Limits(connections=2)) as harness:
        steps = transfer(harness)
        next(steps)
        silent, new = Raw(harness.port, hello=False), Raw(harness.port)
        establish(new, range(1, 2))
        next(steps, None)
        assert silent.ends()


@pytest.mark.parametrize("version", [1, 2])
def test_a_large_answer_that_nobody_reads_ends_its_connection(version: int) -> None:
    with serving(Limits(stalled_timeout=0.3)) as harness:
        raw = Raw(harness.port, hello=version == 2)
        if version == 1:
            raw.send(b"GET /hold HTTP/1.1\r\nhost: h\r\n\r\n")
        else:
            raw.send(frame(HEADERS, END_HEADERS | END_STREAM, 1, plain_head(raw, "/hold")))
        harness.server.http_reply(harness.wait("HTTP")[0].call, 200, [], bytes(LONG))
        until(lambda: harness.server.connections() == 0)
        assert refusals(harness) == {"answers that nobody takes": 1}
        until(lambda: harness.server.held_bytes() == (0, 0))


def test_a_transfer_that_has_stalled_makes_way() -> None:
    with serving(Limits(connections=1)) as harness:
        steps = upload_by_http2(harness)
        next(steps)
        new = Raw(harness.port)
        new.socket.settimeout(30)
        establish(new, range(1, 2))


def test_on_a_port_for_probes_even_a_busy_connection_makes_way() -> None:
    with serving(Limits(connections=1, calls_make_way=True)) as harness:
        busy = Raw(harness.port)
        busy.request(1, "/test.Echo/Hold")
        harness.wait("UNARY")
        probe = Raw(harness.port)
        probe.request(1)
        assert probe.until(DATA, 1)
        assert busy.ends()


def test_an_http2_body_that_is_too_large_is_dropped_and_answered_at_its_end() -> None:
    with serving(Limits(http_body_bytes=PIECE, held_bytes=SHARE)) as harness:
        raw = Raw(harness.port)
        raw.send(frame(HEADERS, END_HEADERS, 1, plain_head(raw, "/")) + frame(DATA, 0, 1, bytes(PIECE)) * 60)
        raw.send(frame(DATA, END_STREAM, 1))
        raw.request(3)
        found = list(takewhile(lambda each: each.stream != 3, iter(raw.frame, None)))
        assert [dict(raw.decoder.decode(f.payload))[":status"] for f in found if f.kind == HEADERS] == ["413"]
        assert RST_STREAM not in {each.kind for each in found}


def test_an_http2_body_without_end_is_cut_off() -> None:
    with serving(Limits(http_body_bytes=PIECE)) as harness:
        raw = Raw(harness.port)
        raw.send(frame(HEADERS, END_HEADERS, 1, plain_head(raw, "/")))
        raw.send(frame(DATA, 0, 1, bytes(PIECE)) * ((33 << 20) // PIECE))
        assert dict(raw.decoder.decode(raw.until(HEADERS, 1).payload))[":status"] == "413"
        assert raw.until(RST_STREAM, 1).error == 0


def test_a_long_caller_header_is_not_kept() -> None:
    with serving(caller_header="x-caller") as harness:
        raw = Raw(harness.port)
        for stream, caller in ((1, "3.7"), (3, "v" * 1000)):
            raw.request(stream, x_caller=caller)
            assert raw.until(DATA, stream)
        assert harness.server.caller_counts() == [("3.7", 1, 0)]


def test_many_compressed_messages_in_one_read_all_arrive() -> None:
    """The connection yields to others several times while it inflates them, and must go on by itself."""
    with serving() as harness:
        raw = Raw(harness.port)
        raw.request(1, "/test.Echo/Drip", payload=None, grpc_encoding="gzip")
        raw.send(frame(DATA, 0, 1, compressed(1 << 20)) * 9)
        assert len(harness.wait("MESSAGE", 9)) == 9
