"""Checks that a member can serve from a database and a log. No check changes a file."""

from __future__ import annotations

from collections.abc import Collection

from pyetcd.member.bootstrap.forcing import is_removed, kept
from pyetcd.member.bootstrap.invariants import Applied
from pyetcd.member.bootstrap.old_members import LogTail
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import Entry, InvalidMessage
from pyetcd.raft.codec import conf_change_of, decode_conf_state
from pyetcd.store.cluster import side_files
from pyetcd.store.cluster.changes import check_learners
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.cluster.standing.table import TABLE
from pyetcd.store.cluster.versions import UnknownStorage, Version, check_storage_version
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.schema import storage_version
from pyetcd.store.storage.wal import EntryLike, Marker, Replay


class CannotOpen(Exception):
    """The data directory is not one this member can serve. Nothing was changed."""


def check_contents(backend: Backend) -> None:
    """Raise CannotOpen if the database's storage version is not supported."""
    stored = storage_version(backend)
    try:
        if stored is not None:
            check_storage_version(Version(*stored))
    except UnknownStorage as error:
        raise CannotOpen(f"{backend.path}: {error}") from None


def check_unused(files: Files, data_dir: DataDir, applied: int) -> None:
    """Refuse a log without a hard state, unless an interrupted first start explains it."""
    if applied:
        reason = f"holds no hard state, yet {data_dir.database} has applied entry {applied}"
        raise CannotOpen(f"{data_dir.wal} {reason}")
    side_files.check_not_barred(files, data_dir)  # such a log cannot be forced


def is_foreign(id: int, members: Collection[int], removed: Collection[int], history: LogTail) -> bool:
    """Return whether a database lists members, but not the log's member `id`, though the log had it by then.

    A member that joins applies older entries before its addition.
    """
    if not members or id in members or id in removed:
        return False
    changed_at = [entry.index for entry in history.entries if entry.type and _changes_member(entry, id)]
    return max(changed_at) <= history.applied if changed_at else _may_be_member_at(history.marker, id)


def check_owner(data_dir: DataDir, cluster: Membership, history: LogTail) -> None:
    """Raise CannotOpen if the database does not belong to this log."""
    id = cluster.local_id
    if is_foreign(id, cluster.members, cluster.removed, history):
        members = ", ".join(member.hex_id for member in cluster.list())
        raise CannotOpen(
            f"{data_dir.database} does not belong to the log {data_dir.wal}: that is the log of "
            f"member {id:x}, but the database has the members {members}. Put back a database and a log "
            "from the same copy of the data directory"
        )


def check_forcible(cluster: Membership, replay: Replay[Entry], applied: Applied) -> None:
    """Raise CannotOpen if this member is removed, or an entry that a forced start keeps removes it."""
    id = cluster.local_id
    if id in cluster.removed or is_removed(kept(replay, cluster, applied).changes, id):
        raise CannotOpen(
            f"member {id:x} was removed from its cluster, so it cannot force a new one. To use its "
            "data, restore its database into a new directory (etcdutl snapshot restore --skip-hash-check)"
        )


def check_no_suspected_loss(files: Files, data_dir: DataDir, cluster: Membership) -> None:
    """Raise CannotOpen if this is the only voter, and its log may have lost entries.

    It would elect itself, so no other leader would ever confirm or dismiss the loss.
    """
    mark = side_files.doubt_mark(files, data_dir, is_only_voter=cluster.is_only_voter(cluster.local_id))
    if mark is not None and not TABLE[mark.standing].starts:
        raise CannotOpen(mark.message)


def check_learner_count(cluster: Membership, max_learners: int) -> None:
    """Raise CannotOpen if the cluster has more learners than `--max-learners` allows."""
    try:
        check_learners(cluster.list(), max_learners)
    except EtcdError:
        count = len(cluster.learners())
        raise CannotOpen(
            f"membership: too many learner members in cluster: it has {count}, so start with "
            f"--max-learners={count}"
        ) from None


def _may_be_member_at(marker: Marker, id: int) -> bool:
    """Whether `id` may have been a member at the marker. Those of etcd 3.4 have no configuration."""
    try:
        state = decode_conf_state(marker.conf_state)
    except InvalidMessage:
        return True
    if not marker.index:
        return False
    return not state.voters or id in state.voters or id in state.learners


def _changes_member(entry: EntryLike, id: int) -> bool:
    """Return whether the entry is a configuration change that concerns the member `id`."""
    try:
        change = conf_change_of(Entry(entry.term, entry.index, entry.type, entry.data)).as_v2()
    except InvalidMessage:
        return False
    return any(single.node_id == id for single in change.changes)
