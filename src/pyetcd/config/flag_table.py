"""The table of all flags of `etcd` 3.7.5, and of pyetcd's own: name, kind, target field and help.

The parser, the `ETCD_*` variables, the configuration file's top-level keys and the help text all derive from
it. Names, kinds and defaults are etcd's; the descriptions are ours. `field` is a path in `ServerConfig`, and
a flag without one is handled by name. `shown` is the default that the help prints, or None to print none.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final, NamedTuple

from pyetcd.config.server_config import DEFAULT_AUDIT_ROTATION


class ValueKind(Enum):
    """How a value is read."""

    STRING = auto()
    BOOL = auto()
    INT = auto()  # int64
    UINT = auto()  # uint64
    UINT32 = auto()
    MILLISECONDS = auto()  # parsed like UINT
    DURATION = auto()  # Go duration on the command line, nanoseconds in the file, seconds in the field
    URLS = auto()
    ORIGINS = auto()  # URLs or `*`
    STRINGS = auto()  # comma-separated, order kept
    UNIQUE = auto()  # comma-separated, sorted, each once
    FEATURES = auto()
    CHOICE = auto()  # one of `choices`
    CHOICES = auto()  # some of `choices`
    SIZE = auto()  # bytes, with or without a unit; not in etcd
    QUOTAS = auto()  # comma-separated PREFIX=SIZE, which repeated flags add up; not in etcd
    IGNORED = auto()  # an obsolete flag, accepted without effect


class Flag(NamedTuple):
    """One flag. `in_file`: whether the configuration file knows it as a top-level key of the same name."""

    name: str
    kind: ValueKind
    field: str
    section: str = ""
    shown: str | None = ""
    help: str = ""
    in_file: bool = True
    choices: tuple[str, ...] = ()

    @property
    def is_bool(self) -> bool:
        """Whether the flag may be given without a value."""
        return self.kind in (ValueKind.BOOL, ValueKind.IGNORED)

    @property
    def is_ours(self) -> bool:
        """Whether etcd lacks the flag, so that its forms and errors need not be Go's."""
        return self.name.startswith("archive") or self.help.endswith("Not in etcd.")

    @property
    def variable(self) -> str:
        """The environment variable that sets it."""
        return "ETCD_" + self.name.upper().replace("-", "_")


MEMBER: Final = "Member"
CLUSTERING: Final = "Clustering"
SECURITY: Final = "Security"
AUTH: Final = "Auth"
PROFILING: Final = "Profiling and Monitoring"
LOGGING: Final = "Logging"
TRACING: Final = "Distributed tracing"
FEATURES: Final = "Features"
ARCHIVE: Final = "Continuous archive (not in etcd)"
UNSAFE: Final = "Unsafe feature"

SECTIONS: Final = (MEMBER, CLUSTERING, SECURITY, AUTH, PROFILING, LOGGING, TRACING, FEATURES, ARCHIVE, UNSAFE)
V2_STAGES: Final = ("write-only", "write-only-skip-check", "write-only-drop-data", "gone")
_ROTATION: Final = '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}'
_PEER: Final = "http://localhost:2380"
_CLIENT: Final = "http://localhost:2379"

_S, _B, _I, _U, _D = ValueKind.STRING, ValueKind.BOOL, ValueKind.INT, ValueKind.UINT, ValueKind.DURATION

_MEMBER_FLAGS: Final = (
    ("name", _S, "name", "default", "Human-readable name of this member."),
    ("data-dir", _S, "data_dir", "${name}.etcd", "Directory that holds the member's data."),
    ("wal-dir", _S, "wal_dir", "", "Separate directory for the write-ahead log."),
    (
        "snapshot-count",
        _U,
        "snapshot_count",
        "10000",
        "Applied entries after which a snapshot is written to disk. 256 MiB of entries cause one sooner.",
    ),
    (
        "heartbeat-interval",
        ValueKind.MILLISECONDS,
        "heartbeat_interval_ms",
        "100",
        "Milliseconds between two heartbeats of the leader.",
    ),
    (
        "election-timeout",
        ValueKind.MILLISECONDS,
        "election_timeout_ms",
        "1000",
        "Milliseconds without a leader until a member stands for election.",
    ),
    (
        "initial-election-tick-advance",
        _B,
        "initial_election_tick_advance",
        "true",
        "Skip most of the first election timeout after a start, to have a leader sooner.",
    ),
    (
        "listen-peer-urls",
        ValueKind.URLS,
        "listen_peer_urls",
        _PEER,
        "URLs on which other members are served.",
    ),
    (
        "listen-client-urls",
        ValueKind.URLS,
        "listen_client_urls",
        _CLIENT,
        "URLs on which clients are served: gRPC, and plain HTTP unless --listen-client-http-urls takes it.",
    ),
    (
        "listen-client-http-urls",
        ValueKind.URLS,
        "listen_client_http_urls",
        "",
        "URLs for plain HTTP alone. With it, --listen-client-urls serve only gRPC.",
    ),
    (
        "max-snapshots",
        _U,
        "max_snapshots",
        "5",
        "Snapshot files to keep, 0 keeps all. Deprecated since v3.6.",
    ),
    ("max-wals", _U, "max_wals", "5", "Log segments to keep, 0 keeps all."),
    ("memory-mlock", _B, "memory_mlock", None, "Lock the member's memory into RAM."),
    (
        "quota-backend-bytes",
        _I,
        "quota_backend_bytes",
        "0",
        "Size of the database at which an alarm stops writes that add to it. 0: 2GiB; below 0: no limit.",
    ),
    (
        "backend-bbolt-freelist-type",
        _S,
        "backend_freelist_type",
        "map",
        "How free pages are kept in memory, array or map. Has no effect in pyetcd.",
    ),
    (
        "backend-batch-interval",
        _D,
        "backend_batch_interval_seconds",
        "",
        "Longest time until buffered writes are committed to the database file.",
    ),
    (
        "backend-batch-limit",
        _I,
        "backend_batch_limit",
        "0",
        "Buffered writes after which they are committed to the database file.",
    ),
    (
        "memory-budget-bytes",
        ValueKind.SIZE,
        "memory_budget_bytes",
        "0",
        "Memory for requests and responses in progress. Beyond it the heaviest connections wait. "
        "0: 256MiB, or a quarter of the cgroup's memory limit if that is less. Not in etcd.",
    ),
    ("max-txn-ops", _U, "max_txn_ops", "128", "Operations allowed in one branch of a transaction."),
    (
        "max-request-bytes",
        _U,
        "max_request_bytes",
        "1572864",
        "Largest request taken from a client, in bytes.",
    ),
    (
        "max-concurrent-streams",
        ValueKind.UINT32,
        "max_concurrent_streams",
        "math.MaxUint32",
        "Streams a client may have open at a time.",
    ),
    (
        "grpc-keepalive-min-time",
        _D,
        "grpc_keepalive_min_time_seconds",
        "5s",
        "A client that pings more often than this is disconnected.",
    ),
    (
        "grpc-keepalive-interval",
        _D,
        "grpc_keepalive_interval_seconds",
        "2h",
        "A connection silent for so long is pinged (0 for never).",
    ),
    (
        "grpc-keepalive-timeout",
        _D,
        "grpc_keepalive_timeout_seconds",
        "20s",
        "A ping not answered in this time closes the connection (0 for never).",
    ),
    ("socket-reuse-port", _B, "socket_reuse_port", "false", "Set SO_REUSEPORT on listening sockets.", False),
    (
        "socket-reuse-address",
        _B,
        "socket_reuse_address",
        "false",
        "Set SO_REUSEADDR on listening sockets.",
        False,
    ),
    ("enable-grpc-gateway", _B, "enable_grpc_gateway", None, "Serve the JSON gateway under /v3."),
    (
        "raft-read-timeout",
        _D,
        "raft_read_timeout_seconds",
        "5s",
        "Time to wait for data on a connection from a member, at least 5s.",
        False,
    ),
    (
        "raft-write-timeout",
        _D,
        "raft_write_timeout_seconds",
        "5s",
        "Time a write on a connection to a member may take, at least 5s.",
        False,
    ),
    (
        "feature-gates",
        ValueKind.FEATURES,
        "features",
        "",
        "Switches for alpha and beta features, as name=true,name=false. Setting InitialCorruptCheck or "
        "CompactHashCheck lets Go members hash too, which stalls them. The features are:",
    ),
)

_CLUSTERING_FLAGS: Final = (
    (
        "initial-advertise-peer-urls",
        ValueKind.URLS,
        "initial_advertise_peer_urls",
        _PEER,
        "URLs under which the other members reach this one.",
    ),
    (
        "initial-cluster",
        _S,
        "initial_cluster",
        f"default={_PEER}",
        "The first members, as name=peer-url,name=peer-url. Used when the data directory is empty.",
    ),
    (
        "initial-cluster-state",
        ValueKind.CHOICE,
        "initial_cluster_state",
        "new",
        "'new' to found a cluster, 'existing' to join one. Without effect once there is data.",
    ),
    (
        "initial-cluster-token",
        _S,
        "initial_cluster_token",
        "etcd-cluster",
        "Part of the cluster's ID: clusters with different tokens never talk to each other.",
    ),
    (
        "advertise-client-urls",
        ValueKind.URLS,
        "advertise_client_urls",
        _CLIENT,
        "URLs under which clients reach this member; clients get them with the list of members.",
    ),
    ("discovery-token", _S, "discovery.token", "", "Discovery: the token of the cluster to found.", False),
    (
        "discovery-endpoints",
        ValueKind.UNIQUE,
        "discovery.endpoints",
        "",
        "Discovery: the etcd cluster through which the first members find each other.",
        False,
    ),
    (
        "discovery-dial-timeout",
        _D,
        "discovery.dial_timeout_seconds",
        "2s",
        "Discovery: time allowed for a connection to come up.",
        False,
    ),
    (
        "discovery-request-timeout",
        _D,
        "discovery.request_timeout_seconds",
        "5s",
        "Discovery: time allowed for a request, connection aside.",
        False,
    ),
    (
        "discovery-keepalive-time",
        _D,
        "discovery.keepalive_time_seconds",
        "2s",
        "Discovery: time between two keepalive pings.",
        False,
    ),
    (
        "discovery-keepalive-timeout",
        _D,
        "discovery.keepalive_timeout_seconds",
        "6s",
        "Discovery: time allowed for the answer to a ping.",
        False,
    ),
    (
        "discovery-insecure-transport",
        _B,
        "discovery.insecure_transport",
        "true",
        "Discovery: connect without TLS.",
        False,
    ),
    (
        "discovery-insecure-skip-tls-verify",
        _B,
        "discovery.insecure_skip_tls_verify",
        "false",
        "Discovery: do not verify the server's certificate. For tests only.",
        False,
    ),
    ("discovery-cert", _S, "discovery.cert", "", "Discovery: our TLS certificate file.", False),
    ("discovery-key", _S, "discovery.key", "", "Discovery: our TLS key file.", False),
    ("discovery-cacert", _S, "discovery.cacert", "", "Discovery: CA file to verify the server with.", False),
    ("discovery-user", _S, "discovery.user", "", "Discovery: user name, or name:password.", False),
    (
        "discovery-password",
        _S,
        "discovery.password",
        "",
        "Discovery: password, if not given with the name.",
        False,
    ),
    (
        "discovery-fallback",
        ValueKind.CHOICE,
        "",
        "exit",
        "What to do when discovery fails. Only 'exit' is supported.",
        False,
    ),
    ("discovery-srv", _S, "discovery.srv", "", "DNS domain whose SRV records name the first members."),
    ("discovery-srv-name", _S, "discovery.srv_name", "", "Suffix to the SRV service name asked for."),
    (
        "strict-reconfig-check",
        _B,
        "strict_reconfig_check",
        "true",
        "Refuse changes of membership that would cost the quorum.",
    ),
    (
        "pre-vote",
        _B,
        "pre_vote",
        "true",
        "Hold a pre-vote before an election, so that a returning member does not depose the leader.",
    ),
    (
        "leader-priority",
        ValueKind.UINT32,
        "leader_priority",
        "0",
        "A leader hands over to a healthy voter whose number is higher than its own. Not in etcd.",
    ),
    (
        "auto-compaction-retention",
        _S,
        "auto_compaction_retention",
        "0",
        "History to keep: a time, in hours where no unit is given, or a number of revisions. 0 keeps all. "
        "In size mode: a size such as 500MB or a share of the quota, by default 50%.",
    ),
    (
        "auto-compaction-mode",
        _S,
        "auto_compaction_mode",
        "periodic",
        "What --auto-compaction-retention counts: 'periodic' for time, 'revision' for revisions, "
        "'size' (not in etcd) for bytes of the database in use.",
    ),
    (
        "v2-deprecation",
        ValueKind.CHOICES,
        "",
        "write-only",
        "Stage of the removal of the v2 store. Deprecated; the default is in force whatever is given.",
    ),
)

_SECURITY_FLAGS: Final = (
    ("cert-file", _S, "client_tls.cert_file", "", "TLS certificate file for clients.", False),
    ("key-file", _S, "client_tls.key_file", "", "TLS key file for clients.", False),
    (
        "client-cert-auth",
        _B,
        "client_tls.client_cert_auth",
        "false",
        "Require certificates of clients and verify them.",
        False,
    ),
    (
        "client-cert-file",
        _S,
        "client_tls.client_cert_file",
        "",
        "Certificate file to use as a client, where --cert-file is for servers only.",
        False,
    ),
    (
        "client-key-file",
        _S,
        "client_tls.client_key_file",
        "",
        "Key file to use as a client, where --key-file is for servers only.",
        False,
    ),
    ("client-crl-file", _S, "client_tls.crl_file", "", "Revocation list of client certificates.", False),
    (
        "client-cert-allowed-hostname",
        ValueKind.STRINGS,
        "client_tls.allowed_hostnames",
        "",
        "Host names, comma-separated, of which a client certificate has to carry one.",
        False,
    ),
    ("trusted-ca-file", _S, "client_tls.trusted_ca_file", "", "CA file to verify clients with.", False),
    ("auto-tls", _B, "client_tls.auto_tls", "false", "Serve clients with a self-signed certificate.", False),
    ("peer-cert-file", _S, "peer_tls.cert_file", "", "TLS certificate file for members.", False),
    ("peer-key-file", _S, "peer_tls.key_file", "", "TLS key file for members.", False),
    (
        "peer-client-cert-auth",
        _B,
        "peer_tls.client_cert_auth",
        "false",
        "Require certificates of members and verify them.",
        False,
    ),
    (
        "peer-client-cert-file",
        _S,
        "peer_tls.client_cert_file",
        "",
        "Certificate file to call members with, where --peer-cert-file is for servers only.",
        False,
    ),
    (
        "peer-client-key-file",
        _S,
        "peer_tls.client_key_file",
        "",
        "Key file to call members with, where --peer-key-file is for servers only.",
        False,
    ),
    ("peer-trusted-ca-file", _S, "peer_tls.trusted_ca_file", "", "CA file to verify members with.", False),
    (
        "peer-cert-allowed-cn",
        ValueKind.STRINGS,
        "peer_tls.allowed_cns",
        "",
        "Common names, comma-separated, of which a member's certificate has to carry one.",
        False,
    ),
    (
        "peer-cert-allowed-hostname",
        ValueKind.STRINGS,
        "peer_tls.allowed_hostnames",
        "",
        "Host names, comma-separated, of which a member's certificate has to carry one.",
        False,
    ),
    (
        "peer-auto-tls",
        _B,
        "peer_tls.auto_tls",
        "false",
        "Talk to members with a self-signed certificate.",
        False,
    ),
    (
        "self-signed-cert-validity",
        _U,
        "self_signed_cert_validity_years",
        "1",
        "Years for which certificates of --auto-tls and --peer-auto-tls are valid.",
    ),
    ("peer-crl-file", _S, "peer_tls.crl_file", "", "Revocation list of members' certificates.", False),
    (
        "cipher-suites",
        ValueKind.STRINGS,
        "cipher_suites",
        "",
        "TLS cipher suites by Go's names, comma-separated. Empty leaves the choice to the TLS library.",
    ),
    (
        "cors",
        ValueKind.ORIGINS,
        "cors",
        "*",
        "Origins that browsers may call from, comma-separated (* or empty: all).",
    ),
    (
        "host-whitelist",
        ValueKind.UNIQUE,
        "host_whitelist",
        "*",
        "Host names that requests without TLS may be addressed to (* or empty: all).",
    ),
    ("tls-min-version", _S, "tls_min_version", "TLS1.2", "Lowest TLS version accepted, TLS1.2 or TLS1.3."),
    (
        "tls-max-version",
        _S,
        "tls_max_version",
        "",
        "Highest TLS version accepted, TLS1.2 or TLS1.3 (empty: highest).",
    ),
)

_AUTH_FLAGS: Final = (
    ("auth-token", _S, "auth_token", "simple", "Kind of token and its options, 'simple' or 'jwt,...'."),
    ("bcrypt-cost", _U, "bcrypt_cost", "10", "Cost of hashing a password with bcrypt, 4 to 31."),
    ("auth-token-ttl", _U, "auth_token_ttl_seconds", "300", "Seconds a simple token lives unused."),
    (
        "password-cache-ttl",
        _D,
        "password_cache_ttl_seconds",
        "0s",
        "How long a password that was right is remembered, in memory and salted (0: never). Not in etcd.",
    ),
    (
        "max-requests-per-user",
        ValueKind.UINT32,
        "max_requests_per_user",
        "0",
        "Requests a second that one user may make (0: any number). Not in etcd.",
    ),
    (
        "max-requests-per-connection",
        ValueKind.UINT32,
        "max_requests_per_connection",
        "0",
        "Requests a second that may come over one connection (0: any number). Not in etcd.",
    ),
)

_PROFILING_FLAGS: Final = (
    (
        "enable-pprof",
        _B,
        "enable_pprof",
        "false",
        'Serve profiling data on the client URLs under "/debug/pprof/".',
    ),
    (
        "metrics",
        _S,
        "metrics",
        "basic",
        "How much is measured: 'basic', or 'extensive' for gRPC histograms too.",
    ),
    (
        "listen-metrics-urls",
        ValueKind.URLS,
        "listen_metrics_urls",
        "",
        "URLs for /metrics and /health alone; https takes the certificate for clients.",
    ),
)

_LOGGING_FLAGS: Final = (
    ("logger", _S, "logging.logger", "zap", "Logger to use. Only 'zap' is supported."),
    (
        "log-outputs",
        ValueKind.UNIQUE,
        "logging.outputs",
        "default",
        "Where to log, comma-separated: 'default', 'stdout', 'stderr', 'systemd/journal' or files.",
    ),
    (
        "log-level",
        _S,
        "logging.level",
        "info",
        "Lowest level logged: debug, info, warn, error, panic or fatal.",
    ),
    ("log-format", _S, "logging.format", "json", "Log format, json or console."),
    ("enable-log-rotation", _B, "logging.rotation", "false", "Rotate the log file."),
    (
        "log-rotation-config-json",
        _S,
        "logging.rotation_json",
        _ROTATION,
        "When to rotate: maxsize in MB, maxage in days, maxbackups (0: no bound), localtime, compress.",
    ),
    (
        "audit-log-path",
        _S,
        "audit.path",
        "",
        "Audit log of each call's user and outcome: a file, stdout or stderr (empty: none). Not in etcd.",
    ),
    (
        "audit-log-rotation-config-json",
        _S,
        "audit.rotation_json",
        DEFAULT_AUDIT_ROTATION,
        "When to rotate the audit log, in the form of --log-rotation-config-json. Not in etcd.",
    ),
    (
        "warning-unary-request-duration",
        _D,
        "warning_unary_request_duration_seconds",
        "300ms",
        "A request that takes longer is logged.",
    ),
)

_TRACING_FLAGS: Final = (
    ("enable-distributed-tracing", _B, "tracing.enabled", "false", "Send OpenTelemetry traces."),
    ("distributed-tracing-address", _S, "tracing.address", "localhost:4317", "Collector to send traces to."),
    (
        "distributed-tracing-service-name",
        _S,
        "tracing.service_name",
        "etcd",
        "Service name, the same for all members.",
    ),
    (
        "distributed-tracing-instance-id",
        _S,
        "tracing.instance_id",
        "",
        "Instance name, different for every member.",
    ),
    (
        "distributed-tracing-sampling-rate",
        _I,
        "tracing.sampling_rate_per_million",
        "0",
        "Spans to sample per million.",
    ),
)

_FEATURE_FLAGS: Final = (
    (
        "corrupt-check-time",
        _D,
        "corrupt_check_time_seconds",
        "12h",
        "Time between two comparisons of data with peers; 0s: never. If given, Go members hash too, and "
        "stall meanwhile.",
    ),
    (
        "compact-hash-check-time",
        _D,
        "compact_hash_check_time_seconds",
        "1m",
        "Time between two comparisons of compaction hashes by the leader. If given, a Go member that lacks "
        "the hash computes it, and stalls meanwhile.",
    ),
    (
        "compaction-batch-limit",
        _I,
        "compaction_batch_limit",
        "1000",
        "Revisions looked at in one step of a compaction.",
    ),
    (
        "peer-skip-client-san-verification",
        _B,
        "peer_tls.skip_client_san_verify",
        "false",
        "Do not compare a member's address with its certificate.",
        False,
    ),
    (
        "watch-progress-notify-interval",
        _D,
        "watch_progress_notify_interval_seconds",
        "10m",
        "Time between two progress notifications to watchers that asked for them.",
    ),
    (
        "warning-apply-duration",
        _D,
        "warning_apply_duration_seconds",
        "100ms",
        "An entry that takes longer to apply is logged.",
    ),
    (
        "bootstrap-defrag-threshold-megabytes",
        _U,
        "bootstrap_defrag_threshold_megabytes",
        None,
        "Defragment at the start if that frees at least so much. 0 is never.",
    ),
    ("max-learners", _I, "max_learners", "1", "Most learners that the cluster may have."),
    (
        "compaction-sleep-interval",
        _D,
        "compaction_sleep_interval_seconds",
        None,
        "Pause between two steps of a compaction.",
    ),
    (
        "downgrade-check-time",
        _D,
        "downgrade_check_time_seconds",
        None,
        "Time between two checks of a downgrade in progress.",
    ),
    (
        "autopilot",
        _B,
        "autopilot",
        "false",
        "Look after the cluster: keep the database below its quota, heal a member that has lost its data, "
        "move the leader off a slow disk, promote learners and renew generated certificates. During the "
        "alarm CORRUPT, it has Go members hash, which stalls them. Not in etcd.",
    ),
    (
        "prefix-quota",
        ValueKind.QUOTAS,
        "prefix_quota",
        "",
        "Comma-separated PREFIX=SIZE, such as /logs/=100MB: refuse writes that would let the live keys and "
        "values under the prefix exceed the size. May be repeated. Not in etcd.",
    ),
    (
        "auto-defrag",
        _B,
        "auto_defrag",
        "false",
        "Defragment when much of the database is free, one member at a time, the leader last. Not in etcd.",
    ),
    (
        "auto-defrag-free-percent",
        _U,
        "auto_defrag_free_percent",
        "50",
        "Share of the database that must be free for --auto-defrag. Not in etcd.",
    ),
    (
        "auto-disarm",
        _B,
        "auto_disarm",
        "false",
        "Clear this member's NOSPACE alarm once compactions have made room, defragmenting if need be. "
        "Not in etcd.",
    ),
    (
        "auto-promote-learners",
        _B,
        "auto_promote_learners",
        "false",
        "As leader, promote learners once they are in sync. Not in etcd.",
    ),
    (
        "shadow",
        _B,
        "shadow",
        "false",
        "Join as a learner on trial: it compares its data with the voters', cannot raise an alarm, and is "
        "never promoted automatically. Not in etcd.",
    ),
    (
        "snapshot-catchup-entries",
        _U,
        "snapshot_catchup_entries",
        None,
        "Applied entries to keep in memory for members that lag.",
    ),
)

_ARCHIVE_FLAGS: Final = (
    ("archive", _S, "archive.place", "", "Archive all changes in this directory, or in s3://BUCKET/PREFIX."),
    ("archive-interval", _D, "archive.interval_seconds", "10s", "Time between writes to the archive."),
    ("archive-base-interval", _D, "archive.base_interval_seconds", "24h", "Time between full copies."),
    ("archive-retention", _D, "archive.retention_seconds", "168h", "History to keep. 0 keeps all."),
    (
        "archive-max-pending-bytes",
        ValueKind.SIZE,
        "archive.max_pending_bytes",
        "256MiB",
        "Memory for unsent changes.",
    ),
    ("archive-key-file", _S, "archive.key_file", "", "Encrypt with the 256-bit key in this file."),
    ("archive-from", _S, "archive.source", "leader", "Who should write: 'leader' or 'follower'."),
)

_UNSAFE_FLAGS: Final = (
    (
        "force-new-cluster",
        _B,
        "force_new_cluster",
        "false",
        "Remove all other members, and continue as a cluster of one with this member's data.",
    ),
    ("unsafe-no-fsync", _B, "unsafe_no_fsync", "false", "Do not fsync. Data will be lost in a crash."),
)

_CHOICES: Final = {
    "initial-cluster-state": ("new", "existing"),
    "discovery-fallback": ("exit", "proxy"),
    "v2-deprecation": V2_STAGES,
}

# Obsolete flags that etcd accepts without effect, and flags that the help does not list.
_IGNORED_NAMES: Final = (
    "cluster-active-size",
    "cluster-remove-delay",
    "cluster-sync-interval",
    "config",
    "force",
    "max-result-buffer",
    "max-retry-attempts",
    "peer-heartbeat-interval",
    "peer-election-timeout",
    "retry-interval",
    "snapshot",
    "v",
    "vv",
    "test.coverprofile",
    "test.outputdir",
)


def _build() -> tuple[Flag, ...]:
    tables = (
        _MEMBER_FLAGS,
        _CLUSTERING_FLAGS,
        _SECURITY_FLAGS,
        _AUTH_FLAGS,
        _PROFILING_FLAGS,
        _LOGGING_FLAGS,
        _TRACING_FLAGS,
        _FEATURE_FLAGS,
        _ARCHIVE_FLAGS,
        _UNSAFE_FLAGS,
    )
    flags: list[Flag] = []
    for section, table in zip(SECTIONS, tables, strict=True):
        for name, kind, field, shown, text, *rest in table:
            in_file = bool(rest[0]) if rest else True
            flags.append(Flag(name, kind, field, section, shown, text, in_file, _CHOICES.get(name, ())))
    flags.append(Flag("config-file", ValueKind.STRING, "", in_file=False))
    flags.append(Flag("version", ValueKind.BOOL, "", in_file=False))
    flags.extend(Flag(name, ValueKind.IGNORED, "", in_file=False) for name in _IGNORED_NAMES)
    return tuple(flags)


FLAGS: Final[tuple[Flag, ...]] = _build()
BY_NAME: Final[dict[str, Flag]] = {flag.name: flag for flag in FLAGS}
