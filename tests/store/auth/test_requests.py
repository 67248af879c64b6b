"""Using a lease requires permission for all its keys, however many there are."""

from __future__ import annotations

import random
from bisect import bisect_left

import pytest

from pyetcd.proto import errors
from pyetcd.proto.plain_put import PlainPut, PlainPuts
from pyetcd.store.auth.caller import Caller
from pyetcd.store.auth.intervals import Intervals
from pyetcd.store.auth.requests import RequestChecks

USER = Caller("user", 1)


class OneUser:
    """May read and write the keys of some ranges, and is no root. `asked` counts."""

    def __init__(self, permitted: Intervals) -> None:
        self.permitted = permitted
        self.asked = 0

    def check_read(self, caller: Caller, key: bytes, range_end: bytes) -> None:
        self.asked += 1
        if not self.permitted.has_range(key, range_end):
            raise errors.PERMISSION_DENIED

    check_write = check_read

    def check_read_from(self, caller: Caller, key: bytes) -> bytes | None:
        self.check_read(caller, key, b"")
        return self.permitted.end_of(key)

    check_write_from = check_read_from

    def is_admin(self, caller: Caller) -> bool:
        return False


class Sorted:
    def __init__(self, keys: list[bytes]) -> None:
        self.keys = sorted(keys)

    def first_from(self, start: bytes) -> bytes | None:
        at = bisect_left(self.keys, start)
        return self.keys[at] if at < len(self.keys) else None


@pytest.mark.parametrize("seed", range(30))
def test_a_lease_is_permitted_if_each_of_its_keys_is(seed: int) -> None:
    chance = random.Random(seed)
    keys = [b"%02d" % number for number in range(30)]
    outcomes = set()
    for _ in range(100):
        bounds = [sorted(chance.sample(keys, 2)) for _ in range(chance.randrange(1, 6))]
        permitted = Intervals((begin, chance.choice([end, end, b"", b"\0"])) for begin, end in bounds)
        leased = chance.sample(keys, chance.randrange(5))
        checks = RequestChecks(OneUser(permitted), lambda lease, leased=leased: Sorted(leased))
        for check in (checks.read_lease, checks.write_lease):
            try:
                check(USER, 7)
                outcome = True
            except errors.PERMISSION_DENIED:
                outcome = False
            assert outcome == all(map(permitted.has_key, leased))
            outcomes.add(outcome)
    assert outcomes == {True, False}


def test_the_work_of_a_permission_check_does_not_grow_with_the_keys() -> None:
    rules = OneUser(Intervals([(b"0", b"1"), (b"5", b"6")]))
    keys = [b"%05d" % number for number in [*range(5000), *range(50_000, 55_000)]]
    RequestChecks(rules, lambda lease: Sorted(keys)).write_lease(USER, 7)
    assert rules.asked == 2


def test_a_batch_of_puts_needs_each_key_and_each_lease() -> None:
    checks = RequestChecks(OneUser(Intervals([(b"a", b"c")])), lambda lease: Sorted([b"z"]))
    first = PlainPut(b"a", b"", 0)
    checks.txn(USER, PlainPuts([first, PlainPut(b"b", b"", 0)]))
    for second in (PlainPut(b"c", b"", 0), PlainPut(b"b", b"", 7)):
        with pytest.raises(errors.PERMISSION_DENIED):
            checks.txn(USER, PlainPuts([first, second]))
