"""Reads the tables of docs/compatibility.md by their headings."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

PAGE = Path(__file__).parents[2] / "docs" / "compatibility.md"
STATES = ("works", "accepted", "absent", "beyond etcd")


@dataclass(frozen=True, slots=True)
class Row:
    """A table row. `name` is its first cell without backticks; `cells` maps column names to cells."""

    name: str
    cells: dict[str, str]

    @property
    def state(self) -> str:
        return self.cells["state"]

    @property
    def is_missing(self) -> bool:
        return self.state == "absent"


def table(heading: str) -> dict[str, Row]:
    """Return the rows under a heading and its subheadings. Each must have a unique name and a state."""
    rows: dict[str, Row] = {}
    columns: list[str] = []
    level = 0
    for line in PAGE.read_text().splitlines():
        if line.startswith("#"):
            marks, _, text = line.partition(" ")
            if text == heading:
                level = len(marks)
            elif len(marks) <= level:
                break
            columns = []
        elif level and line.startswith("|"):
            cells = [cell.strip() for cell in line.strip("|").split("|")]
            if not columns:
                columns = cells
            elif not set(line) <= set("|- "):
                row = Row(cells[0].strip("`"), dict(zip(columns, cells, strict=True)))
                assert row.name not in rows, f"{row.name} is there twice"
                assert row.state in STATES, row
                rows[row.name] = row
    assert rows, f"no table below {heading!r}"
    return rows
