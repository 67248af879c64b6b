"""Checks who takes part in the cluster: the quorum's margin, learners, versions and lag."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pyetcd.doctor.checks.wording import (
    absence,
    counted,
    names,
    period,
    removal,
    repeatable,
    replacement,
    replacing,
)
from pyetcd.doctor.findings import Finding, Severity
from pyetcd.explore.facts import Observed, Seen

_GROW = ("# Add members until there are three: etcdctl member add NAME --learner --peer-urls URL",)
_LOST = (
    "# Start the missing members, or mend the network between them.",
    "# If they are gone for good, follow 'The quorum is lost' in the manual.",
)


def quorum(observed: Observed) -> Iterator[Finding]:
    voters = observed.voters
    absent = [seen for seen in voters if not observed.takes_part(seen)]
    evidence = tuple(_why_absent(observed, seen) for seen in absent)
    needed = len(voters) // 2 + 1
    margin = len(voters) - len(absent) - needed
    has_unknown = any(observed.presence(seen) == "unknown" for seen in absent)
    # If a majority responds here, then the silence of another member is hardly due to a tunnel.
    sees_too_few = has_unknown and sum(seen.serves for seen in voters) < needed
    if not any(seen.status for seen in observed.members):
        cure: tuple[str, ...] = (
            "# Check --endpoints and the TLS flags, and whether the members run.",
            "# A member that has started without a quorum does not respond. Its log says what it waits for.",
        )
        yield Finding("quorum", "critical", "No member responds.", evidence, cure)
    elif not any(seen.serves or (seen.member.is_learner and seen.knows_leader) for seen in observed.members):
        summary = "The cluster has no quorum, so it serves no writes."
        yield Finding("quorum", "critical", summary, evidence, _LOST)
    elif not observed.is_listed or margin < 0 or sees_too_few:
        # A read has proved the quorum, or only learners respond.
        cure = ("# Name all voters in --endpoints, by addresses that work from here.",)
        yield Finding("quorum", "warning", "The quorum's margin is unknown.", evidence, cure)
    elif absent:
        left = f"It survives {counted(margin, 'more failure')}." if margin else "One more failure stops it."
        summary = f"The cluster works with {len(voters) - len(absent)} of {len(voters)} voters. {left}"
        if has_unknown:
            summary = f"Only {len(voters) - len(absent)} of {len(voters)} voters are known to work."
        lost = [seen for seen in absent if seen.abstains or observed.presence(seen) == "down"]
        lost = [seen for seen in lost if not _witnesses_of_copy(observed, seen)]  # see `copies`
        cures = [*_possible_copies(lost), *replacing(observed, lost)]
        advice = "# Start the member, or mend its network." + " If its data is lost or damaged:" * bool(lost)
        if all(_witnesses_of_copy(observed, seen) for seen in absent):
            advice = "# Decide which copy of the data to keep."
        yield Finding("quorum", "warning" if margin else "critical", summary, evidence, (advice, *cures))
    elif not margin:
        severity: Severity = "note" if len(voters) == 1 else "warning"
        summary = f"A cluster of {counted(len(voters), 'voter')} survives no failure."
        yield Finding("quorum", severity, summary, (f"voters: {names(voters)}",), _GROW)


def copies(observed: Observed) -> Iterator[Finding]:
    """Report members that hold the data of another incarnation. Only a person can choose, so nothing runs."""
    for seen in observed.members:
        witnesses = _witnesses_of_copy(observed, seen)
        if witnesses:
            summary = (
                f"{seen.name} holds another copy of the data, which may have writes that this one lacks."
            )
            evidence = (f"{names(witnesses)} refused it, because one side was restored or founded again",)
            cure = (
                f"# Copy the data directory of {seen.name}. Then decide which data to keep.",
                "# To keep its data, stop the other members, and start it once with --force-new-cluster.",
                f"# To discard its data: {replacement(seen)}",
            )
            yield Finding("copies", "critical", summary, evidence, cure)


def _why_absent(observed: Observed, seen: Seen) -> str:
    if _witnesses_of_copy(observed, seen):
        return f"{seen.name} was refused, because it holds another copy of the data"
    return absence(seen)


def _witnesses_of_copy(observed: Observed, holder: Seen) -> list[Seen]:
    if observed.takes_part(holder):
        return []
    return [
        seen for seen in observed.members if seen.metrics.whole("pyetcd_other_copy", Remote=holder.hex_id)
    ]


def _possible_copies(lost: list[Seen]) -> Iterator[str]:
    """Warn of founders that have never served here. Their peers may not have heard them since a restart."""
    for seen in lost:
        if seen.status is None and seen.member.name and not seen.member.client_urls:
            yield f"# {seen.name} has never served in this cluster. If that was restored or founded again,"
            yield "# it may hold the only copy of the former data. Save it first: a replacement discards it."


def learners(observed: Observed) -> Iterator[Finding]:
    for seen in observed.members:
        if not seen.member.is_learner or seen.is_shadow or not observed.is_listed:
            continue
        if not observed.takes_part(seen) and observed.presence(seen) != "unknown":
            summary = f"The learner {seen.name} takes no part, and may keep another from joining."
            choice = ("# Start it, or:", removal(seen))
            yield Finding("learners", "warning", summary, (absence(seen),), choice)
        elif seen.status and not observed.entries_behind(seen):
            evidence = (f"{seen.name} is a learner",)
            cure = (repeatable(f"etcdctl member promote {seen.hex_id}", "promote a learner member[^ ]*$"),)
            yield Finding("learners", "note", f"{seen.name} has no vote yet.", evidence, cure)


def release(version: str) -> tuple[int, ...]:
    """Return the major, minor and patch number of a version."""
    return tuple(map(int, re.findall(r"\d+", version)[:3]))


def versions(observed: Observed) -> Iterator[Finding]:
    running = {seen.name: status.version for seen, status in observed.responding}
    evidence = tuple(f"{name} runs {version}" for name, version in running.items())
    releases = set(map(release, running.values()))
    cure = ("# Restart the members with the newer program, one at a time. Run the doctor after each.",)
    if len({each[:2] for each in releases}) > 1:
        summary = "The members run different minor versions, as in an unfinished upgrade."
        yield Finding("versions", "warning", summary, evidence, cure)
    if any((3, 5, 0) <= each <= (3, 5, 2) for each in releases):
        summary = "etcd 3.5.0 to 3.5.2 can lose a write on one member when it crashes."
        yield Finding("versions", "warning", summary, evidence, cure)


def lag(observed: Observed) -> Iterator[Finding]:
    for seen in observed.members:
        if not seen.is_shadow and observed.takes_part(seen) and (behind := observed.entries_behind(seen)):
            summary = f"{seen.name} is at least {counted(behind, 'entry', 'entries')} behind."
            evidence = ["the leader reports this"]
            if (first := seen.first.status) and (last := seen.status):
                evidence = [
                    f"its applied index went from {first.raft_applied_index} to {last.raft_applied_index}"
                ]
            if seen.uptime_seconds:
                evidence.append(f"it has run for {period(seen.uptime_seconds)}")
            cure = (
                "# A member that has just started catches up. Otherwise look at its CPU, disk and network:",
                "etcdctl top --cluster --once",
                "# If it stays behind, stop it, and use etcdctl member replace.",
            )
            yield Finding("lag", "warning", summary, tuple(evidence), cure)
