"""The crate's batch encoders and look-ups equal their plain definitions."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd._native import Cache, delimited, leaf_page, sharded_values
from pyetcd.containers.shards import Shards
from pyetcd.proto.rpc_pb2 import LeaseTimeToLiveResponse


@pytest.mark.parametrize("sizes", [[], [0], [1, 127, 128], [16383, 16384, 1 << 21]])
def test_delimited_items_are_a_repeated_field(sizes: list[int]) -> None:
    items = [b"x" * size for size in sizes]
    assert delimited(b"\x2a", items) == LeaseTimeToLiveResponse(keys=items).SerializeToString()


def test_a_leaf_refuses_what_it_cannot_hold() -> None:
    with pytest.raises(ValueError, match="one value"):
        leaf_page(3, [b"a"], [], None, 0)
    with pytest.raises(ValueError, match="out of range"):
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
