"""`make simulate-proof`: puts each defect into a copy of the code and simulates until it is found.

python tests/simulator/proof.py [--seconds 300] [--workers 2] [WORDS OF A DEFECT'S NAME]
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

TESTS = Path(__file__).parents[1]
SOURCE = TESTS.parent / "src" / "pyetcd"
SECONDS = 300.0
OUTDATED = re.compile(r"(Attribute|Import|Name|Syntax|Type)Error.*")  # such a failure proves nothing

sys.path[0:1] = [str(TESTS)]

from simulator.defects import DEFECTS, Defect  # noqa: E402


def main() -> int:
    """Exit code: 0 when all were found."""
    parser = argparse.ArgumentParser(description="Does the simulator find known faults?")
    parser.add_argument("words", nargs="*", help="of the names of those to try")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="after which one counts as missed")
    parser.add_argument("--workers", type=int, default=os.cpu_count())
    options = parser.parse_args()
    missed = 0
    print(f"{'defect':<66} caught after", flush=True)
    for defect in DEFECTS:
        if " ".join(options.words) not in defect.name:
            continue
        found = search(defect, options.seconds, options.workers)
        missed += found is None
        print(f"{defect.name:<66} {found or f'NOT within {options.seconds:.0f} s'}", flush=True)
    return 1 if missed else 0


def search(defect: Defect, seconds: float, workers: int) -> str | None:
    """Return how soon and by what the defect was found, or None if it was not."""
    with tempfile.TemporaryDirectory(prefix="defect-") as directory:
        copy = Path(directory) / "pyetcd"
        compiled = [change.file for change in defect.changes if _compiled(SOURCE / change.file)]
        # Compiled modules lack the defect. They are linked to each other, so all of them must go.
        others = shutil.ignore_patterns("__pycache__", *(["*.cpython-*.so"] if compiled else []))
        shutil.copytree(SOURCE, copy, ignore=others)
        for change in defect.changes:
            place = copy / change.file
            place.write_text(change.applied_to(place.read_text()))
        began = time.monotonic()
        found = _played(defect, directory) or _simulated(defect, directory, seconds, workers)
        return f"{time.monotonic() - began:4.0f} s, {found}" if found else None


def _played(defect: Defect, directory: str) -> str:
    """Play the defect's schedule. Return its name if it fails, otherwise an empty string."""
    if not defect.schedule:
        return ""
    run = _run(directory, "simulator/schedules.py", defect.schedule)
    return f"schedule {defect.schedule}: {run.stderr.splitlines()[-1]}"[:140] if run.returncode else ""


def _simulated(defect: Defect, directory: str, seconds: float, workers: int) -> str:
    """Simulate, and return the first violation or an empty string."""
    arguments = str(seconds), "--as-it-is", f"--workers={workers}", f"--first={defect.seed}"
    run = _run(directory, "simulator", *arguments)
    if run.returncode == 0:
        return ""
    seed = re.search(r"seed (\d+) fails", run.stdout)
    if seed and _run(str(SOURCE.parent), "simulator", "--seed", seed[1], "--as-it-is").returncode:
        raise SystemExit(f"{seed[0]} even without a defect")
    return next((line for line in run.stdout.splitlines() if " fails: " in line), "a member's error")[:110]


def _run(directory: str, script: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    run = subprocess.run(
        [sys.executable, str(TESTS / script), *arguments],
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
