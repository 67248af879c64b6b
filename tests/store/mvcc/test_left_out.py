"""A transaction or a write that leaves its records out gives the same bytes, and changes the same keys."""

from __future__ import annotations

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyetcd.base.containers.fair_queue import LIGHT_BYTES
from pyetcd.proto.plain_put import plain_update
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest, TxnResponse
from pyetcd.server.api.gateway.encode import json_of
from pyetcd.server.api.gateway.json_parts import JsonParts
from pyetcd.server.api.gateway.paths import rpcs
from pyetcd.store.mvcc.answer import Answer, Unfinished, finish
from pyetcd.store.mvcc.checks import is_read_only
from pyetcd.store.mvcc.left_out import LeftOut
from pyetcd.store.mvcc.store import Store
from tests.store.mvcc.mvcc_fakes import Background, Book, FakeRoom, MemoryBackend

SIZES = [0, 10, 900, 5000, 100_000] * 8
KEYS = [b"k%02d" % number for number in range(len(SIZES))]
ALL = {"key": b"k", "range_end": b"l"}


def filled() -> Store:
    store = Store(MemoryBackend(), Book(), Background())
    for key, size in zip(KEYS, SIZES, strict=True):
        store.put_simple(key, key[-1:] * size)
    return store


def ended(work) -> Answer:
    while not isinstance(work, Answer):
        work = finish(work.steps if isinstance(work, Unfinished) else work)
    return work


def answer_of(store: Store, request: TxnRequest, left_out: LeftOut | None) -> Answer:
    if is_read_only(request):
        return ended(store.txn_read(request, left_out))
    return ended(store.txn(request, True, left_out))


def parts_of(answer: Answer, left_out: LeftOut) -> list[bytes]:
    if not left_out.size_bytes:
        return [b"".join(answer.body)]
    return [b"".join(piece) for piece in (*left_out.pieces(answer.body), left_out.tail(answer.body))]


def without_room() -> LeftOut:
    return LeftOut(FakeRoom(lambda more: False))


keys = st.sampled_from(KEYS)
ends = st.sampled_from([b"", b"k20", b"l"])
ranges = st.builds(
    RangeRequest,
    key=keys,
    range_end=ends,
    limit=st.sampled_from([0, 7]),
    keys_only=st.booleans(),
    sort_order=st.sampled_from([0, 2]),
    sort_target=st.sampled_from([0, 4]),
    min_mod_revision=st.sampled_from([0, 20]),
)
puts = st.builds(PutRequest, key=keys, value=st.just(b"new"), prev_kv=st.booleans())
deletions = st.builds(DeleteRangeRequest, key=keys, range_end=ends, prev_kv=st.booleans())
operations = st.recursive(
    st.one_of(
        ranges.map(lambda each: {"request_range": each}),
        puts.map(lambda each: {"request_put": each}),
        deletions.map(lambda each: {"request_delete_range": each}),
    ),
    lambda inner: st.lists(inner, max_size=4).map(lambda some: {"request_txn": {"success": some}}),
    max_leaves=6,
)


@settings(max_examples=150, deadline=None)
@given(st.lists(operations, min_size=1, max_size=5), st.booleans())
def test_the_pieces_of_a_transaction_are_its_whole_response_also_in_json(some, has_room):
    request, left_out = TxnRequest(success=some), LeftOut(FakeRoom(lambda more: has_room))
    twin, store = filled(), filled()
    whole, answer = b"".join(answer_of(twin, request, None).body), answer_of(store, request, left_out)
    assert finish(store.hash_kv(0)) == finish(twin.hash_kv(0))
    store.delete_range(DeleteRangeRequest(**ALL))
    parts = parts_of(answer, left_out)
    assert b"".join(parts) == whole
    table = rpcs()["/v3/kv/txn"].response
    converter = JsonParts(table)
    text = b"".join([*(each for part in parts for each in converter.add(part)), converter.end()])
    assert text == b"".join(finish(json_of(table, whole)))
    assert len(json.loads(text)["responses"]) == len(some)


@pytest.mark.parametrize(
    "some",
    [
        [{"request_range": {"key": b"k00", "range_end": b"k04"}}] * 100,
        [{"request_range": {"key": b"k04"}}] * 100,
        [{"request_range": {**ALL, "sort_order": "DESCEND", "limit": 30}}] * 100,
        [{"request_put": {"key": key, "prev_kv": True}} for key in KEYS],
        [{"request_delete_range": {"key": key, "prev_kv": True}} for key in KEYS],
        [{"request_delete_range": {**ALL, "prev_kv": True}}],
    ],
)
def test_without_room_a_write_keeps_little_however_many_records_it_returns(some):
    request, left_out = TxnRequest(success=[{"request_put": {"key": b"a"}}, *some]), without_room()
    answer = answer_of(filled(), request, left_out)
    assert sum(map(len, answer.body)) < LIGHT_BYTES + 30 * len(some) < left_out.size_bytes


def test_a_single_write_leaves_a_large_value_out():
    update = TxnRequest(
        compare=[{"key": b"k04", "target": "MOD", "mod_revision": 1}],
        success=[{"request_put": {"key": b"k04"}}],
        failure=[{"request_range": {"key": b"k04"}}],
    ).SerializeToString()
    for write in (
        lambda store, out: store.put(PutRequest(key=b"k04", prev_kv=True), out),
        lambda store, out: store.delete_range(DeleteRangeRequest(key=b"k04", prev_kv=True), out),
        lambda store, out: store.txn(plain_update(update, 0, len(update)), True, out),
    ):
        left_out = without_room()
        answer = ended(write(filled(), left_out))
        assert left_out.size_bytes > SIZES[4]
        assert b"".join(parts_of(answer, left_out)) == b"".join(ended(write(filled(), None)).body)


def test_the_earliest_list_of_a_write_is_pinned():
    store, left_out = filled(), without_room()
    earlier = {"request_range": {**ALL, "revision": 30}}
    answer_of(
        store, TxnRequest(success=[{"request_range": ALL}, {"request_put": {"key": b"a"}}, earlier]), left_out
    )
    assert store._reader.pins.below(31)
    left_out.close()
    assert not store._reader.pins.below(store.revision + 1)


@pytest.mark.parametrize("sent", [0, 3, 12])
def test_a_response_that_is_given_up_keeps_its_size_and_can_still_be_parsed(sent):
    nested = {"request_txn": {"success": [{"request_range": ALL}]}}
    left_out = without_room()
    body = answer_of(filled(), TxnRequest(success=[nested] * 5), left_out).body
    pieces = left_out.pieces(body)
    parts = [part for _ in range(sent) for part in next(pieces)]
    left_out.close()
    message = b"".join(
        [*parts, *(part for piece in left_out.pieces(body) for part in piece), *left_out.tail(body)]
    )
    assert len(message) == left_out.size_bytes + sum(map(len, body))
    assert len(TxnResponse.FromString(message).responses) == 5
