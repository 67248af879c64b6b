"""RangeStream: the messages together are the range, cut as etcd cuts them."""

from __future__ import annotations

import pytest

from pyetcd.proto.errors import COMPACTED, FUTURE_REVISION, EtcdError
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, RangeRequest, RangeResponse
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.large_records import SLICE_BYTES
from pyetcd.store.mvcc.reader import Reader
from pyetcd.store.mvcc.store import Store
from pyetcd.store.mvcc.stream import StreamMessage
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend

LIMIT = 1_572_864


def filled(count: int, value: bytes = b"v") -> Store:
    store = Store(MemoryBackend(), Book(), Background())
    for number in range(count):
        store.put_simple(b"%06d" % number, value)
    return store


def messages(store: Store, request: RangeRequest, limit: int = LIMIT) -> list[RangeResponse]:
    found = []
    for message in store.range_stream(request, limit, lambda more: True):
        if message is not None:
            assert message.size == sum(map(len, message.body))
            response = RangeResponse.FromString(b"".join(message.body))
            response.header.revision = message.revision
            found.append(response)
    return found


def test_messages_double_until_they_are_half_as_large_as_a_request_may_be() -> None:
    sizes = [len(message.kvs) for message in messages(filled(5000), RangeRequest(key=b"0", range_end=b"\0"))]
    assert sizes == [10, 20, 40, 80, 160, 320, 640, 1280, 2450]
    sizes = [
        len(m.kvs)
        for m in messages(filled(400, b"x" * 1000), RangeRequest(key=b"0", range_end=b"\0"), 100_000)
    ]
    assert sizes == [10, 20, 40, 80, 80, 80, 80, 10]
    sizes = [
        len(m.kvs) for m in messages(filled(31, b"x" * 1000), RangeRequest(key=b"0", range_end=b"\0"), 1000)
    ]
    assert sizes == [10, 5, 2, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1]


def test_only_the_last_message_has_header_count_and_more() -> None:
    store = filled(100)
    first, second, last = messages(store, RangeRequest(key=b"0", range_end=b"\0", limit=50))
    for message in (first, second):
        assert (message.header.revision, message.count, message.more) == (0, 0, False)
    assert (last.header.revision, last.count, last.more) == (101, 100, True)
    [only] = messages(store, RangeRequest(key=b"000099"))
    assert (len(only.kvs), only.header.revision, only.count, only.more) == (1, 101, 1, False)
    [none] = messages(store, RangeRequest(key=b"x", range_end=b"y"))
    assert (len(none.kvs), none.header.revision, none.count) == (0, 101, 0)
    [counted] = messages(store, RangeRequest(key=b"0", range_end=b"\0", count_only=True))
    assert (len(counted.kvs), counted.count) == (0, 100)


def test_a_stream_shows_the_revision_it_began_at() -> None:
    store = filled(100)
    stream = store.range_stream(
        RangeRequest(key=b"0", range_end=b"\0", keys_only=True), LIMIT, lambda more: True
    )
    first = next(stream)
    assert isinstance(first, StreamMessage)
    store.delete_range(DeleteRangeRequest(key=b"000050", range_end=b"\0"))
    store.put_simple(b"000011a", b"later")
    rest = [message for message in stream if message is not None]
    keys = [kv.key for m in (first, *rest) for kv in RangeResponse.FromString(b"".join(m.body)).kvs]
    assert keys == [b"%06d" % number for number in range(100)]
    assert rest[-1].revision == 101


def test_a_stream_without_a_revision_outlasts_a_compaction_before_its_first_slice() -> None:
    store = filled(5)
    stream = store.range_stream(RangeRequest(key=b"0", range_end=b"\0"), LIMIT, lambda more: True)
    store.put_simple(b"x", b"y")
    store._reader.compact_revision = store.revision
    [message] = filter(None, stream)
    assert (message.revision, RangeResponse.FromString(b"".join(message.body)).count) == (store.revision, 6)


def test_a_stream_fails_when_a_compaction_overtakes_it() -> None:
    store = filled(100)
    stream = store.range_stream(RangeRequest(key=b"0", range_end=b"\0"), LIMIT, lambda more: True)
    next(stream)
    store.put_simple(b"x", b"y")
    reader: Reader = store._reader
    reader.compact_revision = store.revision  # accepted; its work may not have begun
    with pytest.raises(COMPACTED):
        list(stream)
    with pytest.raises(COMPACTED):
        next(store.range_stream(RangeRequest(key=b"0", revision=5), LIMIT, lambda more: True))
    with pytest.raises(FUTURE_REVISION):
        next(store.range_stream(RangeRequest(key=b"0", revision=500), LIMIT, lambda more: True))


@pytest.mark.parametrize("limit", [0, 1, 11, 40, 41, -1])
@pytest.mark.parametrize("target", ["CREATE", "MOD", "VALUE"])
def test_a_sort_target_without_an_order_sorts_the_whole_range(target: str, limit: int) -> None:
    store, keys = filled(0), [b"%06d" % number for number in range(40, 0, -1)]
    for age, key in enumerate(keys):
        store.put_simple(key, b"%06d" % age)
    request = RangeRequest(key=b"0", range_end=b"\0", sort_target=target, limit=limit)
    due = keys[:limit] if limit > 0 else keys
    answer = store.range(request)
    assert isinstance(answer, Answer)
    for found in (messages(store, request), [RangeResponse.FromString(b"".join(answer.body))]):
        assert [kv.key for message in found for kv in message.kvs] == due
        assert (found[-1].count, found[-1].more) == (40, len(due) < 40)


def test_a_sorted_stream_is_refused_if_it_would_hold_the_order_of_too_many_keys(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("pyetcd.store.mvcc.stream.SORTED_KEYS_MAX", 20)
    store, request = filled(20), RangeRequest(key=b"0", range_end=b"\0", sort_target="MOD")
    assert [len(message.kvs) for message in messages(store, request)] == [10, 10]
    store.put_simple(b"1", b"")
    with pytest.raises(EtcdError, match="does not support custom sort orders for more than 20 keys"):
        messages(store, request)
    request.limit = 20
    assert messages(store, request)[-1].more


def test_a_sorted_stream_that_is_not_read_holds_up_no_compaction() -> None:
    store = filled(30)
    request = RangeRequest(key=b"0", range_end=b"\0", sort_target="MOD")
    stream = filter(None, store.range_stream(request, LIMIT, lambda more: True))
    next(stream)
    store.put_simple(b"000020", b"newer")
    assert not store._reader.pins.has_below(store.revision)
    store._reader.compact_revision = store.revision
    with pytest.raises(COMPACTED):
        next(stream)


@pytest.mark.parametrize(
    ("has_room", "limit", "sizes"),
    [(True, 0, [10, 2]), (False, 0, [1] * 12), (True, -1, [12]), (False, -1, [1] * 12)],
)
def test_a_message_ends_early_if_there_is_no_room(has_room: bool, limit: int, sizes: list[int]) -> None:
    store = filled(12, bytes(SLICE_BYTES // 3))
    stream = store.range_stream(
        RangeRequest(key=b"0", range_end=b"\0", limit=limit), LIMIT, lambda more: has_room
    )
    found = [RangeResponse.FromString(b"".join(message.body)) for message in stream if message is not None]
    assert [len(message.kvs) for message in found] == sizes
    assert [kv.key for message in found for kv in message.kvs] == [b"%06d" % number for number in range(12)]


def test_all_slices_of_a_message_count_as_kept_until_it_is_complete() -> None:
    store = filled(10, bytes(SLICE_BYTES // 3))
    stream = store.range_stream(RangeRequest(key=b"0", range_end=b"\0"), LIMIT, lambda more: True)
    assert [store.kept_bytes // SLICE_BYTES for _ in stream] == [1, 2, 3, 0]
    assert store.kept_bytes == 0
