"""Draws the members' internal limits, each between a tiny value and the real one.

With tiny limits a few hundred keys take the code paths of a large database: slices end, caches overflow and
windows fill. `Final` constants cannot be drawn, because compiled code inlines them.
"""

from __future__ import annotations

import math
import random
from collections.abc import Mapping, Sequence
from functools import cache
from importlib import import_module

from tests.simulator.loads.modelled.limits import LIMITS as OF_THE_MODEL

Limits = Mapping[str, float]
"""Values by `module.NAME`, below `pyetcd`."""


def _of(module: str, **tiny: float) -> Limits:
    return {f"{module}.{name}": value for name, value in tiny.items()}


# The limits of one group depend on each other, and are drawn together.
TINY: Sequence[Limits] = (
    _of(
        "base.containers.key_list",
        CHUNK_MAX=64,
        CHUNK_FILL=48,
        CHUNK_MIN=12,
        PARTED_CHUNKS=2,
        JOINED_CHUNKS=4,
        FREED_CHUNKS=2,
        RUN_KEYS=512,
        SAMPLED_KEYS=16,
    ),
    _of("server.port.dispatch", MAX_EVENTS_PER_TURN=2),
    _of("server.api.server", STREAM_BACKLOG_BYTES=256)
    | _of("server.api.services.range_stream", BACKLOG_BYTES=256, AHEAD_BYTES=1024)
    | _of("server.api.services.reply_in_pieces", BACKLOG_BYTES=256),
    _of("store.lease.checkpointer", BATCH_MAX=1),
    _of("store.lease.deadlines", TICK_LEASES=1, SWEEP_MIN=1),
    _of("store.lease.lease", MANY_KEYS=8),
    _of("store.lease.lessor", CHECKPOINT_INTERVAL_SECONDS=1),
    _of("store.lease.lessor", SLICE_LEASES=2, SCAN_MAX=2),
    _of("store.lease.revoker", BATCH_MIN=1, BATCH_MAX=4),
    _of("store.lease.revoker", COMMIT_WINDOW=1),
    _of("member.upkeep.auto_defrag", FREE_BYTES_MIN=16 << 10),
    _of("member.upkeep.compactor", REVISION_INTERVAL_SECONDS=1.0, SIZE_RETRY_SECONDS=2.0),
    _of("member.replication.ahead", WRITE_BYTES=1 << 20),
    _of("member.replication.consensus", WAITING_BYTES_MAX=2000),
    _of("member.replication.consensus", _UNSYNCED_BYTES_MAX=32 << 10, UNAPPLIED_BYTES_MAX=32 << 10),
    _of("member.replication.pacing", _BUSY_ENTRIES_PER_SECOND=1),
    _of("member.client_requests.reads", _BUSY_READS_PER_SECOND=1),
    _of("member.client_requests.reads", _UNCONFIRMED_MAX=2),
    _of("member.leasing.leader_leases", _BUSY_RENEWALS_PER_SECOND=1, UNDER_WAY_MAX=256),
    _of("member.replication.window", WINDOW_BYTES=16_000)
    | _of("member.flow.memory_shares", WINDOW_BYTES_MAX=64_000)
    | _of("member.bootstrap.opening", MAX_INFLIGHT_BYTES=512 << 10)
    | _of("base.containers.fair_queue", LIGHT_BYTES=2000)
    | _of("member.client_requests.writes", LIGHT_BYTES=2000),
    _of("member.integrity.corruption", LATE_SECONDS=2.0),
    _of("member.health.lost_files", POLL_SECONDS=0.05),
    _of("member.flow.jobs", MAX_RUNNING=2),
    _of("member.flow.memory_shares", RESPONSE_SHARE=0.001)
    | _of("member.flow.response_budget", LIGHT_BYTES=16 << 10, TURN_BYTES=8192)
    | _of("member.flow.jobs", LIGHT_BYTES=16 << 10, TURN_BYTES=8192)
    | _of("store.mvcc.watch.catchup", HELD_BYTES=64, ROUND_BYTES=8192)  # the most that goes in pieces
    | _of("store.mvcc.watch.large_messages", PIECE_BYTES=512, PIECE_CHANGES=16),
    _of("store.mvcc.left_out", KEPT_BYTES=512, TINY_RECORD_BYTES=16),
    _of("member.bootstrap.joining", FIRST_RECORDS_BYTES=4096),
    _of("member.bootstrap.opening", MAX_MESSAGE_BYTES=200),
    _of("member.bootstrap.opening", MAX_INFLIGHT_MESSAGES=2),
    _of("member.client_requests.writes", MAX_WAITING=20),
    _of("member.replication.retention", CACHE_BYTES_MAX=2000, CACHE_BYTES_KEPT=1500, LOG_BYTES_MAX=50_000)
    | _of("member.bootstrap.opening", CACHE_BYTES_MAX=2000)
    | _of("store.storage.wal.places", PIECE_BYTES=500),
    _of("member.replication.retention", COMPACT_EVERY_ENTRIES=2),
    _of("member.replication.retention", PURGE_SECONDS=1.0),
    _of("member.replication.snapshot_out", HOLD_SECONDS=0.5),
    _of("member.client_requests.token_waits", WAITING_MAX=2),
    _of("member.client_requests.writes", MAX_APPLY_GAP=20, MAX_PRIORITY_GAP=40),
    _of("store.mvcc.compaction", SLICE_RECORDS=20),
    _of("store.mvcc.compaction_pace", REWRITTEN_BYTES=1024),
    _of("store.mvcc.deletion", SLICE_KEYS=8),
    _of("store.mvcc.hash", SLICE_RECORDS=50),
    {
        **_of("store.mvcc.needs", AT_ONCE_KEYS=8),
        **_of("store.mvcc.txn", AT_ONCE_KEYS=8),
        **_of("store.mvcc.writer", AT_ONCE_KEYS=8),
    },
    {
        **_of("store.mvcc.ranges", SLICE_KEYS=8, TOP_ROWS=64),
        **_of("store.mvcc.reader", SLICE_KEYS=8, COUNT_KEYS=128),
        **_of("store.mvcc.stream", SLICE_KEYS=8),
    },
    _of("store.mvcc.large_records", LARGE_BYTES=128, SLICE_BYTES=2048)
    | _of("store.mvcc.store", SLICE_BYTES=2048),
    _of("store.mvcc.restore", CHUNK=50),
    _of("store.mvcc.scans", SCAN_BYTES=4096),
    _of("store.mvcc.txn", STEP_BYTES=1024),
    _of("store.mvcc.watch.catchup", SLICE_CHANGES=16),
    _of("member.peer.pipeline", POSTS_MAX=1, QUEUE_MAX=2),
    _of("member.peer.snapshot_out", CHUNK_BYTES=16 << 10),
    _of("member.peer.stream_out", BACKLOG_BYTES_MAX=20_000, BACKLOG_MESSAGES_MAX=8),
    _of("member.peer.wire", EVENTS_PER_TURN=2),
    _of("raft.leader", MAX_WAITING=2) | _of("raft.reads", MAX_WAITING=2),
    _of("store.storage.backend", COMMIT_BYTES=10_000, FULL_BYTES=40_000, PAUSED_FULL_BYTES=640_000),
    _of("store.storage.backend", SLICE_SECONDS=0.0, ROWS_PORTION=100, WRITE_BEHIND_BYTES=16 << 10),
    _of("store.storage.bolt.database", _PORTION=100),
    _of(
        "store.storage.defrag", SLICE_SECONDS=0.0, BATCH_ITEMS=50, COMMIT_BYTES=64 << 10, LAST_STEP_CHANGES=20
    ),
    *(
        _of(module, **{name: tiny})
        for module, limits in OF_THE_MODEL.items()
        for name, tiny in limits.items()
    ),
)
SHORT_PROBATION = _of("member.leadership.succession", PROBATION_SECONDS=1.0)


def tiny(*names: str) -> Limits:
    """Return the tiny values of these limits, and of the others in their groups."""
    groups = [group for group in TINY if group.keys() & set(names)]
    found = {name: value for group in groups for name, value in group.items()}
    assert found.keys() >= set(names), f"no such limits: {set(names) - found.keys()}"
    return found


def of_small_disks(segment_bytes: int) -> Limits:
    """Scale what a member reserves on its disk to the simulated log's segments."""
    return {
        "store.cluster.datadir.SEGMENT_BYTES": segment_bytes,
        "store.storage.free_space.SEGMENT_BYTES": segment_bytes,
        "store.storage.bolt.database.GROW_BYTES": segment_bytes // 4,
    }


@cache
def real() -> Limits:
    """The values that ship. The first call must come before any `apply`."""
    names = (name.rpartition(".") for group in (*TINY, SHORT_PROBATION, of_small_disks(0)) for name in group)
    return {f"{module}.{name}": getattr(import_module(f"pyetcd.{module}"), name) for module, _, name in names}


def draw(choice: random.Random) -> Limits:
    """Return the limits that are lower than the real ones in this run."""
    lowered = choice.choice((0.1, 0.5, 0.5, 0.9))  # the share of the groups
    drawn: dict[str, float] = {}
    for group in TINY:
        if choice.random() < lowered:
            height = choice.choice((0.0, 0.0, choice.random()))
            for name, tiny in group.items():  # a limit in two groups must be low enough for both
                drawn[name] = min(_between(tiny, real()[name], height), drawn.get(name, math.inf))
    return drawn


def _between(tiny: float, whole: float, height: float) -> float:
    """Interpolate on a logarithmic scale. The result is a multiple of `tiny`, which may be a unit."""
    return tiny * int((whole / tiny) ** height) if tiny else tiny


def apply(limits: Limits) -> None:
    """Set these limits, and all others to their real values."""
    for path, value in {**real(), **limits}.items():
        module, _, name = path.rpartition(".")
        setattr(import_module(f"pyetcd.{module}"), name, value)
