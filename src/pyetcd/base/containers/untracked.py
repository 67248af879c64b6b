"""Hides lists and dictionaries from the cycle collector.

A full collection visits every item of every container in one step, which takes about 60 ms for each million
keys. Bytes and numbers cannot be part of a cycle, so untracking their container leaks nothing.
"""

from __future__ import annotations

from pyetcd._native import untrack


def untracked[Item](items: list[Item]) -> list[Item]:
    """Untrack the list and return it. Its items must never be part of a cycle."""
    untrack(items)
    return items


def untracked_dict[Key, Value](items: dict[Key, Value]) -> dict[Key, Value]:
    """The same for a dictionary."""
    untrack(items)
    return items
