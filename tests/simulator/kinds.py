"""Chooses the kind of run that a seed stands for."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from tests.simulator.careless.run import CarelessRun
from tests.simulator.plan import PILOTED_EVERY
from tests.simulator.run import Run

CARELESS_REMAINDER = 4  # of the seeds that have a careless operator, after a division by `PILOTED_EVERY`


def is_careless(seed: int) -> bool:
    return seed % PILOTED_EVERY == CARELESS_REMAINDER


def run_of(seed: int, seconds: float, schedule: Sequence[Any] | None = None) -> Run | CarelessRun:
    """`schedule` replaces the faults or the blunders that the seed would draw."""
    return (CarelessRun if is_careless(seed) else Run)(seed, seconds, schedule)
