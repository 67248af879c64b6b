"""Checks what the members store: alarms, damage, equal data, size, compaction and the archive."""

from __future__ import annotations

import re
import shlex
from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator

from pyetcd.base.gotext import decimal_size
from pyetcd.base.quorum import quorum_of
from pyetcd.base.quorum.verdict import Outcome, Verdict, differ, judge
from pyetcd.client.admin_results import Status
from pyetcd.explore import key_text
from pyetcd.explore.observing.facts import CROWDED_SHARE, Observed, Seen
from pyetcd.proto.errors import DAMAGED
from pyetcd.proto.tombstones import REVISION_KEY, WORTH_SHARE
from pyetcd.tools.doctor.checks.wording import DAY, counted, names, period, repeatable, replacing
from pyetcd.tools.doctor.findings import Finding, Severity

FULL_SHARE = 0.95  # of the quota
ROOMY_SHARE = 0.5  # of the quota; a cure should get the database below it
FREE_BYTES_MIN = 100_000_000  # less is not worth a defragmentation
HISTORY_SHARE = 0.5  # of the quota
HISTORY_REVISIONS = 100_000
REVISIONS_KEPT = 1000  # by the suggested compaction, for watchers that are a little behind

_ALARM = re.compile(r"(?:memberID:(\d+)\s+)?alarm:(\w+)")
_LONG_TIMEOUT = "ETCDCTL_COMMAND_TIMEOUT=10m"  # etcdctl refuses the flag if the user has set the variable
DEFRAGMENT = f"{_LONG_TIMEOUT} etcdctl defrag"  # `judge` names the members that serve
_ARCHIVE_START_SECONDS = 60
_DISARM = "etcdctl alarm disarm"


def _active_alarms(observed: Observed) -> list[tuple[int, str]]:
    """Return each alarm's member ID and kind."""
    texts = " ".join(text for _, status in observed.responding for text in status.errors)
    return sorted({(int(id or 0), kind) for id, kind in _ALARM.findall(texts)})


def alarms(observed: Observed) -> Iterator[Finding]:
    """Report the active alarms NOSPACE and CORRUPT."""
    evidence = _alarm_evidence(observed, "NOSPACE")
    if evidence:
        summary = "The alarm NOSPACE stops writes."
        cure = (*_steps_to_free_space(observed), _DISARM, *_steps_to_free_tombstones(observed, _DISARM))
        yield Finding("alarms", "critical", summary, evidence, cure)
    evidence = _alarm_evidence(observed, "CORRUPT")
    if evidence:
        summary = "The alarm CORRUPT stops all writes."
        steps = list(replacing(observed, _corrupt_members(observed))) or ["# etcdctl member replace NAME"]
        cure = ("# Stop the member that differs from the majority. Then:", _DISARM, *steps)
        yield Finding("alarms", "critical", summary, evidence, cure)


def _alarm_evidence(observed: Observed, kind: str) -> tuple[str, ...]:
    """Return a line for each active alarm of one kind."""
    lines = []
    for member_id, active_kind in _active_alarms(observed):
        if active_kind == kind:
            name = observed.name_of(member_id) if member_id else "an unknown member"
            lines.append(f"{kind} for {name}")
    return tuple(lines)


def _corrupt_members(observed: Observed) -> list[Seen]:
    """Return the members to replace because of the alarm CORRUPT.

    A leader that differs blames a sound follower, so the hashes take precedence over the alarm.
    """
    ids = _verdict(observed).minority or [id for id, kind in _active_alarms(observed) if kind == "CORRUPT"]
    return [seen for seen in observed.members if seen.member.id in ids]


def damage(observed: Observed) -> Iterator[Finding]:
    """Report each member that has read a damaged page of its database."""
    damaged = [
        seen
        for seen, status in observed.responding
        if DAMAGED in status.errors or seen.member.id in observed.unreadable
    ]
    sound = [seen for seen in observed.voters if seen not in damaged]
    for seen in damaged:
        cure = [f"# Once the other members work, stop {seen.name}. Then:", *replacing(observed, [seen])]
        if len(sound) < quorum_of(len(observed.voters)):
            cure = ["# Too few sound voters remain to replace it. Restore the cluster from a snapshot."]
        elif _has_autopilot(seen):
            cure = ["# Its autopilot replaces it. If that takes long, its log says what it waits for."]
        evidence = (f"{seen.name} has read a damaged page; check its disk",)
        yield Finding(
            "damage",
            "critical",
            summary=f"The database of {seen.name} is damaged.",
            evidence=evidence,
            cure=tuple(cure),
        )


def hashes(observed: Observed) -> Iterator[Finding]:
    """Report members whose data differs, by their hashes or else by their revisions."""
    verdict = _verdict(observed)
    if verdict.outcome in (Outcome.AGREE, Outcome.UNKNOWN):
        return
    groups: dict[Hashable, list[Seen]] = defaultdict(list)
    for seen in observed.members:
        if seen.member.id in verdict.hashes:
            groups[verdict.hashes[seen.member.id]].append(seen)
    evidence = tuple(f"{names(group)}: {text}" for text, group in groups.items())
    if verdict.outcome is Outcome.MINORITY:
        minority = [seen for seen in observed.members if seen.member.id in verdict.minority]
        summary = f"The data of {names(minority)} differs from the majority's."
        cure = (
            f"# Once the other members work, stop {names(minority)}. Then:",
            *replacing(observed, minority),
        )
    elif observed.hashes and any(
        seen.is_go and seen.member.id not in observed.hashes for seen in observed.voters
    ):
        summary = "The members hold different data, and the Go members were not compared."
        cure = ("# etcdctl doctor --full tells who differs. Each Go member stalls while it hashes.",)
    else:
        summary = "The members hold different data, and no majority agrees."
        cure = ("# Save each member's data with etcdctl snapshot save, and restore the best copy on all.",)
    yield Finding("hashes", "critical", summary, evidence, cure)


def _verdict(observed: Observed) -> Verdict:
    """Judge the members by descriptions of their hashes, or of their revisions if the hashes are equal."""
    voters = {seen.member.id for seen in observed.voters}
    compared = voters | {seen.member.id for seen in observed.members if seen.is_replica}
    found = {id: each for id, each in observed.hashes.items() if id in compared}
    if differ(found):
        texts = {id: f"hash {each.hash} at revision {each.revision}" for id, each in found.items()}
        return judge(texts, voters)
    # A member that has lost the last write has the same hash as the others, up to its own revision.
    return judge(_revisions_at_newest_index(observed), voters)


def _revisions_at_newest_index(observed: Observed) -> dict[int, str]:
    """Describe the revision of each idle member that has applied the most entries."""
    idle = at_rest(seen for seen, _ in observed.responding)
    newest = max((status.raft_applied_index for _, status in idle), default=0)
    return {
        seen.member.id: f"revision {status.revision} at index {newest}"
        for seen, status in idle
        if status.raft_applied_index == newest
    }


def at_rest(members: Iterable[Seen]) -> list[tuple[Seen, Status]]:
    """Return the members that applied nothing between the samples.

    Only their revision and index belong together, because Go etcd reads the two one after the other.
    """
    idle = []
    for seen in members:
        first = seen.first.status
        last = seen.status
        if seen.first is seen.last or first is None or last is None:
            continue
        if first.revision == last.revision and first.raft_applied_index == last.raft_applied_index:
            idle.append((seen, last))
    return idle


def size(observed: Observed) -> Iterator[Finding]:
    """Report a database that is near its quota, or whose file is mostly free pages."""
    crowded = [(seen, status) for seen, status in _bound_by_quota(observed) if seen.is_crowded]
    fragmented = [
        (seen, status)
        for seen, status in observed.responding
        if status.db_size - status.db_size_in_use > max(FREE_BYTES_MIN, status.db_size_in_use)
    ]
    severity: Severity = "warning"
    if crowded:
        share = max(status.db_size / seen.quota for seen, status in crowded)
        if share >= FULL_SHARE:
            severity = "critical"
        summary = f"The database takes {share:.0%} of its quota."
        evidence = (*_sizes(crowded), *_contents(observed))
        cure = (*_steps_to_free_space(observed), *_steps_to_free_tombstones(observed))
    elif fragmented:
        summary = "More than half of the database file is free pages."
        evidence = tuple(_sizes(fragmented))
        cure = (DEFRAGMENT,)
    else:
        return
    if any(kind == "NOSPACE" for _, kind in _active_alarms(observed)):
        cure = ("# The cure of the alarm NOSPACE mends this too.",)
    yield Finding("size", severity, summary, evidence, cure)


def _bound_by_quota(observed: Observed) -> list[tuple[Seen, Status]]:
    """Return the members whose quota can stop the cluster's writes."""
    return [(seen, status) for seen, status in observed.responding if not seen.is_replica]


def free_space(observed: Observed) -> Iterator[Finding]:
    """Report each member whose disk is too full for a defragmentation."""
    for seen, _ in observed.responding:
        missing = seen.metrics.whole("pyetcd_defrag_missing_bytes")
        if not missing or seen.metrics.member_id not in (0, seen.member.id):
            continue
        free = seen.metrics.whole("pyetcd_disk_free_bytes", directory="data")
        summary = f"A defragmentation would not fit on the disk of {seen.name}."
        evidence = (f"{seen.name}: {decimal_size(free)} free, {decimal_size(free + missing)} needed",)
        cure = (f"# Enlarge the volume of {seen.name}, or free {decimal_size(missing)} on it.",)
        yield Finding("free-space", "warning", summary, evidence, cure)


def _sizes(members: Iterable[tuple[Seen, Status]]) -> Iterator[str]:
    for seen, status in members:
        sizes = f"{decimal_size(status.db_size)} in the file, {decimal_size(status.db_size_in_use)} in use"
        if seen.quota:
            sizes += f", quota {decimal_size(seen.quota)}"
        yield f"{seen.name}: {sizes}"


def _contents(observed: Observed) -> Iterator[str]:
    """Describe what fills the database, if its keys were scanned."""
    scan = observed.space
    if scan is None:
        return
    found = scan.result
    keys = counted(found.total.keys, "key")
    if scan.done < scan.total:
        keys = f"the first {keys} of {scan.total:,}"
    elif found.restricted:
        keys = f"the {keys} that you may read"
    yield f"current values: {decimal_size(found.total.size)} in {keys}"
    about = "" if found.replayed is None or found.replayed.is_whole else "about "
    if found.total.history:
        yield f"history, which a compaction frees: {about}{decimal_size(found.total.history)}"
    if found.database and found.database.tombstones:
        size = decimal_size(found.database.tombstones)
        yield f"tombstones, which a compaction at a later revision frees: {size}"
    if found.database and found.database.leases:
        yield f"leases: {decimal_size(found.database.leases)}"
    for row in found.prefixes:
        prefix = key_text(row.prefix) or "(no prefix)"
        line = f"under {prefix}: {decimal_size(row.size)} in {counted(row.keys, 'key')}"
        if row.history:
            line += f", and {about}{decimal_size(row.history)} of history"
        yield line
    for entry in found.most_history[:1]:
        yield f"most history: {key_text(entry.key)}, {about}{decimal_size(entry.history)}"


def _share_in_use(observed: Observed) -> float:
    """Return the largest share of its quota that a member uses, or 1 if none reports a quota."""
    shares = [status.db_size_in_use / seen.quota for seen, status in _bound_by_quota(observed) if seen.quota]
    return max(shares, default=1.0)


def _steps_to_free_space(observed: Observed) -> Iterator[str]:
    """Yield the steps that shrink the database, without those that would gain nothing."""
    in_use = _share_in_use(observed)
    if in_use >= CROWDED_SHARE:
        live = _live_share(observed)
        if live is None:
            yield "# If these steps free too little, delete keys or raise --quota-backend-bytes."
        elif in_use * live > ROOMY_SHARE:
            yield "# Delete keys, or restart the members with a larger --quota-backend-bytes."
            yield "etcdctl space --depth 2"
            yield "# After deleting, compact at the new revision instead."
        elif any(_has_autopilot(seen) for seen, _ in observed.responding):
            yield "# History fills the database. The autopilot does not compact it while the leader has"
            yield "# --auto-compaction-retention, or runs Go etcd. Remove that flag, or shorten its value."
        yield from _compaction_commands(observed, max(status.revision for _, status in observed.responding))
    yield DEFRAGMENT
    missed = names(seen for seen in observed.voters if not seen.serves)
    if missed:
        yield f"# Defragment {missed} too, as soon as you can reach it."


def _steps_to_free_tombstones(observed: Observed, *last: str) -> Iterator[str]:
    """Yield the steps that must follow if the latest revision is a large deletion, and then the `last`."""
    found = observed.space.result if observed.space else None
    quotas = [seen.quota for seen, _ in _bound_by_quota(observed) if seen.quota]
    if found and quotas and found.latest_tombstones >= WORTH_SHARE * min(quotas):
        yield "# The tombstones of the latest deletion go only with a compaction at a later revision."
        yield f"etcdctl put {key_text(REVISION_KEY)} ''"
        yield f"etcdctl del {key_text(REVISION_KEY)}"
        yield from _compaction_commands(observed, found.revision + 1)
        yield from (DEFRAGMENT, *last)


def _live_share(observed: Observed) -> float | None:
    """Estimate which share of the data a compaction would keep, if the keys were scanned."""
    scan = observed.space
    if scan is None or scan.result.restricted:
        return None
    freed = scan.result.total.history + (scan.result.database.tombstones if scan.result.database else 0)
    if not freed:
        return 1.0
    current = scan.result.total.size * max(1.0, scan.total / (scan.done or 1))
    return current / (current + freed)


def _compaction_commands(observed: Observed, revision: int) -> Iterator[str]:
    """Yield a command to compact at `revision` for each member that serves.

    `--physical` waits only for the member that is asked, also if the revision is compacted already.
    """
    for endpoint in map(shlex.quote, observed.serving_endpoints):
        command = f"ETCDCTL_ENDPOINTS={endpoint} {_LONG_TIMEOUT} etcdctl compaction --physical {revision}"
        yield repeatable(command, "has been compacted")


def compaction(observed: Observed) -> Iterator[Finding]:
    """Report a large history that was never compacted, or not for a day."""
    members = [(seen, status) for seen, status in _bound_by_quota(observed) if seen.metrics.families]
    if not members or any(_has_autopilot(seen) for seen, _ in members):
        return
    seen, status = max(members, key=lambda each: each[0].uptime_seconds)
    compacted = max(0, seen.metrics.whole("etcd_debugging_mvcc_compact_revision"))
    compacted_at = seen.metrics.value("etcd_debugging_mvcc_db_compaction_last")
    if compacted_at:
        age_seconds = observed.now - compacted_at
    else:
        age_seconds = seen.uptime_seconds
    keys = seen.metrics.whole("etcd_debugging_mvcc_keys_total")
    history = status.revision - compacted
    is_old = age_seconds > DAY
    is_long = history - keys >= HISTORY_REVISIONS
    is_large = 0 < HISTORY_SHARE * seen.quota <= status.db_size_in_use and history > 2 * keys + 1
    is_overdue = (is_old and (is_long or is_large)) or (is_large and not compacted)
    if not is_overdue:
        return
    if compacted:
        summary = f"The history has not been compacted for {period(age_seconds)}."
    else:
        summary = "The history has never been compacted."
    kept = f"{counted(history, 'revision')} are kept for {counted(keys, 'key')}"
    evidence = (kept, *_sizes([(seen, status)]))
    revision = status.revision - min(REVISIONS_KEPT, history // 10)
    cure = tuple(_compaction_cure(observed, seen, revision))
    yield Finding("compaction", "warning", summary, evidence, cure)


def _compaction_cure(observed: Observed, seen: Seen, revision: int) -> Iterator[str]:
    if seen.is_crowded and _share_in_use(observed) >= CROWDED_SHARE:
        yield "# The cure that makes room in the database compacts it."
    else:
        yield from _compaction_commands(observed, revision)
    flag = "--auto-compaction-retention 1h" if seen.is_go else "--autopilot"
    yield f"# To keep it small, start the members with {flag}."


def _has_autopilot(seen: Seen) -> bool:
    """Return whether a member runs the autopilot, which keeps all history for as long as there is space."""
    return bool(seen.metrics.series("pyetcd_autopilot_actions_total", action="compact"))


def archive(observed: Observed) -> Iterator[Finding]:
    """Report the members that call their archive unhealthy."""
    failing = [seen for seen, _ in observed.responding if seen.metrics.value("pyetcd_archive_healthy") == 0]
    evidence = tuple(
        f"{seen.name}: {counted(seen.metrics.whole('pyetcd_archive_behind_revisions'), 'revision')} and "
        f"{period(seen.metrics.whole('pyetcd_archive_behind_seconds'))} behind, "
        f"{counted(seen.metrics.whole('pyetcd_archive_errors_total'), 'error')}"
        for seen in failing
    )
    if failing and all(map(_is_archive_starting, failing)):
        cure = ("# Ask again in a minute.",)
        yield Finding(
            "archive",
            "note",
            summary="The archive is starting, and may lack a base.",
            evidence=evidence,
            cure=cure,
        )
    elif failing:
        cure = ("# Remove the cause that etcdctl archive status names. The members then continue.",)
        summary = "The archive could not restore the cluster's present state."
        yield Finding("archive", "warning", summary, evidence, cure)


def _is_archive_starting(seen: Seen) -> bool:
    is_new = 0 < seen.uptime_seconds < _ARCHIVE_START_SECONDS
    return is_new and not seen.metrics.whole("pyetcd_archive_errors_total")
