"""Bounds the raft log, in memory and on disk, by discarding entries that the database already holds.

In memory, entries older than the last `--snapshot-catchup-entries` are dropped after every 100 applied
entries, or sooner if the cache exceeds `CACHE_BYTES_MAX`. A member that lags further behind is served from
the disk (`catch_up`), or sent a snapshot. It will need the entries after that, so the cache may grow
meanwhile: by the snapshot's size, beyond which another snapshot is cheaper, and by twice the memory budget at
most.

On disk, a snapshot is taken after every `--snapshot-count` applied entries, or once `LOG_BYTES_MAX` of them
have left the cache. It records that the database has everything up to some index, so a start reads only the
log after it, and older segments may be removed.

Safety depends on the order below: each step is durable before the next begins. `index` is an applied index,
and the membership, configuration and term are captured at that index.

1. The backend commits. Its consistent index is in the same transaction, so it is at least `index`; this is
   read back and asserted. The entries up to `index` are no longer needed.
2. The `.snap` file is written under a temporary name, synced and renamed, and its directory is synced. A
   start does not read it, but tools expect a file for each marker.
3. The marker, with the configuration, goes into the log through the same queue as the entries. It therefore
   follows the hard state that commits `index`, without which a start would ignore it.
4. The segments that hold only entries before `index` are unlocked, and databases received with older
   snapshots are removed.
5. Every 30 seconds, the purge removes the oldest unlocked segments beyond `--max-wals`.

A crash after step 1 or 2 leaves at most a `.snap` file without a marker. A crash after step 3 leaves surplus
segments. No entry is ever removed before the durable database has it. Segments are unlinked oldest first,
without a sync for each. If a crash brings some back, a start ignores those before its marker.

A restarted member continues its archive from the log after the marker. So step 1 waits until the archive has
passed `index`, or has given up those entries. A snapshot that a downgrade needs does not wait.

Nothing here blocks the loop: files are written, renamed and removed in the executor. One snapshot is taken
at a time; entries applied meanwhile count for the next one. A failure to save one ends the member, as in
etcd; a failure to purge is logged, and tried again.

The layout, the numbers and the order of steps 1 to 3 follow etcd's server/etcdserver/server.go.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence

from pyetcd._native import FAILURES
from pyetcd.base import logs
from pyetcd.base.gotext import duration
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.applying.configuration import conf_state_of
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.member.flow.memory_shares import CACHE_BYTES_MAX, MemoryShares
from pyetcd.member.replication.consensus import Consensus
from pyetcd.raft import Compacted, Entry
from pyetcd.raft import Snapshot as RaftSnapshot
from pyetcd.raft.codec import encode_conf_state
from pyetcd.store.cluster.v2store import membership_json
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import BackendFailed
from pyetcd.store.storage.snap import Saved, Snapshot

COMPACT_EVERY_ENTRIES = 100
CACHE_BYTES_KEPT = 48 << 20  # below `CACHE_BYTES_MAX`, so that a full cache is not compacted for every entry
LOG_BYTES_MAX = 256 << 20
PURGE_SECONDS = 30.0
ARCHIVE_POLL_SECONDS = 0.25

_log = logs.get("member")


class Retention:
    """Takes snapshots and trims one member's log. Use it only on the loop.

    `spawn` runs a coroutine until it ends or the member stops. `in_flight` returns the size of a snapshot
    that is being sent, or 0.
    """

    def __init__(
        self,
        config: ServerConfig,
        opened: Opened,
        consensus: Consensus,
        loop: asyncio.AbstractEventLoop,
        spawn: Callable[[Coroutine[None, None, None]], None],
        in_flight: Callable[[], int],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self._config = config
        self._shares = MemoryShares(config.effective_memory_budget_bytes)
        self._local_id = opened.member_id
        self._storage = storage = opened.storage
        self._consensus = consensus
        self._wal = opened.wal
        self._backend = opened.backend
        self._cluster = opened.cluster
        self._snapshots = opened.snapshots
        self._executor = opened.executor
        self._loop = loop
        self._spawn = spawn
        self._in_flight_bytes = in_flight
        self._on_failure = on_failure
        self._snapshot_count = config.effective_snapshot_count
        self._catchup_entries = config.effective_snapshot_catchup_entries
        self.snapshot_index = storage.snapshot().index
        if storage.dropped_bytes:  # by the start, so the marker's snapshot no longer reaches the cache
            self._offer_snapshot(consensus.applied_index)
        self._forced = False
        self._saving = False
        self._is_urgent = False  # the snapshot that is being saved must not wait for the archive
        self._idle = asyncio.Event()  # set while no snapshot is being saved or forced
        self._idle.set()
        self.on_saved: Callable[[Saved], None] = lambda saved: None  # for the metrics
        self.is_needed: Callable[[int], bool] = lambda index: False  # see `Archive.needs_log`

    def force(self) -> None:
        """Take a snapshot after the entry that is being applied, however few there were since the last."""
        self._forced = True
        self._is_urgent = True
        self._update_idle()

    def installed(self, index: int) -> None:
        """Record that a leader's snapshot at `index` is installed and marked in the log."""
        self.snapshot_index = index
        self._storage.dropped_bytes = 0
        self._forced = False
        self._update_idle()
        self._wal.release(index)
        self._spawn(self._in_executor(lambda: self._snapshots.release_databases(index)))

    def after_apply(self) -> None:
        """Take a snapshot or trim the cache if due. Call it only when no entry is partly applied."""
        index = self._consensus.applied_index
        storage = self._storage
        if index < self._consensus.begun_anew_at:
            return  # a leader's snapshot is about to be installed, and the log already starts after it
        if self._is_snapshot_due(index) and not self._saving:
            self._begin_snapshot(index)
            self._compact(index)
        elif index > storage.snapshot().index + COMPACT_EVERY_ENTRIES or self._is_overfull():
            self._compact(index)

    def _is_snapshot_due(self, index: int) -> bool:
        if self._forced or self._storage.dropped_bytes > LOG_BYTES_MAX:
            return index != self.snapshot_index
        return index - self.snapshot_index > self._snapshot_count

    def tick(self) -> None:
        """Take a snapshot that was forced while another was being saved, though no entry follows. Call it
        only when no entry is partly applied."""
        if self._forced:
            self.after_apply()

    async def purge_for_ever(self) -> None:
        """Purge now, and every 30 seconds."""
        config = self._config
        interval = duration(PURGE_SECONDS)
        for directory, suffix, keep in (
            (config.snap_dir, "snap.db", config.max_snapshots),
            (config.snap_dir, "snap", config.max_snapshots),
            (config.effective_wal_dir, "wal", config.max_wals),
        ):
            if keep:
                fields = {"dir": directory, "suffix": suffix, "max": keep, "interval": interval}
                _log.info("started to purge file", fields)
        while True:
            await self.purge()
            await asyncio.sleep(PURGE_SECONDS)

    async def purge(self) -> None:
        """Remove the oldest files of each kind beyond those that are to be kept."""
        for path in await self._in_executor(self._purge):
            self._wal.places.forget(path)

    async def entries_since(self) -> Sequence[Entry] | None:
        """Wait for any pending snapshot, then return the entries after the last one. Return None if some of
        them are no longer cached."""
        self._is_urgent = True
        await self._idle.wait()
        first = self.snapshot_index + 1
        last = self._storage.last_index()
        if first > last:
            return []
        try:
            return self._storage.entries(first, last + 1)
        except Compacted:
            return None

    # The cache

    def _offer_snapshot(self, index: int) -> RaftSnapshot:
        """Tell raft that a lagging member would now get a snapshot at `index`."""
        if index > self._storage.snapshot().index:
            self._storage.create_snapshot(index, conf_state_of(self._cluster.list()), b"")
        return self._storage.snapshot()

    def _is_overfull(self) -> bool:
        """Return whether the cache exceeds its bound by more than a snapshot in flight justifies."""
        excess = self._storage.size_bytes - CACHE_BYTES_MAX
        return excess > 0 and excess > min(self._in_flight_bytes(), self._shares.log_for_snapshot)

    def _compact(self, index: int) -> None:
        """Forget entries up to `index` at most. A snapshot takes their place for whoever still needs them."""
        self._offer_snapshot(index)
        storage = self._storage
        keep_from = index + 1 - self._catchup_entries
        if storage.size_bytes > CACHE_BYTES_MAX:
            keep_from = max(keep_from, storage.first_index_within(CACHE_BYTES_KEPT))
            keep_from = min(keep_from, index + 1)  # unapplied entries stay
        keep_from = min(keep_from, self._consensus.node.stable_index + 1)  # raft holds the others anyway
        if keep_from <= storage.first_index():
            return
        if self._in_flight_bytes() and not self._is_overfull():
            _log.info("skip compaction since there is an inflight snapshot")
            return
        storage.compact(keep_from - 1)
        _log.debug("compacted Raft logs", {"compact-index": keep_from - 1})

    # On disk

    def _begin_snapshot(self, index: int) -> None:
        """Capture the membership at the applied `index`, and start saving a snapshot of it."""
        _log.info(
            "triggering snapshot",
            {
                "local-member-id": f"{self._local_id:x}",
                "local-member-applied-index": index,
                "local-member-snapshot-index": self.snapshot_index,
                "local-member-snapshot-count": self._snapshot_count,
                "snapshot-forced": self._forced,
            },
        )
        self._is_urgent = self._forced
        self._forced = False
        self._saving = True
        self._storage.dropped_bytes = 0
        self._update_idle()
        cluster = self._cluster
        offered = self._offer_snapshot(index)
        data = membership_json(cluster.list(), cluster.removed, cluster.version)
        conf_state = encode_conf_state(offered.metadata.conf_state)
        self._spawn(self._save(Snapshot(offered.index, offered.term, conf_state, data)))

    async def _save(self, snapshot: Snapshot) -> None:
        """Take steps 1 to 4 of the order above."""
        index = snapshot.index
        try:
            while self.is_needed(index) and not self._is_urgent:
                await asyncio.sleep(ARCHIVE_POLL_SECONDS)
            await self._backend.commit()
            self._check_flushed(index)
            saved = await self._in_executor(lambda: self._snapshots.save(snapshot, self._loop.time))
            if index < self._consensus.begun_anew_at:
                return  # a leader's snapshot has arrived; an older marker after its marker would leave a gap
            await self._write_marker(snapshot)
            self._wal.release(index)
            self.snapshot_index = max(index, self.snapshot_index)
            _log.info("saved snapshot to disk", {"snapshot-index": index})
            self.on_saved(saved)
            await self._in_executor(lambda: self._snapshots.release_databases(index))
        except BackendFailed:
            pass  # the backend has already reported its failure
        except FAILURES as error:
            _log.error("failed to save snapshot", {"snapshot-index": index, "error": str(error)})
            self._on_failure(error)
        finally:
            self._saving = False
            self._update_idle()

    def _update_idle(self) -> None:
        if self._forced or self._saving:
            self._idle.clear()
        else:
            self._idle.set()

    def _check_flushed(self, index: int) -> None:
        """Assert that the committed database has applied `index`."""
        pinned = self._backend.pin()
        try:
            durable, _ = schema.position(pinned)
        finally:
            pinned.close()
        assert durable >= index, f"the database is at {durable}: the log is needed from there, not {index}"

    async def _write_marker(self, snapshot: Snapshot) -> None:
        """Append the snapshot's marker to the log, and wait until it is durable."""
        durable = asyncio.Event()
        self._consensus.save_snapshot(snapshot.index, snapshot.term, snapshot.conf_state, durable.set)
        await durable.wait()

    def _purge(self) -> list[str]:
        """Remove surplus snapshots and segments, in the executor, and return the paths of the segments. A
        limit of 0 keeps all of them."""
        max_snapshots = self._config.max_snapshots
        max_wals = self._config.max_wals
        try:
            if max_snapshots:
                self._snapshots.purge_databases(max_snapshots, self._consensus.applied_index)
                self._snapshots.purge(max_snapshots)
            if max_wals:
                return self._wal.purge(max_wals)
        except OSError as error:
            _log.error("failed to remove file", {"path": error.filename, "error": error})
        return []

    async def _in_executor[T](self, work: Callable[[], T]) -> T:
        return await self._loop.run_in_executor(self._executor, work)
