"""Past bugs do not return. The schedules run in a separate process, because the simulator patches the
production modules."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

HERE = Path(__file__).parent
NAMES = [
    name
    for file in (
        *sorted(HERE.glob("past_*.py")),
        HERE / "promises.py",
        HERE / "archiving.py",
        HERE / "piloting.py",
        HERE / "belonging.py",
        HERE / "flowing.py",
    )
    for name in re.findall(r"^async def (\w+)\(stage: Stage\)", file.read_text(), re.MULTILINE)
]


@pytest.mark.parametrize("name", NAMES)
def test_a_cluster_survives(name: str) -> None:
    command = [sys.executable, "-m", "tests.simulator.schedules", name]
    run = subprocess.run(command, capture_output=True, text=True, timeout=390, check=False)
    assert run.returncode == 0, run.stderr[-3000:]
    assert run.stdout == f"{name}\n"
