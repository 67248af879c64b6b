"""What was observed of a cluster. Sizes are in bytes, and times are Unix seconds."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Literal

from pyetcd.base.quorum import quorum_of
from pyetcd.client.admin_results import KvHash, Member, Permission, Status
from pyetcd.client.errors import EtcdError
from pyetcd.explore.metrics import FSYNC_SECONDS, FSYNCS, HAS_ARCHIVE, HEALTH_CHECKS, READS, Scrape
from pyetcd.explore.usage import Space
from pyetcd.explore.values import key_text
from pyetcd.explore.work import Progress
from pyetcd.proto import replicas, shadows
from pyetcd.proto.errors import DOES_NOT_VOTE

CROWDED_SHARE = 0.8  # of the quota
PROMPT_SECONDS = 2.0  # a member that confirms a linearizable read within this time is not behind
HANG_SECONDS = 2.0  # the stall from which a disk is reported, or half of the member's limit if that is less
_STRANDED_BECAUSE = {  # by the label `cause`
    "no-leader": "it knows no leader",
    "hung-log": "its disk hangs",
    "hung-database": "the disk of its database hangs",
    "unanswered": "its leader does not answer it",
    "no-entries": "it gets no entries from its leader",
}

Presence = Literal["up", "down", "unknown"]


class Hang(Enum):
    """The part of a member whose disk is taken to hang. A value is a sentence without its subject."""

    LOG = "acknowledges no entries, because its disk hangs"
    DATABASE = "cannot write its database, because its disk hangs"


@dataclass(frozen=True, slots=True)
class Sample:
    """One look at an endpoint. `status` and `metrics` are of one member.

    `error` says why the status or the read is missing.
    """

    status: Status | None = None
    metrics: Scrape = field(default_factory=Scrape)
    error: str = ""
    failure: EtcdError | None = None
    at: float = 0.0  # monotonic
    members: Sequence[Member] = ()
    read_seconds: float | None = None  # of a linearizable read
    own_reads: int = 0  # which the next sample's metrics include
    progress: Mapping[int, int] = field(default_factory=dict)  # a leader's view of each member's last index
    other_metrics: Scrape = field(default_factory=Scrape)  # if a balancer gave only another member's
    learners_max: int = 0  # by its command line, which is read only beside a replica


@dataclass(frozen=True, slots=True)
class Seen:
    """A member's last two samples. If there is only one, it is both."""

    member: Member
    endpoint: str = ""
    first: Sample = Sample()
    last: Sample = Sample()
    is_balanced: bool = False  # several members have answered at this endpoint

    @property
    def hex_id(self) -> str:
        return f"{self.member.id:x}"

    @property
    def name(self) -> str:
        return key_text(self.member.name.encode()) or self.hex_id

    @property
    def status(self) -> Status | None:
        return self.last.status

    @property
    def metrics(self) -> Scrape:
        return self.last.metrics

    @property
    def is_shadow(self) -> bool:
        return shadows.is_shadow(self.member.name, self.member.is_learner)

    @property
    def is_replica(self) -> bool:
        """The metric tells even if no member gave the list."""
        is_listed_so = replicas.is_replica(self.member.name, self.member.is_learner)
        return is_listed_so or (self.member.is_learner and self.metrics.whole("pyetcd_is_replica") > 0)

    @property
    def learners_max(self) -> int:
        """The member's `--max-learners`, or 0 if that is unknown."""
        return self.metrics.whole("pyetcd_learners_max") or self.last.learners_max

    @property
    def is_go(self) -> bool:
        """False also if that is unknown. Both programs report the same versions otherwise."""
        return self.metrics.label("etcd_server_go_version", "server_go_version").startswith("go")

    @property
    def is_pyetcd(self) -> bool:
        """False also if that is unknown."""
        return bool(self.metrics.label("etcd_server_go_version", "server_go_version")) and not self.is_go

    @property
    def knows_leader(self) -> bool:
        """One look is enough, because the other may have met an election."""
        return any(sample.status and sample.status.leader for sample in (self.first, self.last))

    @property
    def serves(self) -> bool:
        return any(sample.read_seconds is not None for sample in (self.first, self.last))

    @property
    def stranding(self) -> str:
        """Why the member sends its clients elsewhere, as a sentence without its subject, or ""."""
        for labels, value in self.metrics.series("pyetcd_stranded"):
            if value:
                cause = labels.get("cause", "")
                return f"sends its clients elsewhere, because {_STRANDED_BECAUSE.get(cause, cause)}"
        return ""

    @property
    def has_hung_log(self) -> bool:
        """Whether it acknowledges nothing, although it may well serve."""
        return self._hangs("log")

    @property
    def hang(self) -> Hang | None:
        if self.has_hung_log:
            return Hang.LOG
        return Hang.DATABASE if self._hangs("database") else None

    def _hangs(self, part: str) -> bool:
        limit = self.metrics.value("pyetcd_disk_stall_limit_seconds") or math.inf  # 0.5.0 has none
        seconds = self.metrics.value(f"pyetcd_{part}_stall_seconds") or 0.0
        is_stalled = seconds >= min(HANG_SECONDS, limit / 2)
        return is_stalled or bool(self.metrics.whole("pyetcd_stranded", cause=f"hung-{part}"))

    @property
    def has_all_links(self) -> bool:
        """Whether its metrics show a connection to each other member. It counts itself as a known peer."""
        known, active = (self.metrics.series(f"etcd_network_{each}_peers") for each in ("known", "active"))
        return sum(value for _, value in active) + 1 == sum(value for _, value in known)

    @property
    def abstains(self) -> bool:
        return self.status is not None and DOES_NOT_VOTE in self.status.errors

    @property
    def role(self) -> str:
        status = self.status
        if status is None:
            return "unreachable"
        return role_of(status.member_id, status.leader, status.is_learner, self.is_replica)

    @property
    def quota(self) -> int:
        """The member's quota, or 0 if it has none or does not tell."""
        reported = self.status.db_size_quota if self.status else 0
        return max(0, reported or self.metrics.whole("etcd_server_quota_backend_bytes"))

    @property
    def is_crowded(self) -> bool:
        return self.status is not None and 0 < CROWDED_SHARE * self.quota <= self.status.db_size

    @property
    def uptime_seconds(self) -> float:
        """It is 0 if the member does not tell."""
        started = self.metrics.value("process_start_time_seconds")
        return max(0.0, self.metrics.at - started) if started else 0.0

    def per_second(self, growth: float) -> float | None:
        """Return the rate of a growth between the samples. It is unknown after a restart."""
        seconds = self.last.at - self.first.at
        return growth / seconds if growth >= 0 and seconds > 0 else None

    def rate(self, counter: str, **labels: str) -> float | None:
        old, new = (sample.metrics.value(counter, **labels) for sample in (self.first, self.last))
        return None if old is None or new is None else self.per_second(new - old)

    @property
    def reads_per_second(self) -> float | None:
        """Leave out the observer's reads, and those of the health checks that report on an archive."""
        own = self.first.own_reads
        if self.metrics.series(HAS_ARCHIVE):
            own += self.metrics.whole(HEALTH_CHECKS) - self.first.metrics.whole(HEALTH_CHECKS)
        rate = self.rate(READS)
        return rate and max(0.0, rate - (self.per_second(own) or 0))

    @property
    def fsync_seconds(self) -> float | None:
        seconds, count = self.rate(FSYNC_SECONDS), self.rate(FSYNCS)
        return seconds / count if seconds is not None and count else None


def _peer_metrics(witness: Seen) -> Scrape:
    """Return the metrics in which to look for connected peers. Those of any member will do."""
    return witness.metrics if witness.metrics.families else witness.last.other_metrics


def _vouches_for(witness: Seen, seen: Seen) -> bool:
    """Whether a witness is connected to a member, or has had a read confirmed by it as the leader."""
    if witness.status and witness.status.leader == seen.member.id and witness.last.read_seconds is not None:
        return True
    metrics = _peer_metrics(witness)
    is_connected = metrics.whole("etcd_network_active_peers", Remote=seen.hex_id) > 0
    return is_connected or 0 < metrics.member_id == seen.member.id


def role_of(member_id: int, leader: int, is_learner: bool, is_replica: bool) -> str:
    if is_learner:
        return "replica" if is_replica else "learner"
    if not leader:
        return "no leader"
    return "leader" if leader == member_id else "follower"


@dataclass(frozen=True, slots=True)
class Certificate:
    """`place` says where it was met, as a phrase such as `served at https://…`."""

    subject: str
    place: str
    expires: float
    lifetime_seconds: float = math.inf


@dataclass(frozen=True, slots=True)
class Observed:
    """If no endpoint gave the member list, `is_listed` is false and `members` stand for the endpoints.

    `hashes` are by member ID, all for the same revisions. `space` may cover only the first keys.
    """

    now: float
    members: tuple[Seen, ...]
    is_listed: bool = True
    hashes: Mapping[int, KvHash] = field(default_factory=dict)
    space: Progress[Space] | None = None
    certificates: tuple[Certificate, ...] = ()
    unchecked: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()  # unchecked too, but neither the user's rights nor the network explain it
    unreadable: tuple[int, ...] = ()  # the members that met damage while they computed their hashes
    endpoints: tuple[Seen, ...] = ()  # those that the client was given
    roles: Mapping[str, Sequence[Permission]] = field(default_factory=dict)
    stores_limits: bool = False  # by the keys, which is all that tells if no member enforces them

    @property
    def voters(self) -> list[Seen]:
        return [seen for seen in self.members if not seen.member.is_learner]

    @property
    def responding(self) -> list[tuple[Seen, Status]]:
        """The members that gave a status, apart from shadows, whose faults are not the cluster's."""
        return [(seen, seen.status) for seen in self.members if seen.status and not seen.is_shadow]

    @property
    def serving_endpoints(self) -> list[str]:
        return [seen.endpoint for seen in self.members if seen.serves]

    def is_running(self, seen: Seen, witnesses: Sequence[Seen] = ()) -> bool:
        """Whether a member responds here, or is connected to a witness. By default, every member is one."""
        return seen.status is not None or any(_vouches_for(each, seen) for each in witnesses or self.members)

    def presence(self, seen: Seen) -> Presence:
        """Tell whether a member runs. It is down only if it never started, or if its peers miss it.

        A failed connection from here proves nothing, because this client may come through a tunnel.
        """
        if self.is_running(seen):
            return "up"
        if not seen.member.name:
            return "down"
        witnesses = [each for each in self.members if each.serves] or self.members
        families = (name for each in witnesses for name in _peer_metrics(each).families)
        return "down" if self.is_listed and any(name.startswith("etcd_") for name in families) else "unknown"

    def misses(self, witness: Seen, seen: Seen) -> bool:
        """Whether a witness's own metrics show no connection to a running member, in both samples."""
        has_just_started = seen.status is not None and seen.first.status is None
        if has_just_started or not self.is_running(seen):
            return False
        return all(
            0 < metrics.member_id == witness.member.id
            and not metrics.whole("etcd_network_active_peers", Remote=seen.hex_id)
            for metrics in (witness.first.metrics, witness.last.metrics)
        )

    def takes_part(self, seen: Seen) -> bool:
        """A voter or replica that responds must serve. One out of reach must be connected to the leader."""
        if seen.status:
            works = seen.knows_leader if seen.status.is_learner and not seen.is_replica else seen.serves
            # If too many disks hang, the checks of the commits and the disks report that instead.
            writing = sum(each.hang is None for each in self.voters)
            is_spared = seen.is_replica or writing >= quorum_of(len(self.voters))
            is_left_behind = seen.hang is not None and is_spared
            return works and not seen.abstains and not seen.stranding and not is_left_behind
        witnesses = [each for each in self.members if each.serves and each.metrics.families]
        return self.is_running(seen, [each for each in witnesses if each.role == "leader"] or witnesses)

    def entries_behind(self, seen: Seen) -> int:
        """Count the entries that were committed at the first samples, and that a member still lacks."""
        if seen.last.read_seconds is not None and seen.last.read_seconds < PROMPT_SECONDS:
            return 0
        earlier = [each.first.status for each in self.members if each.first is not each.last]
        committed = max((status.raft_index for status in earlier if status), default=0)
        matched = min(each.last.progress.get(seen.member.id, committed) for each in self.members)
        return max(0, committed - (seen.status.raft_applied_index if seen.status else matched))

    def name_of(self, member_id: int) -> str:
        return next((seen.name for seen in self.members if seen.member.id == member_id), f"{member_id:x}")
