"""Watches share streams, and still behave as if each had its own."""

import asyncio
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import pyetcd
from pyetcd.client import unread
from pyetcd.client.blocking import watch_stream
from tests.client.client_harness import PATIENCE, only_pyetcd
from tests.client.watch_internals import (
    await_progress_for_ever,
    endpoint_of,
    expire_token,
    flood,
    held_bytes,
    latest_progress,
    set_progress_safe,
    stream_of,
    subscription_of,
    subscriptions_on,
)
from tests.go_programs import go_program
from tests.interop.servers import Etcd
from tests.support.ports import free_port
from tests.support.waiting import until

LONG = 600

with_progress = pytest.mark.parametrize("server", ["pyetcd", "etcd3.7"], indirect=True)


@pytest.fixture(scope="module")
def narrow(tmp_path_factory):
    directory = tmp_path_factory.mktemp("narrow")
    with closing(Etcd(directory, unsafe_no_fsync="true", max_concurrent_streams=100)) as server:
        yield server


def test_ten_thousand_watches_fit_into_a_hundred_streams(narrow):
    async def main():
        async with pyetcd.connect_async(narrow.client_url, timeout=2 * PATIENCE) as client:
            watches = await asyncio.gather(*[client.watch(f"k{number % 10}") for number in range(10_000)])
            for number in range(10):
                await client.put(f"k{number}", str(number))
            assert [int((await anext(watch)).value) for watch in watches] == [*range(10)] * 1000
            assert (await client.get("k7")).text == "7"

    asyncio.run(main())


def test_lock_waiters_leave_streams_for_other_calls(narrow, connect):
    def work(_):
        with client.lock("job", ttl=LONG) as lock:
            return lock.revision

    client = connect(narrow.client_url)
    with ThreadPoolExecutor(110) as pool:
        with client.lock("job", ttl=LONG):
            revisions = pool.map(work, range(110))
            until(lambda: client.count("job/") == 111)
        assert len(set(revisions)) == 110


@pytest.fixture(scope="module")
def rate_limited(tmp_path_factory):
    directory = tmp_path_factory.mktemp("rate_limited")
    with closing(Etcd(directory, unsafe_no_fsync="true", max_requests_per_connection=20)) as server:
        yield server


def test_a_rate_limit_that_ends_the_stream_fails_no_watch_and_no_lock(rate_limited, connect, request):
    client = connect(rate_limited.client_url, failover_timeout=PATIENCE)
    staying = client.watch("k")  # first, or it may race the lock's thread and get a stream of its own
    lock = client.lock(request.node.name, ttl=LONG)
    lock.acquire()
    stream = stream_of(staying)
    until(lambda: len(subscriptions_on(stream)) == 2)
    moving = subscriptions_on(stream)
    flood(stream)
    client.watch("other").close()  # it is sent after those, so the stream ends first
    assert endpoint_of(client).watch_pause_seconds
    # A request for progress amid the moves would open a second stream, and exceed the limit again.
    until(lambda: all(each.stream is not stream and each.watch_id is not None for each in moving))
    until_moved(staying, stream)
    with pyetcd.connect(rate_limited.client_url, timeout=PATIENCE) as writer:
        compact_all(writer)
        revision = writer.put("k", "v").revision
    assert next(staying).revision == revision
    assert lock.held


def test_a_watch_that_is_not_read_holds_back_no_other_and_loses_nothing(client, other, monkeypatch):
    monkeypatch.setattr(unread, "WATCH_BYTES_MAX", 5000)
    slow, quick = client.watch("k"), client.watch("k")
    for version in range(1, 41):
        other.put("k", "v" * 1000)
        assert next(quick).kv.version == version
    assert held_bytes([slow]) < 5000
    assert [next(slow).kv.version for _ in range(40)] == list(range(1, 41))
    assert slow.next(0) is None


@only_pyetcd
def test_unread_watches_stay_within_the_clients_bound_and_lose_nothing(client, other, monkeypatch):
    monkeypatch.setattr(unread, "CLIENT_BYTES_MAX", 100_000)
    watches = [client.watch("k") for _ in range(20)]
    for _ in range(60):
        other.put("k", "v" * 1000)
    until(lambda: all(subscription_of(watch).watch_id is None for watch in watches))
    assert held_bytes(watches) <= 100_000
    for watch in watches[:: len(watches) - 1]:
        assert [next(watch).kv.version for _ in range(60)] == list(range(1, 61))


@only_pyetcd
def test_a_full_watch_resumes_at_the_first_event_that_it_lacks(client, other, monkeypatch):
    monkeypatch.setattr(unread, "WATCH_BYTES_MAX", 500)
    watch = client.watch("k")
    other.put("k", "a" * 1000)
    other.compact([other.put("busy", text).revision for text in "abc"][-1])
    other.put("k", "b")
    until(lambda: subscription_of(watch).watch_id is None)
    assert [next(watch).text[0] for _ in range(2)] == ["a", "b"]


def test_a_watch_that_ends_leaves_the_others_running(client, other):
    staying, closed = client.watch("k"), client.watch("k")
    first = other.put("k", "a").revision
    other.compact(other.put("k", "b").revision)
    closed.close()
    with pytest.raises(pyetcd.Compacted):
        next(client.watch("k", start_revision=first))
    with pytest.raises(pyetcd.InvalidRequest):
        client.watch("z", end="a")
    other.put("k", "c")
    assert [next(staying).text for _ in range(3)] == ["a", "b", "c"]


def test_a_request_that_is_too_large_fails_only_its_own_watch(client, other):
    keys = ["k", "k" * (1 << 20)]
    staying = [client.watch(key) for key in keys]
    assert stream_of(staying[0]) is stream_of(staying[1])
    other.compact([other.put("busy", text).revision for text in "abc"][-1])
    with pytest.raises(pyetcd.InvalidRequest, match="larger than max"):
        client.watch("k" * (3 << 20))
    for key, watch in zip(keys, staying, strict=True):
        assert other.put(key, "v").revision == next(watch).revision


@with_progress
def test_a_watch_of_the_future_skips_the_present_and_blocks_no_progress(client, other):
    quiet = client.watch("quiet")
    future = client.watch("k", start_revision=other.put("k", "before").revision + 3)
    revision = other.put("k", "early").revision

    def has_progressed():
        quiet.request_progress()
        return quiet.next(0.01) is None and quiet.revision == revision

    until(has_progressed)
    other.put("k", "early")
    other.put("k", "in time")
    assert next(future).text == "in time"


@only_pyetcd
def test_progress_that_was_requested_earlier_never_reaches_a_new_watch(connect, relay, other):
    first = other.put("k", "v").revision
    client = connect(relay.url)
    asking = client.watch("k")
    stream = stream_of(asking)
    await_progress_for_ever(stream)
    replaying = client.watch("k", start_revision=first)
    assert stream_of(replaying) is not stream
    assert next(replaying).revision == first


@only_pyetcd
def test_a_reader_of_many_watches_pauses_only_once_after_a_lost_connection(
    connect, relay, other, monkeypatch
):
    client, pause = connect(relay.url, failover_timeout=PATIENCE), 0.2
    monkeypatch.setattr("pyetcd.client.policy.backoff", lambda *_: pause)
    first, *others = (client.watch("k") for _ in range(4))
    relay.cut()
    revision = other.put("k", "v").revision
    assert next(first).revision == revision
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.runtime.sleep", lambda _: pytest.fail("it paused again"))
    assert [next(watch).revision for watch in others] == [revision] * 3


@only_pyetcd
def test_new_connections_and_tokens_do_not_pile_up_streams(other):
    watches = []
    for _ in range(3 * watch_stream.STREAMS_MAX):
        watches.append(other.watch("k"))
        endpoint_of(other).reset()
    streams = [stream_of(watch) for watch in watches]
    until(lambda: sum(stream.end is None for stream in streams) <= watch_stream.STREAMS_MAX)
    revision = other.put("k", "v").revision
    assert {next(watch).revision for watch in watches} == {revision}


@with_progress
def test_a_quiet_watch_whose_stream_makes_room_survives_an_earlier_compaction(client, other, monkeypatch):
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch_stream.STREAMS_MAX", 1)
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch_stream.LEAVING_SECONDS", LONG)
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch_stream.PROGRESS_SECONDS", LONG)
    quiet = client.watch("k")
    stream = stream_of(quiet)
    other.compact([other.put("busy", text).revision for text in "abc"][-1])
    stream.takes_more = False
    with client.watch("other"):
        until(lambda: stream.end)
    assert other.put("k", "v").revision == next(quiet).revision


@pytest.fixture
def evict(monkeypatch):
    """Return a function that makes a watch's stream give way, and waits until the watch has another."""
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch_stream.STREAMS_MAX", 1)

    def evict(client, watch):
        stream = stream_of(watch)
        stream.takes_more = False
        with client.watch("other"):
            until_moved(watch, stream)

    return evict


def until_moved(watch, stream):
    subscription = subscription_of(watch)
    until(lambda: stream.end)
    assert subscription.stream is not stream

    def is_served():
        progress = latest_progress(watch)
        set_progress_safe(subscription.stream, True)
        if subscription.watch_id is not None:
            subscription.stream.request_progress()
        return progress is not before

    before = latest_progress(watch)
    until(is_served)


def compact_all(client):
    client.compact([client.put("busy", text).revision for text in "abc"][-1])


@with_progress
@pytest.mark.parametrize("events", [0, 2])
def test_an_unread_watch_moves_with_its_events_and_survives_later_compactions(client, other, evict, events):
    other.put("k", "before the watch")
    watch, expected = client.watch("k"), []
    for _ in range(3):
        expected += [other.put("k", "v").revision for _ in range(events)]
        evict(client, watch)
        compact_all(other)
    expected.append(other.put("k", "last").revision)
    assert [next(watch).revision for _ in expected] == expected


@with_progress
def test_a_watch_from_the_future_moves_too(client, other, evict):
    watch = client.watch("k", start_revision=other.put("k", "v").revision + 3)
    other.put("k", "early")
    evict(client, watch)
    other.put("k", "early")
    compact_all(other)
    assert other.put("k", "v").revision == next(watch).revision


@only_pyetcd
def test_under_a_rate_limit_unread_watches_move_after_new_and_read_ones(client, other):
    *_, last_unread, read = watches = [client.watch("k") for _ in range(200)]
    stream, endpoint = stream_of(read), endpoint_of(client)
    endpoint.watch_pause_seconds = 0.3  # all moves would take a minute
    stream.evict()
    until(lambda: stream.end)
    with client.watch("k") as new:
        assert other.put("k", "v").revision == next(new).revision == next(read).revision
    assert subscription_of(last_unread).watch_id is None
    endpoint.watch_pause_seconds = 0.001
    until(lambda: all(subscription_of(each).watch_id is not None for each in watches))
    assert next(last_unread).text == "v"


@only_pyetcd
def test_a_stream_that_cannot_learn_its_progress_does_not_make_room(client, other, evict):
    quiet = client.watch("k")
    stream = stream_of(quiet)
    set_progress_safe(stream, False)
    stream.takes_more = False
    compact_all(other)
    with client.watch("other"):
        assert other.put("k", "v").revision == next(quiet).revision


def test_streams_that_cannot_learn_their_progress_are_bounded_too(client, other):
    watches, streams = [], []
    for _ in range(30):
        watches.append(client.watch("k"))
        streams.append(stream_of(watches[-1]))
        set_progress_safe(streams[-1], False)
        streams[-1].takes_more = False
    until(lambda: sum(stream.end is None for stream in streams) <= 16)
    revision = other.put("k", "v").revision
    assert {next(watch).revision for watch in watches} == {revision}


def test_a_watch_that_moves_with_an_expired_token_logs_in_again(tmp_path):
    with closing(Etcd(tmp_path, unsafe_no_fsync="true", bcrypt_cost=4)) as server:
        with pyetcd.connect(server.client_url, timeout=PATIENCE) as admin:
            admin.auth.add_user("root", "secret")
            admin.auth.grant_role("root", "root")
            admin.auth.enable()
        with pyetcd.connect(server.client_url, user="root", password="secret", timeout=PATIENCE) as client:
            quiet = client.watch("k")
            stream = stream_of(quiet)
            expire_token(client)
            stream.evict()
            until_moved(quiet, stream)
            compact_all(client)
            assert client.put("k", "v").revision == next(quiet).revision


@only_pyetcd
def test_a_quiet_watch_keeps_up_with_compactions_while_it_is_not_read(connect, relay, other, monkeypatch):
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch_stream.PROGRESS_SECONDS", 0.02)
    quiet = connect(relay.url).watch("k")
    revision = [other.put("busy", text).revision for text in "abc"][-1]
    until(lambda: (progress := latest_progress(quiet)) and progress.revision == revision)
    other.compact(revision)
    relay.cut()
    assert other.put("k", "v").revision == next(quiet).revision


@only_pyetcd
def test_a_new_watch_waits_for_requested_progress_instead_of_opening_a_stream(client, monkeypatch):
    for kind in ("aio", "blocking"):
        monkeypatch.setattr(f"pyetcd.client.{kind}.watch_stream.ANSWER_SECONDS", LONG)
    first = client.watch("k")
    for _ in range(50):
        first.request_progress()
        with client.watch("k") as watch:
            assert stream_of(watch) is stream_of(first)


@only_pyetcd
@pytest.mark.timeout(900)  # real etcd may have to be built
def test_each_watch_gets_its_own_events_through_gos_proxy(server, other, tmp_path):
    async def main():
        async with pyetcd.connect_async(address, timeout=PATIENCE) as client:
            keys = [f"k{number % 5}" for number in range(20)]
            start = (await client.put("other", "v")).revision + 1
            starts = [start * (number % 2) for number in range(20)]
            watches = await asyncio.gather(
                *[client.watch(key, start_revision=first) for key, first in zip(keys, starts, strict=True)]
            )
            for key in keys[:5]:
                await client.put(key, "v")
            assert [(await watch.next(PATIENCE)).key_text for watch in watches] == keys

    address = f"127.0.0.1:{free_port()}"
    flags = [
        f"--endpoints={server.client_url}",
        f"--listen-addr={address}",
        f"--advertise-client-url={address}",
    ]
    with subprocess.Popen([go_program("etcd"), "grpc-proxy", "start", *flags], cwd=tmp_path) as proxy:
        try:
            asyncio.run(main())
        finally:
            proxy.kill()
