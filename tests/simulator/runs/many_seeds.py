"""Runs many seeds on all cores, totals the results, and prints the story of the first failure."""

from __future__ import annotations

import argparse
import multiprocessing
import os
import random
import signal
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import chain
from multiprocessing.pool import Pool
from pathlib import Path
from queue import SimpleQueue
from tempfile import TemporaryDirectory
from types import FrameType

from tests.clusters.history import Violation
from tests.simulator import rare_states
from tests.simulator.rare_states import State
from tests.simulator.runs import shrinking
from tests.simulator.runs.kinds import (
    has_drills,
    has_restarts,
    has_returns,
    has_slow_spells,
    is_careless,
    run_of,
)
from tests.simulator.runs.plan import PILOTED_EVERY
from tests.simulator.runs.with_faults import Report
from tests.simulator.world.patches import install, prepare

MEMORY = Path("/dev/shm")  # keeps the files in memory
RUN_SECONDS = 60.0
HANG_SECONDS = 600  # of real time, for one run
RUNS_PER_PROCESS = 12  # then the worker is replaced, which frees its memory faster than a collection

Outcome = tuple[int, Report | str, float, set[State]]
"""A run's seed, its report or the text of its violation, its CPU time, and the rare states it entered."""


@dataclass(slots=True)
class Total:
    """The totals of all runs so far."""

    runs: int = 0
    seconds: Counter[int] = field(default_factory=Counter)  # by cluster size
    cpu_seconds: Counter[int] = field(default_factory=Counter)
    faults: int = 0
    outcomes: Counter[str] = field(default_factory=Counter)
    states: Counter[State] = field(default_factory=Counter)  # the runs that have entered each

    def add(self, report: Report, cpu_seconds: float, states: set[State]) -> None:
        self.states.update(states)
        self.runs += 1
        self.seconds[report.members] += report.seconds
        self.cpu_seconds[report.members] += cpu_seconds
        self.faults += report.faults
        self.outcomes += report.outcomes

    def rare_states(self, counts_all: bool) -> list[str]:
        """Return the lines that name the rare states which no run has entered, or that count all."""
        never = [state for state in State if not self.states[state]]
        lines = [f"{len(State) - len(never)} of {len(State)} rare states were reached"]
        if counts_all:
            return lines + [f"{self.states[state]:6} runs: {state.value}" for state in State]
        return lines + [f"never reached: {state.value}" for state in never]


def main(arguments: list[str]) -> int:
    options = _parser().parse_args(arguments)
    install()
    prepare()
    # All runs share one directory, so that those aborted by another's failure leave nothing behind.
    with TemporaryDirectory(prefix="simulated-", dir=MEMORY if MEMORY.is_dir() else None) as directory:
        tempfile.tempdir = directory
        if options.seed is not None:
            return _one(options.seed, options.run_seconds, not options.as_it_is)
        seeds = _named(options.seeds) if options.seeds else _fresh(options.seconds)
        if options.autopilot:
            seeds = (seed for seed in seeds if seed % PILOTED_EVERY == 0)
        if options.careless:
            seeds = filter(is_careless, seeds)
        if options.drills:
            seeds = filter(has_drills, seeds)
        if options.slow_disks:
            seeds = filter(has_slow_spells, seeds)
        if options.restarts:
            seeds = filter(has_restarts, seeds)
        if options.returns:
            seeds = filter(has_returns, seeds)
        return _many(seeds, options)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="make simulate", description="Simulate clusters in virtual time.")
    parser.add_argument("seconds", nargs="?", type=float, default=60.0, help="how long to go on")
    parser.add_argument("--seed", type=int, help="run this one, and tell its story where it fails")
    parser.add_argument("--seeds", help="run these: 1-40")
    parser.add_argument("--autopilot", action="store_true", help="only the seeds that run with it")
    parser.add_argument("--careless", action="store_true", help="only the seeds with a careless operator")
    parser.add_argument("--drills", action="store_true", help="only the seeds that drill the autopilot")
    parser.add_argument("--slow-disks", action="store_true", help="only the seeds whose disks stay slow")
    parser.add_argument("--restarts", action="store_true", help="only the seeds that play restarts")
    parser.add_argument("--returns", action="store_true", help="only the seeds in which members return")
    parser.add_argument("--states", action="store_true", help="count the runs that enter each rare state")
    parser.add_argument("--keep-going", action="store_true", help="name every seed that fails")
    parser.add_argument("--run-seconds", type=float, default=RUN_SECONDS, help="virtual time of each run")
    parser.add_argument("--as-it-is", action="store_true", help="look for no shorter schedule")
    parser.add_argument("--workers", type=int, default=os.cpu_count())
    return parser


def _named(text: str) -> Iterator[int]:
    first, _, last = text.partition("-")
    yield from range(int(first), int(last or first) + 1)


def _fresh(seconds: float) -> Iterator[int]:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        yield random.SystemRandom().randrange(1 << 32)


def _one(seed: int, seconds: float, shrinks: bool) -> int:
    run = run_of(seed, seconds)
    try:
        print(run.go())
    except Violation as violation:
        if not shrinks:
            print("\n".join(run.story(str(violation))))
        run.close()
        _tell(seed, seconds, violation, shrinks)
        return 1
    run.close()
    return 0


def _many(seeds: Iterator[int], options: argparse.Namespace) -> int:
    """Run the seeds in a pool of workers, and return the exit code."""
    seconds, workers = options.run_seconds, options.workers
    total, began, failed = Total(), time.monotonic(), 0
    context = multiprocessing.get_context("fork")
    with context.Pool(workers, maxtasksperchild=RUNS_PER_PROCESS) as pool:
        for seed, outcome, cpu_seconds, states in _outcomes(pool, seeds, seconds, workers):
            if isinstance(outcome, Report):
                total.add(outcome, cpu_seconds, states)
                continue
            if options.keep_going:
                failed += 1
                _tell(seed, seconds, Violation(outcome), False)
                continue
            pool.terminate()
            _tell(seed, seconds, Violation(outcome), not options.as_it_is)
            return 1
    took = time.monotonic() - began
    asked = ", ".join(f"{count} {outcome}" for outcome, count in sorted(total.outcomes.items()))
    print(
        f"{total.runs} runs, {total.seconds.total() / 3600:.2f} simulated hours in {took:.0f} s, "
        f"{total.faults} faults, "
        f"requests: {asked}. {f'{failed} more runs have failed' if failed else 'No violation'}."
    )
    for size, simulated in sorted(total.seconds.items()):
        print(f"beginning with {size}: {simulated / total.cpu_seconds[size]:.0f} times real time on one core")
    print("\n".join(total.rare_states(options.states)))
    return 1 if failed else 0


def _outcomes(pool: Pool, seeds: Iterator[int], seconds: float, workers: int) -> Iterator[Outcome]:
    """Yield outcomes as the runs end. A seed is started only when a worker is free."""
    ended: SimpleQueue[Outcome | BaseException] = SimpleQueue()
    under_way = 0
    for seed in chain(seeds, [None] * workers):
        if under_way and (seed is None or under_way == workers):
            under_way -= 1
            outcome = ended.get()
            if isinstance(outcome, BaseException):
                raise outcome
            yield outcome
        if seed is not None:
            under_way += 1
            pool.apply_async(_attempt, (seed, seconds), callback=ended.put, error_callback=ended.put)


def _attempt(seed: int, seconds: float) -> Outcome:
    """Run one seed. Called in a worker."""
    began = time.process_time()
    signal.signal(signal.SIGALRM, _give_up)
    signal.alarm(HANG_SECONDS)
    rare_states.entered.clear()
    run = run_of(seed, seconds)
    outcome: Report | str
    try:
        outcome = run.go()
    except (Violation, SystemExit) as violation:  # no loop catches the second
        outcome = str(violation)
    except Exception as error:
        error.add_note(f"in the run of seed {seed}")
        raise
    finally:
        signal.alarm(0)
        run.close()
    return seed, outcome, time.process_time() - began, rare_states.entered


def _give_up(number: int, frame: FrameType | None) -> None:
    raise SystemExit(f"the run hangs at:\n{''.join(traceback.format_stack(frame, 8))}")


def _tell(seed: int, seconds: float, violation: Violation, shrinks: bool) -> None:
    """Print the violation and, with `shrinks`, the story of the shortest schedule that reproduces it."""
    print(f"seed {seed} fails: {violation}", flush=True)
    if not shrinks:
        return
    print("\nlooking for the shortest schedule that fails in this way …", flush=True)
    shortest = shrinking.shrink(seed, seconds, violation)
    print(f"\n{len(shortest.schedule)} faults are enough. {shortest.violation}\n")
    print("\n".join(shortest.story))
    print(f"\nagain: make simulate ARGS='--seed {seed}'")
