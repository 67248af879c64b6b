"""Decides which acquisition a call means, when threads or tasks share a lock or a semaphore.

A context variable keeps each caller's attempts. So they last as long as the caller does, and a task or
`asyncio.to_thread` inherits the latest one. An attempt has a slot from its success until its release, even if
it is lost meanwhile. Only a stranger means the slots of others.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextvars import ContextVar
from time import monotonic_ns
from weakref import ref


class Attempt:
    """One call that acquires. It does not refer to its lock, which a context must not keep alive."""

    def __init__(self, task: object, name: object, *, is_block: bool) -> None:
        self.task, self.name, self.asked_at = task, name, monotonic_ns()
        self.is_block = is_block  # only the end of a `with` block releases it
        self.has_won = False
        self.is_known_lost = False  # its caller has seen the loss
        self.is_over = False  # it has failed, or was released
        self.is_sole = False  # its caller has made all earlier attempts, and each has won and was released


# A caller is its attempts, the latest last. A stranger, which has neither tried nor given a name, is None.
Caller = Sequence[Attempt] | None

_attempts: ContextVar[Mapping[ref[object], Sequence[Attempt]]] = ContextVar("pyetcd_attempts")


def remember(lock: object, attempts: Sequence[Attempt]) -> None:
    """Make these the attempts of the running context at `lock`. Without any, it keeps its last."""
    if attempts:
        living = {key: each for key, each in _attempts.get({}).items() if key() is not None}
        _attempts.set(living | {ref(lock): attempts})


def recall(lock: object, task: object) -> Sequence[Attempt]:
    """Return the attempts of the running `task`. It inherits only one, since other work may use the rest."""
    attempts = _attempts.get({}).get(ref(lock), ())
    return attempts if attempts and attempts[-1].task is task else attempts[-1:]


def meant(slots: Collection[Attempt], caller: Caller) -> list[Attempt]:
    """Return the slot that `key`, `guard` and `check` refer to. Several mean that nothing tells which."""
    return list(slots) if caller is None else [each for each in caller if each in slots][-1:]


def is_sole(recent: Sequence[Attempt], attempt: Attempt, caller: Caller) -> bool:
    """Return `is_sole` of a new attempt. `recent` has the lock's last two, which normally end with it."""
    own = [each for each in caller or () if each.task is attempt.task and each.is_sole]
    is_clear = all(each in own and each.has_won and each.is_over for each in recent[:-1])
    return is_clear and recent[-1] is attempt and attempt.name is None


def released(
    slots: Collection[Attempt], caller: Caller, recent: Sequence[Attempt], *, by_block: bool
) -> Attempt | None:
    """Return the slot that `release` ends, or with `by_block`, an `__exit__` that no `entered` slot fits."""
    if caller is None:  # after any other history, it may be cleaning up for an attempt that it cannot recall
        blocks = [each for each in slots if each.is_block and by_block]
        caller = blocks if len(blocks) == 1 else [each for each in recent[-1:] if each.is_sole]
    own = [each for each in caller if each in slots and (by_block or not each.is_block)]
    return max(reversed(own), key=lambda each: each.is_block, default=None)


def entered(slots: Collection[Attempt], task: object, since: int) -> Attempt | None:
    """Return the slot of the first block that a thread or task has entered since that moment."""
    later = [each for each in slots if each.is_block and each.task is task and each.asked_at >= since]
    return min(reversed(later), key=lambda each: each.asked_at, default=None)
