"""Says whether and how a Go cluster can move to pyetcd, and gives the verdict of a shadow's trial."""

from __future__ import annotations

from collections.abc import Iterator

from pyetcd.base.gotext import decimal_size
from pyetcd.base.runtime.version import SERVER_VERSION
from pyetcd.explore.observing.facts import Observed, Seen
from pyetcd.proto import shadows
from pyetcd.tools.doctor.checks.data import at_rest
from pyetcd.tools.doctor.checks.members import release
from pyetcd.tools.doctor.checks.wording import counted, names, period, removal
from pyetcd.tools.doctor.findings import Finding

_CPU = "process_cpu_seconds_total"
_BACKUP = "#   etcdctl snapshot save backup.db"
_NOT_COMPARED = (
    "# Not compared so far. If the shadow logs that it cannot read the keys, it needs three compactions.",
    "# Or start it with --corrupt-check-time=1h: each hour, one Go member then stalls while it hashes.",
)
_TRY_A_SHADOW = (
    "# Try it on your own traffic first, with a learner that cannot affect the cluster's data:",
    "#   etcdctl member add NAME --learner --peer-urls URL",
    "#   Start that learner with --shadow.",
)


def migration(observed: Observed) -> Iterator[Finding]:
    """Say how a cluster with Go members can move to pyetcd."""
    go = {seen.name: status.version for seen, status in observed.responding if seen.is_go}
    if not go or not observed.is_listed:
        return
    releases = [release(version)[:2] for version in go.values()]
    oldest = min(releases)
    newest = max(releases)
    ours = release(SERVER_VERSION)[:2]
    trial_first = _trial_advice(observed)
    cure: tuple[str, ...]
    if newest > ours:
        target = ".".join(map(str, ours))
        summary = f"This cluster cannot move to pyetcd until it is downgraded to etcd {target}."
        cure = (f"# Begin with: etcdctl downgrade enable {target}",)
    elif oldest < (3, 4):
        summary = "This cluster cannot move to pyetcd until it is upgraded to etcd 3.4 or later."
        cure = (_BACKUP, "# Then upgrade it by one minor version at a time.")
    elif oldest < (3, 6):
        summary = (
            "This cluster can move to pyetcd by snapshot, or without downtime after an upgrade to etcd 3.6."
        )
        cure = (_BACKUP, "#   etcdutl snapshot restore backup.db")
    elif len(observed.voters) < 3:
        summary = "This cluster can move to pyetcd with a restart, during which it serves nothing."
        how = "# To move, take a backup, and start pyetcd with the same flags and data:"
        cure = (*trial_first, how, _BACKUP)
    else:
        summary = "This cluster can move to pyetcd member by member, without downtime."
        how = "# To move, take a backup, and restart each member in turn as pyetcd, with its flags and data:"
        cure = (*trial_first, how, _BACKUP)
    evidence = tuple(f"{name} runs Go etcd {version}" for name, version in go.items())
    yield Finding("migration", "note", summary, evidence, cure)


def _trial_advice(observed: Observed) -> tuple[str, ...]:
    """Return how to start a shadow, unless there is one. It needs a free place for a learner."""
    if any(seen.is_shadow for seen in observed.members):
        return ()
    learners = [seen for seen in observed.members if seen.member.is_learner]
    places = min((seen.learners_max for seen in observed.members if seen.learners_max), default=1)
    if len(learners) < places:
        return _TRY_A_SHADOW
    more = f"--max-learners={len(learners) + 1}"
    return (f"# To try it first with a learner beside {names(learners)}, restart all members with {more}.",)


def trial(observed: Observed) -> Iterator[Finding]:
    """Give a verdict on each shadow, and warn of one that was promoted."""
    for seen in observed.members:
        if seen.is_shadow:
            yield _verdict(observed, seen)
        elif seen.member.name.startswith(shadows.PREFIX):
            summary = f"{seen.name} was promoted, but still withholds its hashes from the other members."
            evidence = (f"{seen.name} is a voter, and was started with --shadow",)
            cure = ("# Restart it without --shadow, or:", removal(seen))
            yield Finding("trial", "warning", summary, evidence, cure)


def _verdict(observed: Observed, shadow: Seen) -> Finding:
    """Judge whether a shadow reports, has the cluster's data, and keeps up."""
    end = ("# To end the trial:", removal(shadow))
    if shadow.metrics.value("pyetcd_shadow_comparisons_total") is None:
        summary = f"The trial has no verdict, because {shadow.name} does not report."
        why = shadow.last.error or f"{shadow.endpoint} serves no metrics"
        if not shadow.status and observed.presence(shadow) != "down":
            cure = ("# Add an address of the shadow that works from here to --endpoints.",)
            return Finding("trial", "warning", summary=summary, evidence=(why,), cure=cure)
        return Finding(
            "trial",
            "warning",
            summary=summary,
            evidence=(why,),
            cure=("# Its log says why if it has stopped.", *end),
        )
    comparisons = shadow.metrics.whole("pyetcd_shadow_comparisons_total")
    differences = shadow.metrics.whole("pyetcd_shadow_differences_total")
    revisions = shadow.metrics.whole("pyetcd_shadow_revisions_total")
    mismatch = _revision_mismatch(observed, shadow)
    behind = observed.entries_behind(shadow)
    lag_max = counted(shadow.metrics.whole("pyetcd_shadow_lag_revisions_max"), "revision")
    evidence = (
        f"{counted(comparisons, 'comparison')} of hashes, {counted(differences, 'difference')}",
        *mismatch,
        f"lag: {counted(behind, 'entry', 'entries')} now, and at most {lag_max} at a comparison",
        *(
            _resource_usage(seen)
            for seen in (shadow, *observed.voters)
            if seen.metrics.value(_CPU) is not None
        ),
    )
    so_far = f"{period(shadow.uptime_seconds)} and {counted(revisions, 'revision')}"
    if differences or mismatch:
        keep = (
            "# Do not migrate. The cluster is unharmed. Keep the shadow's log and directory for a bug report."
        )
        summary = f"The trial has failed: the data of {shadow.name} differs, after {so_far}."
        return Finding("trial", "warning", summary=summary, evidence=evidence, cure=(keep, *end))
    if behind or not shadow.knows_leader:
        summary = f"{shadow.name} does not keep up, after {so_far}."
        advice = "# A new shadow needs time to catch up. Otherwise give it the CPU and disk of a voter."
        return Finding("trial", "warning", summary=summary, evidence=evidence, cure=(advice, *end))
    if not revisions:
        summary = f"The trial has no verdict yet: {shadow.name} has compared no new revision."
        advice = "# Ask again after some writes. With many keys, the first verdict takes hours."
        hints = (advice,) if comparisons else _NOT_COMPARED
        return Finding("trial", "note", summary=summary, evidence=evidence, cure=hints)
    return Finding(
        "trial",
        "note",
        summary=f"{shadow.name} has had the cluster's data for {so_far}.",
        evidence=evidence,
        cure=end,
    )


def _revision_mismatch(observed: Observed, shadow: Seen) -> list[str]:
    """Return a line of evidence if the shadow's revision differs from the voters' at the same index."""
    voters = at_rest(observed.voters)
    for _, own in at_rest([shadow]):
        peers = [
            (seen, status) for seen, status in voters if status.raft_applied_index == own.raft_applied_index
        ]
        revisions = [status.revision for _, status in peers]
        if revisions and own.revision not in revisions:
            theirs = f"{names(seen for seen, _ in peers)} at {revisions[0]}"
            return [f"at index {own.raft_applied_index} it is at revision {own.revision}, and {theirs}"]
    return []


def _resource_usage(seen: Seen) -> str:
    used = seen.metrics.value(_CPU) or 0
    shares = []
    if seen.uptime_seconds:
        shares.append(f"{used / seen.uptime_seconds:.1%} of a core since its start")
    now = seen.rate(_CPU)
    if now is not None:
        shares.append(f"{now:.1%} now")
    memory = decimal_size(seen.metrics.whole("process_resident_memory_bytes"))
    program = "Go" if seen.is_go else "pyetcd"
    return f"{seen.name} ({program}): CPU {', '.join(shares)}; memory {memory}"
