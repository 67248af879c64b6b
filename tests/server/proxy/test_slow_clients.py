"""Clients of the gRPC proxy that read slowly, or not at all."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import ANY, Mock

import pytest

import pyetcd
from pyetcd._native import Channel, ClientStream, RpcError
from pyetcd.proto.errors import UNAVAILABLE
from pyetcd.proto.rpc_pb2 import WatchCreateRequest, WatchRequest, WatchResponse
from pyetcd.server.proxy import passing
from pyetcd.server.proxy.broadcasts import BroadcastsByRange
from pyetcd.server.proxy.watch import UNSENT_BYTES_MAX, WatchStream
from pyetcd.server.proxy.watch_line import WATCH
from tests.interop.servers import Etcd, Server
from tests.server.proxy.running import SECONDS, proxy
from tests.support.member_metrics import member_metric
from tests.support.waiting import until

MEGABYTE = b"x" * (1 << 20)
BACKLOG = 60  # megabytes, which is more than the buffers of the proxy and of its client hold
WATCHERS = "etcd_debugging_mvcc_watcher_total"


def watch(stream: ClientStream, key: bytes) -> None:
    stream.send(WatchRequest(create_request=WatchCreateRequest(key=key)).SerializeToString())
    assert receive(stream).created


def receive(stream: ClientStream) -> WatchResponse:
    message = stream.recv(SECONDS)
    assert message is not None
    return WatchResponse.FromString(message)


def revisions(stream: ClientStream, count: int) -> list[int]:
    seen: list[int] = []
    while len(seen) < count:
        response = receive(stream)
        assert response.events, response
        seen += [event.kv.mod_revision for event in response.events]
    return seen


@pytest.fixture
def channel(either: Server, tmp_path: Path) -> Iterator[Channel]:
    with (
        proxy("grpc-proxy", tmp_path, f"--endpoints={either.client_url}") as started,
        closing(Channel(started.address)) as opened,
    ):
        yield opened


def test_a_stalled_watcher_delays_no_other_and_misses_nothing(either: Server, channel: Channel) -> None:
    stalled, reading = channel.stream(WATCH), channel.stream(WATCH)
    watch(stalled, b"k")
    watch(reading, b"k")
    written = []
    for _ in range(BACKLOG):
        written.append(either.put(b"k", MEGABYTE))
        assert revisions(reading, 1) == written[-1:]
    reading.cancel()
    until(lambda: member_metric(either, WATCHERS) == 1)  # only the proxy's own: it reads no backlog
    assert revisions(stalled, BACKLOG) == written
    assert [either.put(b"k", b"live")] == revisions(stalled, 1)


def test_a_compaction_ends_only_the_paused_watchers_that_it_overtakes(
    either: Server, channel: Channel
) -> None:
    stream = channel.stream(WATCH)
    watch(stream, b"busy")
    watch(stream, b"quiet")
    compacted = max(either.put(b"busy", MEGABYTE) for _ in range(BACKLOG))
    until(lambda: member_metric(either, WATCHERS) == 2)
    with pyetcd.connect(either.client_url, timeout=SECONDS) as client:
        client.compact(compacted)
    either.put(b"quiet", b"v")
    until(lambda: member_metric(either, WATCHERS) == 1)
    last = {0: WatchResponse()}
    while not (last[0].canceled and 1 in last):
        response = receive(stream)
        last[response.watch_id] = response
    assert last[0].compact_revision == compacted
    assert [event.kv.value for event in last[1].events] == [b"v"]


def test_a_watcher_whose_token_ends_during_a_pause_is_told_to_resume(tmp_path: Path) -> None:
    with (
        closing(Etcd(tmp_path / "member", bcrypt_cost=4)) as server,
        proxy("grpc-proxy", tmp_path, f"--endpoints={server.client_url}") as started,
        closing(Channel(started.address)) as channel,
        pyetcd.connect(server.client_url, user="root:pw", timeout=SECONDS) as root,
    ):
        root.auth.add_user("root", "pw")
        root.auth.grant_role("root", "root")
        root.auth.enable()
        root.get("k")
        stream = channel.stream(WATCH, [("token", root._connection.token(root._connection.deadline()))])
        watch(stream, b"k")
        for _ in range(BACKLOG):
            root.put("k", MEGABYTE)
        root.auth.change_password("root", "pw")
        with pytest.raises(RpcError, match="must be opened again") as ended:
            revisions(stream, BACKLOG)
        assert ended.value.code == UNAVAILABLE


def test_the_longest_unread_of_too_many_passed_streams_is_ended() -> None:
    upstream, outbox = Mock(), Mock()
    outbox.server.send_many.return_value = [passing.UNSENT_BYTES_MAX + 1]
    open_stream = passing.passed_streams(upstream, outbox)[passing.OBSERVE]
    for call in range(passing._PAUSED_MAX + 2):
        stream = open_stream(call, Mock(timeout_seconds=None))
        stream.on_message(b"request")
        stream.on_half_close()
        stream.on_message(b"response")
        if call == 0:
            stream.on_writable()
    outbox.finish.assert_called_once_with(1, UNAVAILABLE, ANY)
    upstream.open.return_value.cancel.assert_called_once()


def test_no_watcher_waits_for_the_history_of_a_slow_one() -> None:
    line = Mock()
    ranges = BroadcastsByRange(lambda token: line, Mock(), b"", lambda news: None)
    ranges.add(Mock(next_revision=2), (b"k", b""), "", is_slow=True)
    ranges.add(Mock(next_revision=101), (b"k", b""), "")
    (slow,), (live,) = line.separate().add.call_args.args, line.add.call_args.args
    for broadcast in (slow, live):
        broadcast.on_response(WatchResponse(header={"revision": 100}, created=True))
    assert ranges.watchers_shared == 0
    slow.on_response(WatchResponse(header={"revision": 100}, events=[{"kv": {"mod_revision": 100}}]))
    assert ranges.watchers_shared == 1


@pytest.mark.parametrize("token", ["", "may expire"])
def test_a_replay_joins_the_shared_stream_once_it_is_live_and_cannot_be_refused(token: str) -> None:
    line = Mock()
    ranges = BroadcastsByRange(lambda token: line, Mock(), b"", lambda news: None)
    ranges.add(Mock(next_revision=2), (b"k", b""), token, is_behind=True)
    (replay,) = line.separate().add.call_args.args
    replay.on_response(WatchResponse(header={"revision": 100}, created=True))
    line.add.assert_not_called()
    replay.on_response(WatchResponse(header={"revision": 100}))
    assert line.add.called == (not token)


def test_a_client_that_asks_without_reading_is_told_to_resume(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyetcd.server.proxy.watch._UNREAD_REPLIES_MAX", 3)
    service = Mock(loop_soon=lambda work: work())
    service.send.return_value = UNSENT_BYTES_MAX + 1
    stream = WatchStream(service, 7, "")
    for _ in range(4):
        service.finish.assert_not_called()
        stream.on_message(WatchRequest(create_request={"start_revision": -1}).SerializeToString())
    service.finish.assert_called_once_with(7, UNAVAILABLE, ANY)
