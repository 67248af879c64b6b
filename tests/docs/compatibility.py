"""Reads the tables of the page that is generated from etcd's names and docs/compatibility.md."""

from __future__ import annotations

from dataclasses import dataclass

from reference.markdown import read_table
from reference.support_page import support

STATES = ("works", "accepted", "absent", "beyond etcd")


@dataclass(frozen=True, slots=True)
class Row:
    """A table row. `name` is its first cell without backticks; `cells` has the others by their columns."""

    name: str
    cells: dict[str, str]

    @property
    def state(self) -> str:
        return self.cells["state"]

    @property
    def is_missing(self) -> bool:
        return self.state == "absent"


def table(heading: str) -> dict[str, Row]:
    """Return the rows under a heading. Each must have a unique name and a state."""
    rows = {name: Row(name, cells) for name, cells in read_table(support(), heading).items()}
    assert [row for row in rows.values() if row.state not in STATES] == []
    return rows
