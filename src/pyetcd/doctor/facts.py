"""What was observed of a cluster. Sizes are in bytes, and times are Unix seconds."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from pyetcd.client.admin_results import KvHash, Member, Status
from pyetcd.doctor.scrapes import Scrape
from pyetcd.explore import Progress, Space, key_text
from pyetcd.proto import shadows

CROWDED_SHARE = 0.8  # of the quota


@dataclass(frozen=True, slots=True)
class Sample:
    """One look at an endpoint. Without a `status`, `error` says why."""

    status: Status | None = None
    metrics: Scrape = field(default_factory=Scrape)
    error: str = ""


@dataclass(frozen=True, slots=True)
class Seen:
    """A member, at the beginning and at the end of the examination."""

    member: Member
    endpoint: str = ""
    first: Sample = Sample()
    last: Sample = Sample()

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
    def is_go(self) -> bool:
        """False also if that is unknown. Both programs report the same versions otherwise."""
        return self.metrics.label("etcd_server_go_version", "server_go_version").startswith("go")

    @property
    def knows_leader(self) -> bool:
        """One look is enough, because the other may have met an election."""
        return any(sample.status and sample.status.leader for sample in (self.first, self.last))

    @property
    def quota(self) -> int:
        """The member's quota, or 0 if it has none or does not tell."""
        told = self.status.db_size_quota if self.status else 0
        return max(0, told or self.metrics.whole("etcd_server_quota_backend_bytes"))

    @property
    def is_crowded(self) -> bool:
        return self.status is not None and 0 < CROWDED_SHARE * self.quota <= self.status.db_size

    @property
    def uptime_seconds(self) -> float:
        """It is 0 if the member does not tell."""
        started = self.metrics.value("process_start_time_seconds")
        return max(0.0, self.metrics.at - started) if started else 0.0


@dataclass(frozen=True, slots=True)
class Certificate:
    """`place` says where it was met, as a phrase such as `served at https://…`."""

    subject: str
    place: str
    expires: float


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

    @property
    def voters(self) -> list[Seen]:
        return [seen for seen in self.members if not seen.member.is_learner]

    @property
    def responding(self) -> list[tuple[Seen, Status]]:
        """The members that gave a status, apart from shadows, whose faults are not the cluster's."""
        return [(seen, seen.status) for seen in self.members if seen.status and not seen.is_shadow]

    def is_running(self, seen: Seen) -> bool:
        """Whether a member responds here, or is connected to one that does."""
        return seen.status is not None or any(
            other.metrics.whole("etcd_network_active_peers", Remote=seen.hex_id) > 0 for other in self.members
        )

    def entries_behind(self, seen: Seen) -> int:
        """Count the entries that were committed at the beginning, and that a member has still not applied."""
        committed = max(
            (each.first.status.raft_index for each in self.members if each.first.status), default=0
        )
        return max(0, committed - seen.status.raft_applied_index) if seen.status else 0

    def name_of(self, member_id: int) -> str:
        return next((seen.name for seen in self.members if seen.member.id == member_id), f"{member_id:x}")
