"""Past bugs do not return. The schedules run in a separate process, because the simulator patches the
production modules."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.simulator.defects import DEFECTS
from tests.simulator.proof import SOURCE, schedule_failure
from tests.simulator.schedules import MODULES

SOURCES = "".join((Path(__file__).with_name("schedules") / f"{name}.py").read_text() for name in MODULES)
NAMES = set(re.findall(r"^async def ([a-z]\w+)\(stage: Stage\) -> None", SOURCES, re.MULTILINE))
CATCH_A_DEFECT = {defect.schedule for defect in DEFECTS}


@pytest.fixture(scope="module")
def play(request: pytest.FixtureRequest):
    """Return a schedule's verdict. The selected schedules are played ahead, by one player for each core.

    A player imports the product once, which costs more than most runs.
    """
    command = [sys.executable, "-m", "tests.simulator.schedules", "-"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    players, own = [], threading.local()

    def printed(name: str) -> list[str]:
        if not hasattr(own, "player"):
            own.player = subprocess.Popen(command, **pipes, text=True, process_group=0)
            players.append(own.player)
        print(name, file=own.player.stdin, flush=True)
        lines = []
        for line in own.player.stdout:
            lines.append(line)
            if line in (f"{name} passes\n", f"{name} fails\n"):
                break
        return lines

    def verdict(name: str) -> str:
        *story, last = played[name].result()
        print(*story, sep="")
        return last.strip()

    items = [item for item in request.session.items if item.path == request.path]
    names = [item.callspec.params["name"] for item in items if "play" in item.fixturenames]
    threads = ThreadPoolExecutor(os.process_cpu_count())
    played = {name: threads.submit(printed, name) for name in names}
    yield verdict
    threads.shutdown(wait=False, cancel_futures=True)
    for player in players:
        os.killpg(player.pid, signal.SIGKILL)  # also a schedule that hangs
        player.wait()


@pytest.mark.parametrize("name", sorted(CATCH_A_DEFECT))
def test_a_known_defect_has_not_returned(play, name: str) -> None:
    assert play(name) == f"{name} passes"


@pytest.mark.parametrize("name", sorted(NAMES - CATCH_A_DEFECT))
def test_a_cluster_survives(play, name: str) -> None:
    assert play(name) == f"{name} passes"


def test_a_misspelt_schedule_finds_no_defect() -> None:
    with pytest.raises(SystemExit, match="the schedule misspelt was not played"):
        schedule_failure(str(SOURCE.parent), "misspelt")
