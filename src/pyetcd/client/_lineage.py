"""Tells a task which of its ancestors had asked for a lock when they started it.

A task has no link to its parent but a copy of its context. So each call that takes a lock marks that.
"""

from __future__ import annotations

from contextvars import ContextVar
from time import monotonic_ns
from weakref import ref

from pyetcd.client._ownership import Mark

_marks: ContextVar[tuple[tuple[ref[object], int], ...]] = ContextVar("pyetcd_marks", default=())


def leave_mark(task: object) -> None:
    """Replace the mark of the running task, if there is such a task."""
    if task is not None:
        inherited = [each for each in _marks.get() if each[0]() not in (None, task)]
        _marks.set(((ref(task), monotonic_ns()), *inherited))


def marks() -> list[Mark]:
    """Return the marks of the running task and its ancestors, the nearest first."""
    return [Mark(task(), at) for task, at in _marks.get()]
