"""Runs each Python example of docs/embedding.md by itself, as a reader would."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

PAGE = Path(__file__).parents[2] / "docs" / "embedding.md"
EXAMPLES = re.findall(r"^```python\n(.*?)^```", PAGE.read_text(), re.DOTALL | re.MULTILINE)
TESTS = [example for example in EXAMPLES if "def test_" in example]
PROGRAMS = [example for example in EXAMPLES if example not in TESTS]
# A stall of the test machine must not fail an example. It can outlast a timeout, or cause an election that
# interrupts a put.
PATIENT = """
import functools, pyetcd, pyetcd.embed

def patient_put(*arguments, put=pyetcd.Client.put, **options):
    for _ in range(3):
        try:
            return put(*arguments, timeout=60, **options)
        except pyetcd.OutcomeUnknown as error:
            if "the test has lost the answer" in str(error):
                raise
    raise AssertionError("the put was never confirmed")

pyetcd.Client.put = patient_put
pyetcd.embed.Member = functools.partial(pyetcd.embed.Member, unsafe_no_fsync=True)
"""


def python(directory: Path, *arguments: str) -> None:
    done = subprocess.run([sys.executable, *arguments], cwd=directory, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_tests_pass_in_parallel_without_warnings(tmp_path: Path, pytestconfig: pytest.Config) -> None:
    (tmp_path / "conftest.py").write_text(PATIENT)
    for number, example in enumerate(TESTS):
        (tmp_path / f"test_example_{number}.py").write_text(example)
    parallel = ["-n2"] if pytestconfig.pluginmanager.hasplugin("xdist") else []
    python(tmp_path, "-m", "pytest", "-Werror", "--basetemp=temporary", *parallel)
    assert not list(tmp_path.rglob("*.wal"))


@pytest.mark.parametrize("number", range(len(PROGRAMS)))
def test_a_program_runs(number: int, tmp_path: Path) -> None:
    python(tmp_path, "-c", PATIENT + PROGRAMS[number])
