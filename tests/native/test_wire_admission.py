"""Heavy connections wait before they send more, nobody is refused, and a reply may leave in parts."""

import time
from contextlib import ExitStack

import grpc
import pytest
from wire_harness import eventually, serving

from pyetcd._native import Limits

LIMIT = 8 << 20
WINDOW = 4 << 20  # of a connection; what it had been granted still arrives
PATIENCE_SECONDS = 5  # a connection that has waited for this long may send once more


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


@pytest.mark.parametrize(
    ("count", "size", "most"), [(100, 200_000, LIMIT // 4), (2000, 10_000, LIMIT // 4 + WINDOW)]
)
def test_a_heavy_connection_sends_as_it_is_answered_and_a_light_one_at_once(
    harness, connect, count, size, most
):
    hold, say = connect().unary_unary("/test.Echo/Hold"), connect().unary_unary("/test.Echo/Say")
    answered_at = time.monotonic()
    calls = [hold.future(bytes(size)) for _ in range(count)]
    answered = 0
    while answered < count:
        eventually(lambda: len(held(harness)) > answered)  # noqa: B023
        assert say(bytes(50_000), timeout=30) == bytes(50_000)
        arrived = held(harness)[answered:]
        long_waits = (time.monotonic() - answered_at) // PATIENCE_SECONDS  # only on a busy machine
        assert len(arrived) * size <= most + long_waits * WINDOW
        answered_at = time.monotonic()
        harness.server.reply_many([(event.call, b"done") for event in arrived])
        answered += len(arrived)
    assert {call.result() for call in calls} == {b"done"}
    eventually(lambda: harness.server.held_bytes() == (0, 0))
    assert not harness.server.refusals()


def test_the_heaviest_connection_is_named_and_its_cancelled_requests_are_forgotten(harness, connect):
    connect().unary_unary("/test.Echo/Say")(b"light")
    hold = connect().unary_unary("/test.Echo/Hold")
    calls = [hold.future(bytes(1_000_000)) for _ in range(10)]
    eventually(lambda: len(held(harness)) == 2 and harness.server.heaviest(1)[0][6] == 8)
    meta = held(harness)[0].meta
    heavy, light = harness.server.heaviest(5)
    assert (heavy[0], heavy[1], heavy[4]) == (meta.connection, meta.peer, 2_000_000)
    assert heavy[2] > 2_000_000 > light[2]
    for call in calls:
        call.cancel()
    eventually(lambda: harness.server.held_bytes() == (0, 0))
    eventually(lambda: not any(row[6] for row in harness.server.heaviest(5)))


def test_a_stream_is_not_held_to_its_first_narrow_window(connect):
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
