"""Judges a log against its database, for a start and for `etcdutl check`.

What the database has applied stands. Beyond that, four things must hold:

1. Terms never fall.
2. No entry that was replaced is back.
3. The log has the database's last entry, with its term. A database of etcd 3.4 has no term.
4. At most one change of members lies beyond the commit index.

An ordinary crash can break the fourth, and one of Go etcd also the third. `repaired_state` and `log_behind`
repair those. All else is damage. `--force-new-cluster` accepts the entries that break the first two, because
an earlier release may have acknowledged writes behind them.
"""

from __future__ import annotations

from typing import NamedTuple

from pyetcd.store.cluster.bootstrap import BOOTSTRAP_TERM
from pyetcd.store.storage.wal import EntryLike, HardState, Replay


class Applied(NamedTuple):
    """The last entry that a database has applied. `term` is 0 if it has none."""

    entry: int
    term: int


def may_be_ahead(*, is_alone: bool, is_written_by_pyetcd: bool, is_forced: bool = False) -> bool:
    """Return whether a start accepts a database that has entries which its log lacks.

    pyetcd commits its database only up to entries that are durable in its own log. A Go member does not wait
    for that, unless it `is_alone`. Checksums reveal which of the two wrote a database last, because Go's
    bbolt keeps none. With `--force-new-cluster`, a member is not refused for lacking what others have.
    """
    return not is_alone and (is_forced or not is_written_by_pyetcd)


def shortfall[E: EntryLike](replay: Replay[E], applied: Applied) -> str:
    """Say how the log lacks the database's last entry, or return "" if it has that entry."""
    index = applied.entry
    if index > replay.last_index:
        return f"the log ends with entry {replay.last_index}, yet the database has applied entry {index}"
    term = _term_at(replay, index)
    is_restored = index == replay.marker.index and term == BOOTSTRAP_TERM  # etcd 3.4 leaves the former term
    if applied.term in (0, term) or is_restored:
        return ""
    return f"the log has entry {index} in term {term}, yet the database has applied it in term {applied.term}"


def damage[E: EntryLike](
    replay: Replay[E], applied: Applied, *, may_be_ahead: bool, is_forced: bool = False
) -> str:
    """Say why no start may go on from this log, or return "". The database has reached the log's marker."""
    if lacking := shortfall(replay, applied):
        if may_be_ahead and not applied.term and not is_forced:  # a log cannot go on from an unknown term
            return f"{lacking}, and has no term. Let the member catch up with etcd 3.4 first"
        is_disputed = applied.entry <= commit_of(replay)  # no crash leaves another entry in a committed place
        return "" if may_be_ahead and not is_disputed else lacking
    disorder = "" if is_forced else _disorder(replay, applied)
    return (
        disorder and f"{disorder}. If this is the only copy, start once with --force-new-cluster to keep them"
    )


def _disorder[E: EntryLike](replay: Replay[E], applied: Applied) -> str:
    """Say which unapplied entries cannot belong to the log, or return ""."""
    if replay.returned_from > applied.entry:
        return (
            f"the entries from {replay.returned_from} on had been replaced, and a restart of Go etcd or of "
            "pyetcd before 0.8.0 has brought them back"
        )
    term = _term_at(replay, applied.entry)
    for entry in replay.entries[applied.entry - replay.marker.index :]:
        if entry.term < term:
            return f"the term falls from {term} to {entry.term} with the entries from {entry.index} on"
        term = entry.term
    return ""


def repaired_state[E: EntryLike](replay: Replay[E], applied: Applied) -> HardState:
    """Return the hard state with all that the entries prove. It follows them, so a crash may have lost it.

    Every applied entry is committed. So is each change of members but the last, because a leader proposes one
    only after it has applied the one before. A member that took two for uncommitted would campaign among the
    voters from before both, whose quorum need not overlap with the present one.
    """
    state = replay.hard_state or HardState()
    changes = [entry.index for entry in replay.entries if entry.type]
    commit = max(commit_of(replay), applied.entry, *changes[-2:-1])
    term = _term_at(replay, replay.last_index)
    if term > state.term:
        return HardState(term, 0, commit)
    return HardState(state.term, state.vote, commit)


def commit_of[E: EntryLike](replay: Replay[E]) -> int:
    """Return the commit index that the log itself records."""
    return max(replay.marker.index, (replay.hard_state or HardState()).commit)


def _term_at[E: EntryLike](replay: Replay[E], index: int) -> int:
    marker = replay.marker
    return marker.term if index == marker.index else replay.entries[index - marker.index - 1].term
