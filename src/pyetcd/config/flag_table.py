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
    ORIGINS = auto()  # origins or `*`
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
    section: str = ""  # follows from the list that holds the row
    shown: str | None = ""
    help: str = ""
    in_file: bool = True
    choices: tuple[str, ...] = ()
    is_ours: bool = False  # etcd lacks the flag, so its forms and errors need not be Go's

    @property
    def is_bool(self) -> bool:
        """Whether the flag may be given without a value."""
        return self.kind in (ValueKind.BOOL, ValueKind.IGNORED)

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

_MEMBER_FLAGS: Final = (
    Flag("name", ValueKind.STRING, field="name", shown="default", help="Human-readable name of this member."),
    Flag(
        "data-dir",
        ValueKind.STRING,
        field="data_dir",
        shown="${name}.etcd",
        help="Directory that holds the member's data.",
    ),
    Flag("wal-dir", ValueKind.STRING, field="wal_dir", help="Separate directory for the write-ahead log."),
    Flag(
        "snapshot-count",
        ValueKind.UINT,
        field="snapshot_count",
        shown="10000",
        help="Applied entries after which a snapshot is written to disk. 256 MiB of entries cause one "
        "sooner.",
    ),
    Flag(
        "heartbeat-interval",
        ValueKind.MILLISECONDS,
        field="heartbeat_interval_ms",
        shown="100",
        help="Milliseconds between two heartbeats of the leader.",
    ),
    Flag(
        "election-timeout",
        ValueKind.MILLISECONDS,
        field="election_timeout_ms",
        shown="1000",
        help="Milliseconds without a leader until a member stands for election.",
    ),
    Flag(
        "initial-election-tick-advance",
        ValueKind.BOOL,
        field="initial_election_tick_advance",
        shown="true",
        help="Skip most of the first election timeout after a start, to have a leader sooner.",
    ),
    Flag(
        "listen-peer-urls",
        ValueKind.URLS,
        field="listen_peer_urls",
        shown=_PEER,
        help="URLs on which other members are served.",
    ),
    Flag(
        "listen-client-urls",
        ValueKind.URLS,
        field="listen_client_urls",
        shown=_CLIENT,
        help="URLs on which clients are served: gRPC, and plain HTTP unless --listen-client-http-urls takes "
        "it.",
    ),
    Flag(
        "listen-client-http-urls",
        ValueKind.URLS,
        field="listen_client_http_urls",
        help="URLs for plain HTTP alone. With it, --listen-client-urls serve only gRPC.",
    ),
    Flag(
        "max-snapshots",
        ValueKind.UINT,
        field="max_snapshots",
        shown="5",
        help="Snapshot files to keep, 0 keeps all. Deprecated since v3.6.",
    ),
    Flag("max-wals", ValueKind.UINT, field="max_wals", shown="5", help="Log segments to keep, 0 keeps all."),
    Flag(
        "memory-mlock",
        ValueKind.BOOL,
        field="memory_mlock",
        shown=None,
        help="Lock the member's memory into RAM.",
    ),
    Flag(
        "quota-backend-bytes",
        ValueKind.INT,
        field="quota_backend_bytes",
        shown="0",
        help="Size of the database at which an alarm stops writes that add to it. 0: 2GiB; below 0: no "
        "limit.",
    ),
    Flag(
        "backend-bbolt-freelist-type",
        ValueKind.STRING,
        field="backend_freelist_type",
        shown="map",
        help="How free pages are kept in memory, array or map. Has no effect in pyetcd.",
    ),
    Flag(
        "backend-batch-interval",
        ValueKind.DURATION,
        field="backend_batch_interval_seconds",
        help="Longest time until buffered writes are committed to the database file.",
    ),
    Flag(
        "backend-batch-limit",
        ValueKind.INT,
        field="backend_batch_limit",
        shown="0",
        help="Buffered writes after which they are committed to the database file.",
    ),
    Flag(
        "memory-budget-bytes",
        ValueKind.SIZE,
        field="memory_budget_bytes",
        shown="0",
        help="Memory for requests and responses in progress. Beyond it the heaviest connections wait. 0: "
        "256MiB, or a quarter of the cgroup's memory limit if that is less. Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "max-txn-ops",
        ValueKind.UINT,
        field="max_txn_ops",
        shown="128",
        help="Operations allowed in one branch of a transaction.",
    ),
    Flag(
        "max-request-bytes",
        ValueKind.UINT,
        field="max_request_bytes",
        shown="1572864",
        help="Largest request taken from a client, in bytes.",
    ),
    Flag(
        "max-concurrent-streams",
        ValueKind.UINT32,
        field="max_concurrent_streams",
        shown="math.MaxUint32",
        help="Streams a client may have open at a time.",
    ),
    Flag(
        "grpc-keepalive-min-time",
        ValueKind.DURATION,
        field="grpc_keepalive_min_time_seconds",
        shown="5s",
        help="A client that pings more often than this is disconnected.",
    ),
    Flag(
        "grpc-keepalive-interval",
        ValueKind.DURATION,
        field="grpc_keepalive_interval_seconds",
        shown="2h",
        help="A connection silent for so long is pinged (0 for never).",
    ),
    Flag(
        "grpc-keepalive-timeout",
        ValueKind.DURATION,
        field="grpc_keepalive_timeout_seconds",
        shown="20s",
        help="A ping not answered in this time closes the connection (0 for never).",
    ),
    Flag(
        "socket-reuse-port",
        ValueKind.BOOL,
        field="socket_reuse_port",
        shown="false",
        help="Set SO_REUSEPORT on listening sockets.",
        in_file=False,
    ),
    Flag(
        "socket-reuse-address",
        ValueKind.BOOL,
        field="socket_reuse_address",
        shown="false",
        help="Set SO_REUSEADDR on listening sockets.",
        in_file=False,
    ),
    Flag(
        "enable-grpc-gateway",
        ValueKind.BOOL,
        field="enable_grpc_gateway",
        shown=None,
        help="Serve the JSON gateway under /v3.",
    ),
    Flag(
        "raft-read-timeout",
        ValueKind.DURATION,
        field="raft_read_timeout_seconds",
        shown="5s",
        help="Time to wait for data on a connection from a member, at least 5s.",
        in_file=False,
    ),
    Flag(
        "raft-write-timeout",
        ValueKind.DURATION,
        field="raft_write_timeout_seconds",
        shown="5s",
        help="Time a write on a connection to a member may take, at least 5s.",
        in_file=False,
    ),
    Flag(
        "feature-gates",
        ValueKind.FEATURES,
        field="features",
        help="Switches for alpha and beta features, as name=true,name=false. Setting InitialCorruptCheck or "
        "CompactHashCheck lets Go members hash too, which stalls them. The features are:",
    ),
)

_CLUSTERING_FLAGS: Final = (
    Flag(
        "initial-advertise-peer-urls",
        ValueKind.URLS,
        field="initial_advertise_peer_urls",
        shown=_PEER,
        help="URLs under which the other members reach this one.",
    ),
    Flag(
        "initial-cluster",
        ValueKind.STRING,
        field="initial_cluster",
        shown=f"default={_PEER}",
        help="The first members, as name=peer-url,name=peer-url. Used when the data directory is empty.",
    ),
    Flag(
        "initial-cluster-state",
        ValueKind.CHOICE,
        field="initial_cluster_state",
        shown="new",
        help="'new' to found a cluster, 'existing' to join one. Without effect once there is data.",
        choices=("new", "existing"),
    ),
    Flag(
        "initial-cluster-token",
        ValueKind.STRING,
        field="initial_cluster_token",
        shown="etcd-cluster",
        help="Part of the cluster's ID: clusters with different tokens never talk to each other.",
    ),
    Flag(
        "advertise-client-urls",
        ValueKind.URLS,
        field="advertise_client_urls",
        shown=_CLIENT,
        help="URLs under which clients reach this member; clients get them with the list of members.",
    ),
    Flag(
        "discovery-token",
        ValueKind.STRING,
        field="discovery.token",
        help="Discovery: the token of the cluster to found.",
        in_file=False,
    ),
    Flag(
        "discovery-endpoints",
        ValueKind.UNIQUE,
        field="discovery.endpoints",
        help="Discovery: the etcd cluster through which the first members find each other.",
        in_file=False,
    ),
    Flag(
        "discovery-dial-timeout",
        ValueKind.DURATION,
        field="discovery.dial_timeout_seconds",
        shown="2s",
        help="Discovery: time allowed for a connection to come up.",
        in_file=False,
    ),
    Flag(
        "discovery-request-timeout",
        ValueKind.DURATION,
        field="discovery.request_timeout_seconds",
        shown="5s",
        help="Discovery: time allowed for a request, connection aside.",
        in_file=False,
    ),
    Flag(
        "discovery-keepalive-time",
        ValueKind.DURATION,
        field="discovery.keepalive_time_seconds",
        shown="2s",
        help="Discovery: how long an endpoint may be silent before another is tried.",
        in_file=False,
    ),
    Flag(
        "discovery-keepalive-timeout",
        ValueKind.DURATION,
        field="discovery.keepalive_timeout_seconds",
        shown="6s",
        help="Discovery: time allowed for the answer to a ping. Has no effect in pyetcd.",
        in_file=False,
    ),
    Flag(
        "discovery-insecure-transport",
        ValueKind.BOOL,
        field="discovery.insecure_transport",
        shown="true",
        help="Discovery: connect without TLS.",
        in_file=False,
    ),
    Flag(
        "discovery-insecure-skip-tls-verify",
        ValueKind.BOOL,
        field="discovery.insecure_skip_tls_verify",
        shown="false",
        help="Discovery: do not verify the server's certificate. For tests only.",
        in_file=False,
    ),
    Flag(
        "discovery-cert",
        ValueKind.STRING,
        field="discovery.cert",
        help="Discovery: our TLS certificate file.",
        in_file=False,
    ),
    Flag(
        "discovery-key",
        ValueKind.STRING,
        field="discovery.key",
        help="Discovery: our TLS key file.",
        in_file=False,
    ),
    Flag(
        "discovery-cacert",
        ValueKind.STRING,
        field="discovery.cacert",
        help="Discovery: CA file to verify the server with.",
        in_file=False,
    ),
    Flag(
        "discovery-user",
        ValueKind.STRING,
        field="discovery.user",
        help="Discovery: user name, or name:password.",
        in_file=False,
    ),
    Flag(
        "discovery-password",
        ValueKind.STRING,
        field="discovery.password",
        help="Discovery: password, if not given with the name.",
        in_file=False,
    ),
    Flag(
        "discovery-fallback",
        ValueKind.CHOICE,
        field="",
        shown="exit",
        help="What to do when discovery fails. Only 'exit' is supported.",
        in_file=False,
        choices=("exit", "proxy"),
    ),
    Flag(
        "discovery-srv",
        ValueKind.STRING,
        field="discovery.srv",
        help="DNS domain whose SRV records name the first members.",
    ),
    Flag(
        "discovery-srv-name",
        ValueKind.STRING,
        field="discovery.srv_name",
        help="Suffix to the SRV service name asked for.",
    ),
    Flag(
        "strict-reconfig-check",
        ValueKind.BOOL,
        field="strict_reconfig_check",
        shown="true",
        help="Refuse changes of membership that would cost the quorum.",
    ),
    Flag(
        "pre-vote",
        ValueKind.BOOL,
        field="pre_vote",
        shown="true",
        help="Hold a pre-vote before an election, so that a returning member does not depose the leader.",
    ),
    Flag(
        "disk-stall-limit",
        ValueKind.DURATION,
        field="disk_stall_limit_seconds",
        shown="10s",
        help="Time for which a member serves while its log or database makes no progress. /readyz and "
        "/health wait after half of it. Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "leader-priority",
        ValueKind.UINT32,
        field="leader_priority",
        shown="0",
        help="A leader hands over to a healthy voter whose number is higher than its own. Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "auto-compaction-retention",
        ValueKind.STRING,
        field="auto_compaction_retention",
        shown="0",
        help="History to keep: a time, in hours where no unit is given, or a number of revisions. 0 keeps "
        "all, unless --autopilot is set. In size mode: a size such as 500MB or a share of the quota, by "
        "default 50%.",
    ),
    Flag(
        "auto-compaction-mode",
        ValueKind.STRING,
        field="auto_compaction_mode",
        shown="periodic",
        help="What --auto-compaction-retention counts: 'periodic' for time, 'revision' for revisions, 'size' "
        "(not in etcd) for bytes of the database in use.",
    ),
    Flag(
        "v2-deprecation",
        ValueKind.CHOICES,
        field="v2_deprecation",
        shown="write-only",
        help="Stage of the removal of the v2 store. With the default, a directory that holds v2 keys is "
        "refused. Any other stage drops those keys.",
        choices=V2_STAGES,
    ),
)

_SECURITY_FLAGS: Final = (
    Flag(
        "cert-file",
        ValueKind.STRING,
        field="client_tls.cert_file",
        help="TLS certificate file for clients.",
        in_file=False,
    ),
    Flag(
        "key-file",
        ValueKind.STRING,
        field="client_tls.key_file",
        help="TLS key file for clients.",
        in_file=False,
    ),
    Flag(
        "client-cert-auth",
        ValueKind.BOOL,
        field="client_tls.client_cert_auth",
        shown="false",
        help="Require certificates of clients and verify them.",
        in_file=False,
    ),
    Flag(
        "client-cert-file",
        ValueKind.STRING,
        field="client_tls.client_cert_file",
        help="Certificate file to use as a client, where --cert-file is for servers only. "
        "Has no effect in pyetcd.",
        in_file=False,
    ),
    Flag(
        "client-key-file",
        ValueKind.STRING,
        field="client_tls.client_key_file",
        help="Key file to use as a client, where --key-file is for servers only. Has no effect in pyetcd.",
        in_file=False,
    ),
    Flag(
        "client-crl-file",
        ValueKind.STRING,
        field="client_tls.crl_file",
        help="Revocation list of client certificates.",
        in_file=False,
    ),
    Flag(
        "client-cert-allowed-hostname",
        ValueKind.STRINGS,
        field="client_tls.allowed_hostnames",
        help="Host names, comma-separated, of which a client certificate has to carry one.",
        in_file=False,
    ),
    Flag(
        "trusted-ca-file",
        ValueKind.STRING,
        field="client_tls.trusted_ca_file",
        help="CA file to verify clients with.",
        in_file=False,
    ),
    Flag(
        "auto-tls",
        ValueKind.BOOL,
        field="client_tls.auto_tls",
        shown="false",
        help="Serve clients with a self-signed certificate.",
        in_file=False,
    ),
    Flag(
        "peer-cert-file",
        ValueKind.STRING,
        field="peer_tls.cert_file",
        help="TLS certificate file for members.",
        in_file=False,
    ),
    Flag(
        "peer-key-file",
        ValueKind.STRING,
        field="peer_tls.key_file",
        help="TLS key file for members.",
        in_file=False,
    ),
    Flag(
        "peer-client-cert-auth",
        ValueKind.BOOL,
        field="peer_tls.client_cert_auth",
        shown="false",
        help="Require certificates of members and verify them.",
        in_file=False,
    ),
    Flag(
        "peer-client-cert-file",
        ValueKind.STRING,
        field="peer_tls.client_cert_file",
        help="Certificate file to call members with, where --peer-cert-file is for servers only.",
        in_file=False,
    ),
    Flag(
        "peer-client-key-file",
        ValueKind.STRING,
        field="peer_tls.client_key_file",
        help="Key file to call members with, where --peer-key-file is for servers only.",
        in_file=False,
    ),
    Flag(
        "peer-trusted-ca-file",
        ValueKind.STRING,
        field="peer_tls.trusted_ca_file",
        help="CA file to verify members with.",
        in_file=False,
    ),
    Flag(
        "peer-cert-allowed-cn",
        ValueKind.STRINGS,
        field="peer_tls.allowed_cns",
        help="Common names, comma-separated, of which a member's certificate has to carry one.",
        in_file=False,
    ),
    Flag(
        "peer-cert-allowed-hostname",
        ValueKind.STRINGS,
        field="peer_tls.allowed_hostnames",
        help="Host names, comma-separated, of which a member's certificate has to carry one.",
        in_file=False,
    ),
    Flag(
        "peer-auto-tls",
        ValueKind.BOOL,
        field="peer_tls.auto_tls",
        shown="false",
        help="Talk to members with a self-signed certificate.",
        in_file=False,
    ),
    Flag(
        "self-signed-cert-validity",
        ValueKind.UINT,
        field="self_signed_cert_validity_years",
        shown="1",
        help="Years for which certificates of --auto-tls and --peer-auto-tls are valid.",
    ),
    Flag(
        "peer-crl-file",
        ValueKind.STRING,
        field="peer_tls.crl_file",
        help="Revocation list of members' certificates.",
        in_file=False,
    ),
    Flag(
        "cipher-suites",
        ValueKind.STRINGS,
        field="cipher_suites",
        help="TLS cipher suites by Go's names, comma-separated. Empty leaves the choice to the TLS library.",
    ),
    Flag(
        "cors",
        ValueKind.ORIGINS,
        field="cors",
        help="Origins of the web pages and tools that may call, comma-separated (default: none; *: all).",
    ),
    Flag(
        "host-whitelist",
        ValueKind.UNIQUE,
        field="host_whitelist",
        shown="*",
        help="Host names that requests without TLS may be addressed to (* or empty: all).",
    ),
    Flag(
        "tls-min-version",
        ValueKind.STRING,
        field="tls_min_version",
        shown="TLS1.2",
        help="Lowest TLS version accepted, TLS1.2 or TLS1.3.",
    ),
    Flag(
        "tls-max-version",
        ValueKind.STRING,
        field="tls_max_version",
        help="Highest TLS version accepted, TLS1.2 or TLS1.3 (empty: highest).",
    ),
)

_AUTH_FLAGS: Final = (
    Flag(
        "auth-token",
        ValueKind.STRING,
        field="auth_token",
        shown="simple",
        help="Kind of token and its options, 'simple' or 'jwt,...'.",
    ),
    Flag(
        "bcrypt-cost",
        ValueKind.UINT,
        field="bcrypt_cost",
        shown="10",
        help="Cost of hashing a password with bcrypt, 4 to 31.",
    ),
    Flag(
        "auth-token-ttl",
        ValueKind.UINT,
        field="auth_token_ttl_seconds",
        shown="300",
        help="Seconds a simple token lives unused, or a signed one without the option ttl.",
    ),
    Flag(
        "initial-auth",
        ValueKind.BOOL,
        field="initial_auth",
        shown="false",
        help="Give a new cluster the user root and authentication before serving a client. Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "initial-root-password-file",
        ValueKind.STRING,
        field="initial_root_password_file",
        help="File with root's password for --initial-auth (empty: only a certificate). Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "password-cache-ttl",
        ValueKind.DURATION,
        field="password_cache_ttl_seconds",
        shown="0s",
        help="How long a password that was right is remembered, in memory and salted (0: never). Not in "
        "etcd.",
        is_ours=True,
    ),
    Flag(
        "max-requests-per-user",
        ValueKind.UINT32,
        field="max_requests_per_user",
        shown="0",
        help="Requests a second that one user may make (0: any number). Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "max-requests-per-connection",
        ValueKind.UINT32,
        field="max_requests_per_connection",
        shown="0",
        help="Requests a second that may come over one connection (0: any number). Not in etcd.",
        is_ours=True,
    ),
)

_PROFILING_FLAGS: Final = (
    Flag(
        "enable-pprof",
        ValueKind.BOOL,
        field="enable_pprof",
        shown="false",
        help='Serve profiling data on the client URLs under "/debug/pprof/".',
    ),
    Flag(
        "metrics",
        ValueKind.STRING,
        field="metrics",
        shown="basic",
        help="How much is measured: 'basic', or 'extensive' for gRPC histograms too.",
    ),
    Flag(
        "listen-metrics-urls",
        ValueKind.URLS,
        field="listen_metrics_urls",
        help="URLs for /metrics and /health alone; https takes the certificate for clients.",
    ),
)

_LOGGING_FLAGS: Final = (
    Flag(
        "logger",
        ValueKind.STRING,
        field="logging.logger",
        shown="zap",
        help="Logger to use. Only 'zap' is supported.",
    ),
    Flag(
        "log-outputs",
        ValueKind.UNIQUE,
        field="logging.outputs",
        shown="default",
        help="Where to log, comma-separated: 'default', 'stdout', 'stderr', 'systemd/journal' or files.",
    ),
    Flag(
        "log-level",
        ValueKind.STRING,
        field="logging.level",
        shown="info",
        help="Lowest level logged: debug, info, warn, error, panic or fatal.",
    ),
    Flag(
        "log-format",
        ValueKind.STRING,
        field="logging.format",
        shown="json",
        help="Log format, json or console.",
    ),
    Flag(
        "enable-log-rotation",
        ValueKind.BOOL,
        field="logging.rotation",
        shown="false",
        help="Rotate the log file.",
    ),
    Flag(
        "log-rotation-config-json",
        ValueKind.STRING,
        field="logging.rotation_json",
        shown=_ROTATION,
        help="When to rotate: maxsize in MB, maxage in days, maxbackups (0: no bound), localtime, compress.",
    ),
    Flag(
        "audit-log-path",
        ValueKind.STRING,
        field="audit.path",
        help="Audit log of each call's user and outcome: a file, stdout or stderr (empty: none). Not in "
        "etcd.",
        is_ours=True,
    ),
    Flag(
        "audit-log-rotation-config-json",
        ValueKind.STRING,
        field="audit.rotation_json",
        shown=DEFAULT_AUDIT_ROTATION,
        help="When to rotate the audit log, in the form of --log-rotation-config-json. Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "warning-unary-request-duration",
        ValueKind.DURATION,
        field="warning_unary_request_duration_seconds",
        shown="300ms",
        help="A request that takes longer is logged.",
    ),
)

_TRACING_FLAGS: Final = (
    Flag(
        "enable-distributed-tracing",
        ValueKind.BOOL,
        field="tracing.enabled",
        shown="false",
        help="Send OpenTelemetry traces.",
    ),
    Flag(
        "distributed-tracing-address",
        ValueKind.STRING,
        field="tracing.address",
        shown="localhost:4317",
        help="Collector to send traces to.",
    ),
    Flag(
        "distributed-tracing-service-name",
        ValueKind.STRING,
        field="tracing.service_name",
        shown="etcd",
        help="Service name, the same for all members.",
    ),
    Flag(
        "distributed-tracing-instance-id",
        ValueKind.STRING,
        field="tracing.instance_id",
        help="Instance name, different for every member.",
    ),
    Flag(
        "distributed-tracing-sampling-rate",
        ValueKind.INT,
        field="tracing.sampling_rate_per_million",
        shown="0",
        help="Spans to sample per million.",
    ),
)

_FEATURE_FLAGS: Final = (
    Flag(
        "corrupt-check-time",
        ValueKind.DURATION,
        field="corrupt_check_time_seconds",
        shown="12h",
        help="Time between two comparisons of data with peers; 0s: never. If given, Go members hash too, and "
        "stall meanwhile.",
    ),
    Flag(
        "compact-hash-check-time",
        ValueKind.DURATION,
        field="compact_hash_check_time_seconds",
        shown="1m",
        help="Time between two comparisons of compaction hashes by the leader. If given, a Go member that "
        "lacks the hash computes it, and stalls meanwhile.",
    ),
    Flag(
        "compaction-batch-limit",
        ValueKind.INT,
        field="compaction_batch_limit",
        shown="1000",
        help="Revisions looked at in one step of a compaction.",
    ),
    Flag(
        "peer-skip-client-san-verification",
        ValueKind.BOOL,
        field="peer_tls.skip_client_san_verify",
        shown="false",
        help="Do not compare a member's address with its certificate.",
        in_file=False,
    ),
    Flag(
        "watch-progress-notify-interval",
        ValueKind.DURATION,
        field="watch_progress_notify_interval_seconds",
        shown="10m",
        help="Time between two progress notifications to watchers that asked for them.",
    ),
    Flag(
        "warning-apply-duration",
        ValueKind.DURATION,
        field="warning_apply_duration_seconds",
        shown="100ms",
        help="An entry that takes longer to apply is logged.",
    ),
    Flag(
        "bootstrap-defrag-threshold-megabytes",
        ValueKind.UINT,
        field="bootstrap_defrag_threshold_megabytes",
        shown=None,
        help="Defragment at the start if that frees at least so much. 0 is never.",
    ),
    Flag(
        "max-learners",
        ValueKind.INT,
        field="max_learners",
        shown="1",
        help="Most learners that the cluster may have.",
    ),
    Flag(
        "compaction-sleep-interval",
        ValueKind.DURATION,
        field="compaction_sleep_interval_seconds",
        shown=None,
        help="Pause between two steps of a compaction.",
    ),
    Flag(
        "downgrade-check-time",
        ValueKind.DURATION,
        field="downgrade_check_time_seconds",
        shown=None,
        help="Time between two checks of a downgrade in progress.",
    ),
    Flag(
        "autopilot",
        ValueKind.BOOL,
        field="autopilot",
        shown="false",
        help="Look after the cluster: keep the database below its quota, heal a member that has lost its "
        "data, move the leader off a slow disk, promote learners and renew generated certificates. "
        "During the alarm CORRUPT, it has Go members hash, which stalls them. Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "prefix-quota",
        ValueKind.QUOTAS,
        field="prefix_quota",
        help="Comma-separated PREFIX=SIZE, such as /logs/=100MB: refuse writes that would let the live keys "
        "and values under the prefix exceed the size. May be repeated. Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "auto-defrag",
        ValueKind.BOOL,
        field="auto_defrag",
        shown="false",
        help="Defragment when much of the database is free, one member at a time, the leader last. Not in "
        "etcd.",
        is_ours=True,
    ),
    Flag(
        "auto-defrag-free-percent",
        ValueKind.UINT,
        field="auto_defrag_free_percent",
        shown="50",
        help="Share of the database that must be free for --auto-defrag. Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "auto-disarm",
        ValueKind.BOOL,
        field="auto_disarm",
        shown="false",
        help="Clear this member's NOSPACE alarm once compactions have made room, defragmenting if need be. "
        "Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "auto-promote-learners",
        ValueKind.BOOL,
        field="auto_promote_learners",
        shown="false",
        help="As leader, promote learners once they are in sync. Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "shadow",
        ValueKind.BOOL,
        field="shadow",
        shown="false",
        help="Join as a learner on trial: it compares its data with the voters', cannot raise an alarm, and "
        "is never promoted automatically. Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "replica",
        ValueKind.BOOL,
        field="replica",
        shown="false",
        help="Join as a learner that serves clients as a follower does. It has no vote, raises no alarm, and "
        "is never promoted automatically. Not in etcd.",
        is_ours=True,
    ),
    Flag(
        "snapshot-catchup-entries",
        ValueKind.UINT,
        field="snapshot_catchup_entries",
        shown=None,
        help="Applied entries to keep in memory for members that lag. If given, a member that lags further "
        "gets a snapshot, and not the entries from the log on disk.",
    ),
)

_ARCHIVE_FLAGS: Final = (
    Flag(
        "archive",
        ValueKind.STRING,
        field="archive.location",
        help="Archive all changes in this directory, or in s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or "
        "gs://BUCKET/PREFIX.",
        is_ours=True,
    ),
    Flag(
        "archive-interval",
        ValueKind.DURATION,
        field="archive.interval_seconds",
        shown="10s",
        help="Time between writes to the archive.",
        is_ours=True,
    ),
    Flag(
        "archive-base-interval",
        ValueKind.DURATION,
        field="archive.base_interval_seconds",
        shown="24h",
        help="Time between full copies.",
        is_ours=True,
    ),
    Flag(
        "archive-retention",
        ValueKind.DURATION,
        field="archive.retention_seconds",
        shown="168h",
        help="History to keep. 0 keeps all.",
        is_ours=True,
    ),
    Flag(
        "archive-max-pending-bytes",
        ValueKind.SIZE,
        field="archive.max_pending_bytes",
        shown="256MiB",
        help="Memory for unsent changes.",
        is_ours=True,
    ),
    Flag(
        "archive-key-file",
        ValueKind.STRING,
        field="archive.key_file",
        help="Encrypt with the 256-bit key in this file.",
        is_ours=True,
    ),
    Flag(
        "archive-from",
        ValueKind.STRING,
        field="archive.source",
        shown="leader",
        help="Who should write: 'leader' or 'follower'.",
        is_ours=True,
    ),
)

_UNSAFE_FLAGS: Final = (
    Flag(
        "force-new-cluster",
        ValueKind.BOOL,
        field="force_new_cluster",
        shown="false",
        help="Remove all other members, and continue as a cluster of one with this member's data.",
    ),
    Flag(
        "unsafe-no-fsync",
        ValueKind.BOOL,
        field="unsafe_no_fsync",
        shown="false",
        help="Do not fsync. Data will be lost in a crash.",
    ),
)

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
        flags.extend(flag._replace(section=section) for flag in table)
    flags.append(Flag("config-file", ValueKind.STRING, field="", in_file=False))
    flags.append(Flag("version", ValueKind.BOOL, field="", in_file=False))
    flags.extend(Flag(name, ValueKind.IGNORED, field="", in_file=False) for name in _IGNORED_NAMES)
    return tuple(flags)


FLAGS: Final[tuple[Flag, ...]] = _build()
BY_NAME: Final[dict[str, Flag]] = {flag.name: flag for flag in FLAGS}
