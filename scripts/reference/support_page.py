"""Generates the page of every RPC, path, flag, feature gate and metric, each with its state.

`etcd_names/` lists what etcd 3.7.5 has. A name works, unless its row in docs/compatibility.md says more. That
page also adds the names that only pyetcd has, and `own_names/` spells out those of its rows with a `*`.
Nothing here is taken from the server's code, so `tests/docs/test_compatibility.py` can check the code
against the result.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase
from pathlib import Path

from reference.markdown import Cells, code, read_table, table

NAMES = Path(__file__).with_name("etcd_names")
OWN_NAMES = Path(__file__).with_name("own_names")
DIFFERENCES = Path(__file__).parents[2] / "docs" / "compatibility.md"
HEAD = """# Everything that is supported

*Generated from etcd 3.7.5's names (`scripts/reference/etcd_names`) and the tables of differences.*

[Compatibility](../compatibility.md#how-to-read-the-tables) explains the states. Tests compare these rows with
the code and with a running member. The metrics are those of a cluster of three with `--metrics=extensive`.
"""


def names_of_etcd(kind: str) -> list[str]:
    return (NAMES / f"{kind}.txt").read_text().split()


def pairs_of_etcd(kind: str) -> dict[str, str]:
    """Read a list that has a second word in each line."""
    return dict(line.split() for line in (NAMES / f"{kind}.txt").read_text().splitlines())


def _all_lines(kind: str) -> list[str]:
    """Read etcd's list and our own."""
    texts = [(folder / f"{kind}.txt").read_text() for folder in (NAMES, OWN_NAMES)]
    return [line for text in texts for line in text.splitlines()]


def support() -> str:
    families = {name: {"type": kind} for name, kind in map(str.split, _all_lines("families"))}
    rpcs = _rows("RPCs", _without_cells(names_of_etcd("rpcs")))
    gateway = {
        path: {"RPC": code(rpc), "state": rpcs[rpc]["state"]}
        for path, rpc in pairs_of_etcd("gateway_paths").items()
    }
    sections = [
        _section("RPCs", ("RPC", "state", "remarks"), rpcs),
        _plain("HTTP paths of the client ports", "path", names_of_etcd("client_paths")),
        _plain("HTTP paths of the peer ports", "path", _all_lines("peer_paths")),
        _section("Paths of the JSON gateway", ("path", "RPC", "state"), gateway),
        _plain("Flags", "flag", (f"--{name}" for name in _all_lines("flags"))),
        _plain("Feature gates", "gate", names_of_etcd("gates")),
        _section("Metrics", ("family", "type", "state", "remarks"), _rows("Metrics", families)),
    ]
    return "\n".join([HEAD, *sections])


def _without_cells(names: Iterable[str]) -> dict[str, Cells]:
    return {name: {} for name in names}


def _plain(heading: str, column: str, names: Iterable[str]) -> str:
    return _section(heading, (column, "state", "remarks"), _rows(heading, _without_cells(names)))


def _rows(heading: str, listed: dict[str, Cells]) -> dict[str, Cells]:
    """Lay the differences over the names. A difference whose name has a `*` applies to all that match."""
    rows = {name: {"state": "works", **cells} for name, cells in listed.items()}
    for pattern, cells in read_table(DIFFERENCES.read_text(), heading).items():
        filled = {column: _relinked(cell) for column, cell in cells.items() if cell}
        for name in [name for name in listed if fnmatchcase(name, pattern)] or [pattern]:
            rows.setdefault(name, {}).update(filled)
    return rows


def _relinked(cell: str) -> str:
    """Make the links of docs/compatibility.md work from `reference/`."""
    return re.sub(r"\]\((?!\w+://)", "](../", cell.replace("](#", f"]({DIFFERENCES.name}#"))


def _section(heading: str, columns: tuple[str, ...], rows: dict[str, Cells]) -> str:
    lines = [(code(name), *(cells.get(each, "") for each in columns[1:])) for name, cells in rows.items()]
    return f"## {heading}\n\n{table(columns, lines)}"
