"""Runs every check on what was observed. A check is a pure function that yields its findings."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from dataclasses import replace

from pyetcd.explore.observing.facts import Observed
from pyetcd.tools.doctor.checks import (
    data,
    limits,
    members,
    moving,
    permissions,
    replicas,
    serving,
    surroundings,
)
from pyetcd.tools.doctor.checks.wording import UNSEEN, names
from pyetcd.tools.doctor.findings import Finding, Report

CHECKS = (
    serving.clusters,
    members.copies,
    members.quorum,
    members.links,
    serving.commits,
    serving.refusals,
    serving.endpoints,
    limits.limits,
    limits.flags,
    members.learners,
    replicas.replicas,
    replicas.room,
    members.versions,
    members.lag,
    members.snapshots,
    data.alarms,
    data.damage,
    data.hashes,
    data.size,
    data.free_space,
    data.compaction,
    data.archive,
    surroundings.disk,
    surroundings.network,
    surroundings.lookups,
    surroundings.certificates,
    permissions.permissions,
    moving.trial,
    moving.migration,
)


def judge(observed: Observed, variables: Mapping[str, str] | None = None) -> Report:
    """Run all checks, and return their findings in the order in which to act on them.

    Each command of a cure names the endpoints that serve, and sets `variables`, which must be quoted.
    """
    found = [finding for check in CHECKS for finding in check(observed)]
    # Making room comes last, because a defragmentation waits for members that other cures stop.
    found.sort(key=lambda each: data.DEFRAGMENT in each.cure or each.check == "size")
    if observed.failed:
        cure: tuple[str, ...] = ("etcdctl doctor --full",)
        if any(seen.is_go for seen in observed.voters):
            cure = ("# Each Go member answers nothing while it hashes for this:", *cure)
        found.append(
            Finding(
                "unchecked",
                "warning",
                summary="The examination is incomplete.",
                evidence=observed.failed,
                cure=cure,
            )
        )
    endpoints = observed.serving_endpoints or [seen.endpoint for seen in observed.endpoints]
    variables = {"ETCDCTL_ENDPOINTS": shlex.quote(",".join(endpoints)), **(variables or {})}
    found = [_with_variables(finding, variables) for finding in found]
    critical = [finding for finding in found if finding.severity == "critical"]
    warnings = [finding for finding in found if finding.severity == "warning"]
    return Report(
        findings=(*critical, *warnings),
        notes=tuple(finding for finding in found if finding.severity == "note"),
        unchecked=(*_gaps(observed), *observed.unchecked, *observed.failed),
    )


def _with_variables(finding: Finding, variables: Mapping[str, str]) -> Finding:
    """Prefix each command of the cure with the environment variables that it does not set itself."""
    cure = []
    for line in finding.cure:
        if line.startswith("#"):
            cure.append(line)
        else:
            missing = [f"{name}={value}" for name, value in variables.items() if f"{name}=" not in line]
            cure.append(" ".join([*missing, line]))
    return replace(finding, cure=tuple(cure))


def _gaps(observed: Observed) -> Iterator[str]:
    """Yield a sentence for each thing that the samples do not show."""
    if not observed.is_listed:
        yield "Only the endpoints were examined: none gave the list of members."
    if observed.responding and not any(status.cluster_id for _, status in observed.responding):
        yield "The alarms are unknown: no member gave its status to this client."  # metrics stood in for it
    hidden = [seen for seen in observed.members if not seen.status and observed.takes_part(seen)]
    if hidden:
        if len(hidden) == 1:
            how = "was seen only through its peers"
        else:
            how = "were seen only through their peers"
        causes = dict.fromkeys(seen.last.error for seen in hidden)
        yield f"{names(hidden)} {how}: {'; '.join(causes)}."
    unknown = [seen for seen in observed.members if observed.presence(seen) == "unknown"]
    if unknown and observed.is_listed:
        yield f"The state of {names(unknown)} is unknown: {UNSEEN}."
    for seen in observed.members:
        if seen.status and (not seen.metrics.families or seen.metrics.member_id not in (0, seen.member.id)):
            yield f"The metrics of {seen.name} were not read: {seen.endpoint} serves none, or another's."
