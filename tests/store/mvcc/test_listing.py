"""A large range leaves its records out, and they follow in pieces from its revision."""

from __future__ import annotations

import tracemalloc
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyetcd.base.containers.fair_queue import LIGHT_BYTES
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, RangeRequest, RangeResponse
from pyetcd.store.mvcc import value_order
from pyetcd.store.mvcc.answer import Answer, finish
from pyetcd.store.mvcc.left_out import KEPT_BYTES, LeftOut
from pyetcd.store.mvcc.restore import restore
from pyetcd.store.mvcc.store import Store
from tests.store.mvcc.mvcc_fakes import Background, Book, FakeRoom, MemoryBackend

ALL = RangeRequest(key=b"k", range_end=b"l")


def store_of(*runs: tuple[int, int], key_bytes: int = 0) -> Store:
    """Each run is a number of keys and the size of their values."""
    store = Store(MemoryBackend(), Book(), Background())
    for size in (size for count, size in runs for _ in range(count)):
        store.put_simple((b"k%05d" % store.revision).ljust(key_bytes), bytes(size))
    return store


def body(store: Store, request: RangeRequest, left_out: LeftOut | None = None) -> bytes:
    work = store.range(request, left_out)
    return b"".join((work if isinstance(work, Answer) else finish(work)).body)


@settings(max_examples=40)
@given(
    st.lists(st.sampled_from([(1, 0), (700, 10), (600, 900), (300, 5000), (20, 100_000)]), max_size=4),
    st.sampled_from((0, 1, 310, 1000)),
    st.booleans(),
    st.booleans(),
)
def test_the_pieces_are_the_whole_response_whatever_is_written_meanwhile(runs, limit, keys_only, is_past):
    store = store_of((300, 5000), *runs, key_bytes=5000 * keys_only)
    revision = store.revision - 1 if is_past else 0
    request = RangeRequest(key=b"k", range_end=b"l", limit=limit, keys_only=keys_only, revision=revision)
    whole, kept, left_out = body(store, request), store.kept_bytes, LeftOut(FakeRoom(lambda more: False))
    tail = body(store, request, left_out)
    assert bool(left_out.size_bytes) == (limit != 1)
    if left_out.size_bytes:
        store.delete_range(DeleteRangeRequest(key=b"k00100", range_end=b"k00200"))
        store.put_simple(b"k00002x", b"new")
        pieces = [b"".join(piece) for piece in left_out.pieces([])]
        assert max(map(len, pieces)) < 3 << 20
        assert sum(map(len, pieces)) == left_out.size_bytes
        assert store.kept_bytes == kept
        tail = b"".join(pieces) + tail
    assert tail == whole


@pytest.mark.parametrize("has_room", [True, False])
@pytest.mark.parametrize("limit", [0, 290])
@pytest.mark.parametrize(
    "options", [{"sort_target": "VALUE", "sort_order": "DESCEND"}, {"min_mod_revision": 9}]
)
def test_sorted_and_filtered_lists_follow_in_pieces_too(has_room, limit, options):
    store, left_out = store_of((300, 5000), (20, 100_000)), LeftOut(FakeRoom(lambda more: has_room))
    request = RangeRequest(key=b"k", range_end=b"l", limit=limit, **options)
    whole, tail = body(store, request), body(store, request, left_out)
    store.delete_range(DeleteRangeRequest(key=b"k", range_end=b"l"))
    assert b"".join(b"".join(piece) for piece in left_out.pieces([])) + tail == whole


def test_pieces_shrink_as_soon_as_there_is_no_room():
    sizes = []
    store, left_out = store_of((1000, 5000)), LeftOut(FakeRoom(lambda more: not sizes))
    body(store, ALL, left_out)
    sizes.extend(sum(map(len, piece)) for piece in left_out.pieces([]))
    assert sizes[0] > KEPT_BYTES > LIGHT_BYTES >= max(sizes[1:])
    assert sum(sizes) == left_out.size_bytes


def test_large_records_are_read_once_but_for_the_first():
    store, left_out = store_of((100, 100_000)), LeftOut(FakeRoom(lambda more: True))
    body(store, ALL, left_out)
    assert left_out.size_bytes > 10_000_000
    assert store.cost_bytes < 2 * KEPT_BYTES


@pytest.mark.parametrize("has_room", [True, False])
def test_tiny_records_are_kept_while_there_is_room(has_room):
    left_out = LeftOut(FakeRoom(lambda more: has_room))
    body(store_of((5000, 500)), ALL, left_out)
    assert bool(left_out.size_bytes) != has_room


def test_what_is_left_out_is_pinned_until_it_is_closed():
    store, left_out = store_of((30, 100_000)), LeftOut(FakeRoom(lambda more: True))
    body(store, ALL, left_out)
    assert store._reader.pins.below(store.revision + 1)
    left_out.close()
    assert not store._reader.pins.below(store.revision + 1)


def test_no_piece_comes_from_another_database():
    store, left_out = store_of((30, 100_000)), LeftOut(FakeRoom(lambda more: True))
    body(store, ALL, left_out)
    pieces = left_out.pieces([])
    next(pieces)
    store.replace(finish(restore(store._reader.backend)))
    with pytest.raises(errors.LEADER_CHANGED):
        next(pieces)


def test_the_last_key_of_a_restored_store_is_found_without_a_walk():
    store = store_of((2000, 0))
    store.replace(finish(restore(store._reader.backend)))
    answer = store.range(RangeRequest(key=b"k", range_end=b"l", sort_order="DESCEND", limit=1))
    assert isinstance(answer, Answer)
    assert [kv.key for kv in RangeResponse.FromString(b"".join(answer.body)).kvs] == [b"k02000"]


@settings(max_examples=100, deadline=None)
@given(
    st.lists(st.text("ab", max_size=7).map(str.encode), max_size=12),
    st.sampled_from(["ASCEND", "DESCEND"]),
    st.sampled_from([0, 1, 5]),
)
def test_values_that_are_sorted_in_several_passes_keep_the_order_of_keys_among_equals(values, order, limit):
    store = Store(MemoryBackend(), Book(), Background())
    for number, value in reversed(list(enumerate(values))):
        store.put_simple(b"k%02d" % number, value)
    request = RangeRequest(key=b"k", range_end=b"l", sort_target="VALUE", sort_order=order, limit=limit)
    with mock.patch.multiple(value_order, SORTED_BYTES=8, STRETCH_BYTES_MIN=2, SLICE_KEYS=3):
        answer = RangeResponse.FromString(body(store, request))
    expected = sorted(range(len(values)), key=values.__getitem__, reverse=order == "DESCEND")
    assert [int(kv.key[1:]) for kv in answer.kvs] == expected[: limit or None]


def test_a_sort_by_value_does_not_hold_the_values():
    store = store_of((400, 100_000))
    request = RangeRequest(key=b"k", range_end=b"l", sort_target="VALUE", sort_order="ASCEND")
    tracemalloc.start()
    try:
        body(store, request, LeftOut(FakeRoom(lambda more: False)))
        assert tracemalloc.get_traced_memory()[1] < 20 << 20
    finally:
        tracemalloc.stop()
