"""Requests that are parsed without protobuf mean what protobuf says they mean."""

from collections.abc import Iterator
from itertools import product

import pytest

from pyetcd.member.applying.quota import cost_of
from pyetcd.proto.plain_put import (
    PlainGet,
    PlainPut,
    PlainPuts,
    PlainUpdate,
    plain_get,
    plain_puts,
    plain_puts_of_entry,
    plain_update,
    plain_update_of_entry,
    plain_watch,
)
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import RangeRequest, TxnRequest, WatchRequest


def neighbours(data: bytes) -> Iterator[bytes]:
    """Yield every input that differs from `data` by one byte, and every prefix of it."""
    for at in range(len(data) + 1):
        yield data[:at]
        yield data[:at] + data[at + 1 :]
        for byte, skipped in product(range(256), (0, 1)):
            yield data[:at] + bytes((byte,)) + data[at + skipped :]


@pytest.mark.parametrize("else_get", [False, True])
def test_updates_of_all_sizes_are_parsed_alone_and_in_entries(else_get: bool) -> None:
    header = InternalRaftRequest(header={"ID": 7}).SerializeToString()
    for revision, key, value, lease in product((0, 1, 2**63 - 1), (1, 200), (0, 20_000), (0, 2**62)):
        txn = PlainUpdate(revision, PlainPut(b"k" * key, bytes(value), lease), else_get).message()
        data, entry = txn.SerializeToString(), InternalRaftRequest(txn=txn).SerializeToString()
        assert plain_update(data, 0, len(data)).message() == txn
        assert plain_update_of_entry(header + entry).message() == txn
        assert plain_update_of_entry(entry + header).message() == txn


@pytest.mark.parametrize("else_get", [False, True])
def test_a_changed_update_is_left_to_protobuf_or_read_alike(else_get: bool) -> None:
    txn = PlainUpdate(300, PlainPut(b"k", b"v", 5), else_get).message()
    for data in neighbours(txn.SerializeToString()):
        if (update := plain_update(data, 0, len(data))) is not None:
            assert update.message() == TxnRequest.FromString(data)


@pytest.mark.parametrize("serializable", [False, True])
def test_a_changed_get_is_left_to_protobuf_or_read_alike(serializable: bool) -> None:
    original = PlainGet(b"k", serializable).message().SerializeToString()
    assert plain_get(original) is not None
    for data in neighbours(original):
        if (get := plain_get(data)) is not None:
            assert get.message() == RangeRequest.FromString(data)


def test_empty_keys_are_left_to_the_ordinary_checks() -> None:
    data = PlainUpdate(0, PlainPut(b"", b"v", 0), False).message().SerializeToString()
    assert plain_update(data, 0, len(data)) is None
    assert plain_get(b"\x0a\x00") is None


def test_a_changed_batch_of_puts_is_left_to_protobuf_or_read_alike() -> None:
    txn = PlainPuts([PlainPut(b"a", b"v", 5), PlainPut(b"b", b"", 0)]).message()
    entry = InternalRaftRequest(header={"ID": 7}, txn=txn).SerializeToString()
    assert plain_puts_of_entry(entry).message() == txn
    for data in neighbours(txn.SerializeToString()):
        if (batch := plain_puts(data, 0, len(data))) is not None:
            parsed = TxnRequest.FromString(data)
            assert batch.message() == parsed
            assert cost_of(batch) == cost_of(parsed)
            assert len({put.key for put in batch.puts} - {b""}) == len(parsed.success) > 0


def test_a_changed_watch_is_left_to_protobuf_or_read_alike() -> None:
    fields = {"key": b"a", "range_end": b"b", "start_revision": 300, "watch_id": 2}
    fields |= {"progress_notify": True, "prev_kv": True, "fragment": True}
    original = WatchRequest(create_request=fields).SerializeToString()
    assert plain_watch(original) is not None
    for data in neighbours(original):
        if (watch := plain_watch(data)) is not None:
            found = {name: getattr(watch, name) for name in fields}
            assert WatchRequest(create_request=found) == WatchRequest.FromString(data)
