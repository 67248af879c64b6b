"""The smallest values of the limits in `mvcc` and `auth`. A run draws each between that and the real one."""

from __future__ import annotations

from collections.abc import Mapping

LIMITS: Mapping[str, Mapping[str, int]] = {
    "server.api.server": {"GRPC_OVERHEAD_BYTES": 64},  # sizes fragments
    "store.auth.entries": {"CALLERS_MAX": 1},
    "store.auth.remembered": {"ENTRIES_MAX": 1},
    "store.auth.store": {"CACHED_MAX": 1},
    "store.mvcc.births_and_deaths": {"KEEP": 8, "KEEP_BLOCKS": 1},
    "store.mvcc.hash": {"HASHES_KEPT": 2},
    "store.mvcc.ranges": {"AT_ONCE_SLICES": 1},
    "store.mvcc.reader": {"COUNTS_KEPT": 2},
    "store.mvcc.record": {"JOINED_BYTES": 64},
    "store.mvcc.record_cache": {"GENERATION_BYTES": 256},
    "store.mvcc.sorting": {"RUN": 8},
    "store.mvcc.txn": {"AT_ONCE_SLICES": 1},
    "store.mvcc.watch.catchup": {
        "SLICES_PER_FLUSH": 1,
        "ROUND_BYTES": 256,
        "ROUND_WATCHERS": 1,
        "ROUNDS": 1,
        "FIRST_ROUNDS": 1,
        "NEAR_REVISIONS": 1,
        "CLOSE_REVISIONS": 1,
        "ADMIT_PER_TURN": 1,
    },
    "store.mvcc.watch.group": {"BATCH_BYTES": 128, "BATCH_REVISIONS": 1, "JOIN_PARTS": 2},
    "store.mvcc.watch.hub": {"GATHER_BYTES": 128, "CLOSE_PER_TURN": 1},
    "store.mvcc.watch.send": {"GATHER_MESSAGES": 1, "GATHER_BYTES": 128},
}
