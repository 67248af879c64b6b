"""Tests of the simulator itself. It runs in separate processes, because it patches the production modules."""

from __future__ import annotations

import ast
import random
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pyetcd._native import CANCEL, UNARY
from tests.simulator.defects import DEFECTS
from tests.simulator.defects.defect import Defect
from tests.simulator.runs.story import LINES_MAX, story
from tests.simulator.world import limits
from tests.simulator.world.clock import World
from tests.simulator.world.disk import SECTOR, Disk, SimulatedFiles
from tests.simulator.world.loop import Loop
from tests.simulator.world.network import Network
from tests.simulator.world.surroundings import idle_process
from tests.simulator.world.wire import Server, Wake
from tests.support.missing import missing

HERE = Path(__file__).parent
SOURCE = HERE.parents[1] / "src" / "pyetcd"


def simulate(*arguments: str) -> str:
    run = subprocess.run(
        [sys.executable, "-m", "tests.simulator", *arguments],
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    return run.stdout


def test_a_few_random_runs_break_no_rule() -> None:
    assert "3 runs" in simulate("--seeds=1-3", "--run-seconds=10", "--workers=1")


@pytest.mark.parametrize(
    "seed", ["7", "28", "6", "10"], ids=["with faults", "with a careless operator", "drills", "slow disks"]
)
def test_the_same_seed_gives_the_same_run(seed: str) -> None:
    first = simulate("--seed", seed, "--run-seconds", "5")
    assert "digest" in first
    assert first == simulate("--seed", seed, "--run-seconds", "5")


def test_compiled_and_interpreted_code_give_the_same_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not any(SOURCE.rglob("*.cpython-*.so")):
        missing("mypyc", "nothing is compiled: run `make test-all`")
    compiled = simulate("--seed", "7", "--run-seconds", "20")
    for source in (SOURCE, HERE.parent):
        shutil.copytree(source, tmp_path / source.name, ignore=shutil.ignore_patterns("*.cpython-*.so"))
    monkeypatch.chdir(tmp_path)  # `python -m` imports from there first
    assert compiled == simulate("--seed", "7", "--run-seconds", "20")


def test_a_story_has_every_fault_and_ends_at_the_violation() -> None:
    requests = [f"{at / 10:9.4f} client asks" for at in range(1, 600)]
    lines = [f'  39.95{at:02} 10.0.0.{at % 3} warn: it failed {{"index": {at}}}' for at in range(50)]
    violation = '10.0.0.1 logged at 39.000: {"ts":"2027-01-15T08:00:59.555543Z"}'
    told = story(violation, ["   0.0500 FAULT kill"], [*lines, *requests])
    assert len(told) == LINES_MAX + 1
    assert told[0] == "   0.0500 FAULT kill"
    assert told[-3:] == ["  39.9000 client asks", f"{lines[0]} (and 49 like it)", "  40.0000 client asks"]


@pytest.mark.parametrize("defect", DEFECTS, ids=lambda defect: defect.name)
def test_a_defect_still_fits_the_source(defect: Defect) -> None:
    for change in defect.changes:
        ast.parse(change.applied_to((SOURCE / change.file).read_text()))
    assert any(f"async def {defect.schedule}(" in file.read_text() for file in HERE.glob("schedules/*.py"))


def test_no_drawn_limit_is_a_constant_that_compiled_code_would_inline() -> None:
    for path in limits.real():
        module, _, name = path.rpartition(".")
        source = (SOURCE / f"{module.replace('.', '/')}.py").read_text()
        assert not re.search(rf"^{name}: Final", source, re.MULTILINE), path


def test_a_call_that_is_given_up_before_it_begins_does_not_begin() -> None:
    """As below the native wire, however many events come before its end."""
    around = idle_process()
    server = Server(around, Wake(around), [], None)
    for call in (1, 2):
        server.tell(UNARY, call, payload=b"request")
    server.tell(CANCEL, 1)
    assert [event[:2] for event in server.drain(1)] == [(UNARY, 2)]
    assert [event[:2] for event in server.drain(1)] == [(CANCEL, 1)]


def test_what_is_synced_survives_a_loss_of_power_and_the_rest_does_or_does_not(tmp_path: Path) -> None:
    outcomes = set()
    for seed in range(40):
        disk = Disk(tmp_path / str(seed), random.Random(seed))
        disk.format()
        files = SimulatedFiles(disk)
        path = str(disk.root / "file")
        fd = files.open(path, create=True)
        files.pwrite(fd, b"a" * 3 * SECTOR, 0)
        files.fdatasync(fd)
        files.fsync_dir(str(disk.root))
        files.pwrite(fd, b"b" * SECTOR, SECTOR)
        files.rename(path, path + ".new")
        files.kill()
        disk.lose_power()
        [name] = disk.root.iterdir()
        data = name.read_bytes()
        assert data[:SECTOR] + data[2 * SECTOR :] == b"a" * 2 * SECTOR
        outcomes.add((name.name, data[SECTOR : SECTOR + 1]))
    assert outcomes == {("file", b"a"), ("file", b"b"), ("file.new", b"a"), ("file.new", b"b")}


def test_events_happen_by_time_and_then_in_the_order_they_were_scheduled() -> None:
    world, chance = World(1), random.Random(1)
    times = [chance.randrange(50) / 10 for _ in range(1000)]
    happened: list[tuple[float, int]] = []
    for number, when in enumerate(times):
        world.at(when, lambda number=number: happened.append((world.now, number)))
    world.advance(2.0)
    assert happened[-1][0] == world.now == 2.0
    world.advance(10.0)
    assert happened == sorted((when, number) for number, when in enumerate(times))


def test_nothing_arrives_before_the_starved_loop_that_sends_it_has_got_that_far() -> None:
    world = World(1)
    network, loop = Network(world), Loop(world)
    loop.step_seconds = 0.25
    times: list[float] = []
    loop.call_soon(lambda: times.extend((loop.time(), network.arrival(network.link("a", "b")))))
    world.advance(1.0)
    sent, arrives = times
    assert 0.25 == sent < arrives
