"""Chooses the kind of run that a seed stands for."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from tests.simulator.runs.careless.run import CarelessRun
from tests.simulator.runs.drills import DrillRun
from tests.simulator.runs.plan import PILOTED_EVERY
from tests.simulator.runs.restarts import RestartRun
from tests.simulator.runs.returns import ReturnRun
from tests.simulator.runs.slow_spells import SlowRun
from tests.simulator.runs.with_faults import Run

CARELESS_REMAINDER = 4  # of the seeds that have a careless operator, after a division by `PILOTED_EVERY`
DRILL_REMAINDER = 6
SLOW_REMAINDER = 2
RESTART_REMAINDER = 5
RETURN_REMAINDER = 15  # after a division by twice that


def is_careless(seed: int) -> bool:
    return seed % PILOTED_EVERY == CARELESS_REMAINDER


def has_drills(seed: int) -> bool:
    return seed % PILOTED_EVERY == DRILL_REMAINDER


def has_slow_spells(seed: int) -> bool:
    return seed % PILOTED_EVERY == SLOW_REMAINDER


def has_restarts(seed: int) -> bool:
    return seed % PILOTED_EVERY == RESTART_REMAINDER


def has_returns(seed: int) -> bool:
    return seed % (2 * PILOTED_EVERY) == RETURN_REMAINDER


def run_of(seed: int, seconds: float, schedule: Sequence[Any] | None = None) -> Run | CarelessRun | DrillRun:
    """`schedule` replaces the faults, blunders, drills or scenes that the seed would draw."""
    if has_slow_spells(seed):
        return SlowRun(seed, seconds, schedule)
    if has_restarts(seed):
        return RestartRun(seed, seconds, schedule)
    if has_returns(seed):
        return ReturnRun(seed, seconds, schedule)
    if has_drills(seed):
        return DrillRun(seed, seconds, schedule)
    return (CarelessRun if is_careless(seed) else Run)(seed, seconds, schedule)
