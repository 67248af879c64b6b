"""Implements `--force-new-cluster`: one member continues alone after the others are permanently lost.

Rules that hold here, as etcd has them (server/storage/util.go, server/etcdserver/bootstrap.go):

* Uncommitted entries are dropped, unless the database has applied them.
* Configuration changes that remove all other members are appended, in order of ID. They count as committed
  and are applied like any other.
* Raft needs at least one voter at all times. A member that is not in the configuration is therefore added
  first, with etcd's default peer URL. A learner is promoted first; etcd fails in that case.

Rules beyond etcd's:

* A committed change that every member refuses does not count, and no appended change is one of those.
* The only voter keeps its uncommitted entries up to the next change of members. It needed nobody else to
  commit them, and may have acknowledged them before its commit index was on disk.
* The appended entries reuse the indexes and the term of dropped ones, so half of them must never meet the old
  cluster. The directory is marked as `forgotten` before they are written. Once they are durable no other
  member is left that relies on this one's log, and all markers are removed.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from pyetcd.base import logs
from pyetcd.member.bootstrap.invariants import Applied, repaired_state, shortfall
from pyetcd.member.bootstrap.roster import Roster, change_in
from pyetcd.raft import Entry, EntryType
from pyetcd.store.cluster import changes, side_files
from pyetcd.store.cluster.datadir import DataDir, received_databases
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.wal import HardState, Replay, Wal

DEFAULT_PEER_URLS: Final = ("http://localhost:2380",)
CUT_SHORT: Final = "a start with --force-new-cluster was interrupted, and may have changed the log"

_log = logs.get("member")


class Kept(NamedTuple):
    """What a forced start keeps: the entries up to `commit`, among them the unapplied `changes` that will
    take effect, and the members after those."""

    commit: int
    changes: Sequence[Entry]
    roster: Roster


def kept(replay: Replay[Entry], cluster: Membership, applied: Applied) -> Kept:
    """Work out what a forced start keeps of a log whose database holds `cluster` as of `applied`."""
    roster = Roster(cluster.list(), cluster.removed)
    if shortfall(replay, applied):
        return Kept(applied.entry, (), roster)
    commit = repaired_state(replay, applied).commit
    accepted = []
    for entry in replay.entries:
        if applied.entry < entry.index <= commit:
            has_effect = roster.take(change_in(entry), cluster.max_learners)
            if has_effect:
                accepted.append(entry)
    if roster.conf_state.voters == (cluster.local_id,):
        commit = max(commit, _last_index_before_change(replay, after=commit))
    return Kept(commit, accepted, roster)


def _last_index_before_change(replay: Replay[Entry], after: int) -> int:
    """Return the index before the first change of members that follows `after`, or else the last index."""
    for entry in replay.entries:
        if entry.index > after and entry.type != EntryType.EntryNormal:
            return entry.index - 1
    return replay.last_index


def force(
    files: Files, data_dir: DataDir, wal: Wal, replay: Replay[Entry], cluster: Membership, applied: Applied
) -> None:
    """Durably make this member the only one in its log, and update `replay` to match."""
    hard = replay.hard_state
    assert hard is not None, "a log without a hard state counts as a first start, and never gets here"
    commit, _, roster = kept(replay, cluster, applied)
    forced = entries_for_one(roster, id=cluster.local_id, term=hard.term, after=commit)
    state = HardState(hard.term, hard.vote, commit + len(forced))
    if forced:
        side_files.bar(files, data_dir, CUT_SHORT)
    if any(index > commit for index in received_databases(files, data_dir)):
        # A crash may have left a leader's marker, which a start would use once we commit that far.
        wal.reaffirm(replay.marker)
    wal.save_now(state, forced)
    side_files.clear_notes(files, data_dir)
    replay.hard_state = state
    replay.entries = [*committed(replay.entries, commit), *forced]


def committed(entries: Sequence[Entry], commit: int) -> Sequence[Entry]:
    """Return the entries up to `commit`, and log how many are discarded."""
    for at, entry in enumerate(entries):
        if entry.index > commit:
            _log.info(
                "discarding uncommitted WAL entries",
                {
                    "entry-index": entry.index,
                    "commit-index-from-wal": commit,
                    "number-of-discarded-entries": len(entries) - at,
                },
            )
            return entries[:at]
    return entries


def is_removed(entries: Iterable[Entry], id: int) -> bool:
    """Whether these entries remove the member `id`."""
    found = (change for change in map(change_in, entries) if change is not None)
    return any(change.type == changes.REMOVE and change.node_id == id for change in found)


def entries_for_one(roster: Roster, id: int, term: int, after: int) -> list[Entry]:
    """Return the entries, following index `after`, that make `id` the only member of `roster`."""
    removals = [changes.forced_removal(other) for other in sorted(roster.members) if other != id]
    urls_in_use = {url for member in roster.members.values() for url in member.peer_urls or ()}
    local = roster.members.get(id)
    if local is not None and local.is_learner:
        data = [changes.forced_promotion(id), *removals]
    elif local is not None:
        data = removals
    elif urls_in_use.isdisjoint(DEFAULT_PEER_URLS):
        data = [changes.bootstrap(Member(id, DEFAULT_PEER_URLS)), *removals]
    else:
        # Two members cannot have the same URL, so it gets its own when the other one is gone.
        data = [changes.bootstrap(Member(id)), *removals, changes.update(0, id, DEFAULT_PEER_URLS)]
    return [Entry(term, index, EntryType.EntryConfChange, each) for index, each in enumerate(data, after + 1)]
