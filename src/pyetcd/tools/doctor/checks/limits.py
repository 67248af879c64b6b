"""Checks the limits of prefixes and users: who is near one, and whether all members enforce the same."""

from __future__ import annotations

from collections.abc import Iterator

from pyetcd.explore.observing.facts import Observed, Seen
from pyetcd.explore.observing.limit_use import STORED, limit_use
from pyetcd.proto.limits import RESERVED
from pyetcd.tools.doctor.checks.wording import counted
from pyetcd.tools.doctor.findings import Finding

FLAGS = "pyetcd_limits_flag"


def limits(observed: Observed) -> Iterator[Finding]:
    """Report stored limits that do not hold. A team at its limit is no trouble, and only a note."""
    found = limit_use(observed)
    if found.unenforced_by:
        summary = f"The stored limits do not bind the clients of {', '.join(found.unenforced_by)}."
        evidence = tuple(f"{name} runs Go etcd, or pyetcd before 0.8" for name in found.unenforced_by)
        cure = ("# Run pyetcd 0.8 or later on every member that clients can reach.",)
        yield Finding("limits", "warning", summary, evidence, cure)
    ignored = {seen.name: seen.metrics.whole(STORED, state="ignored") for seen, _ in observed.responding}
    if any(ignored.values()):
        evidence = tuple(f"{name} ignores {counted(n, 'key')}" for name, n in ignored.items() if n)
        advice = "# Correct or delete the keys that the log names under `ignored an invalid limit`."
        listing = f"etcdctl get --prefix {RESERVED.decode()}"
        yield Finding("limits", "warning", "Some stored limits bind nobody.", evidence, (advice, listing))
    if found.near:
        yield Finding("limits", "note", "Some limits are nearly used up.", tuple(found.near_sentences), ())


def flags(observed: Observed) -> Iterator[Finding]:
    """Report voters whose flags give other limits than those of another voter."""
    voters = [seen for seen in observed.voters if seen.metrics.series(FLAGS)]
    shows_names = all(seen.metrics.series("pyetcd_limit_max") for seen in voters)
    settings = {seen.name: _flags_of(seen, shows_names) for seen in voters}
    shared = set.intersection(*settings.values()) if settings else set()
    if any(own != shared for own in settings.values()):
        evidence = tuple(
            f"{name} has {', '.join(sorted(own - shared)) or 'none of these'}"
            for name, own in settings.items()
        )
        cure = ("# Restart the voters with the same flags, or store the limits as keys instead.",)
        yield Finding("limits", "warning", "The voters' flags give different limits.", evidence, cure)


def _flags_of(seen: Seen, shows_names: bool) -> set[str]:
    values = {labels["flag"]: int(value) for labels, value in seen.metrics.series(FLAGS)}
    total = values.pop("prefix-quota", 0)
    found = {f"--{flag} {value}" for flag, value in values.items() if value}
    if shows_names:
        quotas = seen.metrics.series("pyetcd_limit_max", source="flag")
        return found | {f'--prefix-quota "{labels["subject"]}"={int(size)}' for labels, size in quotas}
    return found | {f"--prefix-quota of {total} bytes in all"} if total else found
