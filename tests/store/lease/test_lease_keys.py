"""The keys of one lease, few or very many."""

from __future__ import annotations

import random
from itertools import chain

import pytest

from pyetcd.store.lease.lease import MANY_KEYS, Lease


@pytest.mark.parametrize("count", [0, 1, 300, MANY_KEYS, MANY_KEYS + 1, 3 * MANY_KEYS])
def test_each_key_is_listed_once_in_slices(count: int) -> None:
    lease = Lease(1, 10)
    keys = [b"%05d" % number for number in range(count)]
    for key in random.Random(count).sample(keys, count):
        lease.attach(key)
        lease.attach(key)
    assert len(lease.keys) == lease.cost - 1 == count
    slices = list(lease.in_slices(100))
    assert all(0 < len(part) <= 100 for part in slices)
    assert sorted(chain.from_iterable(slices)) == keys
    for key in keys[::2]:
        lease.detach(key)
        lease.detach(key)
    assert sorted(lease.keys) == keys[1::2]


def test_keys_may_come_and_go_between_the_slices_of_very_many() -> None:
    lease = Lease(1, 10)
    keys = [b"%05d" % number for number in range(2 * MANY_KEYS)]
    lease.attach_all(keys)
    told: list[bytes] = []
    for part in lease.in_slices(1000):
        told += part
        lease.detach(part[0])
        lease.detach(keys[-1])
        lease.attach(b"!" + part[0])  # before all others
    assert told == keys[:-1]
