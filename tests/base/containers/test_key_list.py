"""Compares `KeyList` with a sorted Python list."""

from __future__ import annotations

import gc
import random
from unittest.mock import Mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyetcd.base.containers import key_list
from pyetcd.base.containers.key_list import Block, KeyList, in_order
from pyetcd.store.mvcc.answer import finish

KEYS = st.binary(max_size=3)


@pytest.fixture(autouse=True, scope="module")
def small_chunks() -> object:
    patch = pytest.MonkeyPatch()
    patch.setattr(key_list, "CHUNK_MAX", 8)
    patch.setattr(key_list, "CHUNK_FILL", 6)
    patch.setattr(key_list, "CHUNK_MIN", 2)
    patch.setattr(key_list, "FEW", 3)
    patch.setattr(key_list, "RUN_KEYS", 5)
    patch.setattr(key_list, "SAMPLED_KEYS", 2)
    patch.setattr(key_list, "MERGED_SAMPLES", 3)
    yield
    patch.undo()


def inside(keys: list[bytes], start: bytes, end: bytes | None) -> list[bytes]:
    return [key for key in keys if key >= start and (end is None or key < end)]


STEPS = st.one_of(
    st.tuples(st.just("add"), KEYS),
    st.tuples(st.just("remove"), st.integers(0, 1000)),
    st.tuples(st.just("merge"), st.frozensets(KEYS, max_size=30)),
    st.tuples(st.just("discard"), st.frozensets(KEYS, max_size=60)),
    st.tuples(st.just("cut"), st.tuples(KEYS, st.none() | KEYS)),
    st.tuples(st.just("part"), st.frozensets(KEYS, max_size=60)),
    st.tuples(st.just("look"), st.tuples(KEYS, st.none() | KEYS, st.integers(0, 40))),
)


@settings(max_examples=300, deadline=None, derandomize=True)
@given(st.frozensets(KEYS, max_size=80), st.lists(STEPS, max_size=30))
def test_a_key_list_does_what_a_sorted_list_does(
    first: frozenset[bytes], steps: list[tuple[str, object]]
) -> None:
    model = sorted(first)
    keys = KeyList(model)
    for name, value in steps:
        if name == "add" and value not in model:
            model = sorted([*model, value])
            keys.add(value)
        elif name == "remove" and model:
            keys.remove(model.pop(value % len(model)))
        elif name == "merge":
            fresh = sorted(value - set(model))
            keys.merge(fresh)
            model = sorted(model + fresh)
        elif name == "discard":
            gone = sorted(value & set(model))
            keys.discard_many(gone)
            model = [key for key in model if key not in gone]
        elif name == "cut":
            start, end = value
            expected = inside(model, start, end)
            block = keys.cut(start, end)
            assert [key for chunk in block.chunks for key in chunk] == expected
            check_block(block, expected)
            model = [key for key in model if key not in expected]
        elif name == "part":
            others = KeyList(sorted(value))
            common, left = finish(keys.parted(others))
            assert list(keys) == model
            assert list(others) == sorted(value)
            check_block(common, [key for key in model if key in value])
            model = [key for key in model if key not in value]
            keys = left
        elif name == "look":
            start, end, limit = value
            found = inside(model, start, end)
            assert keys.count(start, end) == len(found)
            assert keys.slice(start, end, limit) == found[:limit]
            assert keys.slice_last(start, end, limit) == (found[-limit:] if limit else [])
            assert (start in keys) == (start in model)
        assert list(keys) == model
        assert len(keys) == len(model)


@settings(max_examples=200, deadline=None, derandomize=True)
@given(st.lists(st.binary(max_size=3), unique=True), st.randoms())
def test_keys_of_any_order_are_sorted(keys: list[bytes], chance: random.Random) -> None:
    batches: list[list[bytes]] = [[] for _ in range(4)]
    for key in keys:
        chance.choice(batches).append(key)
    assert list(finish(in_order(batches))) == sorted(keys)


def test_sorting_searches_about_once_for_each_key(monkeypatch) -> None:
    search = Mock(wraps=key_list.bisect_left)
    monkeypatch.setattr(key_list, "bisect_left", search)
    keys = [b"%04d" % number for number in random.Random(1).sample(range(500), 500)]
    assert list(finish(in_order([keys]))) == sorted(keys)
    assert 0 < search.call_count < 2 * len(keys)


def check_block(block: Block, keys: list[bytes]) -> None:
    assert len(block) == len(keys)
    for place, key in enumerate(keys):
        assert block.find(key) == place
        assert block.find(key + b"\xff\xff\xff\xff") == -1
    for start in (b"", *keys[:3]):
        for end in (None, b"\x80", *keys[-3:]):
            assert block.count(start, end) == len(inside(keys, start, end))


def test_keys_in_ascending_order_leave_full_chunks() -> None:
    keys = KeyList()
    for number in range(600):
        keys.add(b"%04d" % number)
    assert len(keys._chunks) <= 600 / key_list.CHUNK_FILL + 1


def test_the_garbage_collector_tracks_no_list_of_keys() -> None:
    keys = KeyList([b"%04d" % number for number in range(1000)])
    for number in range(1000, 2000):
        keys.add(b"%04d" % number)
    keys.merge([b"%04d+" % number for number in range(0, 2000, 3)])
    keys.discard_many([b"%04d" % number for number in range(500, 700)])
    block = keys.cut(b"0100", b"0900")
    common, left = finish(keys.parted(KeyList([b"%04d" % number for number in range(900, 1200)])))
    chunks = [*keys._chunks, *left._chunks, *block.chunks, *common.chunks]
    assert len(chunks) > 100
    assert not any(map(gc.is_tracked, chunks))
