"""Checks what the members store: alarms, damage, equal data, size, compaction and the archive."""

from __future__ import annotations

import re
import shlex
from collections import defaultdict
from collections.abc import Iterable, Iterator

from pyetcd.client.admin_results import Status
from pyetcd.doctor.checks.wording import DAY, counted, names, period, repeatable, replacement, replacing
from pyetcd.doctor.findings import Finding, Severity
from pyetcd.explore import key_text
from pyetcd.explore.facts import CROWDED_SHARE, Observed, Seen
from pyetcd.logs.gotext import decimal_size
from pyetcd.proto.errors import DAMAGED

FULL_SHARE = 0.95  # of the quota
ROOMY_SHARE = 0.5  # of the quota; a cure should get the database below it
FREE_BYTES_MIN = 100_000_000  # less is not worth a defragmentation
HISTORY_SHARE = 0.5  # of the quota
HISTORY_REVISIONS = 100_000
REVISIONS_KEPT = 1000  # by the suggested compaction, for watchers that are a little behind

_ALARM = re.compile(r"(?:memberID:(\d+)\s+)?alarm:(\w+)")
_PATIENTLY = "ETCDCTL_COMMAND_TIMEOUT=10m"  # etcdctl refuses the flag if the user has set the variable
DEFRAGMENT = f"{_PATIENTLY} etcdctl defrag"  # `judge` names the members that serve
_ARCHIVE_START_SECONDS = 60
_DISARM = "etcdctl alarm disarm"


def _raised(observed: Observed) -> list[tuple[int, str]]:
    """Return each alarm's member ID and kind."""
    texts = " ".join(text for _, status in observed.responding for text in status.errors)
    return sorted({(int(id or 0), kind) for id, kind in _ALARM.findall(texts)})


def alarms(observed: Observed) -> Iterator[Finding]:
    raised = _raised(observed)

    def evidence(kind: str) -> tuple[str, ...]:
        ids = [id for id, each in raised if each == kind]
        return tuple(f"{kind} for {observed.name_of(id) if id else 'an unknown member'}" for id in ids)

    if evidence("NOSPACE"):
        summary = "The alarm NOSPACE stops writes."
        yield Finding("alarms", "critical", summary, evidence("NOSPACE"), (*_making_room(observed), _DISARM))
    if evidence("CORRUPT"):
        blamed = [seen for seen in observed.members if (seen.member.id, "CORRUPT") in raised]
        # A leader that differs blames a sound follower, so the hashes have the last word.
        cures = {line for finding in hashes(observed) for line in finding.cure}
        odd = [seen for seen in observed.members if replacement(seen) in cures]
        steps = list(replacing(observed, odd or blamed)) or ["# etcdctl member replace NAME"]
        cure = ("# Stop the member that differs from the majority. Then:", _DISARM, *steps)
        yield Finding("alarms", "critical", "The alarm CORRUPT stops all service.", evidence("CORRUPT"), cure)


def damage(observed: Observed) -> Iterator[Finding]:
    ids = observed.unreadable
    damaged = [seen for seen, st in observed.responding if DAMAGED in st.errors or seen.member.id in ids]
    has_sound_quorum = len(observed.voters) - _votes(damaged) > len(observed.voters) // 2
    for seen in damaged:
        cure = [f"# Once the other members work, stop {seen.name}. Then:", *replacing(observed, [seen])]
        if not has_sound_quorum:
            cure = ["# Too few sound voters remain to replace it. Restore the cluster from a snapshot."]
        elif _has_autopilot(seen):
            cure = ["# Its autopilot replaces it. If that takes long, its log says what it waits for."]
        evidence = (f"{seen.name} has read a damaged page; check its disk",)
        yield Finding("damage", "critical", f"The database of {seen.name} is damaged.", evidence, tuple(cure))


def hashes(observed: Observed) -> Iterator[Finding]:
    hashed = [(seen, found) for seen in observed.voters if (found := observed.hashes.get(seen.member.id))]
    yield from _differences(observed, [(s, f"hash {h.hash} at revision {h.revision}") for s, h in hashed])
    # A member that has lost the last write has the same hash as the others, up to its own revision.
    resting = at_rest(seen for seen, _ in observed.responding)
    newest = max((status.raft_applied_index for _, status in resting), default=0)
    level = [(seen, status) for seen, status in resting if status.raft_applied_index == newest]
    told = [(seen, f"revision {status.revision} at index {newest}") for seen, status in level]
    if len({each for _, each in hashed}) < 2:
        yield from _differences(observed, told)


def at_rest(members: Iterable[Seen]) -> list[tuple[Seen, Status]]:
    """Return the members that applied nothing between the samples. Only their revision and index belong
    together, because Go etcd reads the two one after the other."""
    return [
        (seen, last)
        for seen in members
        if seen.first is not seen.last and (first := seen.first.status) and (last := seen.status)
        if (first.revision, first.raft_applied_index) == (last.revision, last.raft_applied_index)
    ]


def _differences(observed: Observed, told: list[tuple[Seen, str]]) -> Iterator[Finding]:
    groups: dict[str, list[Seen]] = defaultdict(list)
    for seen, text in told:
        groups[text].append(seen)
    if len(groups) < 2:
        return
    evidence = tuple(f"{names(group)}: {text}" for text, group in groups.items())
    largest = max(groups.values(), key=_votes)
    if _votes(largest) > len(observed.voters) // 2:
        odd = [seen for seen, _ in told if seen not in largest]
        summary = f"The data of {names(odd)} differs from the majority's."
        cure = (f"# Once the other members work, stop {names(odd)}. Then:", *replacing(observed, odd))
    else:
        summary = "The members hold different data, and no majority agrees."
        cure = ("# Save each member's data with etcdctl snapshot save, and restore the best copy on all.",)
    yield Finding("hashes", "critical", summary, evidence, cure)


def _votes(members: Iterable[Seen]) -> int:
    return sum(not seen.member.is_learner for seen in members)


def size(observed: Observed) -> Iterator[Finding]:
    crowded = [(seen, status) for seen, status in observed.responding if seen.is_crowded]
    hollow = [
        (seen, status)
        for seen, status in observed.responding
        if status.db_size - status.db_size_in_use > max(FREE_BYTES_MIN, status.db_size_in_use)
    ]
    is_stopped = any(kind == "NOSPACE" for _, kind in _raised(observed))
    by_alarm = ("# The cure of the alarm NOSPACE mends this too.",) if is_stopped else ()
    if crowded:
        share = max(status.db_size / seen.quota for seen, status in crowded)
        severity: Severity = "critical" if share >= FULL_SHARE else "warning"
        evidence = (*_sizes(crowded), *_contents(observed))
        summary = f"The database takes {share:.0%} of its quota."
        yield Finding("size", severity, summary, evidence, by_alarm or tuple(_making_room(observed)))
    elif hollow:
        summary = "More than half of the database file is free pages."
        yield Finding("size", "warning", summary, tuple(_sizes(hollow)), by_alarm or (DEFRAGMENT,))


def free_space(observed: Observed) -> Iterator[Finding]:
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
        yield f"{seen.name}: {sizes}" + (f", quota {decimal_size(seen.quota)}" if seen.quota else "")


def _contents(observed: Observed) -> Iterator[str]:
    if (scan := observed.space) is None:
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
    for row in found.prefixes:
        prefix = key_text(row.prefix) or "(no prefix)"
        history = f", and {about}{decimal_size(row.history)} of history" if row.history else ""
        yield f"under {prefix}: {decimal_size(row.size)} in {counted(row.keys, 'key')}{history}"
    for entry in found.most_history[:1]:
        yield f"most history: {key_text(entry.key)}, {about}{decimal_size(entry.history)}"


def _share_in_use(observed: Observed) -> float:
    """Return the largest share of its quota that a member uses, or 1 if none tells."""
    shares = [status.db_size_in_use / seen.quota for seen, status in observed.responding if seen.quota]
    return max(shares, default=1.0)


def _making_room(observed: Observed) -> Iterator[str]:
    """Yield only the steps that would gain something."""
    in_use = _share_in_use(observed)
    if in_use >= CROWDED_SHARE:
        if in_use * _current_share(observed) > ROOMY_SHARE:
            yield "# Delete keys, or restart the members with a larger --quota-backend-bytes."
            yield "etcdctl space --depth 2"
            yield "# After deleting, compact at the new revision instead."
        yield from _compacting(observed, max(status.revision for _, status in observed.responding))
    yield DEFRAGMENT
    if missed := names(seen for seen in observed.voters if not seen.serves):
        yield f"# Defragment {missed} too, as soon as you can reach it."


def _current_share(observed: Observed) -> float:
    """Estimate which share of the data a compaction would keep. It is 1 if that is unknown."""
    scan = observed.space
    if scan is None or scan.result.restricted or not scan.result.total.history:
        return 1.0
    current = scan.result.total.size * max(1.0, scan.total / (scan.done or 1))
    return current / (current + scan.result.total.history)


def _compacting(observed: Observed, revision: int) -> Iterator[str]:
    """`--physical` waits only for the member that is asked, also if the revision is compacted already."""
    for endpoint in map(shlex.quote, observed.serving_endpoints):
        command = f"ETCDCTL_ENDPOINTS={endpoint} {_PATIENTLY} etcdctl compaction --physical {revision}"
        yield repeatable(command, "has been compacted")


def compaction(observed: Observed) -> Iterator[Finding]:
    """History is a finding once it is large and nothing has compacted it for a day."""
    members = [(seen, status) for seen, status in observed.responding if seen.metrics.families]
    if not members or any(_has_autopilot(seen) for seen, _ in members):
        return
    seen, status = max(members, key=lambda each: each[0].uptime_seconds)
    compacted = max(0, seen.metrics.whole("etcd_debugging_mvcc_compact_revision"))
    last = seen.metrics.value("etcd_debugging_mvcc_db_compaction_last")
    rest_seconds = observed.now - last if last else seen.uptime_seconds
    keys = seen.metrics.whole("etcd_debugging_mvcc_keys_total")
    history = status.revision - compacted
    is_long = history - keys >= HISTORY_REVISIONS and rest_seconds > DAY
    is_large = 0 < HISTORY_SHARE * seen.quota <= status.db_size_in_use and history > 2 * keys + 1
    if is_long or (is_large and (not compacted or rest_seconds > DAY)):
        when = f"not been compacted for {period(rest_seconds)}" if compacted else "never been compacted"
        kept = f"{counted(history, 'revision')} are kept for {counted(keys, 'key')}"
        evidence = (kept, *_sizes([(seen, status)]))
        flag = "--auto-compaction-retention 1h" if seen.is_go else "--autopilot"
        steps = list(_compacting(observed, status.revision - min(REVISIONS_KEPT, history // 10)))
        if seen.is_crowded and _share_in_use(observed) >= CROWDED_SHARE:
            steps = ["# The cure that makes room in the database compacts it."]
        cure = (*steps, f"# To keep it small, start the members with {flag}.")
        yield Finding("compaction", "warning", f"The history has {when}.", evidence, cure)


def _has_autopilot(seen: Seen) -> bool:
    """The autopilot keeps all history for as long as there is room."""
    return bool(seen.metrics.series("pyetcd_autopilot_actions_total", action="compact"))


def archive(observed: Observed) -> Iterator[Finding]:
    failing = [seen for seen, _ in observed.responding if seen.metrics.value("pyetcd_archive_healthy") == 0]
    evidence = tuple(
        f"{seen.name}: {counted(seen.metrics.whole('pyetcd_archive_behind_revisions'), 'revision')} and "
        f"{period(seen.metrics.whole('pyetcd_archive_behind_seconds'))} behind, "
        f"{counted(seen.metrics.whole('pyetcd_archive_errors_total'), 'error')}"
        for seen in failing
    )
    if failing and all(map(_starts_archiving, failing)):
        cure = ("# Ask again in a minute.",)
        yield Finding("archive", "note", "The archive is starting, and may lack a base.", evidence, cure)
    elif failing:
        cure = ("# Remove the cause that etcdctl archive status names. The members then continue.",)
        summary = "The archive could not restore the cluster's present state."
        yield Finding("archive", "warning", summary, evidence, cure)


def _starts_archiving(seen: Seen) -> bool:
    is_new = 0 < seen.uptime_seconds < _ARCHIVE_START_SECONDS
    return is_new and not seen.metrics.whole("pyetcd_archive_errors_total")
