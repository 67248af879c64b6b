"""Samples a cluster for the doctor, `top`, the UI and `Monitor`. Each endpoint has a thread of its own.

Rules that hold here:

* Only a login enters the log. Alarms come from each member's status, because listing them is a proposal.
* The client's own endpoints come first, because advertised URLs are often out of reach. Credentials that
  were given for TLS never go to a plain URL.
* A sample belongs to the member that gave it. Behind a balancer, each connection may reach another member, so
  the metrics are fetched until they are those of the member that gave the status.
"""

from __future__ import annotations

import time
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from threading import Condition, Thread

from pyetcd.client.admin_results import Member, Status
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import AuthenticationFailed, EtcdError, PermissionDenied, Unavailable
from pyetcd.explore.fetching import Unknown, debug_variables, learners_max_at, scrape
from pyetcd.explore.metrics import Scrape
from pyetcd.explore.observing.facts import Observed, Sample, Seen
from pyetcd.net.endpoints import Target
from pyetcd.proto.errors import DAMAGED
from pyetcd.proto.replicas import is_replica

WAIT_SECONDS = 0.5
REQUEST_SECONDS = 2.0
SILENCE_SECONDS = 5.0
REFUSED = "connection refused"
SOME_LEADER = -1  # a follower's metrics say whether it knows a leader, but not which
_REFETCHES_MAX = 10  # of metrics, for one sample


class Observer:
    """Keeps a connection to each endpoint until it is closed. Threads may share it."""

    def __init__(self, client: Client, *, finds_members: bool = True) -> None:
        """Without `finds_members`, only the client's own endpoints are asked."""
        self._client = client
        self._finds_members = finds_members
        self._sampled = Condition()
        self._endpoints = {url: _Endpoint(client.at(url)) for url in client.endpoints}
        self._given = list(self._endpoints.values())
        self._members: list[Member] = []
        self._cluster_id = 0

    def close(self) -> None:
        with self._sampled:
            for endpoint in self._endpoints.values():
                endpoint.client.close()

    def client_at(self, endpoint: str) -> Client:
        return self._endpoints[endpoint].client

    def watch(self, seconds: float) -> Observed:
        """Take two samples, `seconds` apart. Each request gets the client's whole timeout."""
        with self._sampled:
            self._sample(self._given, is_patient=True)
            self._sample(self._discover(), is_patient=True)
            time.sleep(seconds)
            self._sample([each for each in self._endpoints.values() if each.last.status], is_patient=True)
            return self.latest()

    def glance(self) -> Observed:
        """Take one more sample. A slow endpoint keeps its previous one for up to SILENCE_SECONDS."""
        with self._sampled:
            self._sample(list(self._endpoints.values()), is_patient=False)
            self._sample(self._discover(), is_patient=False)
            return self.latest()

    def again(self, seen: Seen) -> Seen:
        """Return a member with a new sample of its endpoint, which is not kept."""
        return replace(seen, last=self._endpoints[seen.endpoint].sample(REQUEST_SECONDS, False))

    def latest(self) -> Observed:
        """Return what is known, without a request."""
        with self._sampled:
            given = tuple(self._seen_at(each, self._member_at(each)) for each in self._given)
            members = tuple(map(self._seen, self._members))
        return Observed(time.time(), members or given, bool(members), endpoints=given)

    def _sample(self, endpoints: list[_Endpoint], is_patient: bool) -> None:
        seconds = self._client.config.timeout if is_patient else REQUEST_SECONDS
        misses_member = not all(map(self._serving, self._members))

        def run(endpoint: _Endpoint) -> None:
            sample = Sample(error=f"{endpoint.url}: its answer is not understood")
            try:
                sample = endpoint.sample(seconds, misses_member)
            finally:
                with self._sampled:
                    endpoint.before, endpoint.last, endpoint.is_busy = endpoint.last, sample, False
                    self._sampled.notify_all()

        idle = [endpoint for endpoint in endpoints if not endpoint.is_busy]
        for endpoint in idle:
            endpoint.is_busy, endpoint.asked_at = True, time.monotonic()
            Thread(target=run, args=(endpoint,), daemon=True).start()
        wait_for = self._sampled.wait_for
        wait_for(lambda: not any(each.is_busy for each in idle), None if is_patient else WAIT_SECONDS)
        # A given endpoint is not called silent before its first sample has had time.
        wait_for(lambda: self._has_begun() or any(each.last.status for each in self._given))
        wait_for(self._has_begun, SILENCE_SECONDS)
        for each in endpoints:
            if each.is_busy and not each.last.error and time.monotonic() - each.asked_at > SILENCE_SECONDS:
                each.last = Sample(error=f"{each.url}: no response")

    def _has_begun(self) -> bool:
        return all(each.last.status or each.last.error for each in self._given)

    def _discover(self) -> list[_Endpoint]:
        """Take the newest member list of the cluster that most endpoints have. Return the new endpoints."""
        answers = [(e.last.status, e.last.members) for e in self._given if e.last.status and e.last.members]
        if answers:
            votes = Counter(status.cluster_id for status, _ in answers)
            status, members = max(answers, key=lambda t: (votes[t[0].cluster_id], t[0].raft_applied_index))
            self._cluster_id, self._members = status.cluster_id, sorted(members, key=lambda each: each.name)
        missing = [each for each in self._members if self._finds_members and not self._has_own_endpoint(each)]
        urls = {url for each in missing for url in each.client_urls if self._may_use(Target(url))}
        added = {url: _Endpoint(self._client.at(url)) for url in sorted(urls - self._endpoints.keys())}
        self._endpoints |= added
        return list(added.values())

    def _may_use(self, target: Target) -> bool:
        config = self._client.config
        needs_tls = all(each.speaks_tls(config.tls is not None) for each in config.targets)
        return not target.problem and "@" not in target.name and (target.speaks_tls(True) or not needs_tls)

    def _is_at(self, member: Member, endpoint: _Endpoint) -> bool:
        if status := endpoint.last.status:
            cluster_ids = {status.cluster_id, self._cluster_id} - {0}
            return status.member_id == member.id and len(cluster_ids) < 2
        return any(Target(url).name == Target(endpoint.url).name for url in member.client_urls)

    def _serving(self, member: Member) -> list[_Endpoint]:
        """Return the endpoints at which a member has answered, balancers last."""
        found = [each for each in self._endpoints.values() if each.last.status and self._is_at(member, each)]
        return sorted(found, key=lambda each: each.is_balanced)

    def _has_own_endpoint(self, member: Member) -> bool:
        return any(not each.is_balanced for each in self._serving(member))

    def _member_at(self, endpoint: _Endpoint) -> Member:
        """An endpoint that is no listed member's gets a stand-in, which is named after it."""
        url, status = endpoint.url, endpoint.last.status
        id, is_learner = (status.member_id, status.is_learner) if status else (0, False)
        stand_in = Member(id, url, [], [url], is_learner)
        return next((each for each in self._members if self._is_at(each, endpoint)), stand_in)

    def _seen_at(self, endpoint: _Endpoint, member: Member) -> Seen:
        """Pair an endpoint's last two samples, if one member gave both."""
        first = last = endpoint.last
        old, new = endpoint.before.status, last.status
        if old and new and old.member_id == new.member_id:
            own_reads = sum(each.before.own_reads for each in {endpoint, *self._serving(member)})
            first = replace(endpoint.before, own_reads=own_reads)
        return Seen(member, endpoint.url, first, last, is_balanced=endpoint.is_balanced)

    def _seen(self, member: Member) -> Seen:
        serving = self._serving(member)
        if serving:
            return self._seen_at(serving[0], member)
        why = "it advertises no URL that this client may use" if self._finds_members else "it was not asked"
        for url, each in self._endpoints.items():
            if url in member.client_urls or self._is_at(member, each):
                why = f"another member answers at {url}" if each.last.status else each.last.error
        absence = Sample(error=(why or "no response") if member.client_urls else "it has not started")
        return Seen(member, "", absence, absence)


class _Endpoint:
    """The last two samples of one URL."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.url = client.endpoints[0]
        self.before = self.last = Sample()
        self.is_busy = False
        self.is_balanced = False
        self.asked_at = 0.0
        self._token = ""  # of the previous sample; root's adds users and prefixes to the metrics
        self._limit = 0  # of learners
        self._limit_as_of: float | None = None  # the start of the member's process

    def sample(self, seconds: float, with_progress: bool) -> Sample:
        """Metrics replace the status where a login is impossible: at a member that takes no writes."""
        config = self.client.config
        deadline = time.monotonic() + seconds
        try:
            metrics = scrape(config.targets[0], config.tls, seconds, self._token)
        except Unknown as error:
            if str(error).endswith(REFUSED):  # the client would try again until its timeout
                return Sample(error=f"{self.url}: {REFUSED}")
            metrics = Scrape()
        sample = Sample(_status_in(metrics), metrics, at=time.monotonic())
        is_closed = metrics.value("etcd_server_has_leader") == 0 or _is_plain_learner(metrics)
        is_stranded = any(value for _, value in metrics.series("pyetcd_stranded"))
        if config.user and not self._token and sample.status and (is_closed or is_stranded):
            return sample
        try:
            reported = self._status(sample.status)
            sample = self._with_metrics_of(reported.member_id, replace(sample, status=reported), deadline)
            self._token = self.client.auth.token()
            if not (reported.is_learner and _is_plain_learner(sample.metrics)):  # it serves none of the rest
                listed = self.client.cluster.members(serializable=True)  # a proxy lists itself, without an ID
                sample = replace(sample, members=[each for each in listed if each.id])
                if any(is_replica(each.name, each.is_learner) for each in listed):
                    sample = replace(sample, learners_max=self._learners_max(sample.metrics, seconds))
                if with_progress and sample.metrics.whole("etcd_server_is_leader"):
                    sample = replace(sample, progress=self._progress(seconds))
                sample = self._with_read(sample, seconds)
        except EtcdError as error:
            status = None if isinstance(error, AuthenticationFailed) else sample.status
            text = str(error).removeprefix("etcd is unavailable: ")
            return replace(sample, status=status, error=text, failure=error)
        return sample

    def _with_metrics_of(self, member_id: int, sample: Sample, deadline: float) -> Sample:
        """Fetch the metrics again until they are this member's. If they never are, set them apart.

        A failed fetch is repeated once, because a balancer may have chosen a member that is down.
        """
        config = self.client.config
        for _ in range(_REFETCHES_MAX):
            self.is_balanced |= sample.metrics.member_id not in (0, member_id)
            seconds = deadline - time.monotonic()
            if sample.metrics.member_id == member_id or seconds <= 0:
                break
            with suppress(Unknown):
                metrics = scrape(config.targets[0], config.tls, seconds, self._token)
                sample = replace(sample, metrics=metrics, at=time.monotonic())
            if not sample.metrics.member_id and not self.is_balanced:
                break
        if sample.metrics.member_id in (0, member_id):
            return sample
        return replace(sample, metrics=Scrape(), other_metrics=sample.metrics)

    def _status(self, in_metrics: Status | None) -> Status:
        try:
            return self.client.maintenance.status()
        except PermissionDenied:  # some releases tell it only to root
            if in_metrics is None:
                raise
            return in_metrics

    def _learners_max(self, metrics: Scrape, seconds: float) -> int:
        """Read the limit once for each start of the member."""
        config, start = self.client.config, metrics.value("process_start_time_seconds")
        if start != self._limit_as_of and not self.is_balanced:
            self._limit, self._limit_as_of = learners_max_at(config.targets[0], config.tls, seconds), start
        return self._limit

    def _progress(self, seconds: float) -> dict[int, int]:
        config = self.client.config
        with suppress(KeyError, TypeError, ValueError):
            progress = debug_variables(config.targets[0], config.tls, seconds)["raft.status"]["progress"]
            return {int(id, 16): int(progress[id]["match"]) for id in progress}
        return {}

    def _with_read(self, sample: Sample, seconds: float) -> Sample:
        if not (sample.status and sample.status.leader):
            return sample
        began, own_reads = time.monotonic(), 1
        try:
            self.client.get(b"health", timeout=seconds)
        except Unavailable:
            raise
        except EtcdError:  # a refusal, such as "permission denied", comes after the quorum's confirmation
            own_reads = 0
        return replace(sample, read_seconds=time.monotonic() - began, own_reads=own_reads)


def _is_plain_learner(metrics: Scrape) -> bool:
    """Return whether the metrics show a learner that is no replica. Without any, only a request can tell."""
    return metrics.whole("etcd_server_is_learner") > 0 and not metrics.whole("pyetcd_is_replica")


def _status_in(metrics: Scrape) -> Status | None:
    if not (id := metrics.member_id):
        return None
    leader = id if metrics.whole("etcd_server_is_leader") else SOME_LEADER
    return Status(
        member_id=id,
        cluster_id=0,
        revision=metrics.whole("etcd_debugging_mvcc_current_revision"),
        version=metrics.label("etcd_server_version", "server_version"),
        leader=leader if metrics.whole("etcd_server_has_leader") else 0,
        db_size=metrics.whole("etcd_mvcc_db_total_size_in_bytes"),
        db_size_in_use=metrics.whole("etcd_mvcc_db_total_size_in_use_in_bytes"),
        db_size_quota=0,
        raft_term=0,
        raft_index=metrics.whole("etcd_server_proposals_committed_total"),
        raft_applied_index=metrics.whole("etcd_server_proposals_applied_total"),
        is_learner=bool(metrics.whole("etcd_server_is_learner")),
        errors=[DAMAGED] if metrics.whole("pyetcd_database_damaged") else [],
        storage_version="",
    )
