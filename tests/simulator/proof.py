"""`make simulate-proof`: puts each defect into a copy of the code, and says whether its named schedule
finds it. `make test` checks that the same schedules pass without the defects.

python -m tests.simulator.proof [--seconds 300] [--workers 2] [WORDS OF A DEFECT'S NAME]

With `--seconds`, it also says whether fresh seeds find each defect within that time.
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
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.simulator.defects import DEFECTS
from tests.simulator.defects.defect import Change

SOURCE = Path(__file__).parents[2] / "src" / "pyetcd"
OUTDATED = re.compile(r"(Attribute|Import|ModuleNotFound|Name|Syntax|Type)Error.*")  # these prove nothing


def main() -> int:
    """Return 1 if a schedule misses its defect. Seeds depend on chance, so their misses do not count."""
    parser = argparse.ArgumentParser(description="Does the simulator find known faults?")
    parser.add_argument("words", nargs="*", help="of the names of those to try")
    parser.add_argument("--seconds", type=float, default=0, help="also try seeds for this long on each")
    parser.add_argument("--workers", type=int, default=os.cpu_count(), help="processes that try seeds")
    options = parser.parse_args()
    defects = [defect for defect in DEFECTS if " ".join(options.words) in defect.name]
    if not defects:
        parser.error("no defect has these words in its name")
    found = 0
    for defect in defects:
        print(defect.name, flush=True)
        with copy_with(defect.changes) as directory:
            by_schedule = schedule_failure(directory, defect.schedule)
            found += bool(by_schedule)
            print(f"    {defect.schedule}: {by_schedule or 'does NOT fail'}", flush=True)
            if options.seconds:
                by_chance = _seed_failure(directory, options.seconds, options.workers)
                print(f"    random runs: {by_chance or f'NOT within {options.seconds:.0f} s'}")
    print(f"the schedules find {found} of {len(defects)} defects")
    return 0 if found == len(defects) else 1


@contextmanager
def copy_with(changes: Sequence[Change]) -> Iterator[str]:
    """Yield a directory that holds a copy of the package with these changes in it."""
    with tempfile.TemporaryDirectory(prefix="defect-") as directory:
        copy = Path(directory) / "pyetcd"
        compiled = [change.file for change in changes if _compiled(SOURCE / change.file)]
        # Compiled modules lack the defect. They are linked to each other, so all of them must go.
        others = shutil.ignore_patterns("*.cpython-*.so") if compiled else None
        shutil.copytree(SOURCE, copy, ignore=others)
        for change in changes:
            place = copy / change.file
            place.write_text(change.applied_to(place.read_text()))
        yield directory


def schedule_failure(directory: str, name: str) -> str:
    """Return how a schedule fails on the code in `directory`, or an empty string. Exit if it never ran."""
    run = _run(directory, "tests.simulator.schedules", name)
    if run.returncode == 0:
        return ""
    if f"{name} fails" not in run.stdout.splitlines():
        raise SystemExit(f"the schedule {name} was not played:\n{run.stderr}")
    return run.stderr.strip().splitlines()[-1][:110]


def _seed_failure(directory: str, seconds: float, workers: int) -> str:
    """Return how a fresh seed fails on the code in `directory`, or an empty string."""
    began = time.monotonic()
    run = _run(directory, "tests.simulator", str(seconds), "--as-it-is", f"--workers={workers}")
    took = time.monotonic() - began
    if run.returncode == 0:
        return ""
    seed = re.search(r"seed (\d+) fails.*", run.stdout)
    if seed and _run(str(SOURCE.parent), "tests.simulator", "--seed", seed[1], "--as-it-is").returncode:
        raise SystemExit(f"even without a defect, {seed[0]}")
    return f"after {took:.0f} s, {seed[0] if seed else run.stderr.strip().splitlines()[-1]}"[:240]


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
