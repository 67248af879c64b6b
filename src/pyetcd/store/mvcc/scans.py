"""Scans a bucket in slices that are bounded in rows and in bytes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Protocol

from pyetcd.store.storage.bolt.tree import SCAN_BYTES, value_bytes
from pyetcd.store.storage.write_buffer import Row


class Scanned(Protocol):
    """A backend, or a read transaction on one committed state."""

    def scan(
        self, bucket: bytes, start: bytes, end: bytes | None = None, limit: int = 0, bytes_max: int = 0
    ) -> list[Row]: ...


def one_slice(
    source: Scanned, bucket: bytes, start: bytes, end: bytes | None, limit: int
) -> tuple[list[Row], bytes | None]:
    """Return the first rows of [start, end), and the key to continue from, which is None at the end."""
    rows = source.scan(bucket, start, end, limit, SCAN_BYTES)
    is_cut = len(rows) >= limit or value_bytes(rows) >= SCAN_BYTES
    return rows, rows[-1][0] + b"\0" if is_cut else None


def slices(
    source: Scanned,
    bucket: bytes,
    start: bytes,
    end: bytes | None,
    limit: int,
    has_after: Callable[[bytes, int], bool],
) -> Iterator[list[Row]]:
    """Yield all rows of [start, end). A slice is empty while `has_after(key, rows)` is paging them in."""
    at: bytes | None = start
    while at is not None:
        if has_after(at, limit):
            rows, at = one_slice(source, bucket, at, end, limit)
            yield rows
        else:
            yield []
