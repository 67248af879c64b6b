# What the manual shows, and so what later releases keep. Remove or change an item only with an upgrade step in
# CHANGELOG.md. A Python name belongs here only if the manual shows it.
#
# `-w=write-out` is a flag's short form, and `{to}` a metric's label. In a signature, `=` marks a default, and
# `**options:a|b` names the keywords.

command etcd: --advertise-client-urls --archive --archive-base-interval --archive-from --archive-interval
  --archive-key-file --archive-max-pending-bytes --archive-retention --audit-log-path --audit-log-rotation-config-json
  --auth-token --auth-token-ttl --auto-compaction-mode --auto-compaction-retention --auto-defrag
  --auto-defrag-free-percent --auto-disarm --auto-promote-learners --auto-tls --autopilot --backend-batch-interval
  --backend-batch-limit --backend-bbolt-freelist-type --bcrypt-cost --bootstrap-defrag-threshold-megabytes --cert-file
  --cipher-suites --client-cert-allowed-hostname --client-cert-auth --client-cert-file --client-crl-file
  --client-key-file --cluster-active-size --cluster-remove-delay --cluster-sync-interval --compact-hash-check-time
  --compaction-batch-limit --compaction-sleep-interval --config --config-file --corrupt-check-time --cors --data-dir
  --discovery-cacert --discovery-cert --discovery-dial-timeout --discovery-endpoints --discovery-fallback
  --discovery-insecure-skip-tls-verify --discovery-insecure-transport --discovery-keepalive-time
  --discovery-keepalive-timeout --discovery-key --discovery-password --discovery-request-timeout --discovery-srv
  --discovery-srv-name --discovery-token --discovery-user --disk-stall-limit --distributed-tracing-address
  --distributed-tracing-instance-id --distributed-tracing-sampling-rate --distributed-tracing-service-name
  --downgrade-check-time --election-timeout --enable-distributed-tracing --enable-grpc-gateway --enable-log-rotation
  --enable-pprof --feature-gates --force --force-new-cluster --grpc-keepalive-interval --grpc-keepalive-min-time
  --grpc-keepalive-timeout --heartbeat-interval --help --host-whitelist --initial-advertise-peer-urls --initial-auth
  --initial-cluster --initial-cluster-state --initial-cluster-token --initial-election-tick-advance
  --initial-root-password-file --key-file --leader-priority
  --listen-client-http-urls --listen-client-urls --listen-metrics-urls --listen-peer-urls --log-format --log-level
  --log-outputs --log-rotation-config-json --logger --max-concurrent-streams --max-learners --max-request-bytes
  --max-requests-per-connection --max-requests-per-user --max-result-buffer --max-retry-attempts --max-snapshots
  --max-txn-ops --max-wals --memory-budget-bytes --memory-mlock --metrics --name --password-cache-ttl --peer-auto-tls
  --peer-cert-allowed-cn --peer-cert-allowed-hostname --peer-cert-file --peer-client-cert-auth --peer-client-cert-file
  --peer-client-key-file --peer-crl-file --peer-election-timeout --peer-heartbeat-interval --peer-key-file
  --peer-skip-client-san-verification --peer-trusted-ca-file --pre-vote --prefix-quota --quota-backend-bytes
  --raft-read-timeout --raft-write-timeout --replica --retry-interval --self-signed-cert-validity --shadow --snapshot
  --snapshot-catchup-entries --snapshot-count --socket-reuse-address --socket-reuse-port --strict-reconfig-check
  --test.coverprofile --test.outputdir --tls-max-version --tls-min-version --trusted-ca-file --unsafe-no-fsync --v
  --v2-deprecation --version --vv --wal-dir --warning-apply-duration --warning-unary-request-duration
  --watch-progress-notify-interval -h=help
command etcd gateway: --help -h=help
command etcd gateway start: --discovery-srv --discovery-srv-name --endpoints --help --insecure-discovery --listen-addr
  --retry-delay --trusted-ca-file -h=help
command etcd grpc-proxy: --help -h=help
command etcd grpc-proxy start: --advertise-client-url --auto-tls --cacert --cert --cert-file --client-crl-file
  --data-dir --debug --dial-keepalive-time --dial-keepalive-timeout --discovery-srv --discovery-srv-name --enable-pprof
  --endpoints --endpoints-auto-sync-interval --experimental-enable-grpc-logging --experimental-leasing-prefix
  --experimental-serializable-ordering --grpc-keepalive-interval --grpc-keepalive-min-time --grpc-keepalive-timeout
  --help --insecure-discovery --insecure-skip-tls-verify --key --key-file --listen-addr --listen-cipher-suites
  --max-concurrent-streams --max-recv-bytes --max-send-bytes --metrics-addr --namespace --permit-without-stream
  --resolver-prefix --resolver-ttl --self-signed-cert-validity --tls-max-version --tls-min-version --trusted-ca-file
  -h=help
command etcdctl: --auth-jwt-token --cacert --cert --command-timeout --debug --dial-timeout --discovery-srv
  --discovery-srv-name --endpoints --help --hex --insecure-discovery --insecure-skip-tls-verify --insecure-transport
  --keepalive-time --keepalive-timeout --key --max-recv-bytes --max-request-bytes --password --user --write-out
  -d=discovery-srv -h=help -w=write-out
command etcdctl alarm: --help -h=help
command etcdctl alarm disarm: --help -h=help
command etcdctl alarm list: --help -h=help
command etcdctl apply: --dry-run --help --print --prune -h=help
command etcdctl archive: --help -h=help
command etcdctl archive base: --help -h=help
command etcdctl archive log: --archive-key-file --by-user --deletions --from --help --since --timeline -h=help
command etcdctl archive status: --cluster --help -h=help
command etcdctl auth: --help -h=help
command etcdctl auth disable: --help -h=help
command etcdctl auth enable: --help -h=help
command etcdctl auth status: --help -h=help
command etcdctl check: --help -h=help
command etcdctl check datascale: --auto-compact --auto-defrag --help --load --prefix -h=help
command etcdctl check perf: --auto-compact --auto-defrag --help --load --prefix -h=help
command etcdctl compaction: --help --physical -h=help
command etcdctl completion: --help -h=help
command etcdctl defrag: --cluster --help -h=help
command etcdctl del: --from-key --help --prefix --prev-kv --range -h=help
command etcdctl doctor: --full --help -h=help
command etcdctl downgrade: --help -h=help
command etcdctl downgrade cancel: --help -h=help
command etcdctl downgrade enable: --help -h=help
command etcdctl downgrade validate: --help -h=help
command etcdctl elect: --help --listen -h=help -l=listen
command etcdctl endpoint: --cluster --help -h=help
command etcdctl endpoint hashkv: --help --rev -h=help
command etcdctl endpoint health: --help -h=help
command etcdctl endpoint status: --help -h=help
command etcdctl export: --dry-run --format --help --skip-leased --strip-prefix -h=help
command etcdctl get: --archive-key-file --consistency --count-only --decode --from --from-key --help --history
  --keys-only --limit --max-create-rev --max-mod-rev --min-create-rev --min-mod-rev --order --prefix --print-value-only
  --rev --sort-by --stream --timeline -h=help
command etcdctl help: --help -h=help
command etcdctl import: --allow-kubernetes --diff --dry-run --format --help --prefix --separator --skip-leased
  --strip-prefix -h=help
command etcdctl keys: --depth --help --limit --separator --tree -h=help
command etcdctl lease: --help -h=help
command etcdctl lease grant: --help -h=help
command etcdctl lease keep-alive: --help --once -h=help
command etcdctl lease list: --help -h=help
command etcdctl lease revoke: --help -h=help
command etcdctl lease timetolive: --help --keys -h=help
command etcdctl lock: --help --ttl -h=help
command etcdctl make-mirror: --dest-cacert --dest-cert --dest-insecure-transport --dest-key --dest-password
  --dest-prefix --dest-user --help --max-txn-ops --no-dest-prefix --prefix --rev -h=help
command etcdctl member: --help -h=help
command etcdctl member add: --help --learner --peer-urls -h=help
command etcdctl member list: --consistency --help -h=help
command etcdctl member promote: --help -h=help
command etcdctl member remove: --help -h=help
command etcdctl member replace: --data-dir --dry-run --help --ignore-unknown --learner --max-learners --old-id
  --peer-urls --wal-dir -h=help
command etcdctl member update: --help --peer-urls -h=help
command etcdctl move-leader: --help -h=help
command etcdctl options: --help -h=help
command etcdctl put: --help --ignore-lease --ignore-value --lease --prev-kv --ttl -h=help
command etcdctl revert: --archive-key-file --by-user --diff --dry-run --from --help --one-key --restore-expired
  --restore-locks --timeline --to-revision --to-time -h=help
command etcdctl role: --help -h=help
command etcdctl role add: --help -h=help
command etcdctl role delete: --help -h=help
command etcdctl role get: --help -h=help
command etcdctl role grant-permission: --from-key --help --prefix -h=help
command etcdctl role list: --help -h=help
command etcdctl role revoke-permission: --from-key --help --prefix -h=help
command etcdctl snapshot: --help -h=help
command etcdctl snapshot save: --consistency --help -h=help
command etcdctl space: --depth --help --history --limit --separator -h=help
command etcdctl top: --cluster --depth --help --interval --once --prefixes -h=help
command etcdctl txn: --help --interactive -h=help -i=interactive
command etcdctl ui: --archive-key-file --from --help --no-browser --port --timeline --write -h=help
command etcdctl undo: --archive-key-file --diff --dry-run --from --help --prefix --restore-expired --restore-locks
  --timeline -h=help
command etcdctl user: --help -h=help
command etcdctl user add: --help --interactive --new-user-password --no-password -h=help
command etcdctl user delete: --help -h=help
command etcdctl user get: --detail --help -h=help
command etcdctl user grant-role: --help -h=help
command etcdctl user list: --help -h=help
command etcdctl user passwd: --help --interactive -h=help
command etcdctl user revoke-role: --help -h=help
command etcdctl version: --help -h=help
command etcdctl watch: --help --interactive --prefix --prev-kv --progress-notify --rev -h=help -i=interactive
command etcdutl: --help --timeout --write-out -h=help -w=write-out
command etcdutl archive: --help -h=help
command etcdutl archive expire: --archive-key-file --dry-run --help --retention --timeline -h=help
command etcdutl archive info: --archive-key-file --at --help --timeline -h=help
command etcdutl archive verify: --archive-key-file --help --max-age --restore --timeline -h=help
command etcdutl bbolt: --help -h=help
command etcdutl bbolt bench: --batch-size --blockprofile --count --cpuprofile --fill-percent --gobench-output --help
  --initial-mmap-size --key-size --memprofile --no-sync --page-size --path --profile-mode --read-mode --value-size
  --work --write-mode -h=help
command etcdutl bbolt buckets: --help -h=help
command etcdutl bbolt check: --from-page --help -h=help
command etcdutl bbolt compact: --help --no-sync --output --tx-max-size -h=help -o=output
command etcdutl bbolt dump: --help -h=help
command etcdutl bbolt get: --format --help --parse-format -h=help
command etcdutl bbolt info: --help -h=help
command etcdutl bbolt inspect: --help -h=help
command etcdutl bbolt keys: --format --help -f=format -h=help
command etcdutl bbolt page: --all --format-value --help -h=help
command etcdutl bbolt page-item: --format --help --key-only --value-only -h=help
command etcdutl bbolt pages: --help -h=help
command etcdutl bbolt stats: --help -h=help
command etcdutl bbolt surgery: --help -h=help
command etcdutl bbolt surgery clear-page: --help --output --pageId -h=help
command etcdutl bbolt surgery clear-page-elements: --from-index --help --output --pageId --to-index -h=help
command etcdutl bbolt surgery copy-page: --from-page --help --output --to-page -h=help
command etcdutl bbolt surgery freelist: --help -h=help
command etcdutl bbolt surgery freelist abandon: --help --output -h=help
command etcdutl bbolt surgery freelist rebuild: --help --output -h=help
command etcdutl bbolt surgery meta: --help -h=help
command etcdutl bbolt surgery meta update: --fields --help --meta-page --output -h=help
command etcdutl bbolt surgery meta validate: --help -h=help
command etcdutl bbolt surgery revert-meta-page: --help --output -h=help
command etcdutl bbolt version: --help -h=help
command etcdutl check: --data-dir --help --wal-dir -h=help
command etcdutl completion: --help -h=help
command etcdutl defrag: --data-dir --help -h=help
command etcdutl hashkv: --help --rev -h=help
command etcdutl help: --help -h=help
command etcdutl migrate: --data-dir --force --help --target-version -h=help
command etcdutl snapshot: --help -h=help
command etcdutl snapshot restore: --archive-key-file --bump-revision --data-dir --help --initial-advertise-peer-urls
  --initial-cluster --initial-cluster-token --initial-memory-map-size --mark-compacted --name --skip-hash-check
  --timeline --to-revision --to-time --wal-dir -h=help
command etcdutl snapshot status: --help -h=help
command etcdutl version: --help -h=help

feature gates: AllAlpha AllBeta ApplyAheadOfDisk CompactHashCheck FastFollowerReads FastLeaseKeepAlive
  InitialCorruptCheck LeaseCheckpoint LeaseCheckpointPersist PriorityRequest SeamlessFailover SetMemberLocalAddr
  StopGRPCServiceOnDefrag TurnAwayWhenStranded TxnModeWriteWithSharedBuffer

chart values: .admissionPolicy .admissionPolicy.create .affinity .archive .archive.bucket .archive.claim
  .archive.credentialsSecret .archive.enabled .archive.keySecret .archive.retention .auth .auth.enabled .auth.key
  .auth.secret .backup .backup.claim .backup.enabled .backup.keep .backup.schedule .clusterDomain .enabled .environment
  .environment.ETCD_CONFIG_FILE .environment.ETCD_NAME .environmentFrom .extraVolumeMounts .extraVolumes
  .fullnameOverride .global .image .image.pullPolicy .image.pullSecrets .image.repository .image.tag
  .initialClusterState .jobs .jobs.podAnnotations .jobs.podLabels .jobs.resources .livenessProbe .networkPolicy
  .networkPolicy.clientsFrom .networkPolicy.enabled .networkPolicy.metricsFrom .nodeSelector .openshift .peerServiceName
  .persistence .persistence.size .persistence.storageClass .podAnnotations .podDisruptionBudget
  .podDisruptionBudget.enabled .podDisruptionBudget.unhealthyPodEvictionPolicy .podLabels .podSecurityContext
  .priorityClassName .prometheusRule .prometheusRule.enabled .prometheusRule.labels .prometheusRule.without
  .protectQuorum .rbac .rbac.create .readinessProbe .replicas .resources .restore .restore.claim .restore.flags
  .restore.from .selectorLabels .service .service.annotations .service.loadBalancerIP .service.loadBalancerSourceRanges
  .service.type .serviceAccountName .serviceMonitor .serviceMonitor.enabled .serviceMonitor.interval
  .serviceMonitor.labels .startupProbe .steward .steward.enabled .sweeper .sweeper.enabled .sweeper.resources
  .terminationGracePeriodSeconds .tls .tls.certManager .tls.certManager.duration .tls.certManager.extraNames
  .tls.certManager.issuerRef .tls.certManager.issuerRef.group .tls.certManager.issuerRef.kind
  .tls.certManager.issuerRef.name .tls.client .tls.client.enabled .tls.client.jobSecret .tls.client.requireCertificates
  .tls.client.secret .tls.peer .tls.peer.enabled .tls.peer.secret .token .tolerations .topologySpreadConstraints

service etcdserverpb.Auth: AuthDisable AuthEnable AuthStatus Authenticate RoleAdd RoleDelete RoleGet RoleGrantPermission
  RoleList RoleRevokePermission UserAdd UserChangePassword UserDelete UserGet UserGrantRole UserList UserRevokeRole
service etcdserverpb.Cluster: MemberAdd MemberList MemberPromote MemberRemove MemberUpdate
service etcdserverpb.KV: Compact DeleteRange Put Range RangeStream Txn
service etcdserverpb.Lease: LeaseGrant LeaseKeepAlive LeaseLeases LeaseRevoke LeaseTimeToLive
service etcdserverpb.Maintenance: Alarm Defragment Downgrade Hash HashKV MoveLeader Snapshot Status
service etcdserverpb.Watch: Watch
service grpc.health.v1.Health: Check List Watch
service v3electionpb.Election: Campaign Leader Observe Proclaim Resign
service v3lockpb.Lock: Lock Unlock

message authpb.Permission: key=2 permType=1 range_end=3
message authpb.Role: keyPermission=2 name=1
message authpb.User: name=1 options=4 password=2 roles=3
message authpb.UserAddOptions: no_password=1
message etcdserverpb.AlarmMember: alarm=2 memberID=1
message etcdserverpb.AlarmRequest: action=1 alarm=3 memberID=2
message etcdserverpb.AlarmResponse: alarms=2 header=1
message etcdserverpb.AuthDisableResponse: header=1
message etcdserverpb.AuthEnableResponse: header=1
message etcdserverpb.AuthRoleAddRequest: name=1
message etcdserverpb.AuthRoleAddResponse: header=1
message etcdserverpb.AuthRoleDeleteRequest: role=1
message etcdserverpb.AuthRoleDeleteResponse: header=1
message etcdserverpb.AuthRoleGetRequest: role=1
message etcdserverpb.AuthRoleGetResponse: header=1 perm=2
message etcdserverpb.AuthRoleGrantPermissionRequest: name=1 perm=2
message etcdserverpb.AuthRoleGrantPermissionResponse: header=1
message etcdserverpb.AuthRoleListResponse: header=1 roles=2
message etcdserverpb.AuthRoleRevokePermissionRequest: key=2 range_end=3 role=1
message etcdserverpb.AuthRoleRevokePermissionResponse: header=1
message etcdserverpb.AuthStatusResponse: authRevision=3 enabled=2 header=1
message etcdserverpb.AuthUserAddRequest: hashedPassword=4 name=1 options=3 password=2
message etcdserverpb.AuthUserAddResponse: header=1
message etcdserverpb.AuthUserChangePasswordRequest: hashedPassword=3 name=1 password=2
message etcdserverpb.AuthUserChangePasswordResponse: header=1
message etcdserverpb.AuthUserDeleteRequest: name=1
message etcdserverpb.AuthUserDeleteResponse: header=1
message etcdserverpb.AuthUserGetRequest: name=1
message etcdserverpb.AuthUserGetResponse: header=1 roles=2
message etcdserverpb.AuthUserGrantRoleRequest: role=2 user=1
message etcdserverpb.AuthUserGrantRoleResponse: header=1
message etcdserverpb.AuthUserListResponse: header=1 users=2
message etcdserverpb.AuthUserRevokeRoleRequest: name=1 role=2
message etcdserverpb.AuthUserRevokeRoleResponse: header=1
message etcdserverpb.AuthenticateRequest: name=1 password=2
message etcdserverpb.AuthenticateResponse: header=1 token=2
message etcdserverpb.CompactionRequest: physical=2 revision=1
message etcdserverpb.CompactionResponse: header=1
message etcdserverpb.Compare: create_revision=5 key=3 lease=8 mod_revision=6 range_end=64 result=1 target=2 value=7
  version=4
message etcdserverpb.DefragmentResponse: header=1
message etcdserverpb.DeleteRangeRequest: key=1 prev_kv=3 range_end=2
message etcdserverpb.DeleteRangeResponse: deleted=2 header=1 prev_kvs=3
message etcdserverpb.DowngradeInfo: enabled=1 targetVersion=2
message etcdserverpb.DowngradeRequest: action=1 version=2
message etcdserverpb.DowngradeResponse: header=1 version=2
message etcdserverpb.DowngradeVersionTestRequest: ver=1
message etcdserverpb.HashKVRequest: revision=1
message etcdserverpb.HashKVResponse: compact_revision=3 hash=2 hash_revision=4 header=1
message etcdserverpb.HashResponse: hash=2 header=1
message etcdserverpb.LeaseCheckpoint: ID=1 remaining_TTL=2
message etcdserverpb.LeaseCheckpointRequest: checkpoints=1
message etcdserverpb.LeaseCheckpointResponse: header=1
message etcdserverpb.LeaseGrantRequest: ID=2 TTL=1
message etcdserverpb.LeaseGrantResponse: ID=2 TTL=3 error=4 header=1
message etcdserverpb.LeaseKeepAliveRequest: ID=1
message etcdserverpb.LeaseKeepAliveResponse: ID=2 TTL=3 header=1
message etcdserverpb.LeaseLeasesResponse: header=1 leases=2
message etcdserverpb.LeaseRevokeRequest: ID=1
message etcdserverpb.LeaseRevokeResponse: header=1
message etcdserverpb.LeaseStatus: ID=1
message etcdserverpb.LeaseTimeToLiveRequest: ID=1 keys=2
message etcdserverpb.LeaseTimeToLiveResponse: ID=2 TTL=3 grantedTTL=4 header=1 keys=5
message etcdserverpb.Member: ID=1 clientURLs=4 isLearner=5 name=2 peerURLs=3
message etcdserverpb.MemberAddRequest: isLearner=2 peerURLs=1
message etcdserverpb.MemberAddResponse: header=1 member=2 members=3
message etcdserverpb.MemberListRequest: linearizable=1
message etcdserverpb.MemberListResponse: header=1 members=2
message etcdserverpb.MemberPromoteRequest: ID=1
message etcdserverpb.MemberPromoteResponse: header=1 members=2
message etcdserverpb.MemberRemoveRequest: ID=1
message etcdserverpb.MemberRemoveResponse: header=1 members=2
message etcdserverpb.MemberUpdateRequest: ID=1 peerURLs=2
message etcdserverpb.MemberUpdateResponse: header=1 members=2
message etcdserverpb.MoveLeaderRequest: targetID=1
message etcdserverpb.MoveLeaderResponse: header=1
message etcdserverpb.PutRequest: ignore_lease=6 ignore_value=5 key=1 lease=3 prev_kv=4 value=2
message etcdserverpb.PutResponse: header=1 prev_kv=2
message etcdserverpb.RangeRequest: count_only=9 key=1 keys_only=8 limit=3 max_create_revision=13 max_mod_revision=11
  min_create_revision=12 min_mod_revision=10 range_end=2 revision=4 serializable=7 sort_order=5 sort_target=6
message etcdserverpb.RangeResponse: count=4 header=1 kvs=2 more=3
message etcdserverpb.RangeStreamResponse: range_response=1
message etcdserverpb.RequestOp: request_delete_range=3 request_put=2 request_range=1 request_txn=4
message etcdserverpb.ResponseHeader: cluster_id=1 member_id=2 raft_term=4 revision=3
message etcdserverpb.ResponseOp: response_delete_range=3 response_put=2 response_range=1 response_txn=4
message etcdserverpb.SnapshotResponse: blob=3 header=1 remaining_bytes=2 version=4
message etcdserverpb.StatusResponse: dbSize=3 dbSizeInUse=9 dbSizeQuota=12 downgradeInfo=13 errors=8 header=1
  isLearner=10 leader=4 raftAppliedIndex=7 raftIndex=5 raftTerm=6 storageVersion=11 version=2
message etcdserverpb.TxnRequest: compare=1 failure=3 success=2
message etcdserverpb.TxnResponse: header=1 responses=3 succeeded=2
message etcdserverpb.WatchCancelRequest: watch_id=1
message etcdserverpb.WatchCreateRequest: filters=5 fragment=8 key=1 prev_kv=6 progress_notify=4 range_end=2
  start_revision=3 watch_id=7
message etcdserverpb.WatchRequest: cancel_request=2 create_request=1 progress_request=3
message etcdserverpb.WatchResponse: cancel_reason=6 canceled=4 compact_revision=5 created=3 events=11 fragment=7
  header=1 watch_id=2
message grpc.health.v1.HealthCheckRequest: service=1
message grpc.health.v1.HealthCheckResponse: status=1
message grpc.health.v1.HealthListResponse: statuses=1
message mvccpb.Event: kv=2 prev_kv=3 type=1
message mvccpb.KeyValue: create_revision=2 key=1 lease=6 mod_revision=3 value=5 version=4
message v3electionpb.CampaignRequest: lease=2 name=1 value=3
message v3electionpb.CampaignResponse: header=1 leader=2
message v3electionpb.LeaderKey: key=2 lease=4 name=1 rev=3
message v3electionpb.LeaderRequest: name=1
message v3electionpb.LeaderResponse: header=1 kv=2
message v3electionpb.ProclaimRequest: leader=1 value=2
message v3electionpb.ProclaimResponse: header=1
message v3electionpb.ResignRequest: leader=1
message v3electionpb.ResignResponse: header=1
message v3lockpb.LockRequest: lease=2 name=1
message v3lockpb.LockResponse: header=1 key=2
message v3lockpb.UnlockRequest: key=1
message v3lockpb.UnlockResponse: header=1

client paths: /config/local/log /debug/events /debug/pprof/ /debug/requests /debug/vars /health /health?verbose /livez
  /metrics /pyetcd/archive/base /pyetcd/autopilot/actions /readyz /v3/auth/authenticate /v3/auth/disable /v3/auth/enable
  /v3/auth/role/add /v3/auth/role/delete /v3/auth/role/get /v3/auth/role/grant /v3/auth/role/list /v3/auth/role/revoke
  /v3/auth/status /v3/auth/user/add /v3/auth/user/changepw /v3/auth/user/delete /v3/auth/user/get /v3/auth/user/grant
  /v3/auth/user/list /v3/auth/user/revoke /v3/cluster/member/add /v3/cluster/member/list /v3/cluster/member/promote
  /v3/cluster/member/remove /v3/cluster/member/update /v3/election/campaign /v3/election/leader /v3/election/observe
  /v3/election/proclaim /v3/election/resign /v3/kv/compaction /v3/kv/deleterange /v3/kv/lease/leases /v3/kv/lease/revoke
  /v3/kv/lease/timetolive /v3/kv/put /v3/kv/range /v3/kv/txn /v3/lease/grant /v3/lease/keepalive /v3/lease/leases
  /v3/lease/revoke /v3/lease/timetolive /v3/lock/lock /v3/lock/unlock /v3/maintenance/alarm /v3/maintenance/defragment
  /v3/maintenance/downgrade /v3/maintenance/hash /v3/maintenance/hashkv /v3/maintenance/snapshot /v3/maintenance/status
  /v3/maintenance/transfer-leadership /v3/watch /version /debug/pprof/goroutine /debug/pprof/heap
  /debug/pprof/profile?seconds=1

peer paths: /downgrade/enabled /leases /leases/internal /members /members/hashkv /members/promote/ /pyetcd/autopilot/
  /pyetcd/compaction /pyetcd/compare /pyetcd/defrag /pyetcd/fitness /pyetcd/hashkv /pyetcd/leases /pyetcd/links
  /pyetcd/release /pyetcd/survey /raft /raft/bound /raft/probing /raft/snapshot /raft/stream/ /version

health services: pyetcd.Linearizable

queries of probes: /health?exclude= /health?serializable=true /readyz?exclude= /readyz?verbose
proxy paths: /proxy/health /proxy/metrics
settings of pytest: etcd_scope

fields of /health: .health .reason
fields of /health?verbose: .archive .archive.archived_until .archive.base_pending .archive.behind_revisions
  .archive.behind_seconds .archive.gaps .archive.healthy .archive.last_base .archive.last_error
  .archive.last_error_may_pass .archive.last_error_time .archive.member .archive.next_base .archive.pending_bytes
  .archive.place .archive.revision .archive.state .archive.timeline .archive.writer .health .reason
fields of /pyetcd/autopilot/actions: .actions .enabled
fields of /version: .etcdcluster .etcdserver .storage

metric etcd_cluster_version: gauge {cluster_version}
metric etcd_debugging_auth_revision: gauge
metric etcd_debugging_disk_backend_commit_rebalance_duration_seconds: histogram
metric etcd_debugging_disk_backend_commit_spill_duration_seconds: histogram
metric etcd_debugging_disk_backend_commit_write_duration_seconds: histogram
metric etcd_debugging_lease_granted_total: counter
metric etcd_debugging_lease_renewed_total: counter
metric etcd_debugging_lease_revoked_total: counter
metric etcd_debugging_lease_ttl_total: histogram
metric etcd_debugging_mvcc_compact_revision: gauge
metric etcd_debugging_mvcc_current_revision: gauge
metric etcd_debugging_mvcc_db_compaction_keys_total: counter
metric etcd_debugging_mvcc_db_compaction_last: gauge
metric etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds: histogram
metric etcd_debugging_mvcc_db_compaction_total_duration_milliseconds: histogram
metric etcd_debugging_mvcc_events_total: counter
metric etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds: histogram
metric etcd_debugging_mvcc_keys_total: gauge
metric etcd_debugging_mvcc_pending_events_total: gauge
metric etcd_debugging_mvcc_slow_watcher_total: gauge
metric etcd_debugging_mvcc_total_put_size_in_bytes: gauge
metric etcd_debugging_mvcc_watch_stream_total: gauge
metric etcd_debugging_mvcc_watcher_total: gauge
metric etcd_debugging_server_alarms: gauge {alarm_type} {server_id}
metric etcd_debugging_server_lease_expired_total: counter
metric etcd_debugging_server_watch_send_loop_control_stream_duration_seconds: histogram
metric etcd_debugging_server_watch_send_loop_progress_duration_seconds: histogram
metric etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds: histogram
metric etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds: histogram
metric etcd_debugging_snap_save_marshalling_duration_seconds: histogram
metric etcd_debugging_snap_save_total_duration_seconds: histogram
metric etcd_debugging_store_expires_total: counter
metric etcd_debugging_store_watch_requests_total: counter
metric etcd_debugging_store_watchers: gauge
metric etcd_disk_backend_commit_duration_seconds: histogram
metric etcd_disk_backend_defrag_duration_seconds: histogram
metric etcd_disk_backend_snapshot_duration_seconds: histogram
metric etcd_disk_defrag_inflight: gauge
metric etcd_disk_wal_fsync_duration_seconds: histogram
metric etcd_disk_wal_write_bytes_total: gauge
metric etcd_disk_wal_write_duration_seconds: histogram
metric etcd_grpc_proxy_cache_hits_total: gauge
metric etcd_grpc_proxy_cache_keys_total: gauge
metric etcd_grpc_proxy_cache_misses_total: gauge
metric etcd_grpc_proxy_events_coalescing_total: counter
metric etcd_grpc_proxy_watchers_coalescing_total: gauge
metric etcd_mvcc_db_open_read_transactions: gauge
metric etcd_mvcc_db_total_size_in_bytes: gauge
metric etcd_mvcc_db_total_size_in_use_in_bytes: gauge
metric etcd_mvcc_delete_total: counter
metric etcd_mvcc_hash_duration_seconds: histogram
metric etcd_mvcc_hash_rev_duration_seconds: histogram
metric etcd_mvcc_put_total: counter
metric etcd_mvcc_range_total: counter
metric etcd_mvcc_txn_total: counter
metric etcd_network_active_peers: gauge {Local} {Remote}
metric etcd_network_client_grpc_received_bytes_total: counter
metric etcd_network_client_grpc_sent_bytes_total: counter
metric etcd_network_disconnected_peers_total: counter {Local} {Remote}
metric etcd_network_known_peers: gauge {Local} {Remote}
metric etcd_network_peer_received_bytes_total: counter {From}
metric etcd_network_peer_received_failures_total: counter {From}
metric etcd_network_peer_round_trip_time_seconds: histogram {To}
metric etcd_network_peer_sent_bytes_total: counter {To}
metric etcd_network_peer_sent_failures_total: counter {To}
metric etcd_network_snapshot_receive_failures: counter {From}
metric etcd_network_snapshot_receive_inflights_total: gauge {From}
metric etcd_network_snapshot_receive_success: counter {From}
metric etcd_network_snapshot_receive_total_duration_seconds: histogram {From}
metric etcd_network_snapshot_send_failures: counter {To}
metric etcd_network_snapshot_send_inflights_total: gauge {To}
metric etcd_network_snapshot_send_success: counter {To}
metric etcd_network_snapshot_send_total_duration_seconds: histogram {To}
metric etcd_server_apply_duration_seconds: histogram {op} {success} {version}
metric etcd_server_client_requests_total: counter {client_api_version} {type}
metric etcd_server_feature_enabled: gauge {name} {stage}
metric etcd_server_go_version: gauge {server_go_version}
metric etcd_server_has_leader: gauge
metric etcd_server_health_failures: counter
metric etcd_server_health_success: counter
metric etcd_server_healthcheck: gauge {name} {type}
metric etcd_server_healthchecks_total: counter {name} {status} {type}
metric etcd_server_heartbeat_send_failures_total: counter
metric etcd_server_id: gauge {server_id}
metric etcd_server_is_leader: gauge
metric etcd_server_is_learner: gauge
metric etcd_server_leader_changes_seen_total: counter
metric etcd_server_learner_promote_failures: counter {Reason}
metric etcd_server_learner_promote_successes: counter
metric etcd_server_proposals_applied_total: gauge
metric etcd_server_proposals_committed_total: gauge
metric etcd_server_proposals_failed_total: counter
metric etcd_server_proposals_pending: gauge
metric etcd_server_quota_backend_bytes: gauge
metric etcd_server_range_duration_seconds: histogram {success}
metric etcd_server_read_indexes_failed_total: counter
metric etcd_server_request_duration_seconds: histogram {success} {type}
metric etcd_server_slow_apply_total: counter
metric etcd_server_slow_read_indexes_total: counter
metric etcd_server_snapshot_apply_in_progress_total: gauge
metric etcd_server_version: gauge {server_version}
metric etcd_snap_db_fsync_duration_seconds: histogram
metric etcd_snap_db_save_total_duration_seconds: histogram
metric etcd_snap_fsync_duration_seconds: histogram
metric go_gc_duration_seconds: summary
metric go_gc_gogc_percent: gauge
metric go_gc_gomemlimit_bytes: gauge
metric go_goroutines: gauge
metric go_info: gauge {version}
metric go_memstats_alloc_bytes: gauge
metric go_memstats_alloc_bytes_total: counter
metric go_memstats_buck_hash_sys_bytes: gauge
metric go_memstats_frees_total: counter
metric go_memstats_gc_sys_bytes: gauge
metric go_memstats_heap_alloc_bytes: gauge
metric go_memstats_heap_idle_bytes: gauge
metric go_memstats_heap_inuse_bytes: gauge
metric go_memstats_heap_objects: gauge
metric go_memstats_heap_released_bytes: gauge
metric go_memstats_heap_sys_bytes: gauge
metric go_memstats_last_gc_time_seconds: gauge
metric go_memstats_mallocs_total: counter
metric go_memstats_mcache_inuse_bytes: gauge
metric go_memstats_mcache_sys_bytes: gauge
metric go_memstats_mspan_inuse_bytes: gauge
metric go_memstats_mspan_sys_bytes: gauge
metric go_memstats_next_gc_bytes: gauge
metric go_memstats_other_sys_bytes: gauge
metric go_memstats_stack_inuse_bytes: gauge
metric go_memstats_stack_sys_bytes: gauge
metric go_memstats_sys_bytes: gauge
metric go_sched_gomaxprocs_threads: gauge
metric go_threads: gauge
metric grpc_server_handled_total: counter {grpc_code} {grpc_method} {grpc_service} {grpc_type}
metric grpc_server_handling_seconds: histogram {grpc_method} {grpc_service} {grpc_type}
metric grpc_server_msg_received_total: counter {grpc_method} {grpc_service} {grpc_type}
metric grpc_server_msg_sent_total: counter {grpc_method} {grpc_service} {grpc_type}
metric grpc_server_started_total: counter {grpc_method} {grpc_service} {grpc_type}
metric os_fd_limit: gauge
metric os_fd_used: gauge
metric process_cpu_seconds_total: counter
metric process_max_fds: gauge
metric process_network_receive_bytes_total: counter
metric process_network_transmit_bytes_total: counter
metric process_open_fds: gauge
metric process_resident_memory_bytes: gauge
metric process_start_time_seconds: gauge
metric process_virtual_memory_bytes: gauge
metric process_virtual_memory_max_bytes: gauge
metric promhttp_metric_handler_requests_in_flight: gauge
metric promhttp_metric_handler_requests_total: counter {code}
metric pyetcd_archive_behind_revisions: gauge
metric pyetcd_archive_behind_seconds: gauge
metric pyetcd_archive_errors_total: counter
metric pyetcd_archive_gaps_total: counter
metric pyetcd_archive_healthy: gauge
metric pyetcd_archive_is_writer: gauge
metric pyetcd_archive_last_error_timestamp_seconds: gauge
metric pyetcd_archive_next_base_timestamp_seconds: gauge
metric pyetcd_archive_pending_bytes: gauge
metric pyetcd_archive_revision: gauge
metric pyetcd_autopilot_actions_total: counter {action}
metric pyetcd_certificate_expiry_timestamp_seconds: gauge {of}
metric pyetcd_certificate_lifetime_seconds: gauge {of}
metric pyetcd_commit_stall_seconds: gauge
metric pyetcd_connection_info: gauge {address} {read_prefix} {user} {watch_prefix} {write_prefix}
metric pyetcd_connection_queued_write_bytes: gauge {address}
metric pyetcd_connection_received_bytes_total: counter {address}
metric pyetcd_connection_request_bytes: gauge {address}
metric pyetcd_connection_response_bytes: gauge {address}
metric pyetcd_connection_sent_bytes_total: counter {address}
metric pyetcd_connection_waiting_requests: gauge {address}
metric pyetcd_database_damaged: gauge
metric pyetcd_database_stall_seconds: gauge
metric pyetcd_defrag_missing_bytes: gauge
metric pyetcd_disk_free_bytes: gauge {directory}
metric pyetcd_disk_stall_limit_seconds: gauge
metric pyetcd_entries_sent_from_disk_total: counter
metric pyetcd_flow_control_total: counter {outcome} {reason}
metric pyetcd_internal_errors_total: counter
metric pyetcd_limit_exceeded_total: counter {kind} {mode} {source} {subject}
metric pyetcd_limit_max: gauge {kind} {mode} {source} {subject}
metric pyetcd_limit_use: gauge {kind} {mode} {source} {subject}
metric pyetcd_limits_exceeded_total: counter {kind} {mode}
metric pyetcd_limits_flag: gauge {flag}
metric pyetcd_limits_highest_use_ratio: gauge {kind} {mode}
metric pyetcd_limits_stored: gauge {state}
metric pyetcd_log_stall_seconds: gauge
metric pyetcd_loop_lag_seconds: histogram
metric pyetcd_memory_bytes: gauge {part}
metric pyetcd_other_copy: gauge {Remote}
metric pyetcd_peer_lookup_failing: gauge {To}
metric pyetcd_prefix_refused_since_timestamp_seconds: gauge {prefix} {reason}
metric pyetcd_proposals_repeated_total: counter
metric pyetcd_snapshot_obstacle: gauge {cause}
metric pyetcd_stranded: gauge {cause}
metric pyetcd_wire_held_bytes: gauge {part}
metric pyetcd_wire_refusals_total: counter {reason}
metric pyetcd_writes_refused_since_timestamp_seconds: gauge {reason}

python pyetcd: connect(endpoints=,**options) connect_async(endpoints=,**options) Alarm(member_id,type) AsyncChanges
  AsyncClient AsyncElection AsyncLease AsyncLock AsyncMirror AsyncRegistration AsyncSemaphore AsyncTransaction
  AsyncWatch AuthenticationFailed Cancelled Change(revision,events,merged) Changes Client ClientClosed ClusterChanged
  Compacted ConditionFailed Conflict DeleteResult(revision,deleted,previous) Election EtcdError Event(type,kv,previous)
  FutureRevision InvalidRequest KeyValue(key,value,create_revision,mod_revision,version,lease)
  KvHash(hash,revision,compact_revision) Lease LeaseInfo(id,ttl,granted_ttl,keys) LeaseLost LeaseNotFound Lock LockLost
  LockTimeout Member(id,name,peer_urls,client_urls,is_learner) Mirror MirrorSnapshot NoSpace Options OutcomeUnknown
  Permission(access,key,end) PermissionDenied PutResult(revision,previous) RangeResult(revision,items,total,more)
  RateExceeded Registration Semaphore
  Status(member_id,cluster_id,revision,version,leader,db_size,db_size_in_use,db_size_quota,raft_term,raft_index,raft_applied_index,is_learner,errors,storage_version)
  Transaction Txn TxnResult Unavailable Watch Acquisition AsyncAcquisition Slot AsyncSlot Leadership AsyncLeadership
  Shard AsyncShard Shards AsyncShards Counter AsyncCounter Queue AsyncQueue Job AsyncJob Settings AsyncSettings
  BadSetting FailedJob(id,value,reason) when(*conditions)
  get(key,*,prefix=,end=,limit=,revision=,sort_by=,descending=,serializable=,keys_only=,count_only=,min_mod_revision=,max_mod_revision=,min_create_revision=,max_create_revision=)
  put(key,value,*,lease=,keep_lease=,previous=) delete(key,*,prefix=,end=,previous=) exists(key,*,prefix=,end=)
  missing(key,*,prefix=,end=) value(key,*,prefix=,end=) version(key,*,prefix=,end=) create_revision(key,*,prefix=,end=)
  mod_revision(key,*,prefix=,end=) lease_id(key,*,prefix=,end=)
python pyetcd.client.txn: when(*conditions)
  get(key,*,prefix=,end=,limit=,revision=,sort_by=,descending=,serializable=,keys_only=,count_only=,min_mod_revision=,max_mod_revision=,min_create_revision=,max_create_revision=)
  put(key,value,*,lease=,keep_lease=,previous=) delete(key,*,prefix=,end=,previous=) exists(key,*,prefix=,end=)
  missing(key,*,prefix=,end=) value(key,*,prefix=,end=) version(key,*,prefix=,end=) create_revision(key,*,prefix=,end=)
  mod_revision(key,*,prefix=,end=) lease_id(key,*,prefix=,end=)
python pyetcd:AsyncChanges: async:next(timeout=) async:close() __aiter__() async:__anext__()
python pyetcd:AsyncClient: endpoints at(endpoints,**options) async:close(*,timeout=)
  async:get(key,*,revision=,serializable=,timeout=) async:get_text(key,default=,*,timeout=) async:exists(key,*,timeout=)
  async:count(prefix=,*,revision=,timeout=)
  async:range(key,*,prefix=,end=,timeout=,**options:limit|revision|sort_by|descending|serializable|keys_only|count_only|min_mod_revision|max_mod_revision|min_create_revision|max_create_revision)
  pages(prefix=,*,start=,end=,page_size=,revision=,keys_only=,serializable=,timeout=)
  scan(prefix=,**options:start|end|page_size|revision|keys_only|serializable|timeout)
  async:list(prefix=,**options:start|end|page_size|revision|keys_only|serializable|timeout)
  history(key,*,revision=,timeout=) async:put(key,value,*,lease=,ttl=,keep_lease=,previous=,timeout=)
  async:delete(key,*,prefix=,end=,previous=,timeout=) async:compact(revision,*,physical=,timeout=)
  async:txn(transaction,*,timeout=) async:create(key,value,*,lease=,ttl=,timeout=) async:replace(key,old,new,*,timeout=)
  async:update(key,change,*,timeout=) async:transact(function,*conditions,once=,timeout=)
  watch(key,*,prefix=,end=,start_revision=,previous=,only=) async:list_and_watch(prefix=,*,previous=)
  lease(ttl,*,on_lost=) lock(name,*,holder=,ttl=,timeout=,on_lost=)
  semaphore(name,size,*,holder=,ttl=,timeout=,on_lost=) election(name,value=,*,ttl=,timeout=,on_lost=)
  mirror(prefix=,*,on_change=,on_connected=,page_size=,timeout=)
  register(key,value,*,ttl=,timeout=,on_connected=,on_registered=) leases cluster maintenance auth
  async:call(method,request,*,repeatable=,timeout=) async:__aenter__() __await__()
  queue(name,*,attempts=,ttl=,remember=) shards(name,count,*,holder=,ttl=)
  settings(prefix,model,*,on_change=,on_error=,timeout=) counter(name)
python pyetcd:AsyncElection: held revision guard key check() async:wait_lost(timeout=) async:holder() acquire
  try_acquire cancel() release campaign async:leader() async:resign() async:proclaim(value) observe() async:__aenter__()
  acquisition async:run(work) stop()
python pyetcd:AsyncLease: id lost check() async:wait_lost(timeout=) async:revoke(*,timeout=) async:__aenter__()
  __await__()
python pyetcd:AsyncLock: held revision guard key check() async:wait_lost(timeout=) async:holder() acquire try_acquire
  cancel() release async:__aenter__() acquisition
python pyetcd:AsyncMirror: get(key,default=) get_text(key,default=) revision connected snapshot() changes()
  async:wait_revision(revision,timeout=) async:close() keys() values() items() async:__aenter__() __iter__()
  __getitem__(key) __contains__(key) __len__() __await__()
python pyetcd:AsyncRegistration: registered connected async:update(value,*,timeout=) async:close() async:__aenter__()
  __await__()
python pyetcd:AsyncSemaphore: held revision guard key check() async:wait_lost(timeout=) async:holder() acquire
  try_acquire cancel() release async:holders() async:__aenter__() acquisition
python pyetcd:AsyncTransaction: async:get(key) put(key,value,*,lease=,ttl=) delete(key)
python pyetcd:AsyncWatch: revision connected closed request_progress() async:next(timeout=) async:batch(timeout=)
  async:close() async:__aenter__() __aiter__() async:__anext__() __await__()
python pyetcd:Changes: next(timeout=) close() __iter__() __next__()
python pyetcd:Client: endpoints at(endpoints,**options) close(*,timeout=) get(key,*,revision=,serializable=,timeout=)
  get_text(key,default=,*,timeout=) exists(key,*,timeout=) count(prefix=,*,revision=,timeout=)
  range(key,*,prefix=,end=,timeout=,**options:limit|revision|sort_by|descending|serializable|keys_only|count_only|min_mod_revision|max_mod_revision|min_create_revision|max_create_revision)
  pages(prefix=,*,start=,end=,page_size=,revision=,keys_only=,serializable=,timeout=)
  scan(prefix=,**options:start|end|page_size|revision|keys_only|serializable|timeout)
  list(prefix=,**options:start|end|page_size|revision|keys_only|serializable|timeout) history(key,*,revision=,timeout=)
  put(key,value,*,lease=,ttl=,keep_lease=,previous=,timeout=) delete(key,*,prefix=,end=,previous=,timeout=)
  compact(revision,*,physical=,timeout=) txn(transaction,*,timeout=) create(key,value,*,lease=,ttl=,timeout=)
  replace(key,old,new,*,timeout=) update(key,change,*,timeout=) transact(function,*conditions,once=,timeout=)
  watch(key,*,prefix=,end=,start_revision=,previous=,only=) list_and_watch(prefix=,*,previous=) lease(ttl,*,on_lost=)
  lock(name,*,holder=,ttl=,timeout=,on_lost=) semaphore(name,size,*,holder=,ttl=,timeout=,on_lost=)
  election(name,value=,*,ttl=,timeout=,on_lost=) mirror(prefix=,*,on_change=,on_connected=,page_size=,timeout=)
  register(key,value,*,ttl=,timeout=,on_connected=,on_registered=) leases cluster maintenance auth
  call(method,request,*,repeatable=,timeout=) __enter__() queue(name,*,attempts=,ttl=,remember=)
  shards(name,count,*,holder=,ttl=) settings(prefix,model,*,on_change=,on_error=,timeout=) counter(name)
python pyetcd:Compacted: revision
python pyetcd:Election: held revision guard key check() wait_lost(timeout=) holder() acquire(timeout=,*,blocking=)
  try_acquire(timeout=) cancel() release() campaign(timeout=,*,blocking=) leader() resign() proclaim(value) observe()
  __enter__() acquisition run(work) stop()
python pyetcd:EtcdError: explain(cause) code message retryable
python pyetcd:Event: key value key_text text revision json()
python pyetcd:KeyValue: text key_text json()
python pyetcd:Lease: id lost check() wait_lost(timeout=) revoke(*,timeout=) __enter__
python pyetcd:Lock: held revision guard key check() wait_lost(timeout=) holder() acquire(timeout=,*,blocking=)
  try_acquire(timeout=) cancel() release() __enter__() acquisition
python pyetcd:Mirror: get(key,default=) get_text(key,default=) revision connected snapshot() changes()
  wait_revision(revision,timeout=) close() keys() values() items() __enter__ __iter__() __getitem__(key)
  __contains__(key) __len__()
python pyetcd:MirrorSnapshot: get(key,default=) get_text(key,default=) __iter__() __getitem__(key) __contains__(key)
  __len__() revision
python pyetcd:Options: user password token cacert cert key tls server_name insecure_skip_tls_verify discovery_srv
  discovery_srv_name insecure_discovery timeout dial_timeout failover_timeout namespace auto_sync_interval
python pyetcd:Permission: covers(key)
python pyetcd:RangeResult: first
python pyetcd:Registration: registered connected update(value,*,timeout=) close() __enter__
python pyetcd:Semaphore: held revision guard key check() wait_lost(timeout=) holder() acquire(timeout=,*,blocking=)
  try_acquire(timeout=) cancel() release() holders() __enter__() acquisition
python pyetcd:Transaction: get(key) put(key,value,*,lease=,ttl=) delete(key)
python pyetcd:Txn: then(*operations) otherwise(*operations)
python pyetcd:TxnResult: __getitem__(operation) __contains__(operation) __bool__() results
python pyetcd:Watch: revision connected closed request_progress() next(timeout=) batch(timeout=) close() __enter__
  __iter__() __next__()
python pyetcd:Acquisition: held revision guard key lease check() wait_lost(timeout=) holder() release()
python pyetcd:AsyncAcquisition: held revision guard key lease check() async:wait_lost(timeout=) async:holder()
  async:release()
python pyetcd:Slot: held revision guard key lease check() wait_lost(timeout=) holder() release() holders()
python pyetcd:AsyncSlot: held revision guard key lease check() async:wait_lost(timeout=) async:holder() async:release()
  async:holders()
python pyetcd:Leadership: held revision guard key lease check() wait_lost(timeout=) holder() release() leader() resign()
  proclaim(value) observe()
python pyetcd:AsyncLeadership: held revision guard key lease check() async:wait_lost(timeout=) async:holder()
  async:release() async:leader() async:resign() async:proclaim(value) observe()
python pyetcd:Shard: held revision guard key lease check() wait_lost(timeout=) holder() release() number
python pyetcd:AsyncShard: held revision guard key lease check() async:wait_lost(timeout=) async:holder() async:release()
  number
python pyetcd:Shards: run(work) stop()
python pyetcd:AsyncShards: async:run(work) stop()
python pyetcd:Counter: get(*,timeout=) add(amount=,*conditions,timeout=)
python pyetcd:AsyncCounter: async:get(*,timeout=) async:add(amount=,*conditions,timeout=)
python pyetcd:Queue: put(value,*conditions,id=,timeout=) claim(timeout=) claims(timeout=) run(work) stop() count()
  failed() retry(id) discard(id)
python pyetcd:AsyncQueue: async:put(value,*conditions,id=,timeout=) async:claim(timeout=) claims(timeout=)
  async:run(work) stop() async:count() async:failed() async:retry(id) async:discard(id)
python pyetcd:Job: id value attempt revision guard text json() lease held check() wait_lost(timeout=)
  finish(*operations) fail(reason) release()
python pyetcd:AsyncJob: id value attempt revision guard text json() lease held check() async:wait_lost(timeout=)
  async:finish(*operations) async:fail(reason) async:release()
python pyetcd:Settings: current errors connected wait_revision(revision,timeout=) close()
python pyetcd:AsyncSettings: current errors connected async:wait_revision(revision,timeout=) async:close()
python pyetcd:BadSetting: key reason
python pyetcd:Client().leases: grant(ttl,*,timeout=) renew(lease,*,timeout=) revoke(lease,*,timeout=)
  info(lease,*,keys=) ids()
python pyetcd:Client().cluster: members(*,serializable=) add(peer_urls,*,learner=) remove(member_id)
  update(member_id,peer_urls) promote(member_id) move_leader(member_id)
python pyetcd:Client().maintenance: status(*,timeout=) alarms() disarm(alarm=) defragment(*,timeout=)
  hash_kv(revision=,*,timeout=,retry=) snapshot(*,serializable=) save_snapshot(path,*,serializable=)
python pyetcd:Client().auth: token() enabled() enable() disable() users() add_user(name,password) delete_user(name)
  change_password(name,password) roles_of(user) grant_role(user,role) revoke_role(user,role) roles() add_role(name)
  delete_role(name) permissions(role) grant_permission(role,access,key,*,prefix=,end=)
  revoke_permission(role,key,*,prefix=,end=)
python pyetcd:AsyncClient().leases: async:grant(ttl,*,timeout=) async:renew(lease,*,timeout=)
  async:revoke(lease,*,timeout=) async:info(lease,*,keys=) async:ids()
python pyetcd:AsyncClient().cluster: async:members(*,serializable=) async:add(peer_urls,*,learner=)
  async:remove(member_id) async:update(member_id,peer_urls) async:promote(member_id) async:move_leader(member_id)
python pyetcd:AsyncClient().maintenance: async:status(*,timeout=) async:alarms() async:disarm(alarm=)
  async:defragment(*,timeout=) async:hash_kv(revision=,*,timeout=,retry=) snapshot(*,serializable=)
  async:save_snapshot(path,*,serializable=)
python pyetcd:AsyncClient().auth: async:token() async:enabled() async:enable() async:disable() async:users()
  async:add_user(name,password) async:delete_user(name) async:change_password(name,password) async:roles_of(user)
  async:grant_role(user,role) async:revoke_role(user,role) async:roles() async:add_role(name) async:delete_role(name)
  async:permissions(role) async:grant_permission(role,access,key,*,prefix=,end=)
  async:revoke_permission(role,key,*,prefix=,end=)
python pyetcd.explore: Conflict ExportReport(count=,size=,warnings=) Monitor(client,*,finds_members=)
  Progress(done,total,result) Refused accounts(client) changed_fields(old,new) compare(client,items)
  count_keys(client,prefix=) decode(value,form=) delete(client,key,*,mod_revision)
  delete_prefix(client,prefix,*,revision) deleted_keys(client,prefix,*,whole=,text=) diff(old,new,*,whole=)
  encode(text,form) export(client,prefix=,format=,*,strip_prefix=,skip_leased=,skip_binary=,report=) finish(work)
  history(client,key,*,before=) is_kubernetes(key,value) key_text(key) leases(client,*,start=,limit=)
  list_keys(client,prefix=,*,separator=,start=,limit=) locks(client,prefix=)
  moments(client,prefix,*,separator=,whole=,deleter=)
  parse_import(data,*,name=,format=,prefix=,separator=,strip_prefix=,skip_leased=) parse_key(text)
  plan_revert(client,prefix,past,*,one_key=) prepare_revert(client,prefix,revision,archived=,*,only_archived=,one_key=)
  readable(client,prefix=) rights(client) save(client,key,value,*,mod_revision,ttl=,lease=)
  search(client,text,prefix=,*,in_values=,start=) space(client,prefix=,*,separator=,depth=,most=,history=)
  plan_undo(client,revisions,prefix=,archived=) with_locks(plan) with_expired(plan)
  write(client,changes,*,allow_kubernetes=) write_revert(client,plan)
python pyetcd.explore:Conflict: current original
python pyetcd.explore.keys:Page: entries next
python pyetcd.explore.keys:Entry: key mod_revision
python pyetcd.explore.past:Revision: change
python pyetcd.explore.files.importing:Imported: warnings
python pyetcd.embed: Member(data_dir,**flags) StartFailed together(*members,timeout_seconds=)
python pyetcd.embed:Member: async_client(**options) client(**options) client_url endpoint failure running
  start(timeout_seconds=) stop(timeout_seconds=) __enter__() async:__aenter__()
python pyetcd.testing: Cluster Server(data_dir,*,tls=,users=,**flags) cluster(directory,size=,*,tls=,users=,**flags)
python pyetcd.testing:Server: advance(seconds) async_client(**options) client(**options) compact(revision=,**options)
  kill() restart() start(timeout_seconds=) stop(timeout_seconds=) client_url data_dir endpoint launch() log() name
  peer_url pid running wait_ready(timeout_seconds=) __enter__() client_options(**options) cut_off(client)
  reconnect(client) lose_next_answer(client,*,after=) end_lease(holder,**options)
python pyetcd.testing:Cluster: advance(seconds) async_client(**options) client(**options) compact(revision=,**options)
  kill() restart() start(timeout_seconds=) stop() endpoints followers() heal() leader(timeout_seconds=) partition(*side)
  __getitem__(index) client_options(**options) cut_off(client) reconnect(client) lose_next_answer(client,*,after=)
  end_lease(holder,**options)
python pytest_pyetcd: etcd etcd_client etcd_cluster etcd_cluster_session etcd_factory etcd_session etcd_async_client
  etcd_cluster_factory
python pyetcd.client.aio.observer:AsyncObserver: async:aclose()
python pyetcd.client.blocking.observer:Observer: close()
