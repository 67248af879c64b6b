"""Runs every check on what was observed. A check is a pure function that yields its findings."""

from __future__ import annotations

from collections.abc import Iterator

from pyetcd.doctor.checks import data, members, moving, surroundings
from pyetcd.doctor.facts import Observed
from pyetcd.doctor.findings import Report

CHECKS = (
    members.quorum,
    members.learners,
    members.versions,
    members.lag,
    data.alarms,
    data.hashes,
    data.size,
    data.compaction,
    data.archive,
    surroundings.disk,
    surroundings.network,
    surroundings.certificates,
    moving.trial,
    moving.migration,
)


def judge(observed: Observed) -> Report:
    found = [finding for check in CHECKS for finding in check(observed)]
    problems = [each for severity in ("critical", "warning") for each in found if each.severity == severity]
    notes = [each for each in found if each.severity == "note"]
    return Report(tuple(problems), tuple(notes), (*_gaps(observed), *observed.unchecked))


def _gaps(observed: Observed) -> Iterator[str]:
    if not observed.is_listed:
        yield "No endpoint gave the list of members, so only the endpoints were examined."
    if observed.responding and not any(status.cluster_id for _, status in observed.responding):
        yield "No member gave its status to this client, so alarms are unknown."  # metrics stood in for it
    for seen in observed.members:
        if not seen.status and observed.is_running(seen):
            yield f"{seen.name} is connected to its peers, but out of reach from here: {seen.last.error}."
        elif seen.status and not seen.metrics.families:
            yield f"{seen.endpoint} serves no metrics, so its disk, history and archive are unknown."
