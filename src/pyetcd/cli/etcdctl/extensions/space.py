"""`space`: shows what fills the database: current values and history by prefix, and free pages."""

from __future__ import annotations

import sys
from contextlib import closing
from dataclasses import asdict, astuple, replace
from typing import Literal

from pyetcd import explore
from pyetcd.base.gotext import decimal_size
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions import exploring
from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import Printer, emit
from pyetcd.cli.etcdctl.formats.table import TablePrinter
from pyetcd.cli.exits import BAD_ARGS, Exit
from pyetcd.cli.table import table
from pyetcd.client.blocking.client import Client
from pyetcd.explore import Database, Space, Usage, key_text
from pyetcd.explore.observing.limit_use import LimitUse, limit_use, stores_limits

HISTORIES: tuple[Literal["latest", "all", "none"], ...] = ("latest", "all", "none")


def space(call: Invocation) -> None:
    prefix, separator = exploring.prefix_argument(call), exploring.separator_flag(call)
    depth, most = exploring.at_least(1, call, "depth"), exploring.at_least(1, call, "limit")
    history = next((each for each in HISTORIES if each == call.text("history")), None)
    if history is None:
        raise Exit(BAD_ARGS, "--history must be latest, all or none")
    with exploring.connected(call, "table") as (client, printer):
        work = explore.space(client, prefix, separator=separator, depth=depth, most=most, history=history)
        found = explore.finish(exploring.with_bar(work))
        limits = _limits(client) if stores_limits(client) else None
    if (read := found.replayed) and not read.is_whole:
        part = f"the latest {read.revisions} of {read.last - read.oldest} revisions"
        print(f"Warning: history is estimated from {part}; --history=all reads all.", file=sys.stderr)
    if isinstance(printer, JsonPrinter):
        printer.show(asdict(found) | ({"limits": asdict(limits)} if limits else {}))
    else:
        _show(found, printer)
        if limits:
            lines = limits.sentences or ["no limit is nearly used up"]
            emit("\nLIMITS\n" + "".join(f"{line}\n" for line in lines))
    exploring.fail_if_restricted(found.restricted)


def _limits(client: Client) -> LimitUse:
    with closing(explore.Monitor(client)) as monitor:
        monitor.glance()  # which logs in, so that the next sample has the names
        return limit_use(replace(monitor.glance(), stores_limits=True))


def _show(found: Space, printer: Printer) -> None:
    draw = table if isinstance(printer, TablePrinter) else _columns
    parts = [draw(["SIZE", "SHARE", "KEYS", "CHANGES", "CURRENT", "HISTORY", "PREFIX"], _prefix_rows(found))]
    if changed := [entry for entry in found.most_changed if entry.version > 1]:
        rows = [[str(entry.version), decimal_size(entry.size or 0), key_text(entry.key)] for entry in changed]
        parts.append(draw(["CHANGES", "VALUE", "KEY"], rows))
    if rows := [[decimal_size(each.history), key_text(each.key)] for each in found.most_history]:
        parts.append(draw(["HISTORY", "KEY"], rows))
    if found.database:
        parts.append(draw(["SIZE", "SHARE", "DATABASE"], _file_rows(found, found.database)))
    emit("\n".join(parts))


def _prefix_rows(found: Space) -> list[list[str]]:
    named = [(key_text(row.prefix) or "(no prefix)", row) for row in found.prefixes]
    columns = zip(*(astuple(row)[1:] for row in (found.total, *found.prefixes)), strict=True)
    rest = Usage(b"", *(total - sum(listed) for total, *listed in columns))
    if rest.keys or rest.history > len(named):  # estimates are rounded down
        named.append(("(others)", rest))
    return [
        [
            *_share(row.taken, found.total.taken),
            str(row.keys),
            str(row.changes),
            decimal_size(row.size),
            decimal_size(row.history) if found.replayed else "-",
            name,
        ]
        for name, row in [*named, ("(total)", found.total)]
    ]


def _file_rows(found: Space, file: Database) -> list[list[str]]:
    has_all_keys = not found.total.prefix and not found.restricted
    quota = f", {file.size / file.quota:.0%} of the quota of {decimal_size(file.quota)}" if file.quota else ""
    owner = f" of {key_text(file.member.encode())}" if file.member else ""
    parts = (
        (found.total.size, "current keys and values"),
        (found.total.history, "history, which a compaction frees"),
        (file.tombstones, "tombstones, which a compaction at a later revision frees"),
        (file.leases, "leases"),
        (file.other, "overhead of pages" if has_all_keys else "other keys, and overhead"),
        (file.free, "free pages, which a defragmentation returns"),
        (file.size, f"the file{owner}{quota}"),
    )
    return [[*_share(size, file.size), name] for size, name in parts]


def _share(size: int, whole: int) -> list[str]:
    return [decimal_size(size), f"{size / (whole or 1):.0%}"]


def _columns(header: list[str], rows: list[list[str]]) -> str:
    """Align all columns but the last on the right."""
    lines = [header, *rows]
    widths = [max(len(line[at]) for line in lines) for at in range(len(header) - 1)]
    return "".join("  ".join(map(str.rjust, line, [*widths, 0], strict=True)) + "\n" for line in lines)
