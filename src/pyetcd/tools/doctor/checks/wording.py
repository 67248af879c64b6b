"""Phrases and commands that several checks share."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime

from pyetcd.explore.observing.facts import Observed, Seen
from pyetcd.explore.values import key_text

MINUTE = 60
HOUR = 3600
DAY = 86400
UNSEEN = "no member in reach serves /metrics, which would list its connected peers"


def counted(count: int, noun: str, plural: str = "") -> str:
    """Format a count with its noun, such as `1 key` or `2,000 keys`."""
    if count == 1:
        return f"1 {noun}"
    return f"{count:,} {plural or noun + 's'}"


def period(seconds: float) -> str:
    """Format a duration, rounded down to the largest unit of which there are at least two."""
    for unit, noun in ((DAY, "day"), (HOUR, "hour"), (MINUTE, "minute")):
        if seconds >= 2 * unit:
            return counted(int(seconds // unit), noun)
    return counted(int(seconds), "second")


def moment(unix_seconds: float) -> str:
    return f"{datetime.fromtimestamp(unix_seconds, UTC):%Y-%m-%d %H:%M:%S} UTC"


def expiring(left_seconds: float) -> str:
    if left_seconds > 0:
        return f"expires in {period(left_seconds)}"
    return "has expired"


def names(members: Iterable[Seen]) -> str:
    return ", ".join(seen.name for seen in members)


def with_peer_urls(seen: Seen) -> str:
    """Name a member, and the URLs at which its peers dial it."""
    urls = key_text(", ".join(seen.member.peer_urls).encode())
    return f"{seen.name} ({urls})" if urls else seen.name


def absence(seen: Seen) -> str:
    """Say why a member does not serve or vote."""
    if seen.status is None:
        return f"{seen.name} does not respond: {seen.last.error}"
    if seen.abstains:
        return f"{seen.name} does not vote, because its log has lost entries; stop it, and replace it"
    if seen.stranding:
        return f"{seen.name} {seen.stranding}"
    if seen.hang:
        return f"{seen.name} {seen.hang.value}"
    if seen.status.is_learner and seen.knows_leader and not seen.is_replica:
        return f"{seen.name} is a learner"
    if not seen.status.leader:
        return f"{seen.name} knows no leader"
    return f"{seen.name} serves no read: {seen.last.error}"


def etcdctl(*words: str) -> str:
    return shlex.join(("etcdctl", *words))


def repeatable(command: str, done: str) -> str:
    """Make a command hide the error `done`, which only says that it has run before. Other output stays."""
    return f"{command} 2>&1 | sed '/{done}/d'"


def replacement(seen: Seen) -> str:
    """Return the command that replaces a member."""
    return etcdctl("member", "replace", seen.name, "--old-id", seen.hex_id)


def removal(seen: Seen) -> str:
    """Return the command that removes a member."""
    return repeatable(etcdctl("member", "remove", seen.hex_id), "member not found")


def replacing(observed: Observed, members: Sequence[Seen]) -> Iterator[str]:
    """Yield the steps that replace `members`, beginning with the learners that are in the way.

    A new member begins as a learner, and by default there is room for only one.
    """
    for other in observed.members:
        if other.is_replica:
            continue  # the check `replicas` warns if it is in the way
        if members and other.member.is_learner and other not in members:
            yield f"# The learner {other.name} must be promoted or removed first, unless two are allowed."
            if observed.presence(other) == "down":
                yield removal(other)
    for seen in members:
        if seen.member.name:
            yield replacement(seen)
        else:
            yield removal(seen)
