"""A role's permissions stay sorted. `tests/interop` compares the order of equal keys with Go's."""

from __future__ import annotations

import random

from pyetcd.proto.auth_pb2 import Permission
from pyetcd.store.auth.permission_order import _heap_sorted, with_permission


def drawn(count: int, keys: int) -> list[Permission]:
    chance = random.Random(keys)
    return [Permission(key=b"%02d" % chance.randrange(keys), range_end=b"%d" % at) for at in range(count)]


def assert_sorts(given: list[Permission], result: list[Permission]) -> None:
    assert [each.key for each in result] == sorted(each.key for each in given)
    assert {each.range_end for each in result} == {each.range_end for each in given}


def test_no_permission_is_lost_or_misplaced() -> None:
    for keys in range(1, 20):
        given, stored = drawn(60, keys), []
        for count, added in enumerate(given, 1):
            stored = with_permission(stored, added)
            assert_sorts(given[:count], stored)


def test_nor_by_the_last_resort() -> None:
    given = drawn(30, 7)
    assert_sorts(given, _heap_sorted(given.copy()))
