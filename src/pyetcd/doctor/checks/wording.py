"""Phrases and commands that several checks share."""

from __future__ import annotations

import shlex
from collections.abc import Iterable

from pyetcd.doctor.facts import Seen

MINUTE, HOUR, DAY = 60, 3600, 86400


def counted(count: int, noun: str, plural: str = "") -> str:
    return f"1 {noun}" if count == 1 else f"{count:,} {plural or noun + 's'}"


def period(seconds: float) -> str:
    """Round down to the largest unit of which there are at least two."""
    for unit, noun in ((DAY, "day"), (HOUR, "hour"), (MINUTE, "minute")):
        if seconds >= 2 * unit:
            return counted(int(seconds // unit), noun)
    return counted(int(seconds), "second")


def expiring(left_seconds: float) -> str:
    return f"expires in {period(left_seconds)}" if left_seconds > 0 else "has expired"


def names(members: Iterable[Seen]) -> str:
    return ", ".join(seen.name for seen in members)


def etcdctl(*words: str) -> str:
    return shlex.join(("etcdctl", *words))


def replacement(seen: Seen) -> str:
    return etcdctl("member", "replace", seen.name)


def removal(seen: Seen) -> str:
    return etcdctl("member", "remove", seen.hex_id)
