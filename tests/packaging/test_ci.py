"""CI fails when one of its calls does. A copy of its scripts runs with stand-ins."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]
STAND_IN = '#!/bin/sh\ncall="${0##*/} $*"; echo "$call"; [ "$call" != "$FAILING" ]\n'
PROGRAMS = ("apt-get", "check-macos", "dpkg", "git", "go", "make", "micromamba", "sudo")


def run(folder: Path, *words: str, failing: str = "") -> tuple[int, list[str]]:
    """Return the exit status, and the calls of make."""
    for script in (".ci/run", "scripts/ci"):
        (folder / script).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / script, folder / script)
    for name in PROGRAMS:
        (folder / "scripts" / name).write_text(STAND_IN)
        (folder / "scripts" / name).chmod(0o755)
    variables = {"PATH": f"{folder}/scripts:/usr/bin:/bin", "FAILING": failing}
    done = subprocess.run(["bash", *words], cwd=folder, env=variables, capture_output=True, text=True)
    return done.returncode, re.findall(r"^make .*", done.stdout, re.MULTILINE)


def test_the_first_failure_ends_the_run(tmp_path: Path) -> None:
    status, calls = run(tmp_path, ".ci/run")
    assert status == 0
    assert len(calls) > 1
    for count, call in enumerate(calls, 1):
        assert run(tmp_path, ".ci/run", failing=call) == (1, calls[:count])


def test_the_nightly_stage_calls_targets_that_exist(tmp_path: Path) -> None:
    status, calls = run(tmp_path, "scripts/ci", "nightly")
    called = {call.split()[1] for call in calls}
    targets = re.findall(r"^([\w-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert status == 0
    assert "simulate-proof" in called
    assert called <= set(targets)


def test_a_part_runs_alone(tmp_path: Path) -> None:
    assert run(tmp_path, "scripts/ci", "chart") == (0, ["make test-chart WAIVE="])


def test_a_misspelt_part_is_refused_before_anything_runs(tmp_path: Path) -> None:
    assert run(tmp_path, "scripts/ci", "quick", "charts") == (2, [])
