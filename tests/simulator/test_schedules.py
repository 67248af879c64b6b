"""Past bugs do not return. The schedules run in a separate process, because the simulator patches the
production modules."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.simulator.defects import DEFECTS
from tests.simulator.proof import SOURCE, schedule_failure
from tests.simulator.schedules import MODULES

SOURCES = "".join((Path(__file__).with_name("schedules") / f"{name}.py").read_text() for name in MODULES)
NAMES = set(re.findall(r"^async def ([a-z]\w+)\(stage: Stage\) -> None", SOURCES, re.MULTILINE))
CATCH_A_DEFECT = {defect.schedule for defect in DEFECTS}


@pytest.fixture(scope="module")
def play():
    """Return a schedule's verdict. All share one import of the product, which costs more than most runs."""
    command = [sys.executable, "-m", "tests.simulator.schedules", "-"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, **pipes, text=True, process_group=0) as player:

        def verdict(name: str) -> str:
            print(name, file=player.stdin, flush=True)
            return player.stdout.readline().strip()

        yield verdict
        os.killpg(player.pid, signal.SIGKILL)  # also a schedule that hangs


@pytest.mark.parametrize("name", sorted(CATCH_A_DEFECT))
def test_a_known_defect_has_not_returned(play, name: str) -> None:
    assert play(name) == f"{name} passes"


@pytest.mark.parametrize("name", sorted(NAMES - CATCH_A_DEFECT))
def test_a_cluster_survives(play, name: str) -> None:
    assert play(name) == f"{name} passes"


def test_a_misspelt_schedule_finds_no_defect() -> None:
    with pytest.raises(SystemExit, match="the schedule misspelt was not played"):
        schedule_failure(str(SOURCE.parent), "misspelt")
