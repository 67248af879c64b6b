"""Gathers the facts about a cluster.

Rules that hold here:

* Only a login enters the log. Alarms come from each member's status, because listing them is a proposal.
* Work that grows with the data is bounded by `Effort`, and keeps one member busy at a time.
* The client's own endpoints come first, because advertised URLs are often out of reach. Credentials that
  were given for TLS never go to a plain URL.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import replace
from enum import Enum, auto
from typing import TypeVar

from pyetcd import explore
from pyetcd.client.admin_results import KvHash, Member, Status
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import AuthenticationFailed, Compacted, EtcdError, Unavailable
from pyetcd.doctor import handshakes
from pyetcd.doctor.facts import Observed, Sample, Seen
from pyetcd.doctor.scrapes import Scrape, scrape
from pyetcd.explore import Progress, Space
from pyetcd.explore.metrics import Unknown
from pyetcd.logs.gotext import decimal_size
from pyetcd.net.endpoints import Target

WATCH_SECONDS = 2.0
HASH_BYTES_MAX = 1_000_000_000
HASH_SECONDS = 600.0
HASH_ROUNDS = 3
SCAN_SECONDS = 5.0
SCAN_BYTES_MAX = 256_000_000
REFUSED = "connection refused"
SOME_LEADER = -1  # metrics say whether a member knows a leader, but not which

T = TypeVar("T")


class Effort(Enum):
    LIGHT = auto()  # asks only for status and metrics, so it may be repeated every few seconds
    BOUNDED = (
        auto()
    )  # hashes up to HASH_BYTES_MAX, and reads the latest history and first keys of a crowded database
    FULL = auto()


def observe(client: Client, effort: Effort = Effort.BOUNDED, *, seconds: float = WATCH_SECONDS) -> Observed:
    """Sample every member twice, `seconds` apart. Raise AuthenticationFailed for bad credentials."""
    with ExitStack() as stack:
        endpoints = _Endpoints(client, stack)
        members, is_listed = endpoints.first_look()
        time.sleep(seconds)
        last = endpoints.sample(seen.endpoint for seen in members if seen.status)
        members = [replace(seen, last=last.get(seen.endpoint, seen.first)) for seen in members]
        observed = Observed(time.time(), tuple(members), is_listed)
        if effort is Effort.LIGHT:
            return observed
        config = client.config
        certificates, unchecked = handshakes.certificates(members, config.tls, config.dial_timeout)
        try:
            observed = replace(observed, hashes=_hashes(observed, endpoints.clients, effort))
        except (EtcdError, explore.Refused) as error:
            unchecked.append(f"The hashes were not compared: {error}.")
        try:
            observed = replace(observed, space=_space(observed, endpoints.clients, effort))
        except EtcdError as error:
            unchecked.append(f"The keys that fill the database were not read: {error}.")
    return replace(observed, certificates=tuple(certificates), unchecked=tuple(unchecked))


class _Endpoints:
    """A client for each endpoint that was tried. `stack` closes them."""

    def __init__(self, client: Client, stack: ExitStack) -> None:
        self._client = client
        self._stack = stack
        self.clients: dict[str, Client] = {}

    def first_look(self) -> tuple[list[Seen], bool]:
        """Find and sample the members. Also return whether some endpoint gave their list."""
        samples = self.sample(self._client.endpoints)
        listed = self._member_list(samples)
        if not listed:
            return [Seen(_stand_in(url, each), url, each, each) for url, each in samples.items()], False
        missing = [member for member in listed if not _serving(member, samples)]
        samples |= self.sample(url for each in missing for url in self._usable(each) if url not in samples)
        members = []
        for member in sorted(listed, key=lambda member: member.name):
            url = _serving(member, samples)
            sample = samples[url] if url else Sample(error=_absence(member, samples))
            members.append(Seen(member, url, sample, sample))
        return members, True

    def sample(self, urls: Iterable[str]) -> dict[str, Sample]:
        urls = list(urls)
        for url in urls:
            if url not in self.clients:
                self.clients[url] = self._stack.enter_context(self._client.at(url))
        return self._at_each(urls, _sample)

    def _at_each(self, urls: Sequence[str], ask: Callable[[Client], T]) -> dict[str, T]:
        with ThreadPoolExecutor(len(urls) or 1) as pool:
            return dict(zip(urls, pool.map(ask, [self.clients[url] for url in urls]), strict=True))

    def _member_list(self, samples: Mapping[str, Sample]) -> list[Member]:
        """Ask the voter that has applied the most. This needs no quorum."""
        voters = {url: s.status for url, s in samples.items() if s.status and not s.status.is_learner}
        for url in sorted(voters, key=lambda url: -voters[url].raft_applied_index):
            with suppress(Unavailable):
                return self.clients[url].cluster.members(serializable=True)
        return []

    def _usable(self, member: Member) -> list[str]:
        config = self._client.config
        needs_tls = all(target.speaks_tls(config.tls is not None) for target in config.targets)
        targets = [target for target in map(Target, member.client_urls) if not target.problem]
        return [
            each.endpoint
            for each in targets
            if "@" not in each.name
            if each.speaks_tls(True) or not needs_tls
        ]


def _serving(member: Member, samples: Mapping[str, Sample]) -> str:
    return next(
        (url for url, each in samples.items() if each.status and each.status.member_id == member.id), ""
    )


def _absence(member: Member, samples: Mapping[str, Sample]) -> str:
    for url in member.client_urls:
        if url in samples:
            return samples[url].error or f"another member answers at {url}"
    return "it advertises no URL that this client may use" if member.name else "it has never started"


def _stand_in(url: str, sample: Sample) -> Member:
    status = sample.status
    return Member(status.member_id if status else 0, url, [], [url], status is not None and status.is_learner)


def _sample(client: Client) -> Sample:
    """Metrics replace the status where a login is impossible: at a learner, or without a leader."""
    try:
        metrics = scrape(client.config.targets[0], client.config.tls, client.config.timeout)
    except Unknown as error:
        if str(error).endswith(REFUSED):  # the client would try again until its timeout
            return Sample(error=f"{client.endpoints[0]}: {REFUSED}")
        metrics = Scrape()
    can_log_in = metrics.value("etcd_server_has_leader") != 0 and not metrics.whole("etcd_server_is_learner")
    if client.config.user and not can_log_in:
        return Sample(_status_in(metrics), metrics)
    try:
        return Sample(client.maintenance.status(), metrics)
    except AuthenticationFailed:
        raise
    except EtcdError as error:
        if metrics.label("etcd_server_id", "server_id"):
            return Sample(_status_in(metrics), metrics, str(error))
        return Sample(error=str(error).removeprefix("etcd is unavailable: "))


def _status_in(metrics: Scrape) -> Status:
    return Status(
        member_id=int(metrics.label("etcd_server_id", "server_id") or "0", 16),
        cluster_id=0,
        revision=metrics.whole("etcd_debugging_mvcc_current_revision"),
        version=metrics.label("etcd_server_version", "server_version"),
        leader=SOME_LEADER if metrics.whole("etcd_server_has_leader") else 0,
        db_size=metrics.whole("etcd_mvcc_db_total_size_in_bytes"),
        db_size_in_use=metrics.whole("etcd_mvcc_db_total_size_in_use_in_bytes"),
        db_size_quota=0,
        raft_term=0,
        raft_index=metrics.whole("etcd_server_proposals_committed_total"),
        raft_applied_index=metrics.whole("etcd_server_proposals_applied_total"),
        is_learner=bool(metrics.whole("etcd_server_is_learner")),
        errors=[],
        storage_version="",
    )


def _current(observed: Observed) -> list[tuple[Seen, Status]]:
    """Return the voters that can be asked for data, the leader last."""
    voters = [(seen, status) for seen, status in observed.responding if not status.is_learner]
    current = [each for each in voters if each[0].knows_leader and not observed.entries_behind(each[0])]
    return sorted(current, key=lambda each: each[1].leader == each[1].member_id)


def _hashes(observed: Observed, clients: Mapping[str, Client], effort: Effort) -> dict[int, KvHash]:
    """Hash the voters at one revision. A difference counts only if a second round shows it too."""
    current = _current(observed)
    if len(current) < 2:
        return {}
    size = max(status.db_size_in_use for _, status in current)
    if size > HASH_BYTES_MAX and effort is not Effort.FULL:
        raise explore.Refused(
            f"each member would read {decimal_size(size)}; `etcdctl doctor --full` does that"
        )
    asked = {seen.member.id: clients[seen.endpoint] for seen, _ in current}
    has_differed = False
    for _ in range(HASH_ROUNDS):
        revision = min(client.maintenance.status().revision for client in asked.values())
        with suppress(Compacted):
            found = {
                id: each.maintenance.hash_kv(revision, timeout=HASH_SECONDS) for id, each in asked.items()
            }
            if len({each.compact_revision for each in found.values()}) > 1:
                continue
            if len(set(found.values())) == 1:
                return found
            if has_differed:
                # Healthy members have several hashes for a compacted store without keys (see `mvcc.hash`).
                return found if any(_may_have_keys(each, revision) for each in asked.values()) else {}
            has_differed = True
    raise explore.Refused("the members were at different compactions each time")


def _may_have_keys(client: Client, revision: int) -> bool:
    try:
        return client.range(b"", prefix=True, count_only=True, revision=revision, serializable=True).total > 0
    except Compacted:
        raise
    except EtcdError:  # as during the alarm CORRUPT
        return True


def _space(observed: Observed, clients: Mapping[str, Client], effort: Effort) -> Progress[Space] | None:
    """Read history and keys from a follower, if a finding will show them. The progress is in keys."""
    current = _current(observed)
    if not current or not any(seen.is_crowded for seen, _ in observed.responding):
        return None
    began, scan = time.monotonic(), None
    for step in explore.space(clients[current[0][0].endpoint], depth=2, most=5, history="latest"):
        if (replayed := step.result.replayed) is None:  # the history comes first, and has its own bound
            began = time.monotonic()
            continue
        scan = Progress(step.done - replayed.revisions, step.total - replayed.revisions, step.result)
        is_much = step.result.total.size > SCAN_BYTES_MAX or time.monotonic() - began > SCAN_SECONDS
        if is_much and effort is not Effort.FULL:
            break
    return scan
