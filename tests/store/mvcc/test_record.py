"""Compares the hand-encoded records with the generated codec."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.rpc_pb2 import RangeResponse
from pyetcd.proto.splice import varint
from pyetcd.store.mvcc import record

POSITIVE = st.one_of(st.integers(1, 300), st.integers(1, 2**62))
KEYS = st.one_of(st.binary(max_size=5), st.binary(min_size=126, max_size=130))
VALUES = st.one_of(st.binary(max_size=5), st.binary(min_size=126, max_size=130))
LEASES = st.one_of(st.just(0), st.integers(1, 2**63 - 1), st.integers(-(2**63), -1))
SETTINGS = settings(max_examples=300, deadline=None, derandomize=True)


@SETTINGS
@given(KEYS, POSITIVE, VALUES, LEASES)
def test_a_first_record_is_the_message_of_a_new_key(key: bytes, main: int, value: bytes, lease: int) -> None:
    message = KeyValue(key=key, create_revision=main, mod_revision=main, version=1, value=value, lease=lease)
    if key:
        assert record.first_record(key, varint(main), value, lease) == message.SerializeToString()


@SETTINGS
@given(KEYS, POSITIVE, POSITIVE, POSITIVE, VALUES, LEASES, VALUES, LEASES)
def test_the_next_record_keeps_key_and_creation_and_counts_the_version(
    key: bytes, created: int, mod: int, version: int, old: bytes, old_lease: int, value: bytes, lease: int
) -> None:
    before = KeyValue(
        key=key, create_revision=created, mod_revision=mod, version=version, value=old, lease=old_lease
    )
    main = mod + 1
    after = KeyValue(
        key=key, create_revision=created, mod_revision=main, version=version + 1, value=value, lease=lease
    )
    assert (
        record.next_record(before.SerializeToString(), key, varint(main), value, lease)
        == after.SerializeToString()
    )
    strange = before.SerializeToString() + b"\x7a\x00"  # an unknown field, as a later etcd might write
    assert (
        record.next_record(b"\x7a\x00" + strange, key, varint(main), value, lease)
        == after.SerializeToString()
    )


@SETTINGS
@given(KEYS, POSITIVE, POSITIVE, POSITIVE, VALUES, LEASES)
def test_parts_of_a_record_are_found_without_decoding_it(
    key: bytes, created: int, mod: int, version: int, value: bytes, lease: int
) -> None:
    message = KeyValue(
        key=key, create_revision=created, mod_revision=mod, version=version, value=value, lease=lease
    )
    data = message.SerializeToString()
    assert record.key_of(data) == key
    assert record.value_of(data) == value
    message.value = b""
    assert record.without_value(data) == message.SerializeToString()
    expected = RangeResponse(kvs=[message] * 2)
    assert record.KVS.pack_without_values([data, data]) == [expected.SerializeToString()]
    unusual = b"\x38\x01" + data  # an unknown field
    assert record.KVS.pack_without_values([data, unusual]) == [expected.SerializeToString()]


@SETTINGS
@given(KEYS, POSITIVE)
def test_a_tombstone_holds_the_key_and_its_event_the_revision(key: bytes, main: int) -> None:
    tombstone = record.tombstone_record(key)
    assert tombstone == KeyValue(key=key).SerializeToString()
    assert record.deleted_kv(tombstone, main) == KeyValue(key=key, mod_revision=main).SerializeToString()


def test_small_records_are_joined_and_large_ones_passed_on() -> None:
    small = [KeyValue(key=b"k%d" % n, value=b"v").SerializeToString() for n in range(10)]
    joined = record.KVS.pack(small)
    assert len(joined) == 1
    assert RangeResponse.FromString(b"".join(joined)).kvs[9].key == b"k9"
    large = [KeyValue(key=b"k", value=b"v" * 200_000).SerializeToString() for _ in range(2)]
    assert any(part is large[1] for part in record.KVS.pack(large))


def test_a_usual_record_is_followed_without_decoding_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record, "_next_slowly", lambda *_: pytest.fail("the record was decoded"))
    before = KeyValue(key=b"k", create_revision=200, mod_revision=300, version=2, value=b"old")
    after = KeyValue(key=b"k", create_revision=200, mod_revision=301, version=3, value=b"new")
    assert (
        record.next_record(before.SerializeToString(), b"k", varint(301), b"new", 0)
        == after.SerializeToString()
    )
