"""Heavy connections wait before they send more, nobody is refused, and a reply may leave in parts."""

import struct
import time
from contextlib import ExitStack
from http.client import HTTPConnection
from queue import SimpleQueue

import grpc
import pytest

from pyetcd._native import Limits
from tests.native.wire_harness import SETTINGS, Raw, serving, until

LIMIT = 8 << 20
INITIAL_WINDOW_SIZE = 4
WINDOW = 4 << 20  # of a connection; what it had been granted still arrives
PATIENCE_SECONDS = 1  # a connection that has waited for this long may send one more message


@pytest.fixture
def harness():
    with serving(Limits(request_bytes=LIMIT)) as running:
        yield running


@pytest.fixture
def connect(harness):
    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.max_receive_message_length", -1)]
    with ExitStack() as stack:
        yield lambda: stack.enter_context(grpc.insecure_channel(f"127.0.0.1:{harness.port}", options))


def held(harness):
    return [event for event in harness.events("UNARY") if event.method == 1]


def test_nobody_waits_while_there_is_room(harness, connect):
    hold = connect().unary_unary("/test.Echo/Hold")
    calls = [hold.future(bytes(1_500_000)) for _ in range(3)]
    harness.wait("UNARY", len(calls))
    assert not harness.server.waits()
    settings = dict(struct.iter_unpack(">HI", Raw(harness.port).until(SETTINGS).payload))
    assert settings[INITIAL_WINDOW_SIZE] > 1_500_000


def test_small_calls_and_streams_pass_the_waiting_requests_of_their_own_connection(harness, connect):
    channel, said = connect(), SimpleQueue()
    echoes = channel.stream_stream("/test.Echo/Chat")(iter(said.get, None))
    said.put(bytes(5000))
    next(echoes)
    calls = [channel.unary_unary("/test.Echo/Hold").future(bytes(30_000)) for _ in range(2000)]
    until(lambda: harness.server.heaviest(1)[0][6] > 1000)
    for size in (10, 2000, 16_000) * 10:
        said.put(bytes(size))
        assert next(echoes) == channel.unary_unary("/test.Echo/Say")(bytes(size)) == bytes(size)
    said.put(None)
    arrived = len(held(harness))
    assert arrived < len(calls) // 2
    until(lambda: len(held(harness)) > arrived)  # although none is ever answered


def test_light_connections_crowd_out_nobody():
    with serving(Limits(request_bytes=200_000)) as harness:
        raws = [Raw(harness.port) for _ in range(20)]
        for raw in raws:
            raw.request(1, "/test.Echo/Hold", bytes(16_000))
        harness.wait("UNARY", len(raws))
        connection = HTTPConnection("127.0.0.1", harness.port)
        connection.request("POST", "/hold", iter([bytes(100_000)]))
        assert len(harness.wait("HTTP")[0].payload.body) == 100_000
        assert not harness.server.waits()


def test_a_large_request_keeps_its_place_among_smaller_ones(harness, connect):
    hold = connect().unary_unary("/test.Echo/Hold")
    calls = [hold.future(bytes(size)) for size in [30_000] * 500 + [4_000_000] + [30_000] * 2000]
    answered = 0
    while answered < len(calls):
        until(lambda: len(held(harness)) > answered)  # noqa: B023
        arrived = held(harness)[answered:]
        harness.server.reply_many([(event.call, b"") for event in arrived])
        answered += len(arrived)
    assert [len(event.payload) for event in held(harness)].index(4_000_000) < 2000


@pytest.mark.parametrize(("count", "size"), [(200, 200_000), (3000, 10_000)])
def test_a_heavy_connection_sends_as_it_is_answered_and_a_light_one_at_once(harness, connect, count, size):
    hold, say = connect().unary_unary("/test.Echo/Hold"), connect().unary_unary("/test.Echo/Say")
    answered_at = time.monotonic()
    calls = [hold.future(bytes(size)) for _ in range(count)]
    answered = 0
    while answered < count:
        until(lambda: len(held(harness)) > answered)  # noqa: B023
        assert say(bytes(50_000), timeout=30) == bytes(50_000)
        arrived = held(harness)[answered:]
        long_waits = (time.monotonic() - answered_at) // PATIENCE_SECONDS  # only on a busy machine
        assert len(arrived) * size <= LIMIT + WINDOW + (1 + long_waits) * size
        answered_at = time.monotonic()
        harness.server.reply_many([(event.call, b"done") for event in arrived])
        answered += len(arrived)
    assert {call.result() for call in calls} == {b"done"}
    until(lambda: harness.server.held_bytes() == (0, 0))
    assert not harness.server.refusals()


def test_compressed_requests_wait_by_their_inflated_size(harness, connect):
    hold, count, size = connect().unary_unary("/test.Echo/Hold"), 100, 1_000_000
    answered_at = time.monotonic()
    calls = [hold.future(bytes(size), compression=grpc.Compression.Gzip) for _ in range(count)]
    answered = 0
    while answered < count:
        until(lambda: len(held(harness)) > answered)  # noqa: B023
        arrived = held(harness)[answered:]
        long_waits = (time.monotonic() - answered_at) // PATIENCE_SECONDS
        assert len(arrived) * size <= LIMIT + WINDOW + (1 + long_waits) * size
        assert all(event.payload == bytes(size) for event in arrived)
        answered_at = time.monotonic()
        harness.server.reply_many([(event.call, b"done") for event in arrived])
        answered += len(arrived)
    assert {call.result() for call in calls} == {b"done"}
    until(lambda: harness.server.held_bytes() == (0, 0))


def test_a_stream_takes_a_message_in_parts_and_is_unavailable_if_it_ends_within_one(harness, connect):
    messages = connect().stream_stream("/test.Echo/Drip")(iter([b""]), timeout=30)
    call, server = harness.wait("OPEN")[0].call, harness.server
    server.send_many([(call, b"before")])
    server.send_part(call, [b"a", bytes(100_000)], 100_002)
    server.send_part(call, b"z", 0)
    server.send_many([(call, b"after")])
    assert [next(messages) for _ in range(3)] == [b"before", b"a" + bytes(100_000) + b"z", b"after"]
    server.send_part(call, b"half", 8)
    server.finish_many([(call, 0, "")])
    assert messages.code() == grpc.StatusCode.UNAVAILABLE


def test_the_heaviest_connection_is_named_and_its_cancelled_requests_are_forgotten(harness, connect):
    connect().unary_unary("/test.Echo/Say")(b"light")
    hold = connect().unary_unary("/test.Echo/Hold")
    calls = [hold.future(bytes(1_000_000)) for _ in range(50)]
    until(lambda: len(held(harness)) > 2 and len(held(harness)) + harness.server.heaviest(1)[0][6] == 50)
    meta = held(harness)[0].meta
    heavy, light = harness.server.heaviest(5)
    assert (heavy[0], heavy[1]) == (meta.connection, meta.peer)
    assert min(heavy[2], heavy[4]) > 2_000_000 > light[2]
    for call in calls:
        call.cancel()
    until(lambda: harness.server.held_bytes() == (0, 0))
    until(lambda: not any(row[6] for row in harness.server.heaviest(5)))


def test_a_stream_is_not_held_to_its_first_window(connect):
    messages = [bytes([number]) * 300_000 for number in range(10)]
    assert list(connect().stream_stream("/test.Echo/Chat")(iter(messages), timeout=30)) == messages


@pytest.mark.parametrize("announced", [2_999_999, 3_000_000, 3_000_001])
def test_a_reply_in_parts_must_have_its_announced_size(harness, connect, announced):
    answer = connect().unary_unary("/test.Echo/Hold").future(b"", timeout=30)
    [event] = harness.wait("UNARY")
    parts = [bytes([number]) * 1_000_000 for number in range(3)]
    harness.server.reply_in_parts(event.call, announced)
    with pytest.raises(ValueError, match="only once"):
        harness.server.reply_in_parts(event.call, announced)
    harness.server.send_many([(event.call, part) for part in parts])
    harness.server.finish_many([(event.call, 0, "")])
    if announced == 3_000_000:
        assert answer.result() == b"".join(parts)
    else:
        assert answer.code() == grpc.StatusCode.INTERNAL
