"""What a client holds without moving costs little, and is ended only when memory is used up."""

from pyetcd._native import Limits
from pyetcd.base.containers.fair_queue import LIGHT_BYTES
from tests.native.wire_harness import (
    DATA,
    REFUSED_STREAM,
    RST_STREAM,
    WINDOW_UPDATE,
    Raw,
    frame,
    message,
    serving,
    until,
)

MIB, PATIENCE = 1 << 20, 0.2
LIMITS = Limits(
    request_bytes=MIB // 16, response_bytes=4 * MIB, read_ahead_bytes=3 * MIB, stalled_timeout=PATIENCE
)


def widen(raw, stream):
    raw.send(frame(WINDOW_UPDATE, 0, stream, (1 << 30).to_bytes(4, "big")))


def unread_streams(harness, count):
    """Streams 1, 3 and so on, of a connection that is read."""
    raw = Raw(harness.port)
    widen(raw, 0)
    for number in range(count):
        raw.request(2 * number + 1, "/test.Echo/Drip", None)
    return raw, [event.call for event in harness.wait("OPEN", count)]


def test_the_stream_that_has_not_moved_for_longest_is_ended_once_memory_is_used_up():
    with serving(LIMITS) as harness:
        raw, (newer, older) = unread_streams(harness, 2)
        for call in (older, newer):
            harness.server.send_many([(call, bytes(MIB * 3 // 2))])
            until(lambda: harness.server.stalled_seconds(call) > 2 * PATIENCE)  # noqa: B023
        assert not harness.server.refusals()
        harness.server.send_many([(older, bytes(2 * MIB))])
        reset = raw.until(RST_STREAM)
        assert (reset.stream, reset.error) == (3, REFUSED_STREAM)
        widen(raw, 1)
        harness.server.finish_many([(newer, 0, "")])
        assert raw.status(1) == ("0", "")
        assert [event.call for event in harness.wait("CANCEL")] == [older]
        until(lambda: harness.server.held_bytes() == (0, 0))


def test_a_whole_reply_may_answer_a_write_so_it_ends_with_a_status_and_is_not_refused():
    with serving(LIMITS) as harness:
        raw = Raw(harness.port)
        widen(raw, 0)
        raw.request(1, "/test.Echo/Parts", b"5 1000000")
        assert raw.status(1) == ("14", "etcdserver: the stream was ended because its client stopped reading")


def test_the_answer_to_a_write_is_not_refused_if_it_comes_in_parts_either():
    with serving(LIMITS) as harness:
        raw = Raw(harness.port)
        widen(raw, 0)
        raw.request(1, "/test.Echo/Hold")
        (event,) = harness.wait("UNARY")
        harness.server.reply_in_parts(event.call, 10 * MIB, True)
        harness.server.send_many([(event.call, bytes(5 * MIB))])
        assert raw.status(1) == ("14", "etcdserver: the stream was ended because its client stopped reading")


def test_a_stream_without_room_is_full_early_and_writable_whatever_the_others_hold():
    with serving(LIMITS) as harness:
        raw, (holder, other) = unread_streams(harness, 2)
        piece = [(other, bytes(2 * LIGHT_BYTES))]
        assert harness.server.send_many(piece)[0] < MIB
        harness.server.send_many([(holder, bytes(2 * MIB))])
        assert harness.server.send_many(piece)[0] > MIB
        widen(raw, 3)
        received = 0
        while received < 4 * LIGHT_BYTES:
            received += len(raw.until(DATA, 3).payload)
        assert [event.call for event in harness.wait("WRITABLE")] == [other]


def test_a_message_that_streams_share_counts_once():
    with serving(LIMITS) as harness:
        _raw, calls = unread_streams(harness, 20)
        event = bytes(MIB)
        harness.server.send_fanout(calls[:10], event)
        harness.server.send_many([(call, [b"its ID", event]) for call in calls[10:]])
        assert MIB <= harness.server.held_bytes()[1] < 2 * MIB


def test_an_unfinished_request_is_refused_and_its_connection_goes_on():
    with serving(LIMITS) as harness:
        raw, whole = Raw(harness.port), message(bytes(MIB))
        raw.request(1, payload=None)
        raw.send(b"".join(frame(DATA, 0, 1, whole[at : at + 16384]) for at in range(0, MIB // 2, 16384)))
        assert raw.until(RST_STREAM, 1).error == REFUSED_STREAM
        raw.request(3)
        assert raw.status(3) == ("0", "")
        until(lambda: harness.server.held_bytes() == (0, 0))
