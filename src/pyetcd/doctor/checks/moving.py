"""Says whether and how a Go cluster can move to pyetcd, and gives the verdict of a shadow's trial."""

from __future__ import annotations

from collections.abc import Iterator

from pyetcd.doctor.checks.data import at_rest
from pyetcd.doctor.checks.members import release
from pyetcd.doctor.checks.wording import counted, names, period, removal
from pyetcd.doctor.findings import Finding
from pyetcd.explore.facts import Observed, Seen
from pyetcd.logs.gotext import decimal_size
from pyetcd.proto import shadows
from pyetcd.runtime.version import SERVER_VERSION

_CPU = "process_cpu_seconds_total"
_BACKUP = "#   etcdctl snapshot save backup.db"
_TRY = (
    "# Try it on your own traffic first, with a learner that cannot affect the cluster's data:",
    "#   etcdctl member add NAME --learner --peer-urls URL",
    "#   Start that learner with --shadow.",
)


def migration(observed: Observed) -> Iterator[Finding]:
    go = {seen.name: status.version for seen, status in observed.responding if seen.is_go}
    if not go or not observed.is_listed:
        return
    oldest, newest = (pick(release(version)[:2] for version in go.values()) for pick in (min, max))
    ours = release(SERVER_VERSION)[:2]
    trial_first = () if any(seen.is_shadow for seen in observed.members) else _TRY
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


def trial(observed: Observed) -> Iterator[Finding]:
    for seen in observed.members:
        if seen.is_shadow:
            yield _verdict(observed, seen)
        elif seen.member.name.startswith(shadows.PREFIX):
            summary = f"{seen.name} was promoted, but still withholds its hashes from the other members."
            evidence = (f"{seen.name} is a voter, and was started with --shadow",)
            cure = ("# Restart it without --shadow, or:", removal(seen))
            yield Finding("trial", "warning", summary, evidence, cure)


def _verdict(observed: Observed, shadow: Seen) -> Finding:
    end = ("# To end the trial:", removal(shadow))
    if shadow.metrics.value("pyetcd_shadow_comparisons_total") is None:
        summary = f"The trial has no verdict, because {shadow.name} does not report."
        why = shadow.last.error or f"{shadow.endpoint} serves no metrics"
        if not shadow.status and observed.presence(shadow) != "down":
            cure = ("# Add an address of the shadow that works from here to --endpoints.",)
            return Finding("trial", "warning", summary, (why,), cure)
        return Finding("trial", "warning", summary, (why,), ("# Its log says why if it has stopped.", *end))
    comparisons, differences, revisions = (
        shadow.metrics.whole(f"pyetcd_shadow_{name}_total")
        for name in ("comparisons", "differences", "revisions")
    )
    behind = observed.entries_behind(shadow)
    lag_max = counted(shadow.metrics.whole("pyetcd_shadow_lag_revisions_max"), "revision")
    evidence = (
        f"{counted(comparisons, 'comparison')} of hashes, {counted(differences, 'difference')}",
        *(mismatch := _revision_mismatch(observed, shadow)),
        f"lag: {counted(behind, 'entry', 'entries')} now, and at most {lag_max} at a comparison",
        *(_cost(seen) for seen in (shadow, *observed.voters) if seen.metrics.value(_CPU) is not None),
    )
    so_far = f"{period(shadow.uptime_seconds)} and {counted(revisions, 'revision')}"
    if differences or mismatch:
        keep = (
            "# Do not migrate. The cluster is unharmed. Keep the shadow's log and directory for a bug report."
        )
        summary = f"The trial has failed: the data of {shadow.name} differs, after {so_far}."
        return Finding("trial", "warning", summary, evidence, (keep, *end))
    if behind or not shadow.knows_leader:
        summary = f"{shadow.name} does not keep up, after {so_far}."
        advice = "# A new shadow needs time to catch up. Otherwise give it the CPU and disk of a voter."
        return Finding("trial", "warning", summary, evidence, (advice, *end))
    if not revisions:
        summary = f"The trial has no verdict yet: {shadow.name} has compared no new revision."
        return Finding("trial", "note", summary, evidence, ("# Ask again after some writes.",))
    return Finding("trial", "note", f"{shadow.name} has had the cluster's data for {so_far}.", evidence, end)


def _revision_mismatch(observed: Observed, shadow: Seen) -> list[str]:
    voters = at_rest(observed.voters)
    for _, own in at_rest([shadow]):
        level = [(seen, st) for seen, st in voters if st.raft_applied_index == own.raft_applied_index]
        if level and all(status.revision != own.revision for _, status in level):
            theirs = f"{names(seen for seen, _ in level)} at {level[0][1].revision}"
            return [f"at index {own.raft_applied_index} it is at revision {own.revision}, and {theirs}"]
    return []


def _cost(seen: Seen) -> str:
    used = seen.metrics.value(_CPU) or 0
    shares = [f"{used / seen.uptime_seconds:.1%} of a core since its start"] if seen.uptime_seconds else []
    if (now := seen.rate(_CPU)) is not None:
        shares.append(f"{now:.1%} now")
    memory = decimal_size(seen.metrics.whole("process_resident_memory_bytes"))
    return f"{seen.name} ({'Go' if seen.is_go else 'pyetcd'}): CPU {', '.join(shares)}; memory {memory}"
