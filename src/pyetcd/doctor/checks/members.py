"""Checks who takes part in the cluster: the quorum's margin, learners, versions and lag."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pyetcd.doctor.checks.wording import counted, etcdctl, names, period, removal, replacement
from pyetcd.doctor.facts import Observed, Seen
from pyetcd.doctor.findings import Finding, Severity
from pyetcd.proto.errors import DOES_NOT_VOTE

_GROW = ("etcdctl member add NAME --learner --peer-urls URL",)
_LOST = (
    "# Start the missing members, or mend the network between them.",
    "# If they are gone for good, follow 'The quorum is lost' in the manual. It ends with one of:",
    "etcd --force-new-cluster",
    "etcdutl snapshot restore FILE",
)


def quorum(observed: Observed) -> Iterator[Finding]:
    voters = observed.voters
    absent = [seen for seen in voters if not _takes_part(observed, seen)]
    evidence = tuple(map(_absence, absent))
    needed = len(voters) // 2 + 1
    margin = len(voters) - len(absent) - needed
    if not any(seen.status for seen in observed.members):
        cure = (
            "# Check --endpoints and the TLS flags, and whether the members run.",
            "etcdctl endpoint health",
        )
        yield Finding("quorum", "critical", "No member responds.", evidence, cure)
    elif not any(seen.knows_leader for seen in observed.members) or (observed.is_listed and margin < 0):
        summary = "The cluster has no quorum, so it serves no writes."
        yield Finding("quorum", "critical", summary, evidence, _LOST)
    elif not observed.is_listed:
        cure = ("# Name a voter that works in --endpoints.", "etcdctl member list")
        yield Finding("quorum", "warning", "The quorum's margin is unknown.", evidence, cure)
    elif absent:
        left = f"It survives {counted(margin, 'more failure')}." if margin else "One more failure stops it."
        summary = f"The cluster works with {len(voters) - len(absent)} of {len(voters)} voters. {left}"
        cures = [replacement(seen) if seen.member.name else removal(seen) for seen in absent]
        advice = "# Start the member, or mend its network. If its data is lost or damaged:"
        yield Finding("quorum", "warning" if margin else "critical", summary, evidence, (advice, *cures))
    elif not margin:
        severity: Severity = "note" if len(voters) == 1 else "warning"
        summary = f"A cluster of {counted(len(voters), 'voter')} survives no failure."
        yield Finding("quorum", severity, summary, (f"voters: {names(voters)}",), _GROW)


def _takes_part(observed: Observed, seen: Seen) -> bool:
    return seen.knows_leader and not _abstains(seen) if seen.status else observed.is_running(seen)


def _abstains(seen: Seen) -> bool:
    return seen.status is not None and DOES_NOT_VOTE in seen.status.errors


def _absence(seen: Seen) -> str:
    if _abstains(seen):
        return f"{seen.name} does not vote, because its log has lost entries; stop it, and replace it"
    return (
        f"{seen.name} knows no leader" if seen.status else f"{seen.name} does not respond: {seen.last.error}"
    )


def learners(observed: Observed) -> Iterator[Finding]:
    for seen in observed.members:
        if not seen.member.is_learner or seen.is_shadow or not observed.is_listed:
            continue
        if not _takes_part(observed, seen):
            summary = f"The learner {seen.name} takes no part, and may keep another from joining."
            yield Finding(
                "learners", "warning", summary, (_absence(seen),), ("# Start it, or:", removal(seen))
            )
        elif seen.status and not observed.entries_behind(seen):
            evidence = (f"{seen.name} is a learner",)
            cure = (etcdctl("member", "promote", seen.hex_id),)
            yield Finding("learners", "note", f"{seen.name} has no vote yet.", evidence, cure)


def release(version: str) -> tuple[int, ...]:
    """Return the major, minor and patch number of a version."""
    return tuple(map(int, re.findall(r"\d+", version)[:3]))


def versions(observed: Observed) -> Iterator[Finding]:
    running = {seen.name: status.version for seen, status in observed.responding}
    evidence = tuple(f"{name} runs {version}" for name, version in running.items())
    releases = set(map(release, running.values()))
    cure = ("# Restart the members with the newer program, one at a time. After each:", "etcdctl doctor")
    if len({each[:2] for each in releases}) > 1:
        summary = "The members run different minor versions, as in an unfinished upgrade."
        yield Finding("versions", "warning", summary, evidence, cure)
    if any((3, 5, 0) <= each <= (3, 5, 2) for each in releases):
        summary = "etcd 3.5.0 to 3.5.2 can lose a write on one member when it crashes."
        yield Finding("versions", "warning", summary, evidence, cure)


def lag(observed: Observed) -> Iterator[Finding]:
    for seen, status in observed.responding:
        if seen.knows_leader and (behind := observed.entries_behind(seen)):
            summary = f"{seen.name} is at least {counted(behind, 'entry', 'entries')} behind."
            evidence = [
                f"it has applied index {status.raft_applied_index} of {status.raft_applied_index + behind}"
            ]
            if seen.first.status:
                gained = counted(
                    status.raft_applied_index - seen.first.status.raft_applied_index, "entry", "entries"
                )
                evidence.append(f"it applied {gained} during the examination")
            if seen.uptime_seconds:
                evidence.append(f"it has run for {period(seen.uptime_seconds)}")
            advice = (
                "# A member that has just started catches up. Otherwise look at its CPU, disk and network:"
            )
            cure = (advice, "etcdctl top --cluster", "# If it stays behind, stop it, and:", replacement(seen))
            yield Finding("lag", "warning", summary, tuple(evidence), cure)
