"""Hides lists from the cycle collector.

A full collection visits every item of every list in one step, which takes about 60 ms for each million
keys. A list of bytes cannot be part of a cycle, so untracking it leaks nothing. Python does the same for
dictionaries and tuples of such values.
"""

from __future__ import annotations

from pyetcd._native import untrack


def untracked[Item](items: list[Item]) -> list[Item]:
    """Untrack the list and return it. Its items must never be part of a cycle."""
    untrack(items)
    return items
