"""Tells what led to a violation: who did what, and when."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from itertools import groupby

LINES_MAX = 200  # besides the faults
AFTER_SECONDS = 1.0  # the story goes on for this long after the violation

_MOMENT = re.compile(r"(?<![\d.:])\d+\.\d{3,}(?![\d.])")  # neither an address nor a time of day


def story(violation: str, faults: Iterable[str], happenings: Iterable[str]) -> list[str]:
    """Return all faults and the last happenings, up to the latest moment that `violation` names.

    Each fault and happening is a line that starts with its time.
    """
    end = max(map(float, _MOMENT.findall(violation)), default=float("inf")) + AFTER_SECONDS
    before = sorted((line for line in happenings if _time(line) <= end), key=_time)
    return sorted([*faults, *list(_without_repeats(before))[-LINES_MAX:]], key=_time)


def _time(line: str) -> float:
    return float(line.split(maxsplit=1)[0])


def _without_repeats(lines: Iterable[str]) -> Iterator[str]:
    """Shorten each run of one log message to its first line."""
    for _, run in groupby(lines, _message):
        first, *more = run
        yield f"{first} (and {len(more)} like it)" if more else first


def _message(line: str) -> str:
    """Return a log line without its time, member and fields. Other lines stay whole."""
    head, brace, _ = line.partition(" {")
    return head.split(maxsplit=2)[2] if brace else line
