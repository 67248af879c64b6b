"""What the autopilot does, as pure functions of what it has observed. Nothing here reads a clock or a file.

Healing rests on these rules:

* Only the leader changes the membership, for one member at a time, and only for a member that asks for it.
* A voter is removed only if the healthy voters without it are a quorum of the present list. They then are one
  of the shorter list too. A member that has lost its data does not acknowledge the removal, so its commit
  proves that a quorum of the others has every earlier entry.
* A healthy voter has the leader's hash. So a leader that is wrong cannot make a majority of its copies.
* A member moves its data aside only once the others list a successor, and so have committed its removal.
* It never runs under an ID that has served. It joins as a learner, on which no quorum depends.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Hashable, Mapping, Sequence, Set
from enum import Enum, auto
from typing import NamedTuple

from pyetcd.cluster.members import Member
from pyetcd.peer.calls import ClusterInfo

# Space. A level is a share of the quota.

COMPACTING_LEVEL = 0.7  # from here on, old history is dropped
CROWDED_LEVEL = 0.8  # recent history too, and a prefix that fills the database may not grow
THROTTLING_LEVEL = 0.85  # no key may be rewritten in quick succession
FULL_LEVEL = 0.9  # hardly anything may grow
LIVE_SHARE_MIN = 0.4  # of the bytes in use; with less, history fills the database. Pages may be half empty.
NEWEST_LEVEL = 0.05  # so much of the newest keys shows who is filling the database
FILLER_SHARE = 0.6  # of those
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


def filler(samples: Sequence[Sample], used_bytes: int, quota_bytes: int) -> bytes | None:
    """Return the longest prefix that has most of the newest keys, if live keys are what takes the space."""
    if sum(sample.size_bytes for sample in samples) < LIVE_SHARE_MIN * used_bytes:
        return None
    sizes: Counter[bytes] = Counter()
    total = 0
    for key, size, _ in sorted(samples, key=lambda sample: -sample.create_revision):
        for boundary in _BOUNDARY.finditer(key, 1, min(len(key) - 1, _PREFIX_BYTES_MAX)):
            sizes[key[: boundary.end()]] += size
        total += size
        if total >= NEWEST_LEVEL * quota_bytes:
            break
    return max((prefix for prefix in sizes if sizes[prefix] >= FILLER_SHARE * total), key=len, default=None)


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
    return None if level < FULL_LEVEL or is_spared else b""


def is_throttled(level: float, written_bytes: int) -> bool:
    """Whether a key that has got `written_bytes` in this second must wait for the compaction."""
    return level >= THROTTLING_LEVEL and written_bytes >= THROTTLED_BYTES


# Healing: the side of the member that needs it


class Claimant(NamedTuple):
    """A member without usable data. `lost_id` is the ID that it ran under, or 0 if it cannot tell."""

    name: str
    peer_urls: tuple[str, ...]
    lost_id: int = 0

    def among(self, members: Sequence[Member]) -> Member | None:
        """Return the member that has one of its peer URLs."""
        return next((each for each in members if set(each.peer_urls or ()) & set(self.peer_urls)), None)


def successor(claimant: Claimant, lists: Sequence[ClusterInfo], has_data: bool) -> ClusterInfo | None:
    """Return a member list in which an unused ID awaits the claimant. `lists` has one from each peer.

    One list may be stale. So data is given up only for a learner that most voters report, and with
    `has_data` the lists must be those of different voters.
    """
    # A founder has its name before it starts, so only client URLs show that an ID has been used.
    served = {member.id for info in lists for member in info.members if member.client_urls}
    for info in lists:
        own = claimant.among(info.members)
        if own is None or own.id in served or own.id == claimant.lost_id:
            continue
        witnesses = sum(own in other.members for other in lists)
        if not has_data or (own.is_learner and witnesses >= _quorum(info.members)):
            return info
    return None


def is_replaced(claimant: Claimant, lists: Sequence[ClusterInfo]) -> bool:
    """Whether a removed member's URL is listed under another ID. If not, the removal was meant to last."""
    found = [claimant.among(info.members) for info in lists]
    return None not in found and any(member and member.id != claimant.lost_id for member in found)


def serving(lists: Sequence[ClusterInfo]) -> list[ClusterInfo]:
    """Return the lists of clusters that have got beyond their founding."""
    return [info for info in lists if any(member.client_urls for member in info.members)]


class Start(Enum):
    AS_FLAGGED = auto()
    JOIN = auto()
    ASK = auto()


def empty_start(claimant: Claimant, lists: Sequence[ClusterInfo], founding: ClusterInfo | None) -> Start:
    """How a member without data starts. `founding` is the cluster that its flags would found, if any."""
    running = serving(lists)
    if not running:
        return Start.AS_FLAGGED if lists or founding is not None else Start.ASK
    awaiting = successor(claimant, running, has_data=False)
    if awaiting is None:
        # An operator may have added it under another spelling of its URL.
        is_unlisted = all(claimant.among(info.members) is None for info in running)
        is_expected = any(not member.is_started for info in running for member in info.members)
        return Start.AS_FLAGGED if founding is None and is_unlisted and is_expected else Start.ASK
    own = claimant.among(awaiting.members)
    founders = () if founding is None or founding.id != awaiting.id else founding.members
    return Start.AS_FLAGGED if own is not None and own.id in {each.id for each in founders} else Start.JOIN


def differs_alone(own_id: int, hashes: Mapping[int, Hashable], members: Sequence[Member]) -> bool:
    """Whether a quorum of the other voters has one hash, and this member has another."""
    counts = Counter(hashes[each.id] for each in members if each.id in hashes and not each.is_learner)
    return any(hash != hashes[own_id] and count >= _quorum(members) for hash, count in counts.items())


# Healing: the leader's side


def objection(claimant: Claimant, members: Sequence[Member], healthy: Set[int], learners_max: int) -> str:
    """Return why the claimant may not be given a new ID now, or an empty string if it may."""
    old = claimant.among(members)
    others = [member for member in members if member is not old]
    if old is not None and old.is_learner and not old.client_urls and old.id != claimant.lost_id:
        return f"it has been added as the learner {old.hex_id}, and has yet to join"
    if old is None and any(member.name == claimant.name for member in members):
        return f"a member named {claimant.name} has other peer URLs; correct them with etcdctl member update"
    count = sum(member.id in healthy and not member.is_learner for member in others)
    if count < _quorum(members):
        return f"only {count} of the other voters are healthy and agree, and a quorum is {_quorum(members)}"
    learners = [member for member in others if member.is_learner]
    for learner in learners:
        if not learner.is_shadow:
            return f"the learner {learner.hex_id} must be promoted or removed first"
    if len(learners) >= learners_max:
        return "there is no room for another learner; remove the shadow, or raise --max-learners"
    return ""


def _quorum(members: Sequence[Member]) -> int:
    return sum(not member.is_learner for member in members) // 2 + 1


# Leadership

PROBES = 10  # that a verdict on the disk needs
SLOW_PROBES = 8  # of them
SLOW_SECONDS = 0.1
SLOWER_FACTOR = 3.0  # among equal disks it reaches 2, because an entry may wait for the sync before its own


class Probe(NamedTuple):
    """How long one entry took to be durable on the leader, and on each voter that was no slower."""

    own_seconds: float
    others_seconds: Mapping[int, float]


def heir(probes: Sequence[Probe]) -> int | None:
    """Return the voter that has been much quicker than the leader in most probes, and in the last one."""
    if len(probes) < PROBES:
        return None
    wins = [
        {id for id, seconds in others.items() if own >= max(SLOW_SECONDS, SLOWER_FACTOR * seconds)}
        for own, others in probes
    ]
    counts = {id: sum(id in each for each in wins) for id in sorted(wins[-1])}
    return max((id for id in counts if counts[id] >= SLOW_PROBES), key=counts.__getitem__, default=None)
