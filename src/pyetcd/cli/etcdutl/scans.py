"""Reads a whole bucket, and shows the progress."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyetcd.cli.etcdutl.progress import reading
from pyetcd.store.mvcc.scans import slices
from pyetcd.store.storage import schema
from pyetcd.store.storage.bolt import Pin
from pyetcd.store.storage.bolt.tree import value_bytes
from pyetcd.store.storage.write_buffer import Row

SLICE_ROWS: Final = 500


def scan_bucket(pin: Pin, bucket: bytes) -> Iterator[list[Row]]:
    """Yield the rows in slices. Only the bucket `key` is large enough to show progress."""
    done, total = 0, pin.size if bucket == schema.KEY else 0
    with reading("reading the keys") as advance:
        for rows in slices(pin, bucket, b"", None, SLICE_ROWS, lambda start, rows: True):
            yield rows
            advance(done := done + value_bytes(rows), total)
