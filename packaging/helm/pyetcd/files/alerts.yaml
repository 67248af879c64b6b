# The alerts of docs/operations/monitoring.md. The chart adds the labels of its release to each {}.
EtcdNoLeader:
  expr: etcd_server_has_leader{} == 0
  for: 1m
  severity: critical
  summary: The member has no leader, so it cannot serve writes or linearizable reads.
EtcdMemberDown:
  expr: up{} == 0
  for: 5m
  severity: critical
  summary: The member is down, so the cluster tolerates one failure less.
# A pod without an address is no target, so it has no `up`. The chart fills in REPLICAS.
EtcdPodMissing:
  expr: count by (namespace, job) (up{}) < REPLICAS or absent(up{})
  for: 5m
  severity: critical
  summary: A member's pod is missing or cannot be scheduled.
EtcdLeaderChanges:
  expr: rate(etcd_server_leader_changes_seen_total{}[15m]) * 900 > 3
  for: 5m
  severity: warning
  summary: The leader changes often. The disk, network or CPU is too slow for the timeouts.
EtcdSlowDisk:
  expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{}[5m])) > 0.5
  for: 10m
  severity: warning
  summary: The disk is too slow.
EtcdSlowNetwork:
  expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{}[5m])) > 0.15
  for: 10m
  severity: warning
  summary: The network between the members is too slow.
EtcdQuotaNear:
  expr: etcd_mvcc_db_total_size_in_bytes{} / etcd_server_quota_backend_bytes{} > 0.8
  for: 10m
  severity: critical
  summary: The database is near its quota.
EtcdProposalsFail:
  expr: rate(etcd_server_proposals_failed_total{}[15m]) > 0
  for: 20m
  severity: warning
  summary: Proposals fail, usually for lack of a stable leader.
EtcdProposalsPending:
  expr: etcd_server_proposals_pending{} > 100
  for: 10m
  severity: warning
  summary: Writes arrive faster than the member applies them.
EtcdSlowApply:
  expr: rate(etcd_server_slow_apply_total{}[5m]) > 1
  for: 10m
  severity: warning
  summary: Entries take more than 100 ms to apply.
EtcdFewDescriptors:
  expr: process_open_fds{} / process_max_fds{} > 0.8
  for: 10m
  severity: warning
  summary: The member is close to its connection limit.
EtcdLoopStalls:
  expr: histogram_quantile(0.99, rate(pyetcd_loop_lag_seconds_bucket{}[5m])) > 0.1
  for: 10m
  severity: warning
  summary: The event loop is held up, which delays every request.
EtcdCommitsStalled:
  expr: pyetcd_commit_stall_seconds{} > 5
  for: 1m
  severity: critical
  summary: Writes are not committed. If there is a leader, look for hanging disks.
EtcdLogStalled:
  expr: pyetcd_log_stall_seconds{} > 5
  for: 1m
  severity: critical
  summary: The disk of the member's log is very slow or hangs. The member does not count towards the quorum.
EtcdDatabaseStalled:
  expr: pyetcd_database_stall_seconds{} > 5
  for: 1m
  severity: critical
  summary: The disk of the member's database is very slow or hangs. Mend the disk, or stop the member.
EtcdMemberStranded:
  expr: pyetcd_stranded{} == 1
  for: 1m
  severity: critical
  summary: The member cannot serve, and sends its clients to the others.
EtcdDatabaseDamaged:
  expr: pyetcd_database_damaged{} == 1
  for: 1m
  severity: critical
  summary: The member has read a damaged page of its database. Replace the member.
EtcdDiskTooFullToDefragment:
  expr: pyetcd_defrag_missing_bytes{} > 0
  for: 5m
  severity: warning
  summary: A defragmentation would no longer fit on the member's disk. Enlarge the volume.
EtcdWritesRefused:
  expr: pyetcd_writes_refused_since_timestamp_seconds{} > 0
  for: 1m
  severity: warning
  summary: The member refuses some writes. etcdctl doctor names the prefix.
EtcdArchiveUnhealthy:
  expr: pyetcd_archive_healthy{} == 0
  for: 5m
  severity: critical
  summary: The archive fails, has stalled or lacks a base.
EtcdCertificateExpires:
  expr: pyetcd_certificate_expiry_timestamp_seconds{of=~".+-file"} - time() < 14 * 86400 unless pyetcd_certificate_expiry_timestamp_seconds{of=~".+-file"} - time() > pyetcd_certificate_lifetime_seconds{of=~".+-file"} / 4
  for: 10m
  severity: critical
  summary: A certificate or an authority of the member expires within 14 days. The label "of" names its flag.
EtcdInternalErrors:
  expr: rate(pyetcd_internal_errors_total{}[5m]) > 0
  for: 1m
  severity: warning
  summary: A call has met a bug. The log has its stack trace.
EtcdClientsRefused:
  expr: rate(pyetcd_wire_refusals_total{}[5m]) > 0
  for: 10m
  severity: warning
  summary: A client violates the protocol or has reached a limit. The log names it.
