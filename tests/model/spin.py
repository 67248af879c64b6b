"""Runs Spin on a model.

After a failure, `spin -t -p MODEL` in the test's folder replays the run. Give it the same -D options.
"""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from tests.support.missing import need_program

MEMORY_MEGABYTES_MAX = 2000
DEPTH_MAX = 100_000


def search(model: Path, folder: Path, *definitions: str, depth_max: int = DEPTH_MAX) -> str:
    """Build the verifier with these macros, run it, and return its report."""
    need_program("spin", "spin")
    need_program("gcc", "gcc")
    shutil.copy(model, folder)
    # All steps touch shared variables, so a partial order reduction would save nothing.
    options = ["-DSAFETY", "-DNOREDUCE", f"-DMEMLIM={MEMORY_MEGABYTES_MAX}"]
    for command in (
        ["spin", *(f"-D{each}" for each in definitions), "-a", model.name],
        ["gcc", "-O1", "-w", *options, "-o", "pan", "pan.c"],
    ):
        subprocess.run(command, cwd=folder, check=True)
    verifier = [folder / "pan", "-n", f"-m{depth_max}"]
    report = subprocess.run(verifier, cwd=folder, stdout=subprocess.PIPE, text=True, check=False).stdout
    print(report)
    return report


def is_exhaustive(report: str) -> bool:
    """Spin also reports no errors if it has hashed states to bits, or run out of depth or memory."""
    is_cut_short = "max search depth too small" in report or "Search not completed" in report
    return "Full statespace search" in report and not is_cut_short


def is_violated(report: str) -> bool:
    """Spin reports a bad index, which is a mistake in the model, as an assertion too."""
    return "assertion violated" in report and "invalid array index" not in report
