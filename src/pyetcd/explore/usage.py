"""Adds up bytes, keys and changes by prefix.

Keys arrive in order, so a prefix is complete once a key lacks it. Only the largest complete prefixes are
kept, which gives exact results in constant memory.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from heapq import nlargest
from itertools import groupby

from pyetcd.client.blocking.client import Client
from pyetcd.client.results import KeyValue
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.keys import Entry
from pyetcd.explore.work import Refused, Work


@dataclass(frozen=True, slots=True)
class Usage:
    """`size` is the bytes of the current keys and values. `changes` counts their puts since creation."""

    prefix: bytes
    keys: int = 0
    size: int = 0
    changes: int = 0

    def plus(self, kvs: list[KeyValue]) -> Usage:
        size, changes = sum(len(kv.key) + len(kv.value) for kv in kvs), sum(kv.version for kv in kvs)
        return Usage(self.prefix, self.keys + len(kvs), self.size + size, self.changes + changes)


@dataclass(frozen=True, slots=True)
class Space:
    """The lists are in descending order. A key counts for only one of the `prefixes`: its longest."""

    total: Usage
    prefixes: list[Usage]
    most_changed: list[Entry]
    largest: list[Entry]
    revision: int
    restricted: bool


def space(
    client: Client, prefix: bytes = b"", *, separator: bytes = b"/", depth: int = 1, most: int = 50
) -> Work[Space]:
    """Group the keys by their next `depth` parts after `prefix`. Each step has the totals so far."""
    if not separator or depth < 1 or most < 1:
        raise Refused("the separator must not be empty, and the depth and the limit must be at least 1")

    def group_of(kv: KeyValue) -> bytes:
        end = len(prefix)
        for _ in range(depth):
            at = kv.key.find(separator, end + 1)  # a leading separator ends no part
            if at < 0:
                break
            end = at + len(separator)
        return kv.key[:end]

    def ranked(rows: list[Usage]) -> list[Usage]:
        return nlargest(most, rows, key=lambda row: row.size)

    cursor = Cursor(client, prefix)
    total = Usage(prefix)
    nested: list[Usage] = []  # incomplete; each is a prefix of the next
    complete: list[Usage] = []
    changed, largest = _Top(most, lambda kv: kv.version), _Top(most, lambda kv: len(kv.value))
    for page in cursor.pages():
        for group, kvs in groupby(page, group_of):
            while nested and not group.startswith(nested[-1].prefix):
                complete.append(nested.pop())
            row = nested.pop() if nested and nested[-1].prefix == group else Usage(group)
            nested.append(row.plus(list(kvs)))
        total, complete = total.plus(page), ranked(complete)
        rows = ranked(complete + nested)
        yield cursor.progress(
            Space(total, rows, changed.add(page), largest.add(page), cursor.revision, cursor.restricted)
        )


class _Top:
    """Keeps the keys with the highest scores, without their values."""

    def __init__(self, most: int, score: Callable[[KeyValue], int]) -> None:
        self._most = most
        self._score = score
        self._kept: list[tuple[int, Entry]] = []

    def add(self, page: list[KeyValue]) -> list[Entry]:
        """Return the best keys so far."""
        least = self._kept[-1][0] if len(self._kept) == self._most else -1
        better = [(score, Entry.of(kv)) for kv in page if (score := self._score(kv)) > least]
        self._kept = nlargest(self._most, self._kept + better, key=lambda pair: pair[0])
        return [entry for _, entry in self._kept]
