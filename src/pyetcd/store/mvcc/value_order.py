"""Sorts records by their values, which together may be far larger than the memory.

A pass sorts by one stretch of each value, and all stretches together fit into `SORTED_BYTES`. Records whose
stretches are equal get another pass, by the next stretch. The sort is stable.
"""

from __future__ import annotations

from pyetcd.proto.splice import view
from pyetcd.store.mvcc.answer import Job
from pyetcd.store.mvcc.packed_revisions import PackedRevisions
from pyetcd.store.mvcc.reader import SLICE_KEYS, Reader
from pyetcd.store.mvcc.sorting import ROW_BYTES, SortedRows

SORTED_BYTES = 16 << 20
STRETCH_BYTES_MIN = 32  # less would save little beside the rest of a row

type Group = tuple[PackedRevisions, int, int, int]
"""Numbers, a first and an end place in them, and the bytes that these values share, or -1 if in order."""


def by_value(
    reader: Reader, revisions: PackedRevisions, descending: bool, wanted: int
) -> Job[PackedRevisions]:
    """Return the first `wanted` of these revision numbers, in the order of their values."""
    ordered = PackedRevisions([])
    left: list[Group] = [(revisions, 0, len(revisions), 0)]  # the next one is last
    while left and len(ordered) < wanted:
        numbers, start, end, shared = left.pop()
        if shared < 0:
            ordered.add_from(numbers, start, min(end, start + wanted - len(ordered)))
            continue
        stretch = max(SORTED_BYTES // max(end - start, 1), STRETCH_BYTES_MIN)
        kept = 0
        rows: SortedRows[tuple[bytes, int]] = SortedRows(descending)
        for first in range(start, end, SLICE_KEYS):
            for some in reader.index.large.sliced(numbers.read(first, min(first + SLICE_KEYS, end))):
                while not reader.has(some):
                    yield
                size = _add(rows, reader.records(some), some, shared, stretch)
                kept += size
                reader.kept_bytes += size
                if first > start or rows.added < end - start:
                    yield
        groups = yield from _groups(rows, stretch, shared + stretch)
        reader.kept_bytes -= kept
        left += reversed(groups)
        groups.clear()  # so that each is freed in its turn
        if len(left) > 1:
            yield
    while len(left) > SLICE_KEYS:
        del left[-SLICE_KEYS:]
        yield
    return ordered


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


def _groups(rows: SortedRows[tuple[bytes, int]], stretch: int, shared: int) -> Job[list[Group]]:
    """Split sorted rows into runs that are in order, and ties, whose values share `shared` bytes."""
    groups: list[Group] = []
    order = PackedRevisions([])
    run = tied = at = 0  # places in `order`: where the current run and tie begin, and of the next row
    last = b""
    while taken := rows.take(SLICE_KEYS):
        order.add([revision for _, revision in taken])
        for part, _ in taken:
            if part != last or len(part) < stretch:
                if at - tied > 1:
                    groups += [(order, run, tied, -1), (order, tied, at, shared)]
                    run = at
                tied, last = at, part
            at += 1
        if len(taken) == SLICE_KEYS:
            yield
    if at - tied > 1:
        groups += [(order, run, tied, -1), (order, tied, at, shared)]
    else:
        groups.append((order, run, at, -1))
    return groups
