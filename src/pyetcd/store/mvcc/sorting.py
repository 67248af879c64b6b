"""Sorts rows without stalling the loop.

Sorting a million rows at once takes a second, and freeing them takes a tenth of a second. So each slice sorts
one run of `RUN` rows. The runs are merged on demand, and merged rows are freed one by one. If only the first
few rows are wanted, only those are held. The sort is stable, so equal rows stay in key order.

A row is a pair of a sort key and any value.
"""

from __future__ import annotations

from collections.abc import Iterator
from heapq import merge
from itertools import islice
from operator import itemgetter
from typing import Final

RUN = 4096  # about 2 ms
ROW_BYTES: Final = 100  # of a row that is being sorted, without a copied value


_sort_key = itemgetter(0)


class TopRows[Row: tuple[object, object]]:
    """The first `limit` rows of all that are added."""

    def __init__(self, limit: int, descending: bool) -> None:
        self._limit = limit
        self._descending = descending
        self._best: list[Row] = []
        self.added = 0

    def add(self, rows: list[Row]) -> None:
        self.added += len(rows)
        self._best += rows
        self._best.sort(key=_sort_key, reverse=self._descending)
        del self._best[self._limit :]

    def take(self, count: int) -> list[Row]:
        taken = self._best[:count]
        del self._best[:count]
        return taken


class SortedRows[Row: tuple[object, object]]:
    """All rows that are added, in order."""

    def __init__(self, descending: bool) -> None:
        self._descending = descending
        self._rows: list[Row] = []
        self._runs: list[list[Row]] = []
        self._merged: Iterator[Row] | None = None
        self.added = 0

    def add(self, rows: list[Row]) -> None:
        self.added += len(rows)
        self._rows += rows
        if len(self._rows) >= RUN:
            self._end_run()

    def _end_run(self) -> None:
        """Sort the current run and reverse it, so that the merge can pop and free rows from its end."""
        self._rows.sort(key=_sort_key, reverse=self._descending)
        self._rows.reverse()
        self._runs.append(self._rows)
        self._rows = []

    def take(self, count: int) -> list[Row]:
        """Return the next `count` rows. Add no rows after the first call."""
        if self._merged is None:
            self._end_run()
            self._merged = merge(*map(_drain, self._runs), key=_sort_key, reverse=self._descending)
        return list(islice(self._merged, count))

    def drop(self) -> bool:
        """Free one run of unused rows, and return whether any runs remain."""
        if self._runs:
            self._runs.pop().clear()
        return bool(self._runs)


def _drain[Row: tuple[object, object]](run: list[Row]) -> Iterator[Row]:
    while run:
        yield run.pop()
