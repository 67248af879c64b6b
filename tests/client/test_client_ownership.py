"""The rule that tells whose slot a call means.

A slot is written as its owners' letters and its properties. Its lease and its time are its position, from 1.
"""

from dataclasses import dataclass

import pytest

from pyetcd.client import _ownership
from pyetcd.client._ownership import Caller, Mark

LOCK, SEMAPHORE = True, False
A, STRANGER = Caller("a"), Caller("x")
CHILD = Caller("x", [Mark("a", 1)])  # a has started it after its first slot
GRANDCHILD = Caller("x", [Mark("b", 9), Mark("a", 9)])
ON_LOST = Caller("x", reported=1)


@dataclass(eq=False)
class Slot:
    owners: frozenset
    asked_at: int
    lease: int
    follows: int
    is_block: bool
    is_deposed: bool
    is_lost: bool
    is_orphan: bool


def slots(text):
    made = []
    for at, (owners, *words) in enumerate(map(str.split, filter(None, text.split(","))), 1):
        is_lost = "lost" in words or "deposed" in words
        flags = "block" in words, "deposed" in words or "forked" in words, is_lost, "ended" in words
        made.append(Slot(frozenset(owners), at, at, int("follows" in words), *flags))
    return made


@pytest.mark.parametrize(
    ("kind", "held", "caller", "named", "released"),
    [
        (LOCK, "", A, [], None),
        # The caller's own, and the latest of those.
        (LOCK, "a", A, [1], 1),
        (SEMAPHORE, "a, b", A, [1], 1),
        (SEMAPHORE, "ac, b", A, [1], 1),
        (SEMAPHORE, "a, a, b", A, [2], 2),
        (SEMAPHORE, "a deposed, a", A, [2], 2),
        (SEMAPHORE, "a, a deposed, b", A, [2], 2),
        (LOCK, "a deposed, b", A, [1], 1),
        (LOCK, "a deposed, b ended", A, [2], 2),
        (SEMAPHORE, "a deposed, b ended", A, [1], 1),
        # Only its end releases a block.
        (LOCK, "a block", A, [1], None),
        (LOCK, "a block", STRANGER, [1], None),
        (SEMAPHORE, "a, a block", A, [2], 1),
        (SEMAPHORE, "b, a block", A, [2], None),
        # What the nearest ancestor had when it started the task.
        (SEMAPHORE, "a, b, a", CHILD, [1], 1),
        (SEMAPHORE, "a, x", CHILD, [2], 2),
        (SEMAPHORE, "b, a", CHILD, [1, 2], 2),
        (SEMAPHORE, "b, a", GRANDCHILD, [1], 1),
        (SEMAPHORE, "a, c", GRANDCHILD, [1], 1),
        (LOCK, "a deposed, b", CHILD, [1], 1),
        # The only holder's. Several are all named, which raises.
        (LOCK, "a", STRANGER, [1], 1),
        (LOCK, "a lost", STRANGER, [1], 1),
        (LOCK, "a deposed", STRANGER, [], None),
        (LOCK, "a deposed, b", STRANGER, [2], 2),
        (SEMAPHORE, "a, b", STRANGER, [1, 2], 2),
        (SEMAPHORE, "a, a", STRANGER, [1, 2], 2),
        (SEMAPHORE, "a ended, b", STRANGER, [1, 2], 1),
        (SEMAPHORE, "a, b block", STRANGER, [1, 2], 1),
        # A stranger releases a lost slot first, unless the only holder has replaced it.
        (SEMAPHORE, "a lost, b", STRANGER, [1, 2], 1),
        (SEMAPHORE, "a lost, a", STRANGER, [1, 2], 1),
        (SEMAPHORE, "a deposed, b", STRANGER, [2], 1),
        (SEMAPHORE, "a deposed, a, a", STRANGER, [2, 3], 1),
        (SEMAPHORE, "a deposed, a", STRANGER, [2], 2),
        (SEMAPHORE, "a forked, b", STRANGER, [2], 2),
        # `on_lost` never gets the next holder's.
        (LOCK, "a deposed, b", ON_LOST, [1], 1),
        (LOCK, "a deposed, b ended", ON_LOST, [1], 1),
        (LOCK, "b", Caller("x", reported=7), [], None),
        (SEMAPHORE, "a deposed, b, c follows", ON_LOST, [3], 3),
    ],
)
def test_a_call_means_the_nearest_slot(kind, held, caller, named, released):
    held = slots(held)
    assert [each.lease for each in _ownership.named(held, caller, is_exclusive=kind)] == named
    slot = _ownership.released(held, caller, is_exclusive=kind)
    assert (slot and slot.lease) == released


@pytest.mark.parametrize(
    ("held", "start", "entered"),
    [
        ("a block, a block", Mark("a", 1), 1),
        ("a block, a block", Mark("a", 2), 2),
        ("b block, a, a block", Mark("a", 1), 3),
        ("a block, b block", Mark("a", 2), None),
    ],
)
def test_an_exit_belongs_to_the_first_block_after_its_lookup(held, start, entered):
    slot = _ownership.entered(slots(held), start)
    assert (slot and slot.lease) == entered


@pytest.mark.parametrize(
    ("held", "released"),
    [("a block, a block, a", 2), ("a, b block", 1), ("b block, c, d lost", 1), ("b", 1), ("", None)],
)
def test_any_other_exit_prefers_the_callers_slots_and_then_blocks(held, released):
    slot = _ownership.released(slots(held), A, is_exclusive=SEMAPHORE, by_block=True)
    assert (slot and slot.lease) == released


@pytest.mark.parametrize(
    ("kind", "held", "forgotten"),
    [
        (LOCK, "a deposed, a", [1]),
        (LOCK, "a deposed, b", []),
        (LOCK, "a deposed, b follows", []),
        (LOCK, "a deposed ended, b", [1]),
        (LOCK, "a forked block, a", []),
        (SEMAPHORE, "a deposed, a", []),
        (SEMAPHORE, "a deposed, b follows", [1]),
        (SEMAPHORE, "a ended, b", []),
    ],
)
def test_the_last_slot_replaces_those_that_nobody_will_release(kind, held, forgotten):
    *earlier, winner = slots(held)
    assert [each.lease for each in _ownership.forgotten(earlier, winner, is_exclusive=kind)] == forgotten
