"""Checks what clients get: one cluster behind all endpoints, and no refused or stalled writes."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations

from pyetcd.doctor.checks.wording import absence, moment, period
from pyetcd.doctor.findings import Finding
from pyetcd.explore.facts import PROMPT_SECONDS, Observed, Sample, Seen

_REFUSALS = {  # by the label `reason`: the cause, and the flag that sets the limit
    "prefix-quota": ("the prefix has reached its quota", "--prefix-quota"),
    "space": ("the database is nearly full", "--quota-backend-bytes"),
    "history": ("keys are rewritten faster than their history is compacted", "--quota-backend-bytes"),
}


def clusters(observed: Observed) -> Iterator[Finding]:
    asked = {seen.endpoint: seen for seen in (*observed.endpoints, *observed.members)}.values()
    if any(_are_apart(a.first, b.first) and _are_apart(a.last, b.last) for a, b in combinations(asked, 2)):
        evidence = tuple(
            f"{seen.endpoint}: cluster {status.cluster_id:x}, {seen.role}, revision {status.revision}"
            for seen in asked
            if (status := seen.status)
        )
        cure = (
            "# If an endpoint is wrong, correct it in every client. Otherwise back up each cluster.",
            "# Then keep one cluster, and add the other members to it with empty data directories.",
        )
        yield Finding("clusters", "critical", "The endpoints belong to different clusters.", evidence, cure)


def _are_apart(a: Sample, b: Sample) -> bool:
    """Equal IDs prove nothing: `--force-new-cluster` keeps them, and equal flags give equal IDs."""
    if not (a.status and b.status and a.status.cluster_id and b.status.cluster_id):
        return False
    both_serve = a.read_seconds is not None and b.read_seconds is not None
    has_forked = both_serve and a.status.leader != b.status.leader and a.members != b.members
    ids = {each.metrics.member_id for each in (a, b)}
    starts = {each.metrics.value("process_start_time_seconds") for each in (a, b)}
    runs_twice = all(ids) and len(ids) < len(starts)
    return a.status.cluster_id != b.status.cluster_id or has_forked or runs_twice


def endpoints(observed: Observed) -> Iterator[Finding]:
    """Account for the given endpoints that neither serve nor appear in a finding about their member."""
    absent = [seen.member for seen in observed.members if not observed.takes_part(seen)]
    useless = [seen for seen in observed.endpoints if not seen.serves and seen.member not in absent]
    if useless and any(seen.serves for seen in observed.members):
        summary = f"Clients cannot write through {', '.join(seen.endpoint for seen in useless)}."
        cure = ("# Mend the connection, or take the endpoint out of every client's list.",)
        yield Finding("endpoints", "warning", summary, tuple(map(absence, useless)), cure)


def commits(observed: Observed) -> Iterator[Finding]:
    """A read does not prove that writes work, because pyetcd answers heartbeats while its disk hangs."""
    newest = max((status.raft_index for _, status in observed.responding), default=0)
    current = [seen for seen, status in observed.responding if seen.serves and status.raft_index == newest]
    seconds = max((seen.metrics.whole("pyetcd_commit_stall_seconds") for seen in current), default=0)
    if seconds >= PROMPT_SECONDS:
        evidence = (f"a log entry has waited for at least {period(seconds)}",)
        cure = ("# Look for hanging disks. A majority of the voters must be able to sync the log.",)
        yield Finding("commits", "critical", "The cluster commits no writes.", evidence, cure)


def refusals(observed: Observed) -> Iterator[Finding]:
    found: dict[tuple[str, str], list[tuple[float, Seen]]] = {}
    for seen, _ in observed.responding:
        for_root = seen.metrics.series("pyetcd_prefix_refused_since_timestamp_seconds")
        for labels, since in for_root or seen.metrics.series("pyetcd_writes_refused_since_timestamp_seconds"):
            found.setdefault((labels.get("reason", ""), labels.get("prefix", "")), []).append((since, seen))
    for (reason, prefix), where in sorted(found.items()):
        cause, flag = _REFUSALS.get(reason, (reason, "limit"))
        which, since = f"Writes under {prefix}" if prefix else "Some writes", min(at for at, _ in where)
        summary = f"{which} have been refused since {moment(since)}, because {cause}."
        evidence = tuple(f"{seen.name} has refused them since {moment(at)}" for at, seen in where)
        cure = (f"# Delete keys, or restart the members with a larger {flag}.", "etcdctl space --depth 2")
        yield Finding("refusals", "warning", summary, evidence, cure)
