"""Runs new watchers, writes and catch-up steps in every order.

No watcher may miss an event, or need a later event to receive an earlier one.
"""

from __future__ import annotations

from itertools import product

import pytest

from pyetcd.store.mvcc.watch.group import Shape
from tests.support.watch_model import Twin, small_limits

STEPS = 5
ONE = Shape(b"a", None)


def step_loop(twin: Twin) -> None:
    """One callback, so that others may come between any two."""
    if twin.world.loop.soon:
        twin.world.loop.soon.popleft()()


MOVES = {
    "watch from now": lambda twin: twin.create(0, ONE, None, 0, False),
    "watch from the past": lambda twin: twin.create(0, ONE, -1, 0, False),
    "watch from the future": lambda twin: twin.create(0, ONE, 2, 0, False),
    "put": lambda twin: twin.write([(b"a", b"1")], bulk=False),
    "delete many": lambda twin: twin.write([(b"a", b"2"), (b"b", b"2")], bulk=True),
    "all is settled": lambda twin: twin.world.history.unsettled.clear(),
    "the loop goes on": step_loop,
}


@pytest.mark.parametrize("first", [move for move in MOVES if move.startswith("watch")])
def test_a_watcher_gets_every_event_in_any_interleaving(first: str) -> None:
    with small_limits():
        for moves in product(MOVES, repeat=STEPS - 1):
            twin = Twin()
            twin.write([(b"a", b"0")], bulk=False)
            for move in (first, *moves):
                MOVES[move](twin)
            twin.finish()
            try:
                twin.check()
            except AssertionError as error:
                error.add_note(f"after {first}, {', '.join(moves)}")
                raise
