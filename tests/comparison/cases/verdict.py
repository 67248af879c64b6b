"""What a case has seen at one server, and what the outcomes at both mean for the page."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum


class Verdict(Enum):
    RIGHT = "right"
    WRONG = "WRONG"
    UNFINISHED = "unfinished"


@dataclass(frozen=True, slots=True)
class Outcome:
    verdict: Verdict
    seen: str


def right_if(is_right: bool, seen: str) -> Outcome:
    return Outcome(Verdict.RIGHT if is_right else Verdict.WRONG, seen)


def complaint(go: Outcome, ours: Outcome) -> str | None:
    """Return why a case does not show a fault that only Go etcd has."""
    if ours.verdict is not Verdict.RIGHT:
        return "pyetcd fails" if ours.verdict is Verdict.WRONG else "pyetcd has not finished"
    if go.verdict is not Verdict.WRONG:
        return "Go etcd passes" if go.verdict is Verdict.RIGHT else "Go etcd has not finished"
    return None
