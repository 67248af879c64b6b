"""Sorts records by their values, which together may be far larger than the memory.

A pass sorts by one stretch of each value, and all stretches together fit into `SORTED_BYTES`. Records whose
stretches are equal get another pass, by the next stretch. The sort is stable.
"""

from __future__ import annotations

from pyetcd.mvcc.answer import Job
from pyetcd.mvcc.reader import SLICE_KEYS, Reader
from pyetcd.mvcc.sorting import ROW_BYTES, SortedRows
from pyetcd.proto.splice import view

SORTED_BYTES = 16 << 20
STRETCH_BYTES_MIN = 32  # less would save little beside the rest of a row


def by_value(reader: Reader, revisions: list[int], descending: bool, wanted: int) -> Job[list[int]]:
    """Return the first `wanted` of these revision numbers, in the order of their values."""
    ordered: list[int] = []
    left = [(revisions, 0)]  # see `_groups`; the next one is last
    while left and len(ordered) < wanted:
        group, shared = left.pop()
        if shared < 0:
            ordered += group
            continue
        stretch = max(SORTED_BYTES // max(len(group), 1), STRETCH_BYTES_MIN)
        kept = 0
        rows: SortedRows[tuple[bytes, int]] = SortedRows(descending)
        for first in range(0, len(group), SLICE_KEYS):
            for some in reader.index.large.sliced(group[first : first + SLICE_KEYS]):
                while not reader.has(some):
                    yield
                size = _add(rows, reader.records(some), some, shared, stretch)
                kept += size
                reader.kept_bytes += size
                if first or some[-1] != group[-1]:
                    yield
        groups = yield from _groups(rows, stretch, shared + stretch)
        reader.kept_bytes -= kept
        left += reversed(groups)
        if len(left) > 1:
            yield
    return ordered[:wanted]


def _add(
    rows: SortedRows[tuple[bytes, int]], records: list[bytes], revisions: list[int], offset: int, length: int
) -> int:
    """Add a stretch of each record's value to `rows`, and return the memory that this takes."""
    added: list[tuple[bytes, int]] = []
    size = 0
    for record, revision in zip(records, revisions, strict=True):
        seen = view(record)
        start = min(seen.value_start + offset, seen.value_end)
        end = min(start + length, seen.value_end)
        added.append((record[start:end], revision))
        size += ROW_BYTES + end - start
    rows.add(added)
    return size


def _groups(
    rows: SortedRows[tuple[bytes, int]], stretch: int, shared: int
) -> Job[list[tuple[list[int], int]]]:
    """Split sorted rows into runs that are in order, with -1, and ties, with the bytes that they share."""
    groups: list[tuple[list[int], int]] = []
    run: list[int] = []
    tied: list[int] = []
    last = b""
    while taken := rows.take(SLICE_KEYS):
        for part, revision in taken:
            if part != last or len(part) < stretch:
                if len(tied) > 1:
                    groups += [(run, -1), (tied, shared)]
                    run = []
                else:
                    run += tied
                tied, last = [], part
            tied.append(revision)
        if len(taken) == SLICE_KEYS:
            yield
    return [*groups, (run, -1), (tied, shared)] if len(tied) > 1 else [*groups, (run + tied, -1)]
