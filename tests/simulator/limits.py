"""Lowers the members' size limits, so that a small database takes the code paths of a large one.

Members do long work in slices. Here a slice ends after a few keys, so a few hundred keys cheaply produce the
interleavings of a large database. `Final` constants cannot be lowered, because compiled code inlines them.
"""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module

AT_ONCE_KEYS = 24  # reading or deleting more keys takes several turns
SLICE_KEYS = 16
SLICE_RECORDS = 50

LIMITS: Mapping[str, Mapping[str, float]] = {
    "containers.key_list": {
        "CHUNK_MAX": 64,
        "CHUNK_FILL": 48,
        "CHUNK_MIN": 12,
        "PARTED_CHUNKS": 2,
        "JOINED_CHUNKS": 4,
        "FREED_CHUNKS": 2,
        "RUN_KEYS": 512,
        "SAMPLED_KEYS": 16,
    },
    "lease.lease": {"MANY_KEYS": 64},
    "lease.lessor": {"SLICE_LEASES": 8},
    "member.joining": {"FIRST_RECORDS_BYTES": 4096},
    "mvcc.compaction": {"SLICE_RECORDS": SLICE_RECORDS},
    "mvcc.deletion": {"SLICE_KEYS": SLICE_KEYS},
    "mvcc.hash": {"SLICE_RECORDS": SLICE_RECORDS},
    "mvcc.needs": {"AT_ONCE_KEYS": AT_ONCE_KEYS},
    "mvcc.ranges": {"SLICE_KEYS": SLICE_KEYS, "TOP_ROWS": 64},
    "mvcc.reader": {"SLICE_KEYS": SLICE_KEYS, "COUNT_KEYS": 128},
    "mvcc.restore": {"CHUNK": 100},
    "mvcc.stream": {"SLICE_KEYS": SLICE_KEYS},
    "mvcc.txn": {"AT_ONCE_KEYS": AT_ONCE_KEYS},
    "mvcc.watch_catchup": {"SLICE_CHANGES": 32},
    "mvcc.writer": {"AT_ONCE_KEYS": AT_ONCE_KEYS},
    "storage.backend": {"SLICE_SECONDS": 0.0, "ROWS_PORTION": 100},
    "storage.bolt.database": {"_PORTION": 100},
    "storage.defrag": {
        "SLICE_SECONDS": 0.0,
        "BATCH_ITEMS": 50,
        "COMMIT_BYTES": 64 << 10,
        "LAST_STEP_CHANGES": 20,
    },
}


def lower() -> None:
    """Apply the limits. Call once per Python process."""
    for room, limits in LIMITS.items():
        module = import_module(f"pyetcd.{room}")
        for name, value in limits.items():
            assert hasattr(module, name), f"{room} has no {name}"
            setattr(module, name, value)
