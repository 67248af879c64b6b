"""A wire with several threads behaves like one with a single thread, whichever serves a connection."""

from __future__ import annotations

import os
import select
import ssl
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

from pyetcd import embed
from pyetcd._native import Limits, Server, Tls, Wake, usable_cores
from pyetcd.base import logs
from pyetcd.base.logs.sinks import DescriptorSink
from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse
from pyetcd.server.api import server as client_port
from tests.native.wire_harness import (
    ACK,
    CERTS,
    DATA,
    GOAWAY,
    PING,
    RST_STREAM,
    Harness,
    Raw,
    frame,
    listen_tcp,
    listen_unix,
    message,
    pem,
    serving,
    until,
)

THREADS, CONNECTIONS = 3, 24
LANE_MASK = 3  # of a call's ID (`ids.rs`)
Connect = Callable[..., list[Raw]]


@pytest.fixture
def harness() -> Iterator[Harness]:
    with serving(threads=THREADS, caller_header="who", duration_bounds=[1000.0]) as running:
        yield running


@pytest.fixture
def connect() -> Iterator[Connect]:
    """Open connections that have each been served one call."""
    with ExitStack() as stack:

        def connected(port: int, count: int = CONNECTIONS, **options: object) -> list[Raw]:
            raws = [stack.enter_context(closing(Raw(port, **options))) for _ in range(count)]
            for number, raw in enumerate(raws):
                raw.request(1, payload=b"%02d" % number, who="me")
            for number, raw in enumerate(raws):
                assert raw.until(DATA, 1).payload == message(b"%02d" % number)
            return raws

        yield connected


def by_thread(harness: Harness) -> list[int]:
    calls = [event.call for event in harness.wait("UNARY", harness.server.connections())]
    return sorted(Counter(call & LANE_MASK for call in calls).values())


def test_few_connections_share_a_thread_and_many_are_spread(harness: Harness, connect: Connect) -> None:
    connect(harness.port, 8)
    assert by_thread(harness) == [8]
    connect(harness.port, 16)
    assert by_thread(harness) == [8, 8, 8]


def test_tls_and_unix_connections_are_spread(harness: Harness, connect: Connect, tmp_path: Path) -> None:
    path = str(tmp_path / "socket")
    listen_unix(harness.server, path)
    connect(0, path=path)
    context = ssl.create_default_context(cafile=CERTS / "ca.pem")
    context.set_alpn_protocols(["h2"])
    connect(listen_tcp(harness.server, tls=Tls(pem("server.pem"), pem("server.key"))), tls=context)
    assert by_thread(harness) == [16, 16, 16]


def test_counts_cover_all_threads(harness: Harness, connect: Connect) -> None:
    connect(harness.port)
    server = harness.server
    started, received, sent, _, ended, durations, seconds = server.call_counts()[0]
    assert {started, received, sent, ended[0], durations[0], server.connections()} == {CONNECTIONS}
    assert seconds > 0
    assert server.message_bytes() == (2 * CONNECTIONS, 2 * CONNECTIONS)
    assert server.caller_counts() == [("me", CONNECTIONS, 0)]


def test_streams_of_all_threads_get_their_messages_in_order(harness: Harness, connect: Connect) -> None:
    raws = connect(harness.port)
    for raw in raws:
        raw.request(3, "/test.Echo/Drip", payload=None)
    calls = [event.call for event in harness.wait("OPEN", CONNECTIONS)]
    harness.server.send_fanout(calls, b"first")
    harness.server.send_many([(call, b"second") for call in calls])
    harness.server.send_fanout(calls[::-1], b"third")
    wanted = message(b"first") + message(b"second") + message(b"third")
    for raw in raws:
        received = b""
        while len(received) < len(wanted):
            received += raw.until(DATA, 3).payload
        assert received == wanted
    for call in calls:
        harness.server.hang_up(call)
    assert all(raw.until(RST_STREAM, 3) for raw in raws)


def test_a_stop_waits_for_the_calls_of_every_thread(harness: Harness, connect: Connect) -> None:
    raws = connect(harness.port)
    raws[-1].request(3, "/test.Echo/Hold")
    held = harness.wait("UNARY", CONNECTIONS + 1)[-1].call
    assert held & LANE_MASK
    harness.server.say_goodbye()
    for raw in raws:
        raw.send(frame(PING, ACK, 0, raw.until(PING).payload))
        raw.until(GOAWAY)
    until(lambda: harness.server.connections() == 1)
    assert not harness.server.is_settled()
    harness.server.reply_many([(held, b"done")])
    assert raws[-1].until(DATA, 3).payload == message(b"done")
    until(harness.server.is_settled)


def test_the_limit_on_connections_holds_for_all_threads_together(connect: Connect) -> None:
    with serving(Limits(connections=CONNECTIONS), threads=THREADS) as harness:
        raws = connect(harness.port)
        for raw in raws:  # an idle one would make way
            raw.request(3, "/test.Echo/Drip", payload=None)
        harness.wait("OPEN", CONNECTIONS)
        with closing(Raw(harness.port)) as late:
            late.request(1)
            late.socket.settimeout(0.8)
            with pytest.raises(TimeoutError):
                late.frame()
            raws[-1].close()
            late.socket.settimeout(10)
            assert late.until(DATA, 1).payload == message(b"hi")


@pytest.mark.parametrize("threads", [0, 5])
def test_the_number_of_threads_is_checked(threads: int) -> None:
    with pytest.raises(ValueError, match="threads must be between 1 and 4"):
        Server(Wake(), [], Limits(), threads=threads)


def test_the_usable_cores_follow_the_affinity() -> None:
    cores = os.sched_getaffinity(0)
    assert 1 <= usable_cores() <= len(cores)
    os.sched_setaffinity(0, [min(cores)])
    try:
        assert usable_cores() == 1
    finally:
        os.sched_setaffinity(0, cores)


def wire_threads() -> set[Path]:
    found = set()
    for task in Path("/proc/self/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            if (task / "comm").read_text() == "pyetcd-wire\n":
                found.add(task)
    return found


@pytest.mark.parametrize(("cores", "threads"), [(1, 1), (2, 1), (3, 2), (4, 3), (64, 3)])
def test_a_member_serves_on_as_many_threads_as_its_cores_allow(
    cores: int, threads: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client_port, "usable_cores", lambda: cores)
    monkeypatch.delenv("PYETCD_LANES")
    others = wire_threads()
    with ExitStack() as stack:
        stack.callback(
            logs.setup, "info", "json", [DescriptorSink(2)]
        )  # a member takes over the process's log
        member = stack.enter_context(embed.Member(tmp_path / "data"))
        port = int(member.endpoint.rpartition(":")[2])
        raws = [stack.enter_context(closing(Raw(port))) for _ in range(CONNECTIONS)]
        for raw in raws:
            raw.request(1, "/etcdserverpb.KV/Put", PutRequest(key=b"k").SerializeToString())
        answers = [PutResponse.FromString(raw.until(DATA, 1).payload[5:]) for raw in raws]
        assert sorted(answer.header.revision for answer in answers) == list(range(2, 2 + CONNECTIONS))
        assert len(wire_threads() - others) == threads + 1, "the peer port has one"


def held_calls(harness: Harness, raws: list[Raw], each: int = 1) -> list[int]:
    """Begin calls that only the test answers, and hold the wire."""
    for raw in raws:
        for number in range(each):
            raw.request(3 + 2 * number, path="/test.Echo/Hold")
    calls = [event.call for event in harness.wait("UNARY", len(raws) * (1 + each))[len(raws) :]]
    harness.server.hold()
    return calls


def test_held_answers_leave_on_release(harness: Harness, connect: Connect) -> None:
    raws = connect(harness.port)
    harness.server.reply_many([(call, b"late") for call in held_calls(harness, raws)])
    assert not select.select([raw.socket for raw in raws], [], [], 0.2)[0]
    harness.server.release()
    assert [raw.until(DATA, 3).payload for raw in raws] == [message(b"late")] * CONNECTIONS


def test_many_answers_leave_although_they_are_held(harness: Harness, connect: Connect) -> None:
    raws = connect(harness.port, 1)
    harness.server.reply_many([(call, b"late") for call in held_calls(harness, raws, 300)])
    assert raws[0].until(DATA, 3).payload == message(b"late")


def test_a_held_wire_shuts_down(harness: Harness, connect: Connect) -> None:
    connect(harness.port, 1)
    harness.server.hold()
    harness.server.shutdown(0)
    assert harness.server.connections() == 0
