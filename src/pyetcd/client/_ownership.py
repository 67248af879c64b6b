"""Decides which slot a call means, when threads or tasks share a lock or a semaphore.

A slot is one acquisition, from its success until its release, even if it is lost meanwhile. A call means the
caller's own slots, else those of its parent task, else those of others. The functions only read their
arguments. They take the slots of one object, oldest first. `is_exclusive` tells a lock from a semaphore.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple, Protocol, TypeVar


class Mark(NamedTuple):
    """A thread or task, at a moment of the monotonic clock."""

    task: object
    at: int


class Slot(Protocol):
    owners: frozenset[object]  # the thread or task that has acquired it, and those for which it did so
    asked_at: int
    lease: int
    follows: int  # the lease whose `on_lost` has acquired it, or 0
    is_block: bool  # only the end of a `with` block releases it
    is_deposed: bool  # it was lost, and the object has been asked for a slot since

    @property
    def is_lost(self) -> bool: ...
    @property
    def is_orphan(self) -> bool: ...  # all its owners have ended


class Caller(NamedTuple):
    task: object
    ancestors: Sequence[Mark] = ()  # the nearest first
    reported: int = 0  # the lost lease, if the call comes from `on_lost`


S = TypeVar("S", bound=Slot)


def named(slots: Sequence[S], caller: Caller, *, is_exclusive: bool) -> list[S]:
    """Return the slot that `key`, `guard` and `check` refer to. Several mean that nothing tells which."""
    own = _own(slots, caller, is_exclusive)
    return current(slots) if own is None else own[-1:]


def released(slots: Sequence[S], caller: Caller, *, is_exclusive: bool, by_block: bool = False) -> S | None:
    """Return the slot that `release` ends, or with `by_block`, an `__exit__` that no `entered` slot fits."""
    allowed = [each for each in slots if by_block or not each.is_block]
    if (own := _own(slots, caller, is_exclusive)) is not None:
        choice = [each for each in own if each in allowed]
    elif blocks := [each for each in allowed if each.is_block]:
        choice = blocks
    else:
        choice = current(allowed) if is_exclusive else _lost_first(allowed)
    return max(reversed(choice), key=lambda each: (each.is_block, each.is_orphan), default=None)


def entered(slots: Sequence[S], start: Mark) -> S | None:
    """Return the slot of the first block that a thread or task has entered since `start`."""
    later = [
        each for each in slots if each.is_block and start.task in each.owners and each.asked_at >= start.at
    ]
    return min(reversed(later), key=lambda each: each.asked_at, default=None)


def forgotten(slots: Sequence[S], winner: S, *, is_exclusive: bool) -> list[S]:
    """Return the lost slots that nobody will release, now that `winner` is to join them."""
    lost = [each for each in slots if each.is_deposed and not each.is_block]
    if is_exclusive:
        return [each for each in lost if each.is_orphan or each.owners & winner.owners]
    return [each for each in lost if each.is_orphan or each.lease == winner.follows]  # others may be nested


def current(slots: Sequence[S]) -> list[S]:
    return [each for each in slots if not each.is_deposed]


def _own(slots: Sequence[S], caller: Caller, is_exclusive: bool) -> list[S] | None:
    """Return the slots of the caller or its nearest ancestor with any, or None if others' slots count."""
    own = [each for each in slots if caller.task in each.owners]
    if caller.reported and not own:  # `on_lost` may run late, when the next holder is at work
        return [each for each in slots if caller.reported in (each.lease, each.follows)]
    for task, at in caller.ancestors:
        own = own or [each for each in slots if task in each.owners and each.asked_at <= at]
    if is_exclusive and own and not current(own):  # a helper may have acquired the lock again, and ended
        return [each for each in current(slots) if each.is_orphan] or own
    return own or None


def _lost_first(slots: Sequence[S]) -> list[S]:
    """Prefer lost slots, since each live one may be in use, unless the only holder has replaced them."""
    lost, live = [each for each in slots if each.is_lost], current(slots)
    is_replaced = len(live) == 1 and all(each.owners & live[0].owners for each in lost)
    return live if is_replaced or not lost else lost
