"""Tells whether a client would resume a watcher exactly, if its stream ended without a progress notice.

Go's client resumes after the last event. But if its latest response had no events, it may resume *at* that
response's revision, and get an event of that revision which it has had already, or has not asked for.
"""

from __future__ import annotations

from typing import Final

from pyetcd.store.mvcc.watch.group import Shape, Watcher, is_watched
from pyetcd.store.mvcc.watch.seams import History

CHANGES_MAX: Final = 200  # a larger revision is not searched


def resumes_exactly(watcher: Watcher, history: History, skips_repeats: bool) -> bool:
    """`skips_repeats` says that the client itself drops the events that it has passed."""
    told, last_event = watcher.told_revision, watcher.last_revision()
    if last_event > told:
        return last_event + 1 >= history.compact_revision
    if not told:
        return watcher.start_revision >= history.compact_revision
    return told >= history.compact_revision and (skips_repeats or _has_no_event(history, watcher.shape, told))


def _has_no_event(history: History, shape: Shape, revision: int) -> bool:
    """Return False also if the revision is too large, or not in memory yet."""
    reader = history.events(revision)
    changes = reader.read(revision, CHANGES_MAX)
    return reader.next_revision > revision and not any(is_watched(shape, change) for change in changes)
