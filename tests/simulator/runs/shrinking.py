"""Shrinks a failing schedule of faults to a short one that fails in the same way."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from tests.clusters.history import Violation
from tests.simulator.faults.injection import Fault
from tests.simulator.runs.careless.plan import Blunder
from tests.simulator.runs.drills import Drill
from tests.simulator.runs.kinds import run_of
from tests.simulator.world.patches import collect

TRIES_MAX = 60


@dataclass(frozen=True, slots=True)
class Failure:
    """A schedule, what it violates, and what happened."""

    schedule: Sequence[Fault | Blunder | Drill]
    violation: str
    story: Sequence[str]


def shrink(seed: int, seconds: float, violation: Violation) -> Failure:
    """Leave out parts of the schedule, halves first, as long as the run fails in the same way."""
    kind = _kind(str(violation))
    best = _failure(seed, seconds, None, kind)
    assert best is not None, "the same seed fails again"
    size, tries = max(1, len(best.schedule) // 2), 0
    while tries < TRIES_MAX:
        at = 0
        while at < len(best.schedule) and tries < TRIES_MAX:
            tries += 1
            rest = [*best.schedule[:at], *best.schedule[at + size :]]
            failure = _failure(seed, seconds, rest, kind)
            if failure is None:
                at += size
            else:
                best = failure
        if size == 1:
            break
        size = max(1, size // 2)
    return best


def _kind(text: str) -> str:
    """Two violations are alike if they begin with the same words."""
    return " ".join(re.sub(r"[0-9.]+|b?'[^']*'", "", text).split()[:6])


def _failure(
    seed: int, seconds: float, schedule: Sequence[Fault | Blunder | Drill] | None, kind: str
) -> Failure | None:
    run = run_of(seed, seconds, schedule)
    try:
        run.go()
    except Violation as violation:
        if _kind(str(violation)) == kind:
            return Failure(run.schedule, str(violation), run.story(str(violation)))
    finally:
        run.close()
        collect()
    return None
