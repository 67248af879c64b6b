"""Hides lists from the cycle collector.

A full collection visits every item of every list in one step, which takes half a second at three million
keys. A list of bytes cannot be part of a cycle, so untracking it leaks nothing. Python does the same for
dictionaries and tuples of such values.
"""

from __future__ import annotations

import ctypes
from typing import Final, TypeVar

Item = TypeVar("Item")

_untrack: Final = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("PyObject_GC_UnTrack", ctypes.pythonapi))


def untracked(items: list[Item]) -> list[Item]:
    """Untrack the list and return it. Its items must never be part of a cycle."""
    _untrack(items)
    return items
