"""Tests of `make mutate`, on a tiny project of their own."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.mutation import drive, trials
from tests.mutation.mutants import Mutant, mutants_of, named, sample
from tests.mutation.probe import Reach

MODULE = "store/lease/clock.py"
TEXT = '''\
LIMIT = 3


class Clock:
    def tick(self, by: Literal[1] = 1) -> bool:
        """Advance by 1."""
        assert by > 0
        _log.info("tick", {"next": by + 1})
        self.last = by
        return by < LIMIT
'''
PROJECT = {
    "src/pyetcd/__init__.py": "",
    "src/pyetcd/store/__init__.py": "",
    "src/pyetcd/store/lease/__init__.py": "",
    f"src/pyetcd/{MODULE}": """\
def tested(a, b):
    return a + b
def endless(a):
    while a:
        a = not a
def simulated(a, b):
    return a + b
def unchecked(a, b):
    return a + b
def excused(a, b):
    return a + b
""",
    "tests/store/lease/test_clock.py": """\
import os
from pathlib import Path
from pyetcd.store.lease.clock import *
def test_sum():
    assert tested(1, 2) == 3
def test_end():
    endless(True)
def test_broken():
    assert unchecked(1, 2) == 4
def fails_in(name, rounds):
    unchecked(1, 2)
    with open(name, "a") as file:
        file.write(".")
    assert os.path.getsize(name) not in rounds
def test_flaky():
    fails_in("flaky", [2])
def test_broken_after_its_record():
    fails_in("broken", range(2, 99))
""",
    "tests/simulator/world/patches.py": "install = prepare = lambda: None",
    "tests/simulator/runs/with_faults.py": """\
from pyetcd.store.lease.clock import *
class Run:
    def __init__(self, seed, seconds):
        self.seed = seed
    def go(self):
        assert simulated(1, 2) == 3
        assert unchecked(1, 2) is not None and self.seed % 2
    def close(self): ...
""",
    "scripts/empty": "",
    "pyproject.toml": "[tool.pytest.ini_options]",
}


def changed(mutants: list[Mutant]) -> list[list[str]]:
    return [mutant.difference() for mutant in mutants]


def test_only_what_a_function_does_is_mutated() -> None:
    assert changed(mutants_of(MODULE, TEXT)) == [
        ["- self.last = by", "+ pass"],
        ["- return by < LIMIT", "+ return by <= LIMIT"],
    ]


def test_a_mutant_is_found_by_its_name_after_other_lines_have_changed(tmp_path: Path) -> None:
    mutant = mutants_of(MODULE, TEXT)[1]
    (tmp_path / "store/lease").mkdir(parents=True)
    (tmp_path / MODULE).write_text(TEXT.replace("self.last = by", "self.first()\n        self.second()"))
    assert (
        changed(named(tmp_path, mutant.name)) == changed(named(tmp_path, f"{MODULE}:11")) == changed([mutant])
    )
    assert len(named(tmp_path, f"{MODULE}:Clock")) == len(named(tmp_path, "store/lease")) == 3
    assert named(tmp_path, f"{MODULE}:Clo") == []


def test_a_sample_depends_on_its_seed_and_grows_with_its_count() -> None:
    mutants = mutants_of(MODULE, "def f():\n" + "    g()\n" * 100)

    def drawn(count: int, seed: int) -> set[str]:
        return {mutant.name for mutant in sample(mutants, count, seed)}

    assert len(drawn(10, 1)) == 10
    assert drawn(10, 1) < drawn(20, 1)
    assert drawn(10, 1) != drawn(10, 2)


def test_a_mutant_meets_the_quickest_steps_that_reach_it() -> None:
    mutant = mutants_of(MODULE, "def f(a):\n    g(\n        a + a)\n    return a")[1]
    steps = {
        name: Reach(failed=False, seconds=seconds, lines={MODULE: [line]})
        for name, seconds, line in (("slow", 9, 3), ("slower", 10, 3), ("elsewhere", 0, 4), ("quick", 1, 2))
    }
    assert list(trials.reaching(mutant, steps)) == ["quick", "slow", "slower"]
    assert list(trials.within(5, trials.reaching(mutant, steps))) == ["quick", "slow"]


def test_only_a_failure_that_the_mutant_causes_kills_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name, text in PROJECT.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    shutil.copytree(Path(__file__).parent, tmp_path / "tests" / "mutation")
    shutil.copytree(Path(__file__).parents[1] / "support", tmp_path / "tests" / "support")
    (tmp_path / "tests" / "__init__.py").touch()
    [excused] = named(tmp_path / "src" / "pyetcd", f"{MODULE}:excused")
    monkeypatch.setattr(drive, "EQUIVALENT", {excused.name: "nobody calls it"})
    monkeypatch.setattr(trials, "LIMIT_SECONDS", 1.0)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")  # ours needs the real package

    assert drive.main(["--workers=1", "--seeds=2", "store/lease"], tmp_path) == 1

    printed = capsys.readouterr().out
    lines = [line for line in printed.splitlines() if line.startswith(drive.VERDICTS)]
    assert {line.split(":")[1]: line[:11].strip() for line in lines} == {
        "tested": "by tests",
        "endless": "by tests",
        "simulated": "by seeds",
        "unchecked": "SURVIVED",
        "excused": "equivalent",
    }
    assert "- return a + b\n    + return a - b" in printed
    assert printed.split()[-6:] == ["store/lease", "5", "2", "1", "1", "1"]
    assert (tmp_path / "src" / "pyetcd" / MODULE).read_text() == PROJECT[f"src/pyetcd/{MODULE}"]
