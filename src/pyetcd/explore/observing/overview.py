"""Sums up what was observed of a cluster, in the figures that `etcdctl top` and the UI show."""

from __future__ import annotations

from dataclasses import dataclass

from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import Unavailable
from pyetcd.explore.metrics import PUTS
from pyetcd.explore.observing.facts import Observed, Presence, Seen, role_of
from pyetcd.explore.observing.observer import Observer
from pyetcd.explore.work import Refused


@dataclass(frozen=True, slots=True)
class MemberState:
    """Sizes are in bytes, and unknown values are None.

    `role` is `leader`, `follower`, `learner`, `replica`, `no leader` or `unreachable`. `raft_lag` counts the
    committed entries that the member has not applied. An unreachable member's `presence` is what its peers
    tell.
    """

    id: int
    name: str
    endpoint: str
    role: str
    version: str | None = None
    db_size: int | None = None
    db_size_in_use: int | None = None
    quota: int | None = None
    raft_lag: int | None = None
    read_seconds: float | None = None
    fsync_seconds: float | None = None
    puts_per_second: float | None = None
    reads_per_second: float | None = None
    error: str = ""
    is_learner: bool = False
    presence: Presence = "unknown"


@dataclass(frozen=True, slots=True)
class Overview:
    """`leader` is a member's ID, or 0. The rate of reads leaves out the monitor's own."""

    cluster_id: int
    leader: int
    term: int
    revision: int
    puts_per_second: float | None
    reads_per_second: float | None
    alarms: list[str]
    members: list[MemberState]


class Monitor(Observer):
    """Keeps a connection to each member until it is closed. Threads may share it."""

    def client_of(self, member_id: int) -> Client:
        """Return the monitor's client for one member. Raise Refused if that member does not respond."""
        for look in self.latest, self.glance:
            for seen in look().members:
                if seen.status and seen.member.id == member_id:
                    client = self.client_at(seen.endpoint)
                    if not seen.is_balanced or client.maintenance.status().member_id == member_id:
                        return client
        raise Refused(f"member {member_id:x} does not respond")

    def overview(self) -> Overview:
        """Rates cover the time since the previous call. Raise EtcdError if no member responds."""
        return overview_of(self.glance())


def overview_of(observed: Observed) -> Overview:
    """Raise EtcdError if no member responds."""
    statuses = [seen.status for seen in observed.members if seen.status]
    if not statuses:
        sample = observed.endpoints[0].last
        raise sample.failure or Unavailable(sample.error or "no member responds")
    newest = max(statuses, key=lambda status: (status.raft_term, status.raft_index, status.leader))
    members = [_state(observed, seen) for seen in observed.members]
    puts = [each.puts_per_second for each in members if each.puts_per_second is not None]
    reads = [each.reads_per_second for each in members if each.reads_per_second is not None]
    return Overview(
        cluster_id=newest.cluster_id,
        leader=max(0, *(status.leader for status in statuses if status.raft_term == newest.raft_term)),
        term=newest.raft_term,
        revision=max(status.revision for status in statuses),
        puts_per_second=max(puts, default=None),  # every member applies every put
        reads_per_second=sum(reads) if reads else None,
        alarms=sorted(
            {" ".join(text.split()) for status in statuses for text in status.errors if "alarm:" in text}
        ),
        members=members,
    )


def _state(observed: Observed, seen: Seen) -> MemberState:
    member, status, presence = seen.member, seen.status, observed.presence(seen)
    who = member.id, member.name, seen.endpoint or next(iter(member.client_urls), "")
    if status is None:
        return MemberState(
            *who, "unreachable", error=seen.last.error, is_learner=member.is_learner, presence=presence
        )
    return MemberState(
        *who,
        role_of(member.id, status.leader, status.is_learner, seen.is_replica),
        version=status.version,
        db_size=status.db_size,
        db_size_in_use=status.db_size_in_use,
        quota=seen.quota or None,
        # Another member's latest sample may be younger than this one, so its commit index proves no lag.
        raft_lag=max(status.raft_index - status.raft_applied_index, observed.entries_behind(seen)),
        read_seconds=seen.last.read_seconds,
        fsync_seconds=seen.fsync_seconds,
        puts_per_second=seen.rate(PUTS),
        reads_per_second=seen.reads_per_second,
        is_learner=status.is_learner,
        presence=presence,
    )
