"""`space`: shows which prefixes hold the bytes and keys, and which keys change most."""

from __future__ import annotations

from dataclasses import asdict

from pyetcd import explore
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions import exploring
from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import emit
from pyetcd.cli.etcdctl.formats.table import TablePrinter
from pyetcd.cli.gotext import bytes_size
from pyetcd.cli.table import table
from pyetcd.explore import Space, Usage, key_text


def space(call: Invocation) -> None:
    prefix, separator = exploring.prefix_argument(call), exploring.separator_flag(call)
    depth, most = exploring.at_least(1, call, "depth"), exploring.at_least(1, call, "limit")
    with exploring.connected(call, "table") as (client, printer):
        work = explore.space(client, prefix, separator=separator, depth=depth, most=most)
        found = explore.finish(exploring.with_bar(work))
    if found.restricted:
        exploring.warn_restricted()
    if isinstance(printer, JsonPrinter):
        printer.show(asdict(found))
        return
    draw = table if isinstance(printer, TablePrinter) else _columns
    emit(draw(["SIZE", "SHARE", "KEYS", "CHANGES", "PREFIX"], _prefix_rows(found)))
    if changed := [entry for entry in found.most_changed if entry.version > 1]:
        rows = [[str(entry.version), bytes_size(entry.size or 0), key_text(entry.key)] for entry in changed]
        emit("\n" + draw(["CHANGES", "VALUE", "KEY"], rows))


def _prefix_rows(found: Space) -> list[list[str]]:
    named = [(key_text(row.prefix) or "(no prefix)", row) for row in found.prefixes]
    total = rest = found.total
    for row in found.prefixes:
        rest = Usage(b"", rest.keys - row.keys, rest.size - row.size, rest.changes - row.changes)
    if rest.keys:
        named.append(("(others)", rest))
    return [
        [bytes_size(row.size), f"{row.size / (total.size or 1):.0%}", str(row.keys), str(row.changes), name]
        for name, row in [*named, ("(total)", total)]
    ]


def _columns(header: list[str], rows: list[list[str]]) -> str:
    """Align all columns but the last on the right."""
    lines = [header, *rows]
    widths = [max(len(line[at]) for line in lines) for at in range(len(header) - 1)]
    return "".join("  ".join(map(str.rjust, line, [*widths, 0])) + "\n" for line in lines)
