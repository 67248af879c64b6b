"""Tests the lookup of a lease's keys when some are already deleted."""

from __future__ import annotations

import random

import pytest

from pyetcd.base.containers.key_list import KeyList
from pyetcd.store.mvcc.existing import Existing


def found_in(existing: Existing) -> list[bytes]:
    found = []
    key = existing.first_from(b"")
    while key is not None:
        found.append(key)
        key = existing.first_from(key + b"\0")
    return found


@pytest.mark.parametrize("seed", range(20))
def test_only_existing_keys_are_found_each_once_and_in_order(seed: int) -> None:
    chance = random.Random(seed)
    keys = [b"%03d" % number for number in range(60)]
    leased = chance.sample(keys, chance.randrange(60))
    live = sorted(chance.sample(keys, chance.randrange(60)))
    for each in (dict.fromkeys(leased), KeyList(sorted(leased))):
        assert found_in(Existing(each, KeyList(live))) == [key for key in live if key in leased]
        assert found_in(Existing(each, None)) == sorted(leased)
