"""`make simulate-proof`: puts each defect into a copy of the code, and says whether its named schedule
finds it. For a defect without a schedule, it tries fresh random seeds.

python -m tests.simulator.proof [--seconds 300] [--workers 2] [--also-random] [WORDS OF A DEFECT'S NAME]

With `--seconds 0`, it tries only the schedules. `make test` plays all of those.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.simulator.defects import DEFECTS, Defect

SOURCE = Path(__file__).parents[2] / "src" / "pyetcd"
SECONDS = 300.0
OUTDATED = re.compile(r"(Attribute|Import|Name|Syntax|Type)Error.*")  # such a failure proves nothing


def main() -> int:
    """Exit code: 0 when each was found by its schedule, or by random runs if it has none."""
    parser = argparse.ArgumentParser(description="Does the simulator find known faults?")
    parser.add_argument("words", nargs="*", help="of the names of those to try")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="after which one counts as missed")
    parser.add_argument("--workers", type=int, default=os.cpu_count())
    parser.add_argument("--also-random", action="store_true", help="try seeds even where a schedule exists")
    options = parser.parse_args()
    missed = 0
    for defect in DEFECTS:
        if " ".join(options.words) not in defect.name or not (options.seconds or defect.schedule):
            continue
        seconds = options.seconds if options.also_random or not defect.schedule else 0
        by_chance, by_schedule = search(defect, seconds, options.workers)
        missed += not (by_schedule if defect.schedule else by_chance)
        print(defect.name)
        if seconds:
            print(f"    random runs: {by_chance or f'NOT within {seconds:.0f} s'}")
        if defect.schedule:
            print(f"    {defect.schedule}: {by_schedule or 'does NOT fail'}")
        sys.stdout.flush()
    return 1 if missed else 0


def search(defect: Defect, seconds: float, workers: int) -> tuple[str, str]:
    """Return how random runs and the schedule fail with the defect. Empty means that they do not."""
    with tempfile.TemporaryDirectory(prefix="defect-") as directory:
        copy = Path(directory) / "pyetcd"
        compiled = [change.file for change in defect.changes if _compiled(SOURCE / change.file)]
        # Compiled modules lack the defect. They are linked to each other, so all of them must go.
        others = shutil.ignore_patterns("*.cpython-*.so") if compiled else None
        shutil.copytree(SOURCE, copy, ignore=others)
        for change in defect.changes:
            place = copy / change.file
            place.write_text(change.applied_to(place.read_text()))
        return _simulated(directory, seconds, workers) if seconds else "", _played(defect, directory)


def _played(defect: Defect, directory: str) -> str:
    if not defect.schedule:
        return ""
    run = _run(directory, "tests.simulator.schedules", defect.schedule)
    return run.stderr.splitlines()[-1][:110] if run.returncode else ""


def _simulated(directory: str, seconds: float, workers: int) -> str:
    began = time.monotonic()
    run = _run(directory, "tests.simulator", str(seconds), "--as-it-is", f"--workers={workers}")
    took = time.monotonic() - began
    if run.returncode == 0:
        return ""
    seed = re.search(r"seed (\d+) fails.*", run.stdout)
    if seed and _run(str(SOURCE.parent), "tests.simulator", "--seed", seed[1], "--as-it-is").returncode:
        raise SystemExit(f"even without a defect, {seed[0]}")
    return f"after {took:.0f} s, {seed[0] if seed else run.stderr.splitlines()[-1]}"[:240]


def _run(directory: str, module: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    run = subprocess.run(
        [sys.executable, "-m", module, *arguments],
        env={**os.environ, "PYTHONPATH": directory},
        capture_output=True,
        text=True,
        check=False,
    )
    if outdated := OUTDATED.search(run.stdout + run.stderr):
        raise SystemExit(f"this defect no longer fits the code: {outdated[0]}")
    return run


def _compiled(place: Path) -> bool:
    return any(place.parent.glob(f"{place.stem}.cpython-*.so"))


if __name__ == "__main__":
    sys.exit(main())
