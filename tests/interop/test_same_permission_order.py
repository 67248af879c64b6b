"""Permissions that begin at one key lie where Go's `sort.Sort` leaves them.

`test_same_auth.py` shows that Go etcd sorts in that way. This tries far more lists than a server could.
"""

from __future__ import annotations

import json
import random
import subprocess

from pyetcd.proto.auth_pb2 import Permission
from pyetcd.store.auth.permission_order import UNSTABLE_LENGTHS, with_permission
from tests.go_programs import go_program

# It was found by a search, because random lists split too evenly.
REACHES_THE_HEAP_SORT = (
    "10 25 12 15 47 16 46 1 12 43 40 30 10 9 0 29 29 12 21 29 12 25 41 29 29 46 11 7 13 18 11 29 25 7 9 18 "
    "46 11 29 31 25 25 18 41 1 45 25 11 43"
)


def drawn(chance: random.Random, length: int) -> list[int]:
    """Draw keys of which a few are much more common than the others, so that some splits are lopsided."""
    weights = [chance.random() ** chance.choice([1, 4, 8]) for _ in range(chance.choice([2, 4, 10, 50]))]
    return chance.choices(range(len(weights)), weights, k=length)


def our_order(keys: list[int]) -> list[int]:
    *stored, added = (Permission(key=b"%02d" % key, range_end=b"%d" % at) for at, key in enumerate(keys))
    return [int(each.range_end) for each in with_permission(stored, added)]


def assert_same_order(lists: list[list[int]]) -> None:
    orders = json.loads(subprocess.check_output([go_program("gosort")], input=json.dumps(lists), text=True))
    for keys, order in zip(lists, orders, strict=True):
        assert our_order(keys) == order, keys


def test_a_sorted_list_with_one_more() -> None:
    chance = random.Random(1)
    lists = [drawn(chance, length) for length in range(1, 70) for _ in range(100)]
    assert_same_order([[*sorted(keys[:-1]), keys[-1]] for keys in lists])


def test_unsorted_lists_which_take_the_rare_branches() -> None:
    chance = random.Random(2)
    lists = [drawn(chance, length) for length in UNSTABLE_LENGTHS for _ in range(100)]
    assert_same_order([*lists, [int(key) for key in REACHES_THE_HEAP_SORT.split()]])
