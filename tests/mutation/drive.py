"""Draws the mutants, has each tried by its package's tests and then by seeds, and lists the survivors."""

from __future__ import annotations

import argparse
import os
import random
import tempfile
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path
from queue import SimpleQueue

from tests.mutation.equivalent import EQUIVALENT
from tests.mutation.mutants import Mutant, named, sample
from tests.mutation.trials import Copy, Steps, reaching, within

CHECKOUT = Path(__file__).resolve().parents[2]
PACKAGES = ("raft", "member", "store/mvcc", "store/lease", "store/auth")
SEEDS_FACTOR = 3  # so many times more seeds are recorded than a mutant meets, for lines that few reach
BY_TESTS, BY_SEEDS, SAME, SURVIVED = VERDICTS = ("by tests", "by seeds", "equivalent", "SURVIVED")


def main(arguments: list[str], checkout: Path = CHECKOUT) -> int:
    """Exit code: 1 if a mutant survived that is not known to be equivalent."""
    options = _parser().parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="mutate-") as directory:
        first = Copy(checkout, Path(directory) / "0")
        mutants = _drawn(first.source, options.names or PACKAGES, options.count, options.sample)
        packages = sorted({mutant.package for mutant in mutants})
        tests = {name: first.tests(name, options.tests or [f"tests/{name}"]) for name in packages}
        numbers = random.Random(options.sample).sample(range(1 << 32), options.seeds * SEEDS_FACTOR)
        seeds = first.seeds(sorted({*PACKAGES, *packages}), numbers)
        free: SimpleQueue[Copy] = SimpleQueue()
        free.put(first)
        for number in range(1, min(options.workers, len(mutants))):
            free.put(Copy(checkout, Path(directory) / str(number)))

        def tried(mutant: Mutant) -> str:
            copy = free.get()
            try:
                verdict, why = _verdict(copy, mutant, tests[mutant.package], seeds, options)
            finally:
                free.put(copy)
            print(f"{verdict:<11}{mutant.name}  {why}", flush=True)
            return verdict

        with ThreadPoolExecutor(options.workers) as pool:
            verdicts = list(zip(mutants, pool.map(tried, mutants), strict=True))
    _tell(verdicts, packages)
    return int(any(verdict == SURVIVED for _, verdict in verdicts))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="make mutate", description="List small changes that nothing finds.")
    parser.add_argument("names", nargs="*", help="packages, modules, MODULE:FUNCTION, MODULE:LINE or mutants")
    parser.add_argument("--count", type=int, default=50, help="the most mutants for each name")
    parser.add_argument("--sample", type=int, default=1, help="another number draws other mutants and seeds")
    parser.add_argument("--seeds", type=int, default=3, help="the most runs for a survivor of the tests")
    parser.add_argument("--test-seconds", type=float, default=30.0, help="of tests, for each mutant")
    parser.add_argument("--tests", action="append", help="a file or folder, instead of the package's tests")
    parser.add_argument("--workers", type=int, default=os.cpu_count())
    return parser


def _drawn(source: Path, names: Sequence[str], count: int, seed: int) -> list[Mutant]:
    drawn: dict[str, Mutant] = {}
    for name in names:
        if not (found := named(source, name)):
            raise SystemExit(f"there is no mutant of {name}")
        drawn |= {mutant.name: mutant for mutant in sample(found, count, seed)}
    return list(drawn.values())


def _verdict(
    copy: Copy, mutant: Mutant, tests: Steps, seeds: Steps, options: argparse.Namespace
) -> tuple[str, str]:
    """Return what became of the mutant, and why."""
    reason = EQUIVALENT.get(mutant.name)
    every = reaching(mutant, tests)
    tests = within(options.test_seconds, every)
    seeds = {} if reason else dict(islice(reaching(mutant, seeds).items(), options.seeds))
    if killer := copy.killer(mutant, tests):
        return BY_TESTS, killer + (", although it is listed as equivalent" if reason else "")
    if killer := copy.killer(mutant, seeds):
        return BY_SEEDS, killer
    if reason:
        return SAME, reason
    return SURVIVED, f"{len(tests)} of the {len(every)} tests that reach it, and {len(seeds)} seeds"


def _tell(verdicts: Sequence[tuple[Mutant, str]], packages: Sequence[str]) -> None:
    for mutant, verdict in verdicts:
        if verdict == SURVIVED:
            print(f"\n{mutant.name}, line {mutant.line}", *mutant.difference(), sep="\n    ")
    print(f"\n{'':<12}" + "".join(f"{title:>12}" for title in ("mutants", *VERDICTS)))
    for package in packages:
        counts = Counter(verdict for mutant, verdict in verdicts if mutant.package == package)
        print(
            f"{package:<12}" + "".join(f"{n:>12}" for n in (counts.total(), *(counts[v] for v in VERDICTS)))
        )
