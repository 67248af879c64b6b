# The alerts of docs/operations/monitoring.md, as a rule file for Prometheus.
# Other programs have `up` and `process_*` too, so those rules expect "etcd" in the name of the job.
# The chart selects its release instead, in every pair of braces.
groups:
  - name: pyetcd
    rules:
      - alert: EtcdNoLeader
        expr: etcd_server_has_leader{} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The member has no leader, so it cannot serve writes or linearizable reads.
      - alert: EtcdMemberDown
        expr: up{job=~".*etcd.*"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The member is down, so the cluster tolerates one failure less.
      - alert: EtcdLeaderChanges
        expr: rate(etcd_server_leader_changes_seen_total{}[15m]) * 900 > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader changes often. The disk, network or CPU is too slow for the timeouts.
      - alert: EtcdSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The disk is too slow.
      - alert: EtcdSlowNetwork
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{}[5m])) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The network between the members is too slow.
      - alert: EtcdQuotaNear
        expr: etcd_mvcc_db_total_size_in_bytes{} / etcd_server_quota_backend_bytes{} > 0.8
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The database is near its quota.
      - alert: EtcdProposalsFail
        expr: rate(etcd_server_proposals_failed_total{}[15m]) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: Proposals fail, usually for lack of a stable leader.
      - alert: EtcdProposalsPending
        expr: etcd_server_proposals_pending{} > 100
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Writes arrive faster than the member applies them.
      - alert: EtcdSlowApply
        expr: rate(etcd_server_slow_apply_total{}[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Entries take more than 100 ms to apply.
      - alert: EtcdFewDescriptors
        expr: process_open_fds{job=~".*etcd.*"} / process_max_fds{job=~".*etcd.*"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The member is close to its connection limit.
      - alert: EtcdLoopStalls
        expr: histogram_quantile(0.99, rate(pyetcd_loop_lag_seconds_bucket{}[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The event loop is held up, which delays every request.
      - alert: EtcdCommitsStalled
        expr: pyetcd_commit_stall_seconds{} > 5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Writes are not committed. If there is a leader, look for hanging disks.
      - alert: EtcdLogStalled
        expr: pyetcd_log_stall_seconds{} > 5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of the member's log is very slow or hangs. The member does not count towards the quorum.
      - alert: EtcdDatabaseStalled
        expr: pyetcd_database_stall_seconds{} > 5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of the member's database is very slow or hangs. Mend the disk, or stop the member.
      - alert: EtcdMemberStranded
        expr: pyetcd_stranded{} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The member cannot serve, and sends its clients to the others.
      - alert: EtcdDatabaseDamaged
        expr: pyetcd_database_damaged{} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The member has read a damaged page of its database. Replace the member.
      - alert: EtcdDiskTooFullToDefragment
        expr: pyetcd_defrag_missing_bytes{} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A defragmentation would no longer fit on the member's disk. Enlarge the volume.
      - alert: EtcdWritesRefused
        expr: pyetcd_writes_refused_since_timestamp_seconds{} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The member refuses some writes. etcdctl doctor names the prefix.
      - alert: EtcdLimitNear
        expr: pyetcd_limits_highest_use_ratio{} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A prefix or a user is near its limit. etcdctl doctor names it.
      - alert: EtcdLimitExceeded
        expr: rate(pyetcd_limits_exceeded_total{mode="refuse"}[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A stored limit refuses requests. The member's log names the prefix or the user.
      - alert: EtcdLimitIgnored
        expr: pyetcd_limits_stored{state="ignored"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A stored limit is invalid, and binds nobody. The member's log names its key.
      - alert: EtcdArchiveUnhealthy
        expr: pyetcd_archive_healthy{} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The archive fails, has stalled or lacks a base.
      - alert: EtcdCertificateExpires
        expr: pyetcd_certificate_expiry_timestamp_seconds{of=~".+-file"} - time() < 14 * 86400 unless pyetcd_certificate_expiry_timestamp_seconds{of=~".+-file"} - time() > pyetcd_certificate_lifetime_seconds{of=~".+-file"} / 4
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: A certificate or an authority of the member expires within 14 days. The label "of" names its flag.
      - alert: EtcdInternalErrors
        expr: rate(pyetcd_internal_errors_total{}[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A call has met a bug. The log has its stack trace.
      - alert: EtcdClientsRefused
        expr: rate(pyetcd_wire_refusals_total{}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A client violates the protocol or has reached a limit. The log names it.
