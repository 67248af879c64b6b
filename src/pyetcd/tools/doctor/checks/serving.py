"""Checks what clients get: one cluster behind all endpoints, and no refused or stalled writes."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations

from pyetcd.explore.observing.facts import PROMPT_SECONDS, Observed, Sample, Seen
from pyetcd.tools.doctor.checks.wording import absence, moment, period
from pyetcd.tools.doctor.findings import Finding

_REFUSALS = {  # by the label `reason`: the cause, and the flag that sets the limit
    "prefix-quota": ("the prefix has reached its quota", "--prefix-quota"),
    "space": ("the database is nearly full", "--quota-backend-bytes"),
    "history": ("keys are rewritten faster than their history is compacted", "--quota-backend-bytes"),
}


def clusters(observed: Observed) -> Iterator[Finding]:
    """Report endpoints that belong to different clusters in both samples."""
    sampled = {seen.endpoint: seen for seen in (*observed.endpoints, *observed.members)}.values()
    pairs = combinations(sampled, 2)
    if any(_clusters_differ(a.first, b.first) and _clusters_differ(a.last, b.last) for a, b in pairs):
        evidence = tuple(
            f"{seen.endpoint}: cluster {seen.status.cluster_id:x}, {seen.role}, "
            f"revision {seen.status.revision}"
            for seen in sampled
            if seen.status
        )
        cure = (
            "# If an endpoint is wrong, correct it in every client. Otherwise back up each cluster.",
            "# Then keep one cluster, and add the other members to it with empty data directories.",
        )
        yield Finding(
            "clusters",
            "critical",
            summary="The endpoints belong to different clusters.",
            evidence=evidence,
            cure=cure,
        )


def _clusters_differ(a: Sample, b: Sample) -> bool:
    """Return whether two samples come from different clusters.

    Equal IDs prove nothing: `--force-new-cluster` keeps them, and equal flags give equal IDs.
    """
    if not (a.status and b.status and a.status.cluster_id and b.status.cluster_id):
        return False
    both_serve = a.read_seconds is not None and b.read_seconds is not None
    has_forked = both_serve and a.status.leader != b.status.leader and a.members != b.members
    ids = {each.metrics.member_id for each in (a, b)}
    starts = {each.metrics.value("process_start_time_seconds") for each in (a, b)}
    runs_twice = all(ids) and len(ids) < len(starts)
    return a.status.cluster_id != b.status.cluster_id or has_forked or runs_twice


def endpoints(observed: Observed) -> Iterator[Finding]:
    """Report the given endpoints that neither serve nor appear in a finding about their member."""
    absent = [seen.member for seen in observed.members if not observed.takes_part(seen)]
    useless = [seen for seen in observed.endpoints if not seen.serves and seen.member not in absent]
    if useless and any(seen.serves for seen in observed.members):
        summary = f"Clients cannot write through {', '.join(seen.endpoint for seen in useless)}."
        cure = ("# Mend the connection, or take the endpoint out of every client's list.",)
        yield Finding(
            "endpoints", "warning", summary=summary, evidence=tuple(map(absence, useless)), cure=cure
        )


def commits(observed: Observed) -> Iterator[Finding]:
    """Report a cluster whose log entries are not being committed.

    A read does not prove that writes work, because pyetcd answers heartbeats while its disk hangs.
    """
    newest = max((status.raft_index for _, status in observed.responding), default=0)
    current = [seen for seen, status in observed.responding if seen.serves and status.raft_index == newest]
    seconds = max((seen.metrics.whole("pyetcd_commit_stall_seconds") for seen in current), default=0)
    if seconds >= PROMPT_SECONDS:
        evidence = (f"a log entry has waited for at least {period(seconds)}",)
        cure = ("# Look for hanging disks. A majority of the voters must be able to sync the log.",)
        yield Finding(
            "commits", "critical", summary="The cluster commits no writes.", evidence=evidence, cure=cure
        )


def refusals(observed: Observed) -> Iterator[Finding]:
    """Report the writes that the autopilot or a prefix quota refuses, by reason and prefix."""
    found: dict[tuple[str, str], list[tuple[float, Seen]]] = {}
    for seen, _ in observed.responding:
        series = seen.metrics.series("pyetcd_prefix_refused_since_timestamp_seconds")
        if not series:  # only root sees the prefixes
            series = seen.metrics.series("pyetcd_writes_refused_since_timestamp_seconds")
        for labels, since in series:
            key = (labels.get("reason", ""), labels.get("prefix", ""))
            found.setdefault(key, []).append((since, seen))
    for (reason, prefix), refusing in sorted(found.items()):
        cause, flag = _REFUSALS.get(reason, (reason, "limit"))
        writes = f"Writes under {prefix}" if prefix else "Some writes"
        earliest = min(since for since, _ in refusing)
        summary = f"{writes} have been refused since {moment(earliest)}, because {cause}."
        evidence = tuple(f"{seen.name} has refused them since {moment(since)}" for since, seen in refusing)
        cure = (f"# Delete keys, or restart the members with a larger {flag}.", "etcdctl space --depth 2")
        yield Finding("refusals", "warning", summary, evidence, cure)
