"""A member's configuration: every setting of etcd's command line, parsed and typed.

`assemble` builds a `ServerConfig` from flags, the environment or a file. Tests and embedders build one
directly. It is frozen, and its defaults are those of etcd 3.7.5. Fields are named after the flags, and times
carry their unit. Where etcd reads zero as "use the default", the field keeps the zero, which the log shows,
and a property named `effective_…` or `…_limit` gives the value to use. `config.checks` validates the whole.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from pyetcd.config.features import FeatureGates
from pyetcd.net.urls import Url, parse_urls

DEFAULT_NAME: Final = "default"
DEFAULT_PEER_URL: Final = "http://localhost:2380"
DEFAULT_CLIENT_URL: Final = "http://localhost:2379"
DEFAULT_INITIAL_CLUSTER: Final = f"{DEFAULT_NAME}={DEFAULT_PEER_URL}"
DEFAULT_QUOTA_BYTES: Final = 2 * 1024**3
DEFAULT_MEMORY_BUDGET_BYTES: Final = 256 << 20
MEMORY_BUDGET_BYTES_MIN: Final = 16 << 20
GRPC_OVERHEAD_BYTES: Final = 512 * 1024
DEFAULT_SNAPSHOT_COUNT: Final = 10_000
DEFAULT_SNAPSHOT_CATCHUP_ENTRIES: Final = 5_000
DEFAULT_LOG_ROTATION: Final = (
    '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}'
)
DEFAULT_AUDIT_ROTATION: Final = (
    '{"maxsize": 100, "maxage": 0, "maxbackups": 10, "localtime": false, "compress": false}'
)
MAX_UINT32: Final = 2**32 - 1
_UNLIMITED_BYTES: Final = 2**60  # no machine has as much, and small multiples still fit the crate's 64 bits

NO_URLS: Final[tuple[Url, ...]] = ()
DEFAULT_FEATURES: Final = FeatureGates()


@dataclass(frozen=True, slots=True)
class TlsConfig:
    """TLS settings for clients or for peers. File names are kept as given; empty means not set."""

    cert_file: str = ""
    key_file: str = ""
    client_cert_file: str = ""
    client_key_file: str = ""
    client_cert_auth: bool = False
    crl_file: str = ""
    trusted_ca_file: str = ""
    auto_tls: bool = False
    self_signed: bool = False  # the files were generated, so dialled peers are not verified
    allowed_cns: tuple[str, ...] = ()
    allowed_hostnames: tuple[str, ...] = ()
    skip_client_san_verify: bool = False

    @property
    def is_empty(self) -> bool:
        """No certificate of our own: an https URL cannot be served (unless auto_tls makes one)."""
        return not self.cert_file and not self.key_file

    @property
    def requires_certificates(self) -> bool:
        """Whether a port with TLS admits only those who show a certificate. As in etcd, a CA implies that."""
        return self.client_cert_auth or bool(self.trusted_ca_file)


@dataclass(frozen=True, slots=True)
class LogConfig:
    """Where and how lines are logged."""

    logger: str = "zap"
    level: str = "info"
    format: str = "json"
    outputs: tuple[str, ...] = ("default",)
    rotation: bool = False
    rotation_json: str = DEFAULT_LOG_ROTATION


@dataclass(frozen=True, slots=True)
class AuditConfig:
    """Settings of the audit log. An empty path disables it."""

    path: str = ""
    rotation_json: str = DEFAULT_AUDIT_ROTATION


@dataclass(frozen=True, slots=True)
class ArchiveConfig:
    """Settings of the continuous archive. An empty location disables it."""

    location: str = ""
    interval_seconds: float = 10.0
    base_interval_seconds: float = 24 * 3600.0
    retention_seconds: float = 7 * 24 * 3600.0  # 0: for ever
    max_pending_bytes: int = 256 << 20
    key_file: str = ""
    source: str = "leader"  # or "follower"


@dataclass(frozen=True, slots=True)
class DiscoveryConfig:
    """How to find the other first members: through an etcd cluster (`endpoints`, `token`) or DNS (`srv`)."""

    token: str = ""
    endpoints: tuple[str, ...] = ()
    dial_timeout_seconds: float = 2.0
    request_timeout_seconds: float = 5.0
    keepalive_time_seconds: float = 2.0
    keepalive_timeout_seconds: float = 6.0
    insecure_transport: bool = True
    insecure_skip_tls_verify: bool = False
    cert: str = ""
    key: str = ""
    cacert: str = ""
    user: str = field(default="", repr=False)  # may hold a password: name:password
    password: str = field(default="", repr=False)
    srv: str = ""
    srv_name: str = ""


@dataclass(frozen=True, slots=True)
class TracingConfig:
    """Distributed tracing (OpenTelemetry)."""

    enabled: bool = False
    address: str = "localhost:4317"
    service_name: str = "etcd"
    instance_id: str = ""
    sampling_rate_per_million: int = 0


@dataclass(frozen=True, slots=True)
class ServerConfig:
    """Settings of one member. URLs are parsed; times are float seconds unless the name says ms."""

    name: str = DEFAULT_NAME
    data_dir: str = ""
    wal_dir: str = ""

    # listen and advertise URLs
    listen_peer_urls: tuple[Url, ...] = parse_urls([DEFAULT_PEER_URL])
    listen_client_urls: tuple[Url, ...] = parse_urls([DEFAULT_CLIENT_URL])
    listen_client_http_urls: tuple[Url, ...] = NO_URLS
    listen_metrics_urls: tuple[Url, ...] = NO_URLS
    initial_advertise_peer_urls: tuple[Url, ...] = parse_urls([DEFAULT_PEER_URL])
    advertise_client_urls: tuple[Url, ...] = parse_urls([DEFAULT_CLIENT_URL])

    # the cluster at its first start
    initial_cluster: str = DEFAULT_INITIAL_CLUSTER
    initial_cluster_state: str = "new"
    initial_cluster_token: str = "etcd-cluster"
    discovery: DiscoveryConfig = DiscoveryConfig()
    strict_reconfig_check: bool = True
    force_new_cluster: bool = False
    max_learners: int = 1

    # raft
    heartbeat_interval_ms: int = 100
    election_timeout_ms: int = 1000
    initial_election_tick_advance: bool = True
    pre_vote: bool = True
    raft_read_timeout_seconds: float = 5.0
    raft_write_timeout_seconds: float = 5.0
    snapshot_count: int = DEFAULT_SNAPSHOT_COUNT
    snapshot_catchup_entries: int = DEFAULT_SNAPSHOT_CATCHUP_ENTRIES
    max_snapshots: int = 5
    max_wals: int = 5

    # storage
    quota_backend_bytes: int = 0
    backend_batch_interval_seconds: float = 0.0
    backend_batch_limit: int = 0
    backend_freelist_type: str = ""
    bootstrap_defrag_threshold_megabytes: int = 0
    memory_mlock: bool = False
    unsafe_no_fsync: bool = False
    auto_compaction_mode: str = "periodic"
    auto_compaction_retention: str = "0"
    compaction_batch_limit: int = 0
    compaction_sleep_interval_seconds: float = 0.0
    corrupt_check_time_seconds: float = 12 * 3600.0
    compact_hash_check_time_seconds: float = 60.0

    # client requests
    max_txn_ops: int = 128
    max_request_bytes: int = 1_572_864
    memory_budget_bytes: int = 0
    max_concurrent_streams: int = MAX_UINT32
    grpc_keepalive_min_time_seconds: float = 5.0
    grpc_keepalive_interval_seconds: float = 7200.0
    grpc_keepalive_timeout_seconds: float = 20.0
    watch_progress_notify_interval_seconds: float = 0.0
    warning_apply_duration_seconds: float = 0.1
    warning_unary_request_duration_seconds: float = 0.3
    downgrade_check_time_seconds: float = 5.0
    autopilot: bool = False
    prefix_quota: tuple[str, ...] = ()
    auto_disarm: bool = False
    auto_defrag: bool = False
    auto_defrag_free_percent: int = 50
    auto_promote_learners: bool = False
    enable_grpc_gateway: bool = True
    enable_pprof: bool = False
    metrics: str = "basic"
    cors: tuple[str, ...] = ()  # programs then get the headers of `*`, and web pages are refused
    host_whitelist: tuple[str, ...] = ("*",)
    socket_reuse_port: bool = False
    socket_reuse_address: bool = False

    # security
    client_tls: TlsConfig = TlsConfig()
    peer_tls: TlsConfig = TlsConfig()
    self_signed_cert_validity_years: int = 1
    cipher_suites: tuple[str, ...] = ()
    tls_min_version: str = "TLS1.2"
    tls_max_version: str = ""
    auth_token: str = field(default="simple", repr=False)
    bcrypt_cost: int = 10
    auth_token_ttl_seconds: int = 300
    initial_auth: bool = False
    initial_root_password_file: str = ""
    password_cache_ttl_seconds: float = 0.0
    max_requests_per_user: int = 0
    max_requests_per_connection: int = 0

    logging: LogConfig = LogConfig()
    audit: AuditConfig = AuditConfig()
    tracing: TracingConfig = TracingConfig()
    features: FeatureGates = DEFAULT_FEATURES
    archive: ArchiveConfig = ArchiveConfig()
    v2_deprecation: tuple[str, ...] = ("write-only",)
    # names of the settings that were given, by flag, environment or file
    explicit: frozenset[str] = frozenset()
    shadow: bool = False
    leader_priority: int = 0
    disk_stall_limit_seconds: float = 10.0
    replica: bool = False

    @property
    def member_dir(self) -> str:
        return f"{self.data_dir.rstrip('/') or self.data_dir}/member"

    @property
    def effective_wal_dir(self) -> str:
        return self.wal_dir or f"{self.member_dir}/wal"

    @property
    def snap_dir(self) -> str:
        return f"{self.member_dir}/snap"

    @property
    def election_ticks(self) -> int:
        """Heartbeat intervals without a leader until a member stands for election."""
        return self.election_timeout_ms // self.heartbeat_interval_ms

    @property
    def effective_election_timeout_seconds(self) -> float:
        return self.election_ticks * self.heartbeat_interval_ms / 1000

    @property
    def request_timeout_seconds(self) -> float:
        """The timeout of a proposal: 5 s for queueing, disk and computation, plus two elections."""
        return 5.0 + 2 * self.effective_election_timeout_seconds

    @property
    def peer_answer_seconds(self) -> float:
        """How long a peer gets for a short answer before a retry. Half an election timeout holds the round
        trips of a new connection, and is a third of the shortest lease."""
        return max(2.0, self.effective_election_timeout_seconds / 2)

    @property
    def asks_for_initial_check(self) -> bool:
        return self.features.explicit.get("InitialCorruptCheck", False)

    @property
    def asks_for_periodic_check(self) -> bool:
        return "corrupt-check-time" in self.explicit and self.corrupt_check_time_seconds > 0

    @property
    def asks_for_compaction_check(self) -> bool:
        has_interval = "compact-hash-check-time" in self.explicit
        return has_interval or self.features.explicit.get("CompactHashCheck", False)

    @property
    def _chose_comparison(self) -> bool:
        """Whether the operator has explicitly enabled a periodic corruption check."""
        return self.asks_for_periodic_check or self.asks_for_compaction_check

    @property
    def initial_check_timeout_seconds(self) -> float:
        """How long a start waits for the peers' hashes. Unless the check was explicitly configured, the wait
        is short, so that a dead member hardly delays the start."""
        asked_for = "InitialCorruptCheck" in self.features.explicit
        return self.request_timeout_seconds if asked_for else min(2.0, self.request_timeout_seconds)

    @property
    def peer_dial_timeout_seconds(self) -> float:
        """The timeout for connecting to another member: 1 s for queueing, plus one election."""
        return 1.0 + self.effective_election_timeout_seconds

    @property
    def drops_v2_keys(self) -> bool:
        return any(stage != "write-only" for stage in self.v2_deprecation)

    @property
    def is_new_cluster(self) -> bool:
        return self.initial_cluster_state == "new" and not self.shadow and not self.replica

    @property
    def quota_limit_bytes(self) -> int | None:
        """Size of the database at which NOSPACE is raised; None means no limit."""
        if self.quota_backend_bytes < 0:
            return None
        return self.quota_backend_bytes or DEFAULT_QUOTA_BYTES

    @property
    def chooses_compaction(self) -> bool:
        """Whether a flag decides which history is kept, instead of the autopilot. No form of 0 does."""
        has_retention = any(digit in self.auto_compaction_retention for digit in "123456789")
        return has_retention or self.auto_compaction_mode == "size"

    def autopilot_may(self, flag: str) -> bool:
        """Whether a part such as `auto-defrag` runs: by its flag, or by `--autopilot` unless it is false."""
        return bool(getattr(self, flag.replace("-", "_"))) or (self.autopilot and flag not in self.explicit)

    @property
    def max_receive_bytes(self) -> int:
        """Largest gRPC message taken from a client."""
        return min(self.max_request_bytes + GRPC_OVERHEAD_BYTES, _UNLIMITED_BYTES)

    @property
    def effective_memory_budget_bytes(self) -> int:
        """Memory for work in progress, of which requests get half. `assemble.with_defaults` lowers
        the default to fit the cgroup's limit."""
        return min(self.memory_budget_bytes or DEFAULT_MEMORY_BUDGET_BYTES, _UNLIMITED_BYTES)

    @property
    def effective_snapshot_count(self) -> int:
        return self.snapshot_count or DEFAULT_SNAPSHOT_COUNT

    @property
    def effective_snapshot_catchup_entries(self) -> int:
        return self.snapshot_catchup_entries or DEFAULT_SNAPSHOT_CATCHUP_ENTRIES

    @property
    def given_snapshot_catchup_entries(self) -> int:
        """The lag beyond which the operator wants a snapshot to be sent, or 0 if the flag was not given."""
        is_changed = self.snapshot_catchup_entries != DEFAULT_SNAPSHOT_CATCHUP_ENTRIES
        is_given = is_changed or "snapshot-catchup-entries" in map(str.lower, self.explicit)
        return self.effective_snapshot_catchup_entries if is_given else 0

    @property
    def effective_backend_batch_interval_seconds(self) -> float:
        return self.backend_batch_interval_seconds or 0.1

    @property
    def effective_backend_batch_limit(self) -> int:
        return self.backend_batch_limit or 10_000

    @property
    def effective_compaction_batch_limit(self) -> int:
        return self.compaction_batch_limit or 1_000

    @property
    def effective_compaction_sleep_interval_seconds(self) -> float:
        return self.compaction_sleep_interval_seconds or 0.01

    @property
    def effective_watch_progress_notify_interval_seconds(self) -> float:
        return self.watch_progress_notify_interval_seconds or 600.0

    def feature(self, name: str) -> bool:
        """Return whether a feature gate is on. Raise KeyError for an unknown name.

        InitialCorruptCheck defaults to off if the operator has explicitly enabled a periodic check. A damaged
        member then starts, as in etcd, and the periodic check finds it.
        """
        if name == "InitialCorruptCheck" and name not in self.features.explicit and self._chose_comparison:
            return False
        return self.features.enabled(name)
