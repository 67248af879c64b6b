"""Which slot a call means, without a server."""

import contextvars
import gc
from weakref import ref

import pytest

from pyetcd.client import ownership
from pyetcd.client.ownership import Attempt


class Lock:
    pass


def attempts(letters):
    """A capital is a block, and `a` is sole. `x` has no slot."""
    made = {letter: Attempt("task", None, is_block=letter.isupper()) for letter in letters}
    for letter, attempt in made.items():
        attempt.is_sole = letter in "aA"
    return made


@pytest.mark.parametrize(
    ("slots", "caller", "meant", "released", "left"),
    [
        ("", None, "", None, None),
        ("a", None, "a", "a", "a"),
        ("d", None, "d", None, None),
        ("ab", None, "ab", None, None),
        ("A", None, "A", None, "A"),
        ("aD", None, "aD", None, "D"),
        ("AB", None, "AB", None, None),
        ("a", "", "", None, None),
        ("a", "x", "", None, None),
        ("A", "x", "", None, None),
        ("d", "d", "d", "d", "d"),
        ("abc", "ab", "b", "b", "b"),
        ("ab", "ax", "a", "a", "a"),
        ("aB", "aB", "B", "a", "B"),
        ("ABc", "ABc", "c", "c", "B"),
    ],
)
def test_a_call_means_the_callers_slot_or_for_a_stranger_the_only_one(slots, caller, meant, released, left):
    made = attempts(slots + "x")
    slots, caller = [made[each] for each in slots], caller and [made[each] for each in caller]
    assert ownership.meant(slots, caller) == [made[each] for each in meant]
    assert ownership.released(slots, caller, slots[-2:], by_block=False) is made.get(released)
    assert ownership.released(slots, caller, slots[-2:], by_block=True) is made.get(left)


def test_a_block_is_the_first_that_its_task_has_entered_since():
    slots = list(attempts("AbCDE").values())
    for at, each in enumerate(slots):
        each.asked_at = at
    slots[2].task = "other"
    assert [ownership.entered(slots, "task", since) for since in (0, 1, 5)] == [slots[0], slots[3], None]


def test_a_child_inherits_only_the_latest_attempt_and_gives_back_none():
    lock, (first, second, third) = Lock(), attempts("abc").values()
    ownership.remember(lock, [first, second])
    child = contextvars.copy_context()
    assert child.run(ownership.recall, lock, "child") == [second]
    child.run(ownership.remember, lock, [third])
    assert ownership.recall(lock, "task") == [first, second]
    assert not ownership.recall(Lock(), "task")


def test_a_context_keeps_nothing_of_a_lock_that_is_gone():
    attempt = Attempt("task", None, is_block=False)
    ownership.remember(Lock(), [attempt])
    attempt = ref(attempt)
    ownership.remember(Lock(), [Attempt("task", None, is_block=False)])
    gc.collect()
    assert attempt() is None
