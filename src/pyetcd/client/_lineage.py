"""Tells for which task a call is made.

`shield`, `gather` and `wait_for` can run a call in a new task. That task has no link to its parent but a copy
of its context. So a task leaves a mark in its context whenever it asks for a place in a semaphore.
"""

from __future__ import annotations

from contextvars import ContextVar
from itertools import count
from typing import NamedTuple
from weakref import ref


class Mark(NamedTuple):
    task: ref[object]
    number: int  # a later mark has a higher one


_marks: ContextVar[tuple[Mark, ...]] = ContextVar("pyetcd_marks", default=())
_numbers = count(1)


def leave_mark(task: object) -> None:
    """Replace the mark of the running task, if there is such a task."""
    if task is not None:
        inherited = [mark for mark in _marks.get() if mark.task() not in (None, task)]
        _marks.set((Mark(ref(task), next(_numbers)), *inherited))


def marks() -> tuple[Mark, ...]:
    """Return the marks of the running task and its ancestors, the nearest first."""
    return _marks.get()
