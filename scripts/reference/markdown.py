"""Markdown helpers for the generated pages."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

Cells = dict[str, str]  # one row, by the names of its columns


def table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [_row(columns), _row(["---"] * len(columns)), *(_row(row) for row in rows)]
    return "\n".join(lines) + "\n"


def read_table(page: str, heading: str) -> dict[str, Cells]:
    """Return the rows in a section of a page by their names. A name is the first cell without backticks."""
    section = page.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    lines = [line.strip("|").split("|") for line in section.splitlines() if line.startswith("|")]
    if len(lines) < 3:
        raise ValueError(f"no table below {heading!r}")
    columns, _, *body = ([cell.strip() for cell in line] for line in lines)
    rows: dict[str, Cells] = {}
    for cells in body:
        name = cells[0].strip("`")
        if name in rows:
            raise ValueError(f"{name} is there twice")
        rows[name] = dict(zip(columns[1:], cells[1:], strict=True))
    return rows


def _row(cells: Sequence[str]) -> str:
    return f"| {' | '.join(cells)} |"


def code(text: str) -> str:
    """Format non-empty text as inline code. Escape bars, which would end a table cell."""
    return f"`{text}`".replace("|", "\\|") if text else ""


def prose(text: str) -> str:
    """Escape the characters that Markdown or HTML would interpret."""
    for character in ("\\", "<", "*", "_", "|", "[", "$"):
        text = text.replace(character, "\\" + character if character != "<" else "&lt;")
    return text


def block(text: str, language: str = "text") -> str:
    return f"```{language}\n{text.rstrip()}\n```\n"
