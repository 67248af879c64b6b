"""Checks that the replicas serve, fit their quotas, have no vote, and leave room for another learner."""

from __future__ import annotations

from collections.abc import Iterator

from pyetcd.base.gotext import decimal_size
from pyetcd.explore.observing.facts import Observed, Seen
from pyetcd.proto.replicas import PREFIX
from pyetcd.tools.doctor.checks.wording import absence, counted, names, removal
from pyetcd.tools.doctor.findings import Finding


def replicas(observed: Observed) -> Iterator[Finding]:
    """Show each replica with its lag, and warn of one that is absent, full or promoted."""
    for seen in observed.members:
        if seen.is_replica and observed.presence(seen) != "unknown":
            yield _state(observed, seen)
            yield from _quota(seen)
        elif seen.member.name.startswith(PREFIX) and not seen.member.is_learner:
            summary = f"{seen.name} was promoted, so the quorum now counts on it."
            evidence = (f"{seen.name} is a voter, and was started with --replica",)
            cure = (
                "# To keep it as a voter, restart it without --replica.",
                f"# Otherwise run etcdctl member remove {seen.hex_id}, and add it again as a learner.",
                "# Stop the tool that promotes learners, and upgrade all voters that run pyetcd.",
            )
            yield Finding("replicas", "warning", summary, evidence, cure)


def _state(observed: Observed, seen: Seen) -> Finding:
    if observed.takes_part(seen):
        lag = counted(observed.entries_behind(seen), "entry", "entries")
        return Finding("replicas", "note", f"{seen.name} is a replica.", (f"lag: {lag}",), ())
    if seen.status:
        cure: tuple[str, ...] = ("# Mend its disk or its links to the voters, or look into its log.",)
        return Finding(
            "replicas", "warning", f"The replica {seen.name} does not serve.", (absence(seen),), cure
        )
    summary = f"The replica {seen.name} is absent, which keeps the cluster's version from changing."
    cure = ("# Start it, or mend its network. If it is gone for good:", removal(seen))
    if observed.presence(seen) != "down" or not observed.serving_endpoints:
        cure = ("# Start it, or mend its network.",)
    return Finding("replicas", "warning", summary, (absence(seen),), cure)


def _quota(seen: Seen) -> Iterator[Finding]:
    if seen.status and 0 < seen.quota <= seen.status.db_size:
        summary = f"The replica {seen.name} exceeds its quota. It raises no alarm, and goes on growing."
        evidence = (f"{decimal_size(seen.status.db_size)} in the file, quota {decimal_size(seen.quota)}",)
        cure = ("# Defragment it, or restart it with the voters' --quota-backend-bytes. Watch its disk.",)
        yield Finding("replicas", "warning", summary, evidence, cure)


def room(observed: Observed) -> Iterator[Finding]:
    """Warn if the replicas leave no room for the learner with which the replacement of a voter begins."""
    lasting = [seen for seen in observed.members if seen.is_replica or seen.is_shadow]
    if not any(seen.is_replica for seen in lasting):
        return
    full = [seen for seen in observed.members if 0 < seen.learners_max <= len(lasting)]
    if full:
        evidence = (
            f"learners that stay: {names(lasting)}",
            *(f"{seen.name} allows {counted(seen.learners_max, 'learner')}" for seen in full),
        )
        cure = (f"# Restart all members, one at a time, with --max-learners={len(lasting) + 1}.",)
        yield Finding("replicas", "warning", "The replicas leave no room to replace a voter.", evidence, cure)
