"""Checks who takes part in the cluster: the quorum's margin, links, learners, versions and lag."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import combinations
from typing import NamedTuple

from pyetcd.base.quorum import quorum_of
from pyetcd.explore.observing.facts import Observed, Seen
from pyetcd.tools.doctor.checks.wording import (
    absence,
    counted,
    names,
    period,
    removal,
    repeatable,
    replacement,
    replacing,
    with_peer_urls,
)
from pyetcd.tools.doctor.findings import Finding, Severity

_ADD_MEMBERS = ("# Add members until there are three: etcdctl member add NAME --learner --peer-urls URL",)
_RESTORE_QUORUM = (
    "# Start the missing members, or mend the network between them.",
    "# If they are gone for good, follow 'The quorum is lost' in the manual.",
)
_REACH_VOTERS = (
    "# Run the doctor at the voters, and mend the network to them.",
    "# If they are gone for good, follow 'A second site' in the manual.",
)
_OBSTACLES = {  # the evidence and the cure, by the label `cause`
    "disk": (
        "has no disk space for the copy that a slow transfer needs near the quota",
        "# Give {name} as much free disk space as its quota, or raise --quota-backend-bytes on all members.",
    ),
    "writes": (
        "gets writes that fill its quota sooner than it can copy its database",
        "# Raise --quota-backend-bytes on all members, delete keys, or write less for a while.",
    ),
    "log": (
        "no longer had the entries after a snapshot when the member asked for them",
        "# Raise --max-wals on {name}, drop --snapshot-catchup-entries, write less, or speed up the link.",
    ),
}


class Outage(NamedTuple):
    """Why no member serves. `state` is a heading of a word or two, and `summary` a sentence."""

    state: str
    summary: str


def outage_of(observed: Observed) -> Outage | None:
    """Return why no member serves, or None if one does, or if only learners show that the cluster works."""
    if any(seen.serves for seen in observed.members):
        return None
    voters = observed.voters
    needed = quorum_of(len(voters))
    running = [seen for seen in voters if observed.is_running(seen) and not seen.abstains]
    hung = [seen for seen in running if seen.hang]
    has_enough = _knows_all_voters(observed) and len(running) >= needed
    has_leader = any(seen.status and seen.status.leader for seen in running)
    if has_enough and hung and (has_leader or len(running) - len(hung) < needed):
        cause = f"the disk of {names(hung)} hangs" if len(hung) == 1 else f"the disks of {names(hung)} hang"
        return Outage("Disk hangs", f"Requests fail, because {cause}.")
    if any(seen.role == "learner" and seen.knows_leader for seen in observed.members):
        return None
    if _are_only_replicas_in_reach(observed):
        return Outage("Cut off", "No voter responds, and no replica serves. The voters may still work.")
    if has_enough and has_leader:
        return Outage("Stalled", "Requests fail, although the cluster has a leader.")
    return Outage("No quorum", "The cluster has no quorum, so it serves no writes.")


def _are_only_replicas_in_reach(observed: Observed) -> bool:
    return {seen.role for seen, _ in observed.responding} == {"replica"}


def _knows_all_voters(observed: Observed) -> bool:
    """Return whether the voters are listed, or one shows that none is missing.

    A login needs a commit, so the metrics may be all that is known.
    """
    return observed.is_listed or any(seen.has_all_links for seen in observed.voters)


def quorum(observed: Observed) -> Iterator[Finding]:
    """Report a cluster that does not serve, and a quorum that has absent voters or survives no failure."""
    voters = observed.voters
    absent = [seen for seen in voters if not observed.takes_part(seen)]
    evidence = tuple(_why_absent(observed, seen) for seen in absent)
    needed = quorum_of(len(voters))
    margin = len(voters) - len(absent) - needed
    has_unknown = any(observed.presence(seen) == "unknown" for seen in absent)
    # If a majority responds here, then the silence of another member is hardly due to a tunnel.
    sees_too_few = has_unknown and sum(seen.serves for seen in voters) < needed
    if not any(seen.status for seen in observed.members):
        cure: tuple[str, ...] = (
            "# Check --endpoints and the TLS flags, and whether the members run.",
            "# A member that has started without a quorum does not respond. Its log says what it waits for.",
        )
        yield Finding("quorum", "critical", summary="No member responds.", evidence=evidence, cure=cure)
    elif outage := outage_of(observed):
        cure = _cure_for_outage(observed)
        yield Finding("quorum", "critical", summary=outage.summary, evidence=evidence, cure=cure)
    elif not observed.is_listed or margin < 0 or sees_too_few:
        # A read has proved the quorum, or only learners respond.
        cure = ("# Name all voters in --endpoints, by addresses that work from here.",)
        yield Finding(
            "quorum", "warning", summary="The quorum's margin is unknown.", evidence=evidence, cure=cure
        )
    elif absent:
        severity: Severity = "warning" if margin else "critical"
        working = f"{len(voters) - len(absent)} of {len(voters)} voters"
        if has_unknown:
            summary = f"Only {working} are known to work."
        elif margin:
            summary = f"The cluster works with {working}. It survives {counted(margin, 'more failure')}."
        else:
            summary = f"The cluster works with {working}. One more failure stops it."
        cure = _cure_for_absent_voters(observed, absent)
        yield Finding("quorum", severity, summary, evidence, cure)
    elif not margin:
        severity = "note" if len(voters) == 1 else "warning"
        summary = f"A cluster of {counted(len(voters), 'voter')} survives no failure."
        joining = _joining(observed)
        cure = (
            (f"# Let the learner {names(joining)} catch up and become a voter.",) if joining else _ADD_MEMBERS
        )
        yield Finding("quorum", severity, summary, (f"voters: {names(voters)}",), cure)


def _joining(observed: Observed) -> list[Seen]:
    """Return the learners that are meant to become voters."""
    learners = [seen for seen in observed.members if seen.member.is_learner]
    return [seen for seen in learners if not seen.is_shadow and not seen.is_replica]


def _cure_for_absent_voters(observed: Observed, absent: list[Seen]) -> tuple[str, ...]:
    """Return how to bring voters back. One with another copy of the data is left to `copies`."""
    replaceable = [seen for seen in absent if not _witnesses_of_copy(observed, seen)]
    if not replaceable:
        return ("# Decide which copy of the data to keep.",)
    lost = [seen for seen in replaceable if seen.abstains or observed.presence(seen) == "down"]
    running = [seen for seen in replaceable if observed.is_running(seen) and seen not in lost]
    cure = [_advice_for_running(seen) for seen in running]
    if len(running) < len(replaceable):
        advice = "# Start the member, or mend its network."
        cure.append(f"{advice} If its data is lost or damaged:" if lost else advice)
    return (*cure, *_warnings_about_copies(lost), *replacing(observed, lost))


def _cure_for_outage(observed: Observed) -> tuple[str, ...]:
    """Return how to make a cluster serve again."""
    if _are_only_replicas_in_reach(observed):
        return _REACH_VOTERS
    voters = observed.voters
    hung = [seen for seen in voters if seen.hang]
    if _knows_all_voters(observed) and all(
        observed.is_running(seen) and not seen.abstains for seen in voters
    ):
        return tuple(map(_advice_for_running, hung or voters))
    return (*map(_advice_for_running, hung), *_RESTORE_QUORUM)


def _advice_for_running(seen: Seen) -> str:
    if seen.hang:
        return f"# Mend the disk that hangs at {seen.name}."
    if seen.has_all_links:
        return (
            f"# {seen.name} runs, and is connected. Look for a starved CPU, a hanging disk or lost packets."
        )
    return f"# {seen.name} runs. Mend the links to its peers, or look for another cause in its log."


def links(observed: Observed) -> Iterator[Finding]:
    """Report the peer links that are down between running members. Refused ones are left to `copies`."""
    peers = [
        seen for seen in observed.members if not seen.is_shadow and not _witnesses_of_copy(observed, seen)
    ]
    evidence = tuple(
        f"between {with_peer_urls(one)} and {with_peer_urls(other)}"
        for one, other in combinations(peers, 2)
        if observed.misses(one, other) or observed.misses(other, one)
    )
    if evidence:
        summary = f"{counted(len(evidence), 'peer link is', 'peer links are')} down between running members."
        cure = (
            "# Check routes, firewalls, names and peer certificates, in both directions.",
            "# The members log the error as 'prober detected unhealthy status'.",
        )
        yield Finding("links", "warning", summary, evidence, cure)


def copies(observed: Observed) -> Iterator[Finding]:
    """Report members that hold the data of another incarnation.

    Only a person can choose between the copies, so the cure consists of comments.
    """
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
    """Return the members that refuse `holder` because its data is of another incarnation."""
    if observed.takes_part(holder):
        return []
    return [
        seen for seen in observed.members if seen.metrics.whole("pyetcd_other_copy", Remote=holder.hex_id)
    ]


def _warnings_about_copies(lost: list[Seen]) -> Iterator[str]:
    """Warn of founders that have never served here. Their peers may not have heard them since a restart."""
    for seen in lost:
        if seen.status is None and seen.member.name and not seen.member.client_urls:
            yield f"# {seen.name} has never served in this cluster. If that was restored or founded again,"
            yield "# it may hold the only copy of the former data. Save it first: a replacement discards it."


def learners(observed: Observed) -> Iterator[Finding]:
    """Report learners that take no part, exceed their quota, or are ready for promotion."""
    if not observed.is_listed:
        return
    for seen in _joining(observed):
        if not observed.takes_part(seen) and observed.presence(seen) != "unknown":
            summary = f"The learner {seen.name} takes no part, and may keep another from joining."
            choice = ("# Start it, or:", removal(seen))
            if len(observed.voters) % 2 == 0:  # as during `member replace`, which a removal would undo
                choice = (
                    "# The cluster lacks a voter. Start this learner, and have it promoted.",
                    f"# Only if it is not wanted: etcdctl member remove {seen.hex_id}",
                )
            yield Finding("learners", "warning", summary=summary, evidence=(absence(seen),), cure=choice)
        elif seen.status and 0 < seen.quota <= seen.status.db_size:
            yield Finding(
                "learners",
                "note",  # the check `size` reports the problem
                summary=f"The learner {seen.name} exceeds its quota, and may keep another from joining.",
                evidence=(f"as a voter, {seen.name} would raise the alarm NOSPACE",),
                cure=("# Before you promote it, shrink its database or raise its --quota-backend-bytes.",),
            )
        elif seen.status and not observed.entries_behind(seen):
            evidence = (f"{seen.name} is a learner",)
            cure = (repeatable(f"etcdctl member promote {seen.hex_id}", "promote a learner member[^ ]*$"),)
            yield Finding(
                "learners", "note", summary=f"{seen.name} has no vote yet.", evidence=evidence, cure=cure
            )


def release(version: str) -> tuple[int, ...]:
    """Return the major, minor and patch number of a version."""
    return tuple(map(int, re.findall(r"\d+", version)[:3]))


def versions(observed: Observed) -> Iterator[Finding]:
    """Report mixed minor versions, and releases that are known to lose writes."""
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
    """Report each member that takes part, but lacks committed entries."""
    for seen in observed.members:
        if seen.is_shadow or not observed.takes_part(seen):
            continue
        behind = observed.entries_behind(seen)
        if behind:
            summary = f"{seen.name} is at least {counted(behind, 'entry', 'entries')} behind."
            evidence = tuple(_lag_evidence(seen))
            cure: tuple[str, ...] = (
                "# A member that has just started catches up. Otherwise look at its CPU, disk and network:",
                "etcdctl top --cluster --once",
                "# If it stays behind, stop it, and use etcdctl member replace.",
            )
            if any(snapshots(observed)):
                cure = ("# Let the snapshots succeed first. A replacement would need one too.",)
            yield Finding("lag", "warning", summary, evidence, cure)


def _lag_evidence(seen: Seen) -> Iterator[str]:
    first = seen.first.status
    last = seen.status
    if first and last:
        yield f"its applied index went from {first.raft_applied_index} to {last.raft_applied_index}"
    else:
        yield "the leader reports this"
    if seen.uptime_seconds:
        yield f"it has run for {period(seen.uptime_seconds)}"


def snapshots(observed: Observed) -> Iterator[Finding]:
    """Report what keeps a member's snapshots from getting through, to a follower or to a backup."""
    is_awaited = any(
        observed.is_running(seen) and (not observed.takes_part(seen) or observed.entries_behind(seen))
        for seen in observed.members
    )
    for seen in observed.members:
        for cause, (evidence, cure) in _OBSTACLES.items():
            if seen.metrics.whole("pyetcd_snapshot_obstacle", cause=cause) and (is_awaited or cause != "log"):
                yield Finding(
                    "snapshots",
                    "warning",
                    summary=f"Snapshots of {seen.name} do not get through.",
                    evidence=(f"{seen.name} {evidence}",),
                    cure=(cure.format(name=seen.name),),
                )
