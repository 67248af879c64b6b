"""Unit tests of the proxies' cache, endpoint rotation and namespace ranges."""

from __future__ import annotations

import random
from itertools import product
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.proto.key_ranges import prefix_end
from pyetcd.proto.kv_pb2 import Event
from pyetcd.proto.namespace import prefixed_span, remove_prefix
from pyetcd.proto.rpc_pb2 import RangeRequest, RangeResponse, TxnResponse, WatchCreateRequest, WatchResponse
from pyetcd.server.proxy.broadcasts import BroadcastsByRange
from pyetcd.server.proxy.cache import ENTRIES_MAX, RangeCache
from pyetcd.server.proxy.kv import RANGE, TXN
from pyetcd.server.proxy.namespace import NamespaceKv
from pyetcd.server.proxy.remotes import Remote, Remotes
from pyetcd.server.proxy.watch_line import WatchLine
from pyetcd.server.proxy.watch_news import NO_DELETES, NO_PUTS, News

KEYS = st.binary(min_size=1, max_size=2)
ENDS = st.one_of(st.just(b""), st.just(b"\0"), st.binary(min_size=1, max_size=2))


def holds(key: bytes, end: bytes, one: bytes) -> bool:
    """Whether a range has a key, as etcd means it."""
    if not end:
        return one == key
    return one >= key and (end == b"\0" or one < end)


@given(st.lists(st.tuples(KEYS, ENDS), max_size=20), KEYS)
def test_a_write_invalidates_exactly_the_cached_ranges_that_contain_its_key(
    ranges: list[tuple[bytes, bytes]], written: bytes
) -> None:
    cache = RangeCache(float)
    requests = [RangeRequest(key=key, range_end=end, serializable=True) for key, end in ranges]
    for request in requests:
        cache.add(request, "", b"answer", 1, 0.0)
    cache.invalidate(written)
    for request in requests:
        kept = cache.get(request, "") is not None
        assert kept != holds(request.key, request.range_end, written)


def test_answers_are_kept_by_token_and_the_oldest_make_room() -> None:
    cache = RangeCache(float)
    request = RangeRequest(key=b"k", serializable=True)
    cache.add(request, "root's", b"secret", 1, 0.0)
    assert cache.get(request, "") is None
    assert cache.get(request, "root's") == b"secret"
    for number in range(ENTRIES_MAX):
        cache.add(RangeRequest(key=b"%d" % number), "", b"x", 1, 0.0)
    assert len(cache) == ENTRIES_MAX
    assert cache.get(request, "root's") is None


@pytest.mark.parametrize("revision", [0, 3])
def test_an_answer_expires_a_second_after_it_was_asked_for(revision: int) -> None:
    now = 10.9
    cache = RangeCache(lambda: now)
    request = RangeRequest(key=b"k", revision=revision, serializable=True)
    cache.add(request, "", b"secret", 5, 10.0)
    assert cache.get(request, "") == b"secret"
    now = 11.0
    assert cache.get(request, "") is None
    assert not len(cache)


def test_an_answer_older_than_a_write_is_not_kept() -> None:
    cache = RangeCache(float)
    cache.invalidate(b"k", b"", 7)
    cache.add(RangeRequest(key=b"k"), "", b"old", 6, 0.0)
    assert cache.get(RangeRequest(key=b"k"), "") is None
    cache.add(RangeRequest(key=b"k"), "", b"new", 7, 0.0)
    assert cache.get(RangeRequest(key=b"k", serializable=True), "") == b"new"


def test_a_compacted_revision_is_left_to_the_cluster() -> None:
    cache = RangeCache(float)
    old = RangeRequest(key=b"k", revision=3)
    cache.add(old, "", b"x", 9, 0.0)
    assert cache.get(old, "") == b"x"
    cache.compact(5)
    assert cache.get(old, "") is None


def test_endpoints_of_the_best_priority_are_chosen_by_weight() -> None:
    remotes = [Remote("a", 1, 1, 0), Remote("b", 1, 0, 3), Remote("c", 1, 0, 1), Remote("d", 1, 0, 0)]
    turns = Remotes(remotes, random.Random(1))
    picked = [turns.pick() for _ in range(4000)]
    counts = {remote.host: picked.count(remote) for remote in remotes}
    assert counts["a"] == 0
    assert 2.5 < counts["b"] / counts["c"] < 3.5
    assert 0 < counts["d"] < 100
    for remote in remotes[1:]:
        remote.is_live = False
    assert turns.pick() is remotes[0]
    remotes[0].is_live = False
    assert turns.pick() is None


@given(st.binary(min_size=1, max_size=2), KEYS, ENDS, st.binary(max_size=3))
def test_a_range_in_a_namespace_is_the_same_range_below_the_prefix(
    prefix: bytes, key: bytes, end: bytes, one: bytes
) -> None:
    inner = prefixed_span(prefix, key, end)
    assert holds(*inner, prefix + one) == holds(key, end, one)
    if one < prefix or (prefix_end(prefix) != b"\0" and one >= prefix_end(prefix)):
        assert not holds(*inner, one)


def test_a_namespace_accepts_a_request_with_an_unknown_group() -> None:
    kv, group = Mock(), b"\xa3\x06\xa4\x06"
    NamespaceKv(kv, b"in/").begin(RANGE, RangeRequest(key=b"k").SerializeToString() + group, Mock(), Mock())
    assert RangeRequest.FromString(kv.begin.call_args.args[1]) == RangeRequest(key=b"in/k")


def test_the_proxy_and_the_client_hide_a_prefix_alike() -> None:
    def answer(key: bytes) -> bytes:
        kv = {"key": key, "value": b"in/v"}
        results = [
            {"response_range": {"kvs": [kv, kv]}},
            {"response_put": {"prev_kv": kv}},
            {"response_put": {}},
            {"response_delete_range": {"prev_kvs": [kv]}},
        ]
        return TxnResponse(responses=[*results, {"response_txn": {"responses": results}}]).SerializeToString()

    upstream, done = Mock(), Mock()
    NamespaceKv(upstream, b"in/").begin(TXN, b"", Mock(), done)
    upstream.begin.call_args.args[3](answer(b"in/k"), 0, "")
    assert done.call_args.args[0] == remove_prefix(b"in/", TXN, answer(b"in/k")) == answer(b"k")


@pytest.mark.parametrize("unknown", [b"", b"\x38\x01"])
def test_each_watcher_gets_only_the_events_and_fields_that_it_asked_for(unknown: bytes) -> None:
    def events(prefix: bytes, previous: bool) -> list[Event]:
        key = prefix + b"k"
        before = {"key": key, "value": b"old"} if previous else None
        return [
            Event(kv={"key": key, "mod_revision": 2, "value": b"old"}),
            Event(kv={"key": key, "mod_revision": 3, "value": bytes(200)}, prev_kv=before),
            Event(type=Event.DELETE, kv={"key": key, "mod_revision": 4}, prev_kv=before),
        ]

    response = WatchResponse(header={"revision": 9}, watch_id=7, events=events(b"in/", True))
    response.events[1].MergeFromString(unknown)
    news = News(response, b"in/")
    kinds = {0: (Event.PUT, Event.DELETE), NO_PUTS: (Event.DELETE,), NO_DELETES: (Event.PUT,), 3: ()}
    for previous, filters, first in product((False, True), kinds, range(1, 6)):
        told = WatchResponse.FromString(news.form(previous, filters, first))
        told.DiscardUnknownFields()
        later = [event for event in events(b"", previous) if event.kv.mod_revision >= first]
        assert told == WatchResponse(events=[event for event in later if event.type in kinds[filters]])
    assert list(news.changes()) == [(b"k", 2), (b"k", 3), (b"k", 4)]


def test_a_refused_watch_does_not_silence_another_on_its_stream() -> None:
    received = Mock()
    line = WatchLine(Mock(), "")
    first = Mock(creation=WatchCreateRequest, on_response=received)
    refused = Mock(creation=WatchCreateRequest)
    line.add(first)
    line.on_message(WatchResponse(watch_id=0, created=True).SerializeToString())
    line.add(refused)
    line.on_message(WatchResponse(watch_id=-1, created=True, canceled=True).SerializeToString())
    event = WatchResponse(watch_id=0, events=[{"kv": {"key": b"k"}}])
    line.on_message(event.SerializeToString())
    received.assert_called_with(event)


@pytest.mark.parametrize(
    ("cluster_id", "of_member", "of_cluster", "ends"),
    [(1, 9, 9, False), (1, 5, 9, False), (1, 5, 5, True), (2, 20, 20, True)],
    ids=["the same", "a member that lags", "an earlier revision", "another cluster"],
)
def test_a_reopened_watch_ends_only_after_a_restore(
    cluster_id: int, of_member: int, of_cluster: int, ends: bool
) -> None:
    line, kv, receiver = Mock(), Mock(), Mock(next_revision=0)

    def read(method: str, request: bytes, caller: object, done: Mock) -> None:
        revision = of_member if RangeRequest.FromString(request).serializable else of_cluster
        done(RangeResponse(header={"revision": revision}).SerializeToString(), 0, "")

    kv.begin = read
    BroadcastsByRange(lambda _: line, kv, b"", Mock()).add(receiver, (b"k", b""), "")
    [broadcast] = line.add.call_args.args
    broadcast.on_response(WatchResponse(created=True, header={"cluster_id": 1, "revision": 9}))
    broadcast.on_response(
        WatchResponse(created=True, header={"cluster_id": cluster_id, "revision": of_member})
    )
    assert [call.args[0].canceled for call in receiver.tell.call_args_list] == [False] + [True] * ends
