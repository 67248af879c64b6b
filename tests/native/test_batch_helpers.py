"""The crate's batch encoders, decoder and look-ups equal their plain definitions."""

import weakref
from itertools import accumulate

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd._native import Cache, delimited, flat_messages, leaf_page, sharded_values, sorted_bytes, trimmed
from pyetcd.base.containers.shards import Shards
from pyetcd.proto.rpc_pb2 import LeaseTimeToLiveResponse, RangeResponse
from pyetcd.store.mvcc import revision


@pytest.mark.parametrize("sizes", [[], [0], [1, 127, 128], [16383, 16384, 1 << 21]])
def test_delimited_items_are_a_repeated_field(sizes: list[int]) -> None:
    items = [b"x" * size for size in sizes]
    assert delimited(b"\x2a", items) == LeaseTimeToLiveResponse(keys=items).SerializeToString()


@given(st.lists(st.tuples(st.integers(-(2**63), 2**63 - 1), st.binary(max_size=300))), st.data())
def test_flat_messages_are_decoded_up_to_a_cut(rows: list[tuple[int, bytes]], draws: st.DataObject) -> None:
    parts = [RangeResponse(kvs=[{"lease": lease, "key": key}]).SerializeToString() for lease, key in rows]
    data = b"".join(parts)
    assert flat_messages(data, 0, 0x12, b"\x30\x0a") == (rows, len(data))
    cut = draws.draw(st.integers(0, len(data)))
    ends = [end for end in accumulate(map(len, parts), initial=0) if end <= cut]
    assert flat_messages(data[:cut], 0, 0x12, b"\x30\x0a") == (rows[: len(ends) - 1], ends[-1])


@pytest.mark.parametrize("message", [b"\x38\x01", b"\x0a\x05a", b"\x30", b"\x30" + b"\xff" * 10 + b"\x01"])
def test_an_unknown_or_malformed_field_is_left_to_the_caller(message: bytes) -> None:
    assert flat_messages(delimited(b"\x12", [b"", message, b""]), 0, 0x12, b"\x30\x0a") == ([(0, b"")], 2)


@given(
    st.lists(st.tuples(st.binary(min_size=3, max_size=300), st.binary(max_size=300), st.integers(0, 2**62)))
)
def test_nested_fields_are_shortened_or_left_out_and_all_others_kept(
    rows: list[tuple[bytes, bytes, int]],
) -> None:
    unknown = b"\xa2\x06\x01x" + b"\x11" + bytes(8) + b"\x15" + bytes(4)  # two have the number of `kvs`
    whole = RangeResponse(kvs=[{"key": key, "value": value, "lease": id} for key, value, id in rows], count=9)
    wanted = RangeResponse(kvs=[{"key": key[2:], "lease": id} for key, _, id in rows], count=9)
    rules = {2: {1: True, 5: False}}
    assert trimmed(whole.SerializeToString() + unknown, rules, 2) == wanted.SerializeToString() + unknown


def test_a_malformed_or_endlessly_nested_message_is_not_trimmed() -> None:
    rules: dict = {}
    rules[2], nested = rules, b""
    for _ in range(1001):
        nested = delimited(b"\x12", [nested])
    for message in (b"\x12", b"\x12\x05a", b"\x12\x01\x30", b"\x13", b"\x15abc", nested):
        with pytest.raises(ValueError, match="message"):
            trimmed(message, rules, 1)


def test_a_leaf_refuses_what_it_cannot_hold() -> None:
    with pytest.raises(ValueError, match="one value"):
        leaf_page(3, [b"a"], [], None, 0)
    with pytest.raises(ValueError, match="too large"):
        leaf_page(3, [b"a"] * 65536, [b""] * 65536, None, 0)


@given(st.dictionaries(st.binary(min_size=1), st.integers()))
def test_sharded_values_are_found_in_order(content: dict[bytes, int]) -> None:
    shards: Shards[bytes, int] = Shards()
    for key, value in content.items():
        shards[key] = value
    assert sharded_values(shards.parts, list(content)) == list(content.values())
    with pytest.raises(KeyError):
        sharded_values(shards.parts, [b""])


def test_the_cache_keeps_two_generations() -> None:
    cache = Cache(1500)
    values = [b"%1000d" % number for number in range(5)]
    for number, value in enumerate(values):
        cache.put(number, value)
    assert cache.get_many(list(range(5))) == [None, None, *values[2:]]


def test_a_number_beyond_64_bits_is_not_taken_for_another() -> None:
    cache = Cache(1500)
    cache.put(1, b"small")
    cache.put(1 + (1 << 64), b"large")
    assert [cache.get(1), cache.get(1 + (1 << 64))] == [b"small", None]


@given(st.binary(max_size=3), st.lists(st.lists(st.sampled_from([b"\0", b"\xff", bytes(15)]), max_size=5)))
def test_bytes_are_sorted_as_python_sorts_them(prefix: bytes, pieces: list[list[bytes]]) -> None:
    items = [prefix + b"".join(some) for some in pieces]
    assert sorted_bytes(items) == sorted(items)


MAINS = st.integers(0, 300) | st.integers(2**37 - 2, 2**37 + 2) | st.integers(0, 2**63 - 1)


@given(st.lists(st.tuples(MAINS, st.integers(0, revision.MAX_SUB), st.booleans())))
def test_many_revisions_are_converted_as_one_is(parts: list[tuple[int, int, bool]]) -> None:
    puts = [revision.revision_of(main, sub) for main, sub, _ in parts]
    assert revision.bucket_keys(puts) == [revision.bucket_key(number) for number in puts]
    numbers = [revision.revision_of(main, sub) | deleted for main, sub, deleted in parts]
    assert revision.parse_bucket_keys([revision.bucket_key(number) for number in numbers]) == numbers


ONE = (1).to_bytes(8)


@pytest.mark.parametrize(
    "key", [b"", ONE + b"-" + ONE, ONE + b"_" + ONE + b"x", ONE + b"_" + (revision.MAX_SUB + 1).to_bytes(8)]
)
def test_a_malformed_revision_among_many_is_refused(key: bytes) -> None:
    with pytest.raises(revision.MalformedRevision):
        revision.parse_bucket_keys([ONE + b"_" + ONE, key])


def test_keys_that_are_not_plain_bytes_are_refused() -> None:
    class Key(bytes):
        pass

    with pytest.raises(TypeError):
        sharded_values([{b"a": 1}], [b"a", Key(b"a")])


def test_a_stored_key_that_empties_its_part_cannot_free_a_value_that_was_found() -> None:
    class Key(bytes):
        __hash__ = bytes.__hash__

        def __eq__(self, other: object) -> bool:
            del part[b"first"]
            alive.append(found() is not None)
            return True

    part, alive = {b"first": {"a value"}, Key(b"second"): 2}, []
    found = weakref.ref(part[b"first"])
    values = sharded_values([part], [b"first", b"second"])
    assert alive == [True]
    assert values == [{"a value"}, 2]
