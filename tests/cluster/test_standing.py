"""ARCHITECTURE.md shows the table of states as it is, and one module keeps the marker files."""

import re
from pathlib import Path

from pyetcd.cluster._standing.table import TABLE, Standing, remedy

ROOT = Path(__file__).parents[2]
ANSWERS = {True: "yes", False: "no"}


def test_the_architecture_shows_every_state_with_its_row() -> None:
    section = (
        (ROOT / "ARCHITECTURE.md").read_text().partition("## A member's states\n")[2].partition("\n#")[0]
    )
    lines = [line for line in section.splitlines() if line.startswith("|")][2:]
    shown = [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines]
    rows = [(standing, TABLE[standing]) for standing in Standing]
    assert [(name.upper().replace(" ", "_"), *cells) for name, _, *cells in shown] == [
        (standing.name, ANSWERS[row.starts], ANSWERS[row.votes], row.healing.value, remedy(standing))
        for standing, row in rows
    ]


def test_only_one_module_passes_a_markers_path_to_a_function() -> None:
    use = re.compile(r"[(,] ?[\w.]*(place|_data_dir)\.(unanswered|doubted|forgotten)\b")
    users = [path.name for path in (ROOT / "src/pyetcd").rglob("*.py") if use.search(path.read_text())]
    assert users == ["side_files.py"]
