"""Samples all members of a cluster, for the figures that `etcdctl top` shows.

The client's own endpoints come first, because advertised URLs are often out of reach, for example behind a
tunnel. Each endpoint is sampled in a thread of its own. A slow one keeps its previous sample for up to
SILENCE_SECONDS.
"""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import dataclass, field
from threading import Condition, Thread

from pyetcd.client.admin_results import Member, Status
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError, PermissionDenied, Unavailable
from pyetcd.explore import metrics
from pyetcd.explore.work import Refused
from pyetcd.net.endpoints import Target

WAIT_SECONDS = 0.5
READ_SECONDS = 1.0
METRICS_SECONDS = 2.0
SILENCE_SECONDS = 4.0


@dataclass(frozen=True, slots=True)
class MemberState:
    """Sizes are in bytes, and unknown values are None.

    `role` is `leader`, `follower`, `learner`, `no leader` or `unreachable`. `raft_lag` counts the committed
    entries that the member has not applied.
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


@dataclass(slots=True)
class _Sample:
    at: float = 0.0
    status: Status | None = None
    error: EtcdError | None = None
    members: list[Member] = field(default_factory=list)
    read_seconds: float | None = None
    counters: dict[str, float] = field(default_factory=dict)
    own_reads: int = 0  # that the member has counted, in this sample and all before


class _Endpoint(metrics.Rates[_Sample]):
    last: _Sample

    def __init__(self, client: Client) -> None:
        super().__init__(_Sample(), None)
        self.client = client
        self.is_busy = False
        self.asked_at = 0.0


class Monitor:
    """Keeps a connection to each member until it is closed. Threads may share it."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._sampled = Condition()
        self._endpoints = {url: _Endpoint(client.at(url)) for url in client.endpoints}
        self._members: list[Member] = []

    def close(self) -> None:
        with self._sampled:
            for endpoint in self._endpoints.values():
                endpoint.client.close()

    def client_of(self, member_id: int) -> Client:
        """Return the monitor's client for one member. Raise Refused if that member does not respond."""
        with self._sampled:
            if not self._serving(member_id):
                self.overview()
            if endpoint := self._serving(member_id):
                return endpoint.client
        raise Refused(f"member {member_id:x} does not respond")

    def overview(self) -> Overview:
        """Rates cover the time since the previous call. Raise EtcdError if no member responds."""
        with self._sampled:
            known = list(self._endpoints.values())
            self._sample(known)
            self._sampled.wait_for(
                lambda: any(each.last.status for each in known) or all(each.last.error for each in known)
            )
            self._sample(self._discover())
            statuses = [s for m in self._members if (each := self._serving(m.id)) and (s := each.last.status)]
            if not statuses:
                raise known[0].last.error or Unavailable("no member responds")
            newest = max(statuses, key=lambda status: (status.raft_term, status.raft_index, status.leader))
            members = [self._state(member, newest.raft_index) for member in self._members]
        puts = [each.puts_per_second for each in members if each.puts_per_second is not None]
        reads = [each.reads_per_second for each in members if each.reads_per_second is not None]
        return Overview(
            newest.cluster_id,
            newest.leader,
            newest.raft_term,
            max(status.revision for status in statuses),
            max(puts, default=None),  # every member applies every put
            sum(reads) if reads else None,
            sorted({text.strip() for status in statuses for text in status.errors if "alarm:" in text}),
            sorted(members, key=lambda member: member.name),
        )

    def _sample(self, endpoints: list[_Endpoint]) -> None:
        def run(endpoint: _Endpoint) -> None:
            sample = _take_sample(endpoint.client, endpoint.last.own_reads)
            with self._sampled:
                endpoint.before, endpoint.last, endpoint.is_busy = endpoint.last, sample, False
                self._sampled.notify_all()

        idle = [endpoint for endpoint in endpoints if not endpoint.is_busy]
        for endpoint in idle:
            endpoint.is_busy, endpoint.asked_at = True, time.monotonic()
            Thread(target=run, args=(endpoint,), daemon=True).start()
        self._sampled.wait_for(lambda: not any(endpoint.is_busy for endpoint in idle), WAIT_SECONDS)
        for endpoint in endpoints:
            is_silent = endpoint.is_busy and time.monotonic() - endpoint.asked_at > SILENCE_SECONDS
            if is_silent and (endpoint.last.status or not endpoint.last.error):
                silence = Unavailable(f"{endpoint.client.endpoints[0]} does not respond")
                endpoint.last = _Sample(error=silence)

    def _discover(self) -> list[_Endpoint]:
        """Update the member list. Return new endpoints for the members that no endpoint serves."""
        own = [self._endpoints[url].last.members for url in self._client.endpoints]
        self._members = next(filter(None, own), self._members)
        config, added = self._client.config, []
        needs_tls = all(target.speaks_tls(config.tls is not None) for target in config.targets)
        for member in self._members:
            for url in () if self._serving(member.id) else member.client_urls:
                if url not in self._endpoints and (Target(url).speaks_tls(True) or not needs_tls):
                    with suppress(ValueError):
                        self._endpoints[url] = _Endpoint(self._client.at(url))
                        added.append(self._endpoints[url])
        return added

    def _serving(self, member_id: int) -> _Endpoint | None:
        for endpoint in self._endpoints.values():
            if endpoint.last.status and endpoint.last.status.member_id == member_id:
                return endpoint
        return None

    def _state(self, member: Member, commit_index: int) -> MemberState:
        endpoint = self._serving(member.id)
        if endpoint is None or (status := endpoint.last.status) is None:
            url = next(iter(member.client_urls), "")
            error = self._endpoints[url].last.error if url in self._endpoints else None
            why = str(error or ("no response" if url else "not started"))
            return MemberState(
                member.id, member.name, url, "unreachable", error=why, is_learner=member.is_learner
            )
        quota = status.db_size_quota or metrics.quota(endpoint.last.counters)
        return MemberState(
            member.id,
            member.name,
            endpoint.client.endpoints[0],
            role_of(member.id, status.leader, status.is_learner),
            version=status.version,
            db_size=status.db_size,
            db_size_in_use=status.db_size_in_use,
            quota=quota if quota > 0 else None,
            raft_lag=max(0, commit_index - status.raft_applied_index),
            read_seconds=endpoint.last.read_seconds,
            fsync_seconds=endpoint.fsync_seconds(),
            puts_per_second=endpoint.rate(metrics.PUTS),
            reads_per_second=endpoint.rate(metrics.READS),
            is_learner=status.is_learner,
        )


def role_of(member_id: int, leader: int, is_learner: bool) -> str:
    if is_learner:
        return "learner"
    if not leader:
        return "no leader"
    return "leader" if leader == member_id else "follower"


def _take_sample(client: Client, own_reads: int) -> _Sample:
    sample = _Sample(time.monotonic(), own_reads=own_reads)
    try:
        status = sample.status = client.maintenance.status()
        sample.counters = metrics.counters(client.endpoints[0], client.config.tls, METRICS_SECONDS)
        if metrics.READS in sample.counters:
            sample.counters[metrics.READS] -= own_reads
            if metrics.HAS_ARCHIVE in sample.counters:  # its report comes with a health check, which reads
                sample.counters[metrics.READS] -= sample.counters.get(metrics.HEALTH_CHECKS, 0)
        if not status.is_learner:  # a learner serves neither request
            sample.members = client.cluster.members(serializable=True)
            began = time.monotonic()
            with suppress(PermissionDenied):  # this error comes after the quorum check
                client.get(b"health", timeout=READ_SECONDS)
                sample.own_reads += 1
            sample.read_seconds = time.monotonic() - began
    except EtcdError as error:
        sample.error = error
    return sample
