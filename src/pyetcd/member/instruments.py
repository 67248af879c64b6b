"""Binds a member's counters to etcd's metric names.

Nothing is counted here. The packages count in plain attributes, and this module maps each to its metric. They
collect durations in lists, which `MemberMetrics.gather` drains at every scrape and ten times a second. So
this is also where a slow sync of the log is reported, at no cost to the writes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, Protocol

from pyetcd.base import logs
from pyetcd.base.metrics import Row
from pyetcd.member.applying.alarms import name_of
from pyetcd.member.applying.quota import DEFAULT_BYTES
from pyetcd.member.health.stranding import Cause
from pyetcd.member.limiting.metrics import export_limits
from pyetcd.member.member import Member
from pyetcd.member.replication.spooling import Obstacle
from pyetcd.member.telemetry.metrics import MemberMetrics
from pyetcd.member.telemetry.peer_metrics import PeerMetrics
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import CommitTimes
from pyetcd.store.storage.snap import Saved

_SLOW_SYNC_SECONDS: Final = 1.0  # as in etcd, whatever the election timeout

_log = logs.get("member")


class LogThread(Protocol):
    """The log's appender. Each method returns the durations, in seconds, since it was last called."""

    def sync_seconds(self) -> list[float]: ...
    def write_seconds(self) -> list[float]: ...


def instrument(
    metrics: MemberMetrics,
    member: Member,
    log: LogThread,
    clock: Callable[[], float],
    unix: Callable[[], float],
) -> None:
    """Bind the metrics of one member, and connect the parts that feed its histograms."""
    instruments = Instruments(metrics, member, log, clock, unix)
    metrics.gatherers += [instruments.gather, instruments.peers.gather]
    member.connect_metrics(instruments.committed, instruments.saved, instruments.lease_ttls.observe)
    export_limits(metrics.registry, member.limits, member.config)


class Instruments:
    """Binds the metrics of one member. `clock`: the loop's; `unix`: seconds since 1970."""

    def __init__(
        self,
        metrics: MemberMetrics,
        member: Member,
        log: LogThread,
        clock: Callable[[], float],
        unix: Callable[[], float],
    ) -> None:
        self._metrics = metrics
        self._member = member
        self._log = log
        self._clock = clock
        self._unix = unix
        config = member.config
        metrics.identify(member.id, member.cluster_version, config.feature)
        self._bind_server()
        self._bind_store()
        self._bind_leases()
        self._add_rows()
        if config.shadow:
            self._add_shadow()
        times = member.times
        for family in (times.apply_duration, times.request_duration, times.range_duration):
            metrics.registry.add(family)
        self.peers = PeerMetrics(metrics.registry, member.id, member.transport.counters)
        metrics.registry.on_scrape(times.fold)  # in between, each turn bounds these samples
        self.lease_ttls = metrics.histogram("etcd_debugging_lease_ttl_total")

    def _bind_server(self) -> None:
        member = self._member
        consensus, times = member.consensus, member.times
        quota = member.config.quota_backend_bytes or DEFAULT_BYTES
        self._metrics.bind(
            {
                "etcd_server_has_leader": lambda: int(member.leader != 0),
                "etcd_server_is_leader": lambda: int(consensus.node.is_leader),
                "etcd_server_is_learner": lambda: int(member.is_learner),
                "etcd_server_leader_changes_seen_total": lambda: member.leader_changes,
                "etcd_server_proposals_applied_total": lambda: member.applied_index,
                "etcd_server_proposals_committed_total": lambda: member.committed_index,
                "etcd_server_proposals_failed_total": lambda: member.failed_proposals,
                "etcd_server_proposals_pending": lambda: member.pending_proposals,
                "etcd_server_quota_backend_bytes": lambda: quota,
                "pyetcd_commit_stall_seconds": lambda: member.stalls.commits.seconds,
                "pyetcd_log_stall_seconds": lambda: member.stalls.log.seconds,
                "pyetcd_database_stall_seconds": lambda: member.stalls.database.seconds,
                "pyetcd_disk_stall_limit_seconds": lambda: member.config.disk_stall_limit_seconds,
                "pyetcd_proposals_repeated_total": lambda: member.lost_writes.repeated,
                "pyetcd_entries_sent_from_disk_total": lambda: member.catch_up.sent_entries,
                "pyetcd_database_damaged": lambda: int(member.damage() is not None),
                "pyetcd_defrag_missing_bytes": lambda: member.upkeep.disk.missing_bytes,
                "etcd_server_slow_apply_total": lambda: times.slow,
                "etcd_server_slow_read_indexes_total": lambda: member.reads.slow,
                "etcd_server_read_indexes_failed_total": lambda: member.reads.failed,
                "etcd_server_heartbeat_send_failures_total": lambda: member.ticker.late_heartbeats,
                "etcd_server_learner_promote_successes": lambda: member.reconfiguration.promotions,
                "etcd_server_snapshot_apply_in_progress_total": lambda: member.installer.in_progress,
                "etcd_disk_wal_write_bytes_total": lambda: member.log_bytes_written,
                "etcd_disk_defrag_inflight": lambda: int(member.upkeep.defragmentation.under_way),
            }
        )

    def _add_shadow(self) -> None:
        shadow, registry = self._member.shadow, self._metrics.registry
        families: dict[str, tuple[str, Callable[[], int]]] = {
            "comparisons_total": ("Hashes compared with a voter's.", lambda: shadow.comparisons),
            "differences_total": ("Comparisons in which no voter agreed.", lambda: shadow.differences),
            "revisions_total": ("Revisions that comparisons have covered.", lambda: shadow.revisions),
            "lag_revisions_max": ("The largest lag at a comparison.", lambda: shadow.lag_revisions_max),
        }
        for name, (text, read) in families.items():
            (registry.counter if name.endswith("_total") else registry.gauge)(f"pyetcd_shadow_{name}", text)
            registry.bind({f"pyetcd_shadow_{name}": read})

    def _bind_store(self) -> None:
        store, backend = self._member.store, self._member.backend
        auth_revision = lambda: schema.uint64(backend.get(schema.AUTH, schema.AUTH_REVISION))  # noqa: E731
        self._metrics.bind(
            {
                "etcd_debugging_auth_revision": auth_revision,
                "etcd_debugging_mvcc_compact_revision": lambda: store.compact_revision,
                "etcd_debugging_mvcc_current_revision": lambda: store.revision,
                "etcd_debugging_mvcc_db_compaction_keys_total": lambda: store.compactions.keys_removed,
                "etcd_debugging_mvcc_db_compaction_last": self._last_compaction,
                "etcd_debugging_mvcc_keys_total": lambda: store.key_count,
                "etcd_debugging_mvcc_total_put_size_in_bytes": lambda: store.counts.put_bytes,
                "etcd_mvcc_db_open_read_transactions": lambda: backend.open_read_transactions,
                "etcd_mvcc_db_total_size_in_bytes": lambda: backend.size_bytes,
                "etcd_mvcc_db_total_size_in_use_in_bytes": lambda: backend.size_in_use_bytes,
                "etcd_mvcc_delete_total": lambda: store.counts.deletes,
                "etcd_mvcc_put_total": lambda: store.counts.puts,
                "etcd_mvcc_range_total": lambda: store.counts.ranges,
                "etcd_mvcc_txn_total": lambda: store.counts.transactions,
            }
        )

    def _bind_leases(self) -> None:
        lessor, revoker = self._member.leases.lessor, self._member.leases.revoker
        self._metrics.bind(
            {
                "etcd_debugging_lease_granted_total": lambda: lessor.granted,
                "etcd_debugging_lease_renewed_total": lambda: lessor.renewed,
                "etcd_debugging_lease_revoked_total": lambda: lessor.revoked,
                "etcd_debugging_server_lease_expired_total": lambda: revoker.expired,
            }
        )

    def _add_rows(self) -> None:
        add = self._metrics.registry.rows
        add(
            "etcd_network_known_peers", "gauge", "1 for each member of the cluster.", ("Local", "Remote")
        ).rows = self._known_peers
        add(
            "etcd_server_learner_promote_failures",
            "counter",
            "Learners that could not be promoted while this member was leader.",
            ("Reason",),
        ).rows = lambda: [((why,), n) for why, n in self._member.reconfiguration.failed_promotions.items()]
        add(
            "etcd_debugging_server_alarms",
            "gauge",
            "1 for an alarm that is raised.",
            ("alarm_type", "server_id"),
        ).rows = self._alarms
        add(
            "pyetcd_other_copy", "gauge", "1 for a member that has data of another incarnation.", ("Remote",)
        ).rows = lambda: [((f"{id:x}",), 1) for id in self._member.incarnation_guard.other_copies()]
        add(
            "pyetcd_disk_free_bytes", "gauge", "Free space for the database or the log.", ("directory",)
        ).rows = self._free_space
        add(
            "pyetcd_stranded", "gauge", "1 while this member sends its clients to the others.", ("cause",)
        ).rows = self._stranding
        add(
            "pyetcd_snapshot_obstacle", "gauge", "1 for what has recently made a snapshot fail.", ("cause",)
        ).rows = self._obstacles

    def _obstacles(self) -> Iterable[Row]:
        met = self._member.upkeep.spooling.obstacles
        return [((obstacle.value,), int(obstacle in met)) for obstacle in Obstacle]

    def _stranding(self) -> Iterable[Row]:
        current = self._member.stranding.cause
        return [((cause.name.lower().replace("_", "-"),), int(cause is current)) for cause in Cause]

    def _free_space(self) -> Iterable[Row]:
        free = self._member.upkeep.disk.free
        volumes = {"data": free.data, "wal": free.wal}
        return [((name,), volume.free_bytes) for name, volume in volumes.items() if volume is not None]

    def _known_peers(self) -> Iterable[Row]:
        local = f"{self._member.id:x}"
        return [((local, f"{member.id:x}"), 1) for member in self._member.cluster.list()]

    def _alarms(self) -> Iterable[Row]:
        """Return the alarm rows. A cleared alarm keeps its row, with the value 0."""
        alarms = self._member.alarms
        raised = {(alarm.alarm, alarm.memberID) for alarm in alarms.active()}
        return [
            ((name_of(alarm), f"{alarm.memberID:x}"), int(key in raised))
            for key, alarm in alarms.seen.items()
        ]

    def _last_compaction(self) -> float:
        ended_at = self._member.store.compactions.ended_at
        return 0 if ended_at is None else int(self._unix() - (self._clock() - ended_at))

    def committed(self, times: CommitTimes) -> None:
        observe = self._metrics.histogram
        observe("etcd_debugging_disk_backend_commit_rebalance_duration_seconds").observe(times.rebalance)
        observe("etcd_debugging_disk_backend_commit_spill_duration_seconds").observe(times.spill)
        observe("etcd_debugging_disk_backend_commit_write_duration_seconds").observe(times.write)
        observe("etcd_disk_backend_commit_duration_seconds").observe(times.total)

    def saved(self, saved: Saved) -> None:
        observe = self._metrics.histogram
        observe("etcd_debugging_snap_save_marshalling_duration_seconds").observe(saved.encode_seconds)
        observe("etcd_debugging_snap_save_total_duration_seconds").observe(saved.total_seconds)
        observe("etcd_snap_fsync_duration_seconds").observe(saved.sync_seconds)

    def gather(self) -> None:
        """Move the collected durations into the histograms."""
        member = self._member
        upkeep, compactions = member.upkeep, member.store.compactions
        syncs = self._log.sync_seconds()
        for took in syncs:
            if took > _SLOW_SYNC_SECONDS:
                expected = logs.duration(_SLOW_SYNC_SECONDS)
                _log.warn("slow fdatasync", {"took": logs.duration(took), "expected-duration": expected})
        for seconds, name in (
            (syncs, "etcd_disk_wal_fsync_duration_seconds"),
            (self._log.write_seconds(), "etcd_disk_wal_write_duration_seconds"),
            (member.incoming.sync_seconds, "etcd_snap_db_fsync_duration_seconds"),
            (member.incoming.save_seconds, "etcd_snap_db_save_total_duration_seconds"),
            (upkeep.snapshot_seconds, "etcd_disk_backend_snapshot_duration_seconds"),
            (upkeep.defragmentation.seconds, "etcd_disk_backend_defrag_duration_seconds"),
            (upkeep.hash_seconds, "etcd_mvcc_hash_duration_seconds"),
            (upkeep.hash_revision_seconds, "etcd_mvcc_hash_rev_duration_seconds"),
            (compactions.pauses, "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds"),
            (compactions.totals, "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds"),
            (compactions.index_pauses, "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds"),
        ):
            if seconds:
                values = [1000 * each for each in seconds] if name.endswith("_milliseconds") else seconds
                self._metrics.histogram(name).observe_many(values)
                seconds.clear()
