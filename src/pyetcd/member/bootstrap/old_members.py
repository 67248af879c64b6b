"""Makes the members in a database, its stored `confState` and raft's configuration agree.

From etcd 3.6 on, the bucket `members` is the authority. Up to 3.5 it was only a copy of the v2 store, which
lies in the `.snap` file and is continued by the log, and the copy may be wrong:

* 3.5.1 to 3.5.19 stored no change to an existing member: no promotion, no new peer URL, no name.
* The restore of 3.4 left the former cluster's members, and its removed IDs, in the buckets.
* 3.4 stored a change without moving the consistent index, so the bucket may be ahead of it.

Rules that hold here:

* While the cluster version is below 3.6, the buckets are set to the v2 store as of the consistent index. That
  is what the members that still run 3.4 or 3.5 go by, and it follows from the log alone. All members are
  therefore equal, in whatever order they are upgraded.
* If the files do not tell what the v2 store held, the buckets must match the configuration that raft last
  recorded. Otherwise the directory is refused.
* etcd 3.6 lists the members of the bucket, also in its `.snap` files, while its raft keeps the configuration
  of the log. Where the two differ, its members count other quorums than ours would. That is refused.
* From 3.6 on the buckets are never changed here, because the other members go by theirs.
* `confState` follows the buckets. etcd writes it but does not go by it, and a restore leaves the old one.
* Corrections go into the backend's buffer. A start that ends before the next commit makes them again.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final, NamedTuple

from pyetcd.base import logs
from pyetcd.member.applying.configuration import conf_state_of
from pyetcd.member.applying.old_entries import v2_request, v2_value
from pyetcd.member.applying.position import conf_state_json
from pyetcd.member.bootstrap.invariants import Applied, commit_of, shortfall
from pyetcd.member.bootstrap.roster import Roster, change_in
from pyetcd.raft import ConfState, EntryType, InvalidMessage
from pyetcd.raft.codec import decode_conf_state
from pyetcd.store.cluster.bootstrap import BOOTSTRAP_TERM
from pyetcd.store.cluster.datadir import DataDir, DataDirError
from pyetcd.store.cluster.members import BadMember, from_json
from pyetcd.store.cluster.membership import Buckets, Membership
from pyetcd.store.cluster.v2store import read_membership
from pyetcd.store.cluster.versions import LOWEST, Version, is_too_old
from pyetcd.store.storage import snap
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import Files
from pyetcd.store.storage.schema import CONF_STATE, META
from pyetcd.store.storage.wal import EntryLike, Marker, Replay

BUCKETS_RULE_SINCE: Final = Version(3, 6)
OLD_LEARNERS_MAX: Final = 1
PROMOTE_AGAIN: Final = (
    "etcd 3.5.1 to 3.5.19 did not store promotions, and the cluster has been upgraded since. Promote the "
    "member again (etcdctl member promote)."
)
UNKNOWN_REMEDY: Final = (
    "Put the .snap files back, or upgrade the member through the latest etcd 3.5 and 3.6 first. If neither "
    "is possible, restore its database into a new directory (etcdutl snapshot restore --skip-hash-check)."
)

DISPUTED_REMEDY: Final = (
    "Start the member with etcd 3.6 again, remove the members that raft lacks (etcdctl member remove) and "
    "promote its voters (etcdctl member promote). Or restore a snapshot into a new directory."
)

_log = logs.get("member")


class UnknownMembers(DataDirError):
    """The database's members cannot be trusted, and cannot be corrected from the other files."""

    def __init__(self, problem: str, remedy: str) -> None:
        super().__init__(f"{problem}. {remedy}")
        self.problem = problem
        self.remedy = remedy


class LogTail(NamedTuple):
    """The log's newest marker, the entries after it, and the index up to which the database has them."""

    marker: Marker
    entries: Sequence[EntryLike]
    applied: int

    @staticmethod
    def of[E: EntryLike](replay: Replay[E], applied: Applied) -> LogTail:
        """Take a log's entries. If it lacks the database's last one, the uncommitted ones prove nothing."""
        marker, entries = replay.marker, replay.entries
        if applied.entry > marker.index and shortfall(replay, applied):
            entries = [entry for entry in entries if entry.index <= commit_of(replay)]
        return LogTail(marker, entries, applied.entry)

    @property
    def applied_entries(self) -> Sequence[EntryLike]:
        return self.entries[: self.applied - self.marker.index]

    @property
    def is_whole(self) -> bool:
        """Whether the log has all applied entries. After a crash, Go's may end earlier (`log_behind`)."""
        return self.applied <= self.marker.index + len(self.entries)


def lists_only_former(cluster: Membership, history: LogTail) -> bool:
    """Whether 3.4 has restored this database, and no member has published itself in it since."""
    marker = history.marker  # only that of a restore is of the first term
    return is_too_old(cluster.version) and marker.term == BOOTSTRAP_TERM and history.applied == marker.index


def is_old(version: Version | None) -> bool:
    """Whether a cluster of this version keeps its members in the v2 store."""
    return version is not None and LOWEST < version.of_cluster < BUCKETS_RULE_SINCE


def settle(backend: Buckets, cluster: Membership, files: Files, data_dir: DataDir, history: LogTail) -> None:
    """Correct the database of a starting member, and `cluster` with it. Raises UnknownMembers."""
    _correct(cluster, true_members(cluster, stored_conf_state(backend), files, data_dir, history))
    _store_conf_state(backend, cluster)


def settle_received(backend: Backend, data: bytes) -> None:
    """Correct and commit the database of a leader's snapshot, whose message carried `data`."""
    cluster = Membership(backend, 0, 0)
    cluster.read()
    members_changed = False
    if is_old(cluster.version):
        sent = _in_v2_store(data)
        if sent is not None:
            members_changed = _correct(cluster, _with_attributes(sent, cluster))
    conf_state_changed = _store_conf_state(backend, cluster)
    if members_changed or conf_state_changed:
        backend.commit_now()


def true_members(
    cluster: Membership, stored: ConfState | None, files: Files, data_dir: DataDir, history: LogTail
) -> Roster:
    """Return the members as of the applied index. Raises UnknownMembers.

    `cluster` and `stored`, its `confState`, are what the database holds."""
    if is_old(cluster.version):
        return _members_from_log(cluster, stored, files, data_dir, history)
    listed = Roster(cluster.list(), cluster.removed)
    if cluster.version == BUCKETS_RULE_SINCE:
        # The marker's configuration is outdated after a change, and the stored one after a restore.
        marked = _decode_sorted(history.marker.conf_state)
        is_disputed = listed.conf_state not in (stored, marked) or lost_promotions(cluster, stored)
        if stored is not None and is_disputed:
            raise _mismatch_error(data_dir, listed, _last_conf_state(history, stored) or stored)
    return listed


def _members_from_log(
    cluster: Membership, stored: ConfState | None, files: Files, data_dir: DataDir, history: LogTail
) -> Roster:
    """Rebuild the members of a cluster before 3.6 from its snapshot and log. Raises UnknownMembers."""
    listed = Roster(cluster.list(), cluster.removed)
    recorded = _last_conf_state(history, stored)
    logged, in_raft = _at_marker(files, data_dir, history.marker)
    if logged is None:
        reason = f"{_snap_path(data_dir, history.marker)} is missing or unreadable"
    else:
        was_disputed = in_raft not in (None, logged.conf_state)
        _replay(logged, history.applied_entries, listed)
        if was_disputed and recorded is not None and recorded != logged.conf_state:
            raise _mismatch_error(data_dir, logged, recorded)
        if history.is_whole or logged.conf_state in (stored, listed.conf_state):
            return _with_attributes(logged, cluster)
        reason = f"the log ends before entry {history.applied}, which the database has applied"
    if recorded == listed.conf_state:
        return listed
    problem = (
        "the members of this cluster cannot be determined: etcd before 3.6 did not keep them reliably in "
        f"{data_dir.database}, and {reason}"
    )
    raise UnknownMembers(problem, UNKNOWN_REMEDY)


def _last_conf_state(history: LogTail, stored: ConfState | None) -> ConfState | None:
    """Return the configuration that raft recorded last, in the marker or in the database."""
    has_changes = any(entry.type != EntryType.EntryNormal for entry in history.applied_entries)
    if has_changes or not history.is_whole:
        return stored
    return _decode_sorted(history.marker.conf_state) or stored


def _mismatch_error(data_dir: DataDir, listed: Roster, recorded: ConfState) -> UnknownMembers:
    def describe(state: ConfState) -> str:
        voters = " ".join(f"{id:x}" for id in state.voters)
        learners = " ".join(f"{id:x}" for id in state.learners)
        return f"the voters [{voters}] and the learners [{learners}]"

    problem = (
        f"{data_dir.database} lists {describe(listed.conf_state)}, but raft had {describe(recorded)}. "
        "An earlier etcd left former members in the database, or did not store a promotion"
    )
    return UnknownMembers(problem, DISPUTED_REMEDY)


def differences(cluster: Membership, true: Roster) -> list[str]:
    """Describe how the database's members differ from the true ones, apart from what members publish."""
    found = [f"{id:x} is not a member" for id in sorted(cluster.members.keys() - true.members.keys())]
    found += [f"{id:x} was not removed" for id in sorted(cluster.removed & true.members.keys())]
    for id, member in sorted(true.members.items()):
        listed = cluster.members.get(id)
        if listed is None:
            found.append(f"{id:x} is a member")
            continue
        if listed.is_learner != member.is_learner:
            found.append(f"{id:x} is a {'learner' if member.is_learner else 'voter'}")
        if listed.peer_urls != member.peer_urls:
            found.append(f"{id:x} has the peer URLs {','.join(member.peer_urls or ())}")
    return found


def stored_conf_state(backend: Buckets) -> ConfState | None:
    """Return the database's `confState`, or None if it is missing or unreadable."""
    try:
        state = json.loads(backend.get(META, CONF_STATE) or b"")
        return ConfState(
            voters=_sorted_ids(state.get("voters")),
            learners=_sorted_ids(state.get("learners")),
            voters_outgoing=_sorted_ids(state.get("voters_outgoing")),
            learners_next=_sorted_ids(state.get("learners_next")),
        )
    except ValueError, TypeError, AttributeError:
        return None


def _sorted_ids(ids: Sequence[int | str] | None) -> tuple[int, ...]:
    return tuple(sorted(int(id) for id in ids or ()))


def lost_promotions(cluster: Membership, stored: ConfState | None) -> list[str]:
    """Return the IDs of the learners that were voters to raft when it last stored its configuration."""
    return [member.hex_id for member in cluster.learners() if stored and member.id in stored.voters]


def _correct(cluster: Membership, true: Roster) -> bool:
    """Overwrite the database's members with the true ones, and return whether they differed."""
    if true.members == cluster.members and true.removed == cluster.removed:
        return False
    found = differences(cluster, true)
    if found:
        _log.warn("correcting the members that an older etcd left in the database", {"corrections": found})
    cluster.overwrite(true.members, true.removed)
    return True


def _store_conf_state(backend: Buckets, cluster: Membership) -> bool:
    """Make the database's `confState` match its members, and return whether it differed."""
    stored = stored_conf_state(backend)
    true = conf_state_of(cluster.list())
    if stored == true or not cluster.members:
        return False
    lost = lost_promotions(cluster, stored)
    if lost:
        _log.warn("a former voter is a learner", {"member-ids": lost, "remedy": PROMOTE_AGAIN})
    backend.put(META, CONF_STATE, conf_state_json(true))
    return True


def _snap_path(data_dir: DataDir, marker: Marker) -> str:
    return f"{data_dir.snap}/{marker.term:016x}-{marker.index:016x}.snap"


def _at_marker(files: Files, data_dir: DataDir, marker: Marker) -> tuple[Roster | None, ConfState | None]:
    """Return the v2 store's members and raft's configuration as of the marker."""
    if not marker.index:
        return Roster((), ()), None
    try:
        snapshot = snap.decode(files.read(_snap_path(data_dir, marker)))
    except FileNotFoundError, snap.SnapError:
        return None, None
    return _in_v2_store(snapshot.data), _decode_sorted(snapshot.conf_state)


def _in_v2_store(data: bytes) -> Roster | None:
    """Return the members in a serialized v2 store, or None if they cannot be read."""
    found = read_membership(data)
    if found is None:
        return None
    members, removed = found
    return Roster(members, removed)


def _decode_sorted(data: bytes) -> ConfState | None:
    """Return an encoded configuration with its IDs sorted, or None: the markers of 3.4 have none."""
    try:
        state = decode_conf_state(data)
    except InvalidMessage:
        return None
    if not state.voters:
        return None
    return ConfState(voters=_sorted_ids(state.voters), learners=_sorted_ids(state.learners))


def _replay(roster: Roster, entries: Sequence[EntryLike], listed: Roster) -> None:
    """Do to `roster` what these entries did to the v2 store."""
    for entry in entries:
        change = change_in(entry)
        if change is not None:
            # The limit was a setting. Every version stored additions, so the buckets tell who got in.
            was_added = change.node_id in listed.members or change.node_id in listed.removed
            max_learners = len(roster.members) + 1 if was_added else OLD_LEARNERS_MAX
            roster.take(change, max_learners)
        elif b"/attributes" in entry.data:
            _apply_attributes(roster, entry.data)


def _apply_attributes(roster: Roster, data: bytes) -> None:
    """Set a member's name and client URLs, if `data` is the v2 request that publishes them."""
    request = v2_request(data)
    if request is None or not request.is_of_etcd:
        return
    for member in roster.members.values():
        if request.path == f"/0/members/{member.hex_id}/attributes":
            try:
                published = from_json(v2_value(data))[0]
            except BadMember:
                return
            roster.members[member.id] = member.with_attributes(published.name, published.client_urls)


def _with_attributes(roster: Roster, cluster: Membership) -> Roster:
    """Keep what members have published in the bucket. From 3.6 on, they publish only there."""
    for id, member in roster.members.items():
        listed = cluster.members.get(id)
        if listed is not None and (listed.has_served or not member.has_served):
            roster.members[id] = member.with_attributes(listed.name, listed.client_urls)
    return roster
