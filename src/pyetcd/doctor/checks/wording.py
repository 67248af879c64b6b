"""Phrases and commands that several checks share."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime

from pyetcd.explore.facts import Observed, Seen

MINUTE, HOUR, DAY = 60, 3600, 86400
UNSEEN = "no member in reach serves /metrics, which would list its connected peers"


def counted(count: int, noun: str, plural: str = "") -> str:
    return f"1 {noun}" if count == 1 else f"{count:,} {plural or noun + 's'}"


def period(seconds: float) -> str:
    """Round down to the largest unit of which there are at least two."""
    for unit, noun in ((DAY, "day"), (HOUR, "hour"), (MINUTE, "minute")):
        if seconds >= 2 * unit:
            return counted(int(seconds // unit), noun)
    return counted(int(seconds), "second")


def moment(unix_seconds: float) -> str:
    return f"{datetime.fromtimestamp(unix_seconds, UTC):%Y-%m-%d %H:%M:%S} UTC"


def expiring(left_seconds: float) -> str:
    return f"expires in {period(left_seconds)}" if left_seconds > 0 else "has expired"


def names(members: Iterable[Seen]) -> str:
    return ", ".join(seen.name for seen in members)


def absence(seen: Seen) -> str:
    """Say why a member does not serve or vote."""
    if seen.status is None:
        return f"{seen.name} does not respond: {seen.last.error}"
    if seen.abstains:
        return f"{seen.name} does not vote, because its log has lost entries; stop it, and replace it"
    if seen.status.is_learner and seen.knows_leader:
        return f"{seen.name} is a learner"
    if not seen.status.leader:
        return f"{seen.name} knows no leader"
    return f"{seen.name} serves no read: {seen.last.error}"


def etcdctl(*words: str) -> str:
    return shlex.join(("etcdctl", *words))


def repeatable(command: str, done: str) -> str:
    """Drop the error that only says that a command has run before. All other output stays."""
    return f"{command} 2>&1 | sed '/{done}/d'"


def replacement(seen: Seen) -> str:
    return etcdctl("member", "replace", seen.name, "--old-id", seen.hex_id)


def removal(seen: Seen) -> str:
    return repeatable(etcdctl("member", "remove", seen.hex_id), "member not found")


def replacing(observed: Observed, members: Sequence[Seen]) -> Iterator[str]:
    """A new member begins as a learner, and by default there is room for only one."""
    for other in observed.members:
        if members and other.member.is_learner and other not in members:
            yield f"# The learner {other.name} must be promoted or removed first, unless two are allowed."
            if observed.presence(other) == "down":
                yield removal(other)
    yield from (replacement(seen) if seen.member.name else removal(seen) for seen in members)
