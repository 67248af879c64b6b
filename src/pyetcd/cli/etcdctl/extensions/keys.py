"""`keys`: lists keys page by page, flat or as a tree. `-w json` prints one object for each entry."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import asdict
from itertools import batched, chain, islice, pairwise

from pyetcd import explore
from pyetcd.base.gotext import decimal_size
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions import exploring
from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import Printer, emit
from pyetcd.cli.etcdctl.formats.simple import hex_bytes
from pyetcd.cli.exits import BAD_ARGS, Exit
from pyetcd.client.blocking.client import Client
from pyetcd.explore import Entry
from pyetcd.explore.cursor import Cursor

PAGE_ENTRIES = 10_000
LINES_AT_ONCE = 1000
DEPTH_MAX = 200  # deeper folders stay closed

Row = tuple[str, bytes, Entry | None]  # branch lines, name, and the entry or None where the limit cuts


def keys(call: Invocation) -> None:
    prefix, is_tree = exploring.prefix_argument(call), call.on("tree")
    if not is_tree and (call.flags["depth"].changed or call.flags["separator"].changed):
        raise Exit(BAD_ARGS, "--depth and --separator need --tree")
    separator = exploring.separator_flag(call) if is_tree else b""
    depth, limit = exploring.at_least(0, call, "depth"), exploring.at_least(0, call, "limit")
    with exploring.connected(call) as (client, printer):
        text = (lambda key: hex_bytes(key).decode()) if printer.hex else explore.key_text
        if is_tree or isinstance(printer, JsonPrinter):
            walk = _Walk(client, separator, limit)
            _print_rows(walk.rows(prefix, min(depth or DEPTH_MAX, DEPTH_MAX), None), printer, text)
            is_restricted = walk.restricted
        else:
            cursor = Cursor(client, prefix)
            _print_names(cursor, limit, text)
            is_restricted = cursor.restricted
    exploring.fail_if_restricted(is_restricted)


def _print_names(cursor: Cursor, limit: int, text: Callable[[bytes], str]) -> None:
    """Print a line for each key, without reading the values."""
    kvs = islice(chain.from_iterable(cursor.pages(keys_only=True)), limit or None)
    for batch in batched(kvs, LINES_AT_ONCE, strict=False):
        emit("".join([f"{text(kv.key)}\n" for kv in batch]))


def _print_rows(rows: Iterator[Row], printer: Printer, text: Callable[[bytes], str]) -> None:
    for branches, name, entry in rows:
        if not isinstance(printer, JsonPrinter):
            emit(f"{branches}{text(name) or '.'}  ({_about(entry)})\n" if entry else f"{branches}…\n")
        elif entry:
            printer.show(asdict(entry))


def _about(entry: Entry) -> str:
    return exploring.keys_counted(entry.count) if entry.size is None else decimal_size(entry.size)


class _Walk:
    def __init__(self, client: Client, separator: bytes, limit: int) -> None:
        self.restricted = False
        self._client = client
        self._separator = separator
        self._limit = limit

    def rows(self, prefix: bytes, depth: int, indent: str | None) -> Iterator[Row]:
        """The top level has no `indent`, and shows whole keys."""
        entries = pairwise(chain(self._entries(prefix), [None]))
        following = None
        for entry, following in islice(entries, self._limit or None):
            assert entry is not None, "None only follows the last entry"
            if indent is None:
                yield "", entry.key, entry
            else:
                yield indent + ("├── " if following else "└── "), entry.key[len(prefix) :], entry
            if entry.is_folder and depth > 1:
                below = "" if indent is None else indent + ("│   " if following else "    ")
                yield from self.rows(entry.key, depth - 1, below)
        if following:
            yield "" if indent is None else f"{indent}└── ", b"", None

    def _entries(self, prefix: bytes) -> Iterator[Entry]:
        most = min((self._limit or PAGE_ENTRIES) + 1, PAGE_ENTRIES)
        start: bytes | None = b""
        while start is not None:
            page = explore.list_keys(self._client, prefix, separator=self._separator, start=start, limit=most)
            self.restricted |= page.restricted
            yield from page.entries
            start = page.next
