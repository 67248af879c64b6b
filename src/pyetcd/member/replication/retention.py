"""Bounds the raft log, in memory and on disk, by discarding entries that the database already holds.

In memory, entries older than the last `--snapshot-catchup-entries` are dropped after every 100 applied
entries, or sooner if the cache exceeds `CACHE_BYTES_MAX`. A member that lags further behind is sent a
snapshot. It will need the entries after that, so the cache may grow meanwhile: by the snapshot's size, beyond
which another snapshot is cheaper, and by twice the memory budget at most.

On disk, a snapshot is taken after every `--snapshot-count` applied entries, or once `LOG_BYTES_MAX` of them
have left the cache. It records that the database has everything up to some index, so a start reads only the
log after it into memory, and older segments may be removed.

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
from concurrent.futures import Executor
from typing import Protocol, TypeVar

from pyetcd import logs
from pyetcd._native import FAILURES
from pyetcd.cluster.membership import Membership
from pyetcd.cluster.v2store import membership_json
from pyetcd.config.server_config import ServerConfig
from pyetcd.logs.gotext import duration
from pyetcd.member.bootstrap.roster import conf_state_of
from pyetcd.member.memory_shares import MemoryShares
from pyetcd.member.replication.consensus import Consensus
from pyetcd.raft import Compacted, Entry, MemoryStorage, Node
from pyetcd.raft import Snapshot as RaftSnapshot
from pyetcd.raft.codec import encode_conf_state
from pyetcd.storage import schema
from pyetcd.storage.backend import BackendFailed, Pinned
from pyetcd.storage.snap import Saved, Snapshot, Snapshots

COMPACT_EVERY_ENTRIES = 100
CACHE_BYTES_MAX = 64 << 20
CACHE_BYTES_KEPT = 48 << 20  # lower, so that a full cache is not compacted for every entry
LOG_BYTES_MAX = 256 << 20
PURGE_SECONDS = 30.0
ARCHIVE_POLL_SECONDS = 0.25

_log = logs.get("member")

T = TypeVar("T")


class Flushable(Protocol):
    """The part of `Backend` that is needed here."""

    async def commit(self) -> None: ...
    def pin(self) -> Pinned: ...


class Releasable(Protocol):
    """The part of `Wal` that is needed here."""

    def release(self, index: int) -> None: ...
    def purge(self, keep: int) -> list[str]: ...


class Retention:
    """Takes snapshots and trims one member's log. Use it only on the loop. `spawn` runs a coroutine until it
    ends or the member stops."""

    def __init__(
        self,
        config: ServerConfig,
        local_id: int,
        node: Node,
        storage: MemoryStorage,
        consensus: Consensus,
        wal: Releasable,
        backend: Flushable,
        cluster: Membership,
        snapshots: Snapshots,
        *,
        executor: Executor,
        loop: asyncio.AbstractEventLoop,
        spawn: Callable[[Coroutine[None, None, None]], None],
        in_flight: Callable[[], int],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        """`in_flight` returns the size of a snapshot that is being sent, or 0."""
        self._config = config
        self._shares = MemoryShares(config.effective_memory_budget_bytes)
        self._local_id = local_id
        self._storage = storage
        self._consensus = consensus
        self._wal = wal
        self._backend = backend
        self._cluster = cluster
        self._snapshots = snapshots
        self._executor = executor
        self._loop = loop
        self._spawn = spawn
        self._in_flight = in_flight
        self._on_failure = on_failure
        self._count = config.effective_snapshot_count
        self._catchup = config.effective_snapshot_catchup_entries
        self.snapshot_index = storage.snapshot().index
        self._dropped_bytes = 0  # from the cache, since the last snapshot began
        self._forced = False
        self._saving = False
        self._is_urgent = False  # the snapshot that is being saved must not wait for the archive
        self._settled = asyncio.Event()  # set while no snapshot is being saved or forced
        self._settled.set()
        self.on_saved: Callable[[Saved], None] = lambda saved: None  # for the metrics
        self.is_needed: Callable[[int], bool] = lambda index: False  # see `Archive.needs_log`

    def force(self) -> None:
        """Take a snapshot after the entry that is being applied, however few there were since the last."""
        self._forced = self._is_urgent = True
        self._tell_settled()

    def installed(self, index: int) -> None:
        """Record that a leader's snapshot at `index` is installed and marked in the log."""
        self.snapshot_index, self._dropped_bytes = index, 0
        self._forced = False
        self._tell_settled()
        self._wal.release(index)
        self._spawn(self._in_executor(lambda: self._snapshots.release_databases(index)))

    def after_apply(self) -> None:
        """Take a snapshot or trim the cache if due. Call it only when no entry is partly applied."""
        index, storage = self._consensus.applied_index, self._storage
        if index < self._consensus.begun_anew_at:
            return  # a leader's snapshot is about to be installed, and the log already starts after it
        is_early = self._forced or self._dropped_bytes > LOG_BYTES_MAX
        due = index - self.snapshot_index > self._count or (is_early and index != self.snapshot_index)
        if due and not self._saving:
            self._begin(index)
            self._compact(index)
        elif index > storage.snapshot().index + COMPACT_EVERY_ENTRIES or self._is_overfull():
            self._compact(index)

    def tick(self) -> None:
        """Take a snapshot that was forced while another was being saved, though no entry follows. Call it
        only when no entry is partly applied."""
        if self._forced:
            self.after_apply()

    async def purge_for_ever(self) -> None:
        """Purge now, and every 30 seconds."""
        config, interval = self._config, duration(PURGE_SECONDS)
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
        await self._in_executor(self._purge)

    async def entries_since(self) -> Sequence[Entry] | None:
        """Wait for any pending snapshot, then return the entries after the last one. Return None if some of
        them are no longer cached."""
        self._is_urgent = True
        await self._settled.wait()
        first, last = self.snapshot_index + 1, self._storage.last_index()
        if first > last:
            return []
        try:
            return self._storage.entries(first, last + 1)
        except Compacted:
            return None

    # The cache

    def _note(self, index: int) -> RaftSnapshot:
        """Tell raft that a lagging member would now get a snapshot at `index`."""
        if index > self._storage.snapshot().index:
            self._storage.create_snapshot(index, conf_state_of(self._cluster.list()), b"")
        return self._storage.snapshot()

    def _is_overfull(self) -> bool:
        excess = self._storage.size_bytes - CACHE_BYTES_MAX
        return excess > 0 and excess > min(self._in_flight(), self._shares.log_for_snapshot)

    def _compact(self, index: int) -> None:
        """Forget entries up to `index` at most. A snapshot takes their place for whoever still needs them."""
        self._note(index)
        storage = self._storage
        keep_from = index + 1 - self._catchup
        if storage.size_bytes > CACHE_BYTES_MAX:
            keep_from = min(max(keep_from, storage.first_index_within(CACHE_BYTES_KEPT)), index + 1)
        if keep_from > storage.first_index() and self._in_flight() and not self._is_overfull():
            _log.info("skip compaction since there is an inflight snapshot")
        elif keep_from > storage.first_index():
            before = storage.size_bytes
            storage.compact(keep_from - 1)
            self._dropped_bytes += before - storage.size_bytes
            _log.debug("compacted Raft logs", {"compact-index": keep_from - 1})

    # On disk

    def _begin(self, index: int) -> None:
        _log.info(
            "triggering snapshot",
            {
                "local-member-id": f"{self._local_id:x}",
                "local-member-applied-index": index,
                "local-member-snapshot-index": self.snapshot_index,
                "local-member-snapshot-count": self._count,
                "snapshot-forced": self._forced,
            },
        )
        self._is_urgent, self._forced = self._forced, False
        self._saving, self._dropped_bytes = True, 0
        self._tell_settled()
        cluster, noted = self._cluster, self._note(index)
        data = membership_json(cluster.list(), cluster.removed, cluster.version)
        conf_state = encode_conf_state(noted.metadata.conf_state)
        self._spawn(self._save(Snapshot(noted.index, noted.term, conf_state, data)))

    async def _save(self, snapshot: Snapshot) -> None:
        index = snapshot.index
        try:
            while self.is_needed(index) and not self._is_urgent:
                await asyncio.sleep(ARCHIVE_POLL_SECONDS)
            await self._backend.commit()
            self._check_flushed(index)
            saved = await self._in_executor(lambda: self._snapshots.save(snapshot, self._loop.time))
            if index < self._consensus.begun_anew_at:
                return  # a leader's snapshot has arrived; an older marker after its marker would leave a gap
            await self._mark(snapshot)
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
            self._tell_settled()

    def _tell_settled(self) -> None:
        if self._forced or self._saving:
            self._settled.clear()
        else:
            self._settled.set()

    def _check_flushed(self, index: int) -> None:
        pinned = self._backend.pin()
        try:
            durable, _ = schema.position(pinned)
        finally:
            pinned.close()
        assert durable >= index, f"the database is at {durable}: the log is needed from there, not {index}"

    async def _mark(self, snapshot: Snapshot) -> None:
        durable = asyncio.Event()
        self._consensus.save_snapshot(snapshot.index, snapshot.term, snapshot.conf_state, durable.set)
        await durable.wait()

    def _purge(self) -> None:
        """Runs in the executor."""
        try:
            if keep := self._config.max_snapshots:
                self._snapshots.purge_databases(keep, self._consensus.applied_index)
                self._snapshots.purge(keep)
            if keep := self._config.max_wals:
                self._wal.purge(keep)
        except OSError as error:
            _log.error("failed to remove file", {"path": error.filename, "error": error})

    async def _in_executor(self, work: Callable[[], T]) -> T:
        return await self._loop.run_in_executor(self._executor, work)
