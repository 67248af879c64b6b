"""Tests of `make simulate-coverage`. Most trace a small module of their own."""

from __future__ import annotations

import re
import runpy
import shutil
import subprocess
import sys
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

import pytest

from tests.simulator.coverage_report import SOURCE, TESTS, Module, analyse, excuse, load, report, save
from tests.simulator.unreachable import DECIDE_NOTHING, UNREACHABLE, Unreachable
from tests.support.tracing import Tracer

GATE = "member/gate.py"
TEXT = """\
class Gate:
    def admit(self, count):
        if count < 0:
            if count < -9:
                raise OverflowError
            raise ValueError
        if count:
            count += 1
        try:
            return count
        except OSError:
            return 0

    def close(self, now):
        if now:
            return 1
        return 2

Gate().admit(1)
"""


@pytest.fixture
def modules(tmp_path: Path) -> dict[str, Module]:
    file = tmp_path.resolve() / GATE
    file.parent.mkdir()
    file.write_text(TEXT)
    (file.parent / "counts.py").write_text("if __name__:\n    pass\n")
    return traced(file)


def traced(file: Path) -> dict[str, Module]:
    tracer = Tracer(file.parents[1], [file.parent.name])
    try:
        runpy.run_path(str(file))
    finally:
        arcs = tracer.stop()
    return analyse(file.parents[1], arcs)


def shares(lines: list[str]) -> list[list[str]]:
    return [re.findall(r"\d+/\d+", line) for line in lines if line.endswith("%")]


def test_the_report_lists_what_never_ran_and_gives_the_shares(modules: dict[str, Module]) -> None:
    lines = report(modules, ["member"], ["member/counts.py"])
    assert [line.removeprefix(GATE) for line in lines if line.startswith(GATE)] == [
        ":3: if count < 0:  NEVER goes to 4: if count < -9:",
        ":4: if count < -9:  NEVER runs",
        ":7: if count:  NEVER goes to 9: try:",
        ":11: except OSError:  NEVER entered",
        ":14: def close(self, now):  NEVER entered",
        ":15: if now:  NEVER runs",
    ]
    assert shares(lines) == [["2/10", "2/10"], ["2/8", "2/8"]]
    assert not any(line.startswith("member") for line in report(modules, ["raft"], []))


@pytest.mark.parametrize(
    ("entry", "reachable", "unlisted"),
    [
        (Unreachable(GATE, "", "Gate.close"), 8, {14, 15}),
        (Unreachable(GATE, "", text="if count < -9:"), 7, {3, 4}),
        (Unreachable(GATE, "", "Gate.admit", "if count < 0:", "true"), 7, {3, 4}),
        (Unreachable(GATE, "", text="if count:", never="false"), 9, {7}),
        (Unreachable(GATE, "", text="except OSError:"), 10, {11}),
    ],
)
def test_what_cannot_run_leaves_the_list_and_the_second_share(
    modules: dict[str, Module], entry: Unreachable, reachable: int, unlisted: set[int]
) -> None:
    assert excuse(modules, [entry]) == []
    lines = report(modules, ["member"], [])
    assert shares(lines)[0] == ["2/10", f"2/{reachable}"]
    listed = {int(line.split(":")[1]) for line in lines if line.startswith(GATE)}
    assert listed == {3, 4, 7, 11, 14, 15} - unlisted


@pytest.mark.parametrize(
    ("entry", "complaint"),
    [
        (Unreachable("member/gone.py", ""), "no longer fits"),
        (Unreachable(GATE, "", "Gate.open"), "no longer fits"),
        (Unreachable(GATE, "", "Gate.close", "if count:"), "no longer fits"),
        (Unreachable(GATE, "", text="return 2", never="true"), "no longer fits"),
        (Unreachable(GATE, ""), "did run"),
        (Unreachable(GATE, "", "Gate.admit"), "did run"),
        (Unreachable(GATE, "", text="if count:", never="true"), "did run"),
        (Unreachable(GATE, "", text="if count < 0:", never="false"), "did run"),
    ],
)
def test_a_wrong_entry_draws_a_complaint_and_excuses_nothing(
    modules: dict[str, Module], entry: Unreachable, complaint: str
) -> None:
    [said] = excuse(modules, [entry])
    assert complaint in said
    assert shares(report(modules, ["member"], []))[0] == ["2/10", "2/10"]


WAITING = """\
import asyncio
async def attempt():
    try:
        async with asyncio.timeout(0):
            await asyncio.Event().wait()
    except TimeoutError:
        return False
async def retry():
    if not await attempt():
        await asyncio.sleep(0)
    if await attempt():
        return
asyncio.run(retry())
"""


def test_a_branch_after_a_handled_failure_counts(tmp_path: Path) -> None:
    file = tmp_path.resolve() / GATE
    file.parent.mkdir()
    file.write_text(WAITING)
    assert traced(file)[GATE].taken == {(9, 10), (11, -8)}
    file.write_text(WAITING.replace("return False", "return True"))
    assert traced(file)[GATE].taken == {(9, 11), (11, 12)}


def test_earlier_data_is_kept_only_for_unchanged_modules(tmp_path: Path) -> None:
    save(tmp_path / "data", {"a.py": "1", "b.py": "2"}, {"a.py": {(1, 2)}, "b.py": {(3, 4)}})
    assert load(tmp_path / "data", {"a.py": "1", "b.py": "3"}) == {"a.py": {(1, 2)}}


def test_the_table_fits_the_source() -> None:
    modules = analyse(SOURCE, {})
    assert excuse(modules, UNREACHABLE) == []
    assert set(DECIDE_NOTHING) <= set(modules)


def test_runs_are_traced_beside_compiled_modules_and_go_on_after_a_violation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for folder in (SOURCE, TESTS):
        copy = tmp_path / folder.relative_to(TESTS.parent)
        shutil.copytree(folder, copy, ignore=shutil.ignore_patterns("*.cpython-*.so"))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "src/pyetcd/raft" / f"log{EXTENSION_SUFFIXES[0]}").write_text("importing this fails")
    with (tmp_path / "tests/simulator/runs/with_faults.py").open("a") as run:
        run.write(
            "\nfrom tests.clusters.history import Violation\ndef go(self, go=Run.go):\n"
            "    if self.seed == 1: raise Violation('as planned')\n    go(self)\nRun.go = go\n"
        )
    # Analysing takes seconds for each package, so the copy knows only one.
    script = tmp_path / "tests/simulator/coverage_report.py"
    script.write_text(re.sub(r"(?m)^PACKAGES = .*", 'PACKAGES = ("raft",)', script.read_text()))
    with script.with_name("unreachable.py").open("a") as table:
        table.write("UNREACHABLE = [each for each in UNREACHABLE if each.module.startswith('raft/')]\n")
        table.write("DECIDE_NOTHING = ()\n")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "src"))
    tool = [sys.executable, "-m", "tests.simulator.coverage_report", "--package=raft"]
    first = subprocess.run(
        [*tool, "--seeds=1-2", "--run-seconds=1", "--workers=1"], capture_output=True, text=True, check=False
    )
    assert first.returncode == 1
    assert first.stdout.startswith("seed 1 fails: as planned\n2 runs, of which 1 failed\n"), first.stderr
    [[share, _]] = shares(first.stdout.splitlines())
    assert int(share.split("/")[0]) > 100
    again = subprocess.run([*tool, "0", "--keep"], capture_output=True, text=True, check=True)
    assert first.stdout.endswith(again.stdout)
