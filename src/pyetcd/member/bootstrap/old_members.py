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

from pyetcd import logs
from pyetcd.cluster.bootstrap import BOOTSTRAP_TERM
from pyetcd.cluster.datadir import DataDir, DataDirError
from pyetcd.cluster.members import BadMember, from_json
from pyetcd.cluster.membership import Buckets, Membership
from pyetcd.cluster.v2store import read_membership
from pyetcd.cluster.versions import LOWEST, Version, is_too_old
from pyetcd.member.applying.old_entries import v2_request, v2_value
from pyetcd.member.applying.position import conf_state_json
from pyetcd.member.bootstrap.roster import Roster, change_in, conf_state_of
from pyetcd.raft import ConfState, InvalidMessage
from pyetcd.raft.codec import decode_conf_state
from pyetcd.storage import snap
from pyetcd.storage.backend import Backend
from pyetcd.storage.files import Files
from pyetcd.storage.schema import CONF_STATE, META
from pyetcd.storage.wal import EntryLike, Marker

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


def settle(backend: Buckets, cluster: Membership, files: Files, place: DataDir, history: LogTail) -> None:
    """Correct the database of a starting member, and `cluster` with it. Raises UnknownMembers."""
    _correct(cluster, true_members(cluster, stored_conf_state(backend), files, place, history))
    _store_conf_state(backend, cluster)


def settle_received(backend: Backend, data: bytes) -> None:
    """Correct and commit the database of a leader's snapshot, whose message carried `data`."""
    cluster = Membership(backend, 0, 0)
    cluster.read()
    told = _in_v2_store(data) if is_old(cluster.version) else None
    is_corrected = told is not None and _correct(cluster, _with_attributes(told, cluster))
    if _store_conf_state(backend, cluster) or is_corrected:
        backend.commit_now()


def true_members(
    cluster: Membership, stored: ConfState | None, files: Files, place: DataDir, history: LogTail
) -> Roster:
    """Return the members as of the applied index. Raises UnknownMembers.

    `cluster` and `stored`, its `confState`, are what the database holds."""
    if is_old(cluster.version):
        return _by_the_log(cluster, stored, files, place, history)
    listed = Roster(cluster.list(), cluster.removed)
    if cluster.version == BUCKETS_RULE_SINCE:
        # The marker's configuration is outdated after a change, and the stored one after a restore.
        marked = _decoded(history.marker.conf_state)
        is_disputed = listed.conf_state not in (stored, marked) or lost_promotions(cluster, stored)
        if stored is not None and is_disputed:
            raise _disputed(place, listed, _recorded(history, stored) or stored)
    return listed


def _by_the_log(
    cluster: Membership, stored: ConfState | None, files: Files, place: DataDir, history: LogTail
) -> Roster:
    listed, recorded = Roster(cluster.list(), cluster.removed), _recorded(history, stored)
    logged, in_raft = _at_marker(files, place, history.marker)
    if logged is None:
        why = f"{_snap_path(place, history.marker)} is missing or unreadable"
    else:
        was_disputed = in_raft not in (None, logged.conf_state)
        _follow(logged, history.applied_entries, listed)
        if was_disputed and recorded is not None and recorded != logged.conf_state:
            raise _disputed(place, logged, recorded)
        if history.is_whole or logged.conf_state in (stored, listed.conf_state):
            return _with_attributes(logged, cluster)
        why = f"the log ends before entry {history.applied}, which the database has applied"
    if recorded == listed.conf_state:
        return listed
    problem = (
        "the members of this cluster cannot be determined: etcd before 3.6 did not keep them reliably in "
        f"{place.database}, and {why}"
    )
    raise UnknownMembers(problem, UNKNOWN_REMEDY)


def _recorded(history: LogTail, stored: ConfState | None) -> ConfState | None:
    """Return the configuration that raft recorded last, in the marker or in the database."""
    is_unchanged = history.is_whole and not any(entry.type for entry in history.applied_entries)
    return (_decoded(history.marker.conf_state) if is_unchanged else None) or stored


def _disputed(place: DataDir, listed: Roster, recorded: ConfState) -> UnknownMembers:
    def shown(state: ConfState) -> str:
        voters, learners = (" ".join(f"{id:x}" for id in ids) for ids in (state.voters, state.learners))
        return f"the voters [{voters}] and the learners [{learners}]"

    problem = (
        f"{place.database} lists {shown(listed.conf_state)}, but raft had {shown(recorded)}. An earlier etcd "
        "left former members in the database, or did not store a promotion"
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
        voters, learners, outgoing, upcoming = (
            tuple(sorted(map(int, state.get(name) or ())))
            for name in ("voters", "learners", "voters_outgoing", "learners_next")
        )
    except (ValueError, TypeError, AttributeError):
        return None
    return ConfState(voters, learners, outgoing, upcoming)


def lost_promotions(cluster: Membership, stored: ConfState | None) -> list[str]:
    """Return the IDs of the learners that were voters to raft when it last stored its configuration."""
    return [member.hex_id for member in cluster.learners() if stored and member.id in stored.voters]


def _correct(cluster: Membership, true: Roster) -> bool:
    if (true.members, true.removed) == (cluster.members, cluster.removed):
        return False
    if found := differences(cluster, true):
        _log.warn("correcting the members that an older etcd left in the database", {"corrections": found})
    cluster.overwrite(true.members, true.removed)
    return True


def _store_conf_state(backend: Buckets, cluster: Membership) -> bool:
    stored, true = stored_conf_state(backend), conf_state_of(cluster.list())
    if stored == true or not cluster.members:
        return False
    if lost := lost_promotions(cluster, stored):
        _log.warn("a former voter is a learner", {"member-ids": lost, "remedy": PROMOTE_AGAIN})
    backend.put(META, CONF_STATE, conf_state_json(true))
    return True


def _snap_path(place: DataDir, marker: Marker) -> str:
    return f"{place.snap}/{marker.term:016x}-{marker.index:016x}.snap"


def _at_marker(files: Files, place: DataDir, marker: Marker) -> tuple[Roster | None, ConfState | None]:
    """Return the v2 store's members and raft's configuration as of the marker."""
    if not marker.index:
        return Roster((), ()), None
    try:
        snapshot = snap.decode(files.read(_snap_path(place, marker)))
    except (FileNotFoundError, snap.SnapError):
        return None, None
    return _in_v2_store(snapshot.data), _decoded(snapshot.conf_state)


def _in_v2_store(data: bytes) -> Roster | None:
    found = read_membership(data)
    return None if found is None else Roster(*found)


def _decoded(data: bytes) -> ConfState | None:
    """Return an encoded configuration with its IDs sorted, or None: the markers of 3.4 have none."""
    try:
        state = decode_conf_state(data)
    except InvalidMessage:
        return None
    return ConfState(tuple(sorted(state.voters)), tuple(sorted(state.learners))) if state.voters else None


def _follow(roster: Roster, entries: Sequence[EntryLike], listed: Roster) -> None:
    """Do to `roster` what these entries did to the v2 store."""
    for entry in entries:
        change = change_in(entry)
        if change is not None:
            # The limit was a setting. Every version stored additions, so the buckets tell who got in.
            got_in = change.node_id in listed.members or change.node_id in listed.removed
            roster.take(change, len(roster.members) + 1 if got_in else OLD_LEARNERS_MAX)
        elif b"/attributes" in entry.data:
            _publish(roster, entry.data)


def _publish(roster: Roster, data: bytes) -> None:
    request = v2_request(data)
    if request is None or not request.is_of_etcd:
        return
    for member in roster.members.values():
        if request.path == f"/0/members/{member.hex_id}/attributes":
            try:
                told = from_json(v2_value(data))[0]
            except BadMember:
                return
            roster.members[member.id] = member.with_attributes(told.name, told.client_urls)


def _with_attributes(roster: Roster, cluster: Membership) -> Roster:
    """Keep what members have published in the bucket. From 3.6 on, they publish only there."""
    for id, member in roster.members.items():
        listed = cluster.members.get(id)
        if listed is not None and (listed.client_urls or not member.client_urls):
            roster.members[id] = member.with_attributes(listed.name, listed.client_urls)
    return roster
