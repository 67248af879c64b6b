"""Reads that lay the uncommitted writes of a backend over its committed state.

A read sees, from top to bottom, the active buffer, the frozen buffer (while a commit runs) and the database.
The topmost layer that has a key decides. A buffered None is a deletion and hides the key below it.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence

from pyetcd.store.storage.bolt import Database
from pyetcd.store.storage.bolt.tree import value_bytes
from pyetcd.store.storage.write_buffer import KEY_BUCKET, Row, Rows, WriteBuffer

type Layer = dict[bytes, bytes] | dict[bytes, bytes | None]


def layers_of(active: WriteBuffer, frozen: WriteBuffer | None, bucket: bytes) -> list[Layer]:
    """Return the buffered writes to a bucket, newest first. Bulk `Rows` are not included."""
    layers: list[Layer] = []
    for buffer in (active, frozen):
        if buffer is None:
            continue
        if bucket == KEY_BUCKET and buffer.tail:
            layers.append(buffer.tail)
        changes = buffer.changes.get(bucket)
        if changes is not None and changes.values:
            layers.append(changes.values)
    return layers


def read_one(
    database: Database, layers: list[Layer], rows: list[Rows], bucket: bytes, key: bytes
) -> bytes | None:
    """Return the value of a key, or None. `rows` are the bulk appends to the bucket `key`."""
    for layer in layers:
        if key in layer:
            return layer[key]
    if rows and bucket == KEY_BUCKET and (value := _in_rows(rows, key)) is not None:
        return value
    found = database.state.buckets.get(bucket)
    return None if found is None else database.pages.get(found, key)


def read_many(
    database: Database, layers: list[Layer], rows: list[Rows], bucket: bytes, keys: Sequence[bytes]
) -> list[bytes | None]:
    """Like `read_one` for each key, with a single call to the database."""
    found = database.state.buckets.get(bucket)
    if bucket != KEY_BUCKET:
        rows = []
    if not layers and not rows:
        return [None] * len(keys) if found is None else database.pages.get_many(found, keys)
    values: list[bytes | None] = [None] * len(keys)
    missing: list[int] = []
    for at, key in enumerate(keys):
        for layer in layers:
            if key in layer:
                values[at] = layer[key]
                break
        else:
            values[at] = _in_rows(rows, key)
            if values[at] is None:
                missing.append(at)
    if missing and found is not None:
        stored = database.pages.get_many(found, [keys[at] for at in missing])
        for at, value in zip(missing, stored, strict=True):
            values[at] = value
    return values


def scan_some(
    database: Database,
    buffers: list[WriteBuffer],
    bucket: bytes,
    start: bytes,
    end: bytes | None,
    wanted: int,
    bytes_max: int,
) -> tuple[list[Row], bytes | None]:
    """Return the first rows of [start, end), and the key to continue from (None at the end).

    `buffers` are ordered oldest first. The scan stops where any layer has supplied `wanted` rows (0 means no
    limit), or the database `bytes_max` of values. So its cost follows the result even when 200,000 changes
    are buffered.
    """
    found = database.state.buckets.get(bucket)
    rows = [] if found is None else database.pages.scan(found, start, end, wanted, bytes_max)
    is_cut = 0 < wanted <= len(rows) or 0 < bytes_max <= value_bytes(rows)
    upto = rows[-1][0] + b"\0" if is_cut else end
    one_more = wanted and wanted + 1
    if bucket == KEY_BUCKET:
        for buffer in buffers:
            if buffer.tail or buffer.rows:
                tail = buffer.tail_between(start, upto, one_more)
                if wanted and len(tail) > wanted:
                    upto = tail[-1][0]
                rows += tail
    changed: dict[bytes, bytes | None] = {}
    for buffer in buffers:
        changes = buffer.changes.get(bucket)
        if changes is not None:
            keys = changes.between(start, upto, one_more)
            if wanted and len(keys) > wanted:
                upto = keys[-1]
            changed.update((key, changes.values[key]) for key in keys)
    if changed:
        rows = _overlay(rows, changed)
    if upto is None or upto == end:
        return rows, None
    return rows[: bisect_left(rows, (upto,))], upto


def leading(rows: list[Row], bytes_max: int) -> list[Row]:
    """Return the rows up to the one with which the values reach `bytes_max`."""
    size = 0
    for at, row in enumerate(rows):
        size += len(row[1])
        if size >= bytes_max:
            return rows[: at + 1]
    return rows


def _in_rows(appended: list[Rows], key: bytes) -> bytes | None:
    for rows in appended:
        if rows.first_key <= key <= rows.last_key:
            return rows.get(key)
    return None


def _overlay(rows: list[Row], changed: dict[bytes, bytes | None]) -> list[Row]:
    """Apply the changes to the rows, and return the result in key order."""
    merged: dict[bytes, bytes] = {key: value for key, value in rows if key not in changed}
    merged.update((key, value) for key, value in changed.items() if value is not None)
    return sorted(merged.items())
