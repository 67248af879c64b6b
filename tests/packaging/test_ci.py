"""CI fails when one of its calls does. A copy of its scripts runs with stand-ins."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
STAND_IN = """#!/bin/sh
call="${0##*/} $*"; echo "$call"
[ "$call" != "make test" ] || echo "a test: its reason" >"$KEEP_FAILURES/tests.txt"
[ "$call" != "$FAILING" ]
"""
PROGRAMS = ("apt-get", "check-macos", "dpkg", "git", "go", "make", "micromamba", "sudo")


def run_script(folder: Path, *words: str, failing: str) -> subprocess.CompletedProcess[str]:
    for script in (".ci/run", "scripts/ci"):
        (folder / script).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / script, folder / script)
    for name in PROGRAMS:
        (folder / "scripts" / name).write_text(STAND_IN)
        (folder / "scripts" / name).chmod(0o755)
    variables = {"PATH": f"{folder}/scripts:/usr/bin:/bin", "FAILING": failing}
    return subprocess.run(["bash", *words], cwd=folder, env=variables, capture_output=True, text=True)


def run(folder: Path, *words: str, failing: str = "") -> tuple[int, list[str]]:
    """Return the exit status, and the calls of make."""
    done = run_script(folder, *words, failing=failing)
    return done.returncode, re.findall(r"^make .*", done.stdout.partition("== summary")[0], re.MULTILINE)


def test_a_failure_fails_the_run_and_hides_no_later_part(tmp_path: Path) -> None:
    status, calls = run(tmp_path, ".ci/run")
    assert status == 0
    assert len(calls) > 1
    for call in calls:
        assert run(tmp_path, ".ci/run", failing=call) == (1, calls)


def test_a_part_ends_at_its_first_failed_command(tmp_path: Path) -> None:
    failing = "apt-get download -qq prometheus"
    assert run(tmp_path, "scripts/ci", "test-all", "lint", failing=failing) == (1, ["make lint"])


def test_the_run_ends_with_what_failed_and_keeps_only_its_logs(tmp_path: Path) -> None:
    for part, reason in ("test", "a test: its reason"), ("lint", "make lint"):
        assert run_script(tmp_path, ".ci/run", failing=f"make {part}").stdout.splitlines()[-3:] == [
            f"== what failed in {part}",
            reason,
            f"== failed: {part}; the logs are in build/ci/failures",
        ]
        assert [path.name for path in (tmp_path / "build/ci/failures").iterdir()] == [part]


@pytest.mark.parametrize(
    ("arguments", "setups"),
    [
        ("", ["--quick-tests"]),
        ("tests/member", ["--tests"]),
        (f"{ROOT}/tests/member/ tests/raft/test_node.py", ["--tests"]),
        ("-x tests/test_smoke.py::test_one tests/interface/test_interface.py", ["--tests"]),
        ("tests/member tests/clusters", ["", "--tests"]),
        ("tests", ["", "--tests"]),
    ],
)
def test_only_tests_that_span_packages_need_the_whole_setup(arguments: str, setups: list[str]) -> None:
    command = ["make", "--dry-run", "--always-make", "test", f"ARGS={arguments}"]
    planned = subprocess.check_output(command, cwd=ROOT, text=True)
    assert re.findall(r"^scripts/setup ?(.*)", planned, re.MULTILINE) == setups


def test_the_nightly_stage_calls_targets_that_exist(tmp_path: Path) -> None:
    status, calls = run(tmp_path, "scripts/ci", "nightly")
    called = {call.split()[1] for call in calls}
    targets = re.findall(r"^([\w-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert status == 0
    assert "simulate-proof" in called
    assert called <= set(targets)


def test_each_change_meets_all_tests(tmp_path: Path) -> None:
    calls = run(tmp_path, ".ci/run")[1]
    assert {"make test", "make test-native", "make test-all ARGS=--costs=build/ci/costs.txt"} <= set(calls)
    plan = subprocess.check_output(["make", "--dry-run", "test-all", "ARGS="], cwd=ROOT, text=True)
    assert re.search(r"-m pytest -n \d+ --dist \w+ *$", plan, re.MULTILINE), "nothing selects among the tests"


def test_a_part_runs_alone(tmp_path: Path) -> None:
    assert run(tmp_path, "scripts/ci", "chart") == (0, ["make test-chart WAIVE="])


def test_a_misspelt_part_is_refused_before_anything_runs(tmp_path: Path) -> None:
    assert run(tmp_path, "scripts/ci", "quick", "charts") == (2, [])
