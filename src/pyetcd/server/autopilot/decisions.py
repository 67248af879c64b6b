"""What the autopilot does, as pure functions of what it has observed. Nothing here reads a clock or a file.

A cluster is never worse off with the autopilot. In doubt it does what etcd does, or waits and says why.

1. A member with data, even damaged, rejoins only the cluster whose ID is in that data. One without data needs
   peers that name one cluster, and the leader's token (`own_lists`, `stranger`). With another token and the
   state `new`, it founds a cluster as etcd does.
2. A member that an operator has removed stays out while it has its old directory, or the claim of a
   healing whose successor was removed (`unwanted`). A restored or forced directory is never given up for the
   cluster that it left (`conflict`).
3. Nobody founds beside a cluster that serves (`empty_start`, and `joining` without the flag). Members that
   began empty never displace a sound copy with history that they lack (`conflict`,
   `store.cluster.incarnation`).
4. A member asks only if a new copy fits on its disk, and confirms its request only after it has written and
   synced there (`rejoining`). The healthy voters without it must be a quorum with equal hashes (`objection`).
   It moves its data aside only once they list a successor (`successor`), and never runs under an ID that has
   served.
5. A successor's ID says whether it is meant to vote, so the learner can promote itself
   (`store.cluster.replacement_ids`). One that never starts is removed (`is_abandoned`).
6. A waiting member looks at its directory again, and tells the others that it is empty, or its hash. A sound
   majority always starts.
7. A member that has lost its files stops acknowledging, with or without the flag.
8. Writes are refused only after compacting and defragmenting. Only a prefix with a large share is blamed.
9. With authentication on, a newcomer needs root or a peer certificate to vouch for it (`unvouched`).
"""

from __future__ import annotations

import re
import shlex
from collections import Counter
from collections.abc import Collection, Mapping, Sequence, Set
from enum import Enum, auto
from typing import NamedTuple

from pyetcd.base.quorum import quorum_of
from pyetcd.member.leadership.succession import Choose
from pyetcd.member.peer.answers import ClusterInfo
from pyetcd.proto.replicas import unmarked
from pyetcd.store.cluster.claim import Applicant
from pyetcd.store.cluster.identity import DataOwner
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.replacement_ids import descends, is_replacement, latest_replacements

# Space. A level is a share of the quota.

COMPACTING_LEVEL = 0.7  # from here on, old history is dropped
CROWDED_LEVEL = 0.8  # recent history and half-empty pages too; if that is not enough, a filler may not grow
THROTTLING_LEVEL = 0.85  # no key may be rewritten in quick succession
FULL_LEVEL = 0.9  # hardly anything may grow

# A filler is the prefix that fills the database. Of the newest keys that take 40% of the bytes in use, it has
# 60%. Of the newest that take 5%, it still has 20%.
NEWER_SHARE = 0.4
FILLER_SHARE = 0.6
NEWEST_SHARE = 0.05
GROWER_SHARE = 0.2

SMALL_BYTES = 1024  # a lock, a leader's record, or what a heartbeat adds to its object
THROTTLED_BYTES = 64 << 10  # for each key and second
KUBERNETES_VITALS = (b"/registry/leases/", b"/registry/masterleases/", b"compact_rev_key")

_BOUNDARY = re.compile(rb"[^A-Za-z0-9]|[A-Za-z](?=[0-9])")  # where a prefix may end
_PREFIX_BYTES_MAX = 200


class Sample(NamedTuple):
    """A live key that stands for `size_bytes` of the database."""

    key: bytes
    size_bytes: int
    create_revision: int


class Write(NamedTuple):
    """A put that asks to be proposed. `growth_bytes` is by how much it exceeds the key's present state."""

    key: bytes
    growth_bytes: int
    is_new: bool
    is_leased: bool


def filler(samples: Sequence[Sample], used_bytes: int) -> bytes | None:
    """Return the longest prefix that takes a large share of the database, if it has grown lately."""
    longest = max(_dominant_prefixes(samples, NEWER_SHARE * used_bytes, FILLER_SHARE), key=len, default=None)
    if longest in _dominant_prefixes(samples, NEWEST_SHARE * used_bytes, GROWER_SHARE):
        return longest
    return None


def _dominant_prefixes(samples: Sequence[Sample], newest_bytes: float, share: float) -> list[bytes]:
    """Return the prefixes that have this share of the newest keys, or none if all live keys take less."""
    sizes: Counter[bytes] = Counter()
    total = 0
    for sample in sorted(samples, key=lambda sample: -sample.create_revision):
        longest = min(len(sample.key) - 1, _PREFIX_BYTES_MAX)
        for boundary in _BOUNDARY.finditer(sample.key, 1, longest):
            prefix = sample.key[: boundary.end()]
            sizes[prefix] += sample.size_bytes
        total += sample.size_bytes
        if total >= newest_bytes:
            return [prefix for prefix in sizes if sizes[prefix] >= share * total]
    return []


def refused_prefix(write: Write, level: float, fillers: Collection[bytes]) -> bytes | None:
    """Return the prefix whose growth forbids this write, which may be the empty one, or None to admit it."""
    is_small = write.growth_bytes <= SMALL_BYTES
    if level < CROWDED_LEVEL or (is_small and not write.is_new):
        return None
    vital = next((prefix for prefix in KUBERNETES_VITALS if write.key.startswith(prefix)), b"")
    for prefix in fillers:
        if write.key.startswith(prefix) and prefix.startswith(vital):
            return prefix
    is_spared = vital or (is_small and (write.is_leased or fillers))
    if level < FULL_LEVEL or is_spared:
        return None
    return b""


def is_throttled(level: float, written_bytes: int) -> bool:
    """Return whether a key that has got `written_bytes` in this second must wait for the compaction."""
    return level >= THROTTLING_LEVEL and written_bytes >= THROTTLED_BYTES


# Healing

ABANDONED_SECONDS = 30.0
MOUNT_SECONDS = 10.0  # for missing files to appear
REFUSED_SECONDS = 10.0  # for an operator who has removed the member to add it again
UNMOUNTED = f"its volume may yet be mounted within {MOUNT_SECONDS:.0f} seconds"
NOBODY = "no member with data answers; start them, or check --initial-cluster and the peers' certificates"


def own_lists(applicant: Applicant, lists: Sequence[ClusterInfo], founded: int = 0) -> list[ClusterInfo]:
    """Return the member lists that belong to the applicant's cluster and have history.

    `founded` is the ID of the cluster that the applicant's flags would found.
    """
    running = [info for info in lists if info.has_history]
    if applicant.lost_id:
        return [info for info in running if info.id == applicant.cluster_id]
    return [info for info in running if info.id == founded or info.has_token(applicant.token)]


def doubt(applicant: Applicant, lists: Sequence[ClusterInfo]) -> str:
    """Return why the peers' lists do not prove which cluster is the applicant's, or an empty string."""
    ids = sorted({f"{info.id:x}" for info in lists})
    if not any(info.has_history for info in lists):
        return NOBODY
    if not own_lists(applicant, lists):
        if applicant.lost_id:
            own = f"its own is {applicant.cluster_id:x}"
        else:
            own = "they do not show its token"
        return f"the peers are in cluster {ids[0]}, but {own}; check --initial-cluster and its token"
    if not applicant.lost_id and len(ids) > 1:
        return f"the peers are in different clusters ({', '.join(ids)}); correct --initial-cluster"
    return ""


def conflict(data: DataOwner, lists: Sequence[ClusterInfo]) -> str:
    """Return why this data may hold a history that the cluster of these lists lacks, or an empty string."""
    if all(any(map(info.member, data.forced_out)) for info in lists):
        return "it was started with --force-new-cluster, but the members that it left behind still run"
    own = data.incarnation
    for info in lists:
        theirs = info.incarnation
        listed = info.member(data.member_id)
        is_new_there = theirs.origin and listed is not None and not listed.has_served
        may_have_diverged = own.is_restored or own.conflicts_with(theirs) or is_new_there
        if theirs == own or not may_have_diverged:
            return ""
    return f"its cluster was {own.description}, and the running one was {theirs.description}"


def kin(told: Mapping[str, ClusterInfo], cluster_id: int, data: DataOwner | None) -> dict[str, ClusterInfo]:
    """Return the member lists of this cluster, by peer URL.

    If two of its incarnations answer, only the lists of the one that `data` belongs to are kept.
    """
    same = {url: info for url, info in told.items() if info.id == cluster_id and info.has_history}
    if data is None:
        return same
    compatible = {}
    for url, info in same.items():
        is_foreign = info.incarnation.origin and conflict(data, [info])
        if not is_foreign:
            compatible[url] = info
    return compatible or same


def unwanted(
    applicant: Applicant,
    members: Sequence[Member],
    removed: Set[int] = frozenset(),
    taken_back: Set[int] = frozenset(),
) -> str:
    """Return why healing the applicant would undo what a person has done, or an empty string.

    Of the `removed` IDs, only those that are `taken_back` are known not to be a person's decision.
    """
    old, name = applicant.among(members), unmarked(applicant.name)
    if old is None and any(unmarked(each.name) == name or each.id == applicant.lost_id for each in members):
        return f"a member named {applicant.name} has other peer URLs; correct them with etcdctl member update"
    if old is not None and applicant.lost_id and descends(old.id, applicant.lost_id):
        return ""
    if old is None and applicant.given_up:
        if latest_replacements(applicant.given_up, removed) <= taken_back:
            return ""
        if not applicant.has_data:
            return "it has been removed from the cluster; to bring it back, move the file seen-cluster aside"
    if applicant.has_data and (old is None or applicant.lost_id):
        return "it has been removed from the cluster; to bring it back, move its data and its log aside"
    if old is not None and old.has_served and unmarked(old.name) != name:
        return f"its peer URL belongs to the member {old.name}; remove that member, or correct the flags"
    return ""


def successor(applicant: Applicant, lists: Sequence[ClusterInfo], has_data: bool) -> ClusterInfo | None:
    """Return a member list in which an unused ID awaits the applicant. `lists` has one from each peer.

    One list may be stale. So data is given up only for a learner that most voters report, and with
    `has_data` the lists must be those of different voters.
    """
    served = {member.id for info in lists for member in info.members if member.has_served}
    for info in lists:
        own = applicant.among(info.members)
        if own is None or own.id in served or own.id in (applicant.lost_id, applicant.given_up):
            continue
        witnesses = sum(own in other.members for other in lists)
        if not has_data or (own.is_learner and witnesses >= _quorum(info.members)):
            return info
    return None


class Start(Enum):
    """How a member without data starts."""

    AS_FLAGGED = auto()  # as etcd would, by --initial-cluster-state
    JOIN = auto()  # under the unused ID that the cluster lists for it
    ASK = auto()  # not before the leader has given it an ID


def empty_start(applicant: Applicant, lists: Sequence[ClusterInfo], founding: ClusterInfo | None) -> Start:
    """Decide how a member without data starts. `founding` is the cluster that its flags would found."""
    founded = 0 if founding is None else founding.id
    running = own_lists(applicant, lists, founded)
    awaiting = successor(applicant, running, has_data=False)
    if founding is not None:
        if not running:
            return Start.AS_FLAGGED
        if awaiting is not None:
            own = applicant.among(awaiting.members)
            if own is not None and founding.member(own.id):
                return Start.AS_FLAGGED  # a founder that starts late
    if awaiting is not None and not doubt(applicant, lists):
        return Start.JOIN
    # An operator may have added it, perhaps under another spelling of its URL. etcd's own checks tell.
    is_expected = any(not member.has_served for info in lists for member in info.members)
    if founding is None and is_expected and not applicant.lost_id:
        return Start.AS_FLAGGED
    return Start.ASK


class Wait(NamedTuple):
    """What a member that waits for a new ID has observed."""

    lists: Sequence[ClusterInfo]  # one from each voter that answers
    is_removed: bool  # its data is sound, but the cluster has removed its ID
    lacks_files: bool
    is_refused: bool  # its data must not be given up for that cluster
    refused_seconds: float
    seconds: float


class Step(Enum):
    """What a member that waits for a new ID does next."""

    STAY_REMOVED = auto()  # it ends as any removed member does
    GIVE_UP = auto()  # it ends with the refusal
    AWAIT_VOLUME = auto()
    ASK = auto()  # or say why it cannot


def next_step(applicant: Applicant, wait: Wait) -> Step:
    """Decide what a waiting member does while no successor is listed for it."""
    is_listed = any(info.member(applicant.lost_id) for info in wait.lists)
    if wait.is_removed and (wait.is_refused or is_listed or not wait.lists):
        return Step.STAY_REMOVED
    if wait.refused_seconds >= REFUSED_SECONDS:
        return Step.GIVE_UP
    if wait.lacks_files and not applicant.given_up and wait.lists and wait.seconds < MOUNT_SECONDS:
        return Step.AWAIT_VOLUME
    return Step.ASK


def stranger(applicant: Applicant, cluster_id: int, token: str) -> str:
    """Return why a leader with this cluster and token does not know the applicant, or an empty string."""
    if applicant.cluster_id != cluster_id:
        return "its request does not name this cluster; upgrade that member, or run etcdctl member replace"
    if applicant.lost_id or applicant.token == token:
        return ""
    return "the leader has another --initial-cluster-token"


def unvouched(applicant: Applicant, members: Sequence[Member]) -> str:
    """Return why an applicant without a certificate may not join a cluster with users, or an empty string.

    Anybody can invent what a request says. But only the process at a listed peer URL can confirm one for it.
    """
    if applicant.among(members) is not None:
        return ""
    urls = ",".join(applicant.peer_urls)
    command = shlex.join(("etcdctl", "member", "add", applicant.name, "--learner", f"--peer-urls={urls}"))
    return f"authentication is on, and the peer port requires no certificate, so root must run {command}"


def objection(applicant: Applicant, members: Sequence[Member], healthy: Set[int], learners_max: int) -> str:
    """Return why the applicant may not be given a new ID now, or an empty string if it may."""
    old = applicant.among(members)
    others = [member for member in members if member is not old]
    former_ids = applicant.lost_id, applicant.given_up
    if old and old.is_learner and not old.has_served and old.id not in former_ids:
        return f"it has been added as the learner {old.hex_id}, and has yet to join"
    count = sum(member.id in healthy and not member.is_learner for member in others)
    if count < _quorum(members):
        return f"only {count} of the other voters are healthy and agree, and a quorum is {_quorum(members)}"
    learners = [member for member in others if member.is_learner]
    for learner in learners:
        if not learner.stays_learner:
            return f"the learner {learner.hex_id} must be promoted or removed first"
    if len(learners) >= learners_max:
        which = "the shadow" if all(learner.is_shadow for learner in learners) else "a replica"
        return f"there is no room for another learner; remove {which}, or raise --max-learners"
    return ""


def is_abandoned(member: Member, silent_seconds: float) -> bool:
    """Return whether this is a learner that the autopilot has added, and that has not started in time."""
    is_unstarted = member.is_learner and not member.has_served
    return is_unstarted and is_replacement(member.id) and silent_seconds >= ABANDONED_SECONDS


def _quorum(members: Sequence[Member]) -> int:
    return quorum_of(sum(not member.is_learner for member in members))


# Leadership

PROBES = 10  # that a verdict on the disk needs
SLOW_PROBES = 8  # of them
SLOW_SECONDS = 0.1
SLOWER_FACTOR = 3.0  # among equal disks it reaches 2, because an entry may wait for the sync before its own


class Probe(NamedTuple):
    """How long one entry took to be durable on the leader, and on each voter that was no slower."""

    own_seconds: float
    others_seconds: Mapping[int, float]


def choose_transferee(probes: Sequence[Probe], choose: Choose) -> int | None:
    """Return a voter that has been much quicker than the leader in most probes, and in the last one."""
    if len(probes) < PROBES:
        return None
    winners = [_much_faster_voters(probe) for probe in probes]
    wins = Counter(id for voters in winners for id in voters)
    candidates = [id for id in sorted(winners[-1]) if wins[id] >= SLOW_PROBES]
    return choose(sorted(candidates, key=lambda id: -wins[id])) or None


def _much_faster_voters(probe: Probe) -> set[int]:
    return {
        id
        for id, seconds in probe.others_seconds.items()
        if probe.own_seconds >= max(SLOW_SECONDS, SLOWER_FACTOR * seconds)
    }
