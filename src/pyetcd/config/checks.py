"""Validates a configuration, with etcd's order of checks and error texts.

The first error ends the start with exit code 1. Settings that are merely unwise get a warning. The order
follows etcd's embed.Config.Validate, so that both report the same one of several mistakes. `check_start` and
`compaction_retention_ns` make the checks that etcd makes later, when it creates its listeners and compactor.
"""

from __future__ import annotations

import json
import re
from operator import attrgetter
from typing import Final

from pyetcd.base import logs
from pyetcd.base.gotext import GoValueError, parse_duration_ns
from pyetcd.config.flag_table import FLAGS, ValueKind
from pyetcd.config.protections import cancelled
from pyetcd.config.quotas import parse_quota
from pyetcd.config.server_config import (
    DEFAULT_AUDIT_ROTATION,
    DEFAULT_NAME,
    MEMORY_BUDGET_BYTES_MIN,
    ArchiveConfig,
    ServerConfig,
)
from pyetcd.config.sizes import parse_size
from pyetcd.config.tls_choice import VERSIONS
from pyetcd.net.passwords import password_refusal
from pyetcd.net.urls import UrlError, check_bindable, check_has_host, join_urls

ELECTION_MS_MAX: Final = 50_000
ARCHIVE_INTERVAL_SECONDS_MIN: Final = 0.01
ARCHIVE_PENDING_BYTES_MIN: Final = 1024
_NOT_A_PATH: Final = r"(?i)(true|false|on|off|yes|no|none|null|stdout|stderr)$|[-~]|(s3|az|gs):(?!//)"
_MAY_BE_NEGATIVE: Final = (  # as in etcd, that switches them off
    "quota-backend-bytes",
    "grpc-keepalive-min-time",
    "grpc-keepalive-interval",
    "grpc-keepalive-timeout",
)
_RETENTION_BYTES_MIN = 200_000
_NS_A_SECOND: Final = 1_000_000_000
_NS_AN_HOUR: Final = 3600 * _NS_A_SECOND

_log = logs.get("embed")


class ConfigError(Exception):
    """A configuration that is refused. If etcd would refuse it too, the text is etcd's."""


class TracingUnavailable(Exception):
    """Tracing is enabled, but its packages are not installed or refuse their settings."""


class UnsetAdvertiseClientUrls(ConfigError):
    """Client listen URLs are set but advertise URLs are not. etcd reports this twice."""

    def __init__(self) -> None:
        super().__init__("--advertise-client-urls is required when --listen-client-urls is set explicitly")


def validate(config: ServerConfig) -> None:
    """Raise ConfigError for the first mistake; log what is unwise."""
    _check_no_password_in_urls(config)
    _check_urls(config)
    _check_bootstrap(config)
    _check_timing(config)
    if config.listen_client_urls and not config.advertise_client_urls:
        raise UnsetAdvertiseClientUrls
    _check_compaction_mode(config.auto_compaction_mode)
    if not 0 < config.auto_defrag_free_percent < 100:
        percent = config.auto_defrag_free_percent
        raise ConfigError(f"--auto-defrag-free-percent must be between 1 and 99 (set to {percent})")
    prefix_quotas(config)
    _check_tracing(config)
    _check_features(config)
    if config.compact_hash_check_time_seconds <= 0:
        given = logs.duration(config.compact_hash_check_time_seconds)
        raise ConfigError(f"--compact-hash-check-time must be >0 (set to {given})")
    if config.name == DEFAULT_NAME:
        _log.warn(
            "it isn't recommended to use default name, please set a value for --name. "
            "Note that etcd might run into issue when multiple members have the same default name",
            {"name": config.name},
        )
    _check_tls_versions(config)
    _check_archive(config.archive)
    _check_paths(config)
    if config.audit.path:
        _check_audit_rotation(config.audit.rotation_json)
    if config.disk_stall_limit_seconds < 1:
        given = logs.duration(config.disk_stall_limit_seconds)
        raise ConfigError(f"--disk-stall-limit must be at least 1s (set to {given})")
    if config.password_cache_ttl_seconds < 0:
        raise ConfigError("--password-cache-ttl must be a duration such as 5m, or 0s for no cache")
    if (budget := config.effective_memory_budget_bytes) < MEMORY_BUDGET_BYTES_MIN:
        least = MEMORY_BUDGET_BYTES_MIN
        raise ConfigError(f"--memory-budget-bytes must be at least {least} (set to {budget}), such as 256MiB")
    _check_sense(config)


def check_start(config: ServerConfig) -> None:
    """Raise ConfigError for https without certificates, a reused address, or a cancelled protection."""
    served = (*config.listen_client_urls, *config.listen_client_http_urls)
    has_tls = config.client_tls.auto_tls or not config.client_tls.is_empty
    for url in served:
        if url.is_secure and not has_tls:
            raise ConfigError(
                "TLS key/cert (--cert-file, --key-file) must be provided "
                f"for client url {url} with HTTPS scheme"
            )
    grpc = {url.host + url.path for url in config.listen_client_urls}
    for url in config.listen_client_http_urls:
        if url.host + url.path in grpc:
            raise ConfigError(
                f"cannot bind both --listen-client-urls and --listen-client-http-urls on the same url {url}"
            )
    for url in config.listen_metrics_urls:
        if url.is_secure and not has_tls:
            raise ConfigError(
                "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url"
            )
    if why := cancelled(config):
        raise ConfigError(why)
    compaction_retention_ns(config)
    if config.auto_compaction_mode == "size":
        compaction_retention_bytes(config)


def compaction_retention_bytes(config: ServerConfig) -> int:
    """`--auto-compaction-retention` in `size` mode. It defaults to half the quota. Raises ConfigError."""
    given, quota = config.auto_compaction_retention, config.quota_limit_bytes
    flag = f"--auto-compaction-retention {logs.quote(given)}"
    size = "50%" if given in ("", "0") else given
    limit = _size_bytes(flag, size, quota)
    if limit < _RETENTION_BYTES_MIN:  # probably hours or revisions, left over from another mode
        raise ConfigError(f"{flag} is {limit} bytes, but size mode needs at least {_RETENTION_BYTES_MIN}")
    if quota is not None and limit >= quota:
        raise ConfigError(f"{flag} must be less than --quota-backend-bytes ({quota})")
    return limit


def prefix_quotas(config: ServerConfig) -> dict[bytes, int]:
    """`--prefix-quota`: bytes by prefix. Raises ConfigError."""
    found: dict[bytes, int] = {}
    for given in filter(None, config.prefix_quota):
        flag = f"--prefix-quota {logs.quote(given)}"
        try:
            prefix, size = parse_quota(given)
        except GoValueError as error:
            raise ConfigError(f"{flag} {error}") from None
        if prefix in found:
            raise ConfigError(f"{flag} repeats a prefix")
        found[prefix] = _size_bytes(flag, size, config.quota_limit_bytes)
    return found


def _size_bytes(flag: str, size: str, quota: int | None) -> int:
    if quota is None and size.endswith("%"):
        raise ConfigError(f"{flag} must be a size such as 2GiB, because the quota is disabled")
    try:
        return parse_size(size, whole_bytes=quota)
    except GoValueError as error:
        raise ConfigError(f"{flag} is {error}, or a share of the quota, such as 50%") from None


def compaction_retention_ns(config: ServerConfig) -> int:
    """`--auto-compaction-retention` as a number: nanoseconds (`periodic`) or revisions (`revision`); 0 off.

    A bare number means hours, or revisions. Raises ConfigError unless it is that, or a time to keep.
    """
    if config.auto_compaction_mode == "size":
        return 0
    retention = config.auto_compaction_retention or "0"
    if re.fullmatch(r"\+?[0-9]+", retention) and int(retention) < 2**63:
        return int(retention) * (1 if config.auto_compaction_mode == "revision" else _NS_AN_HOUR)
    try:
        nanoseconds = parse_duration_ns(retention)
    except GoValueError as error:
        raise ConfigError(f"error parsing CompactionRetention: {error}") from None
    flag = f"--auto-compaction-retention {logs.quote(retention)}"
    if nanoseconds and config.auto_compaction_mode == "revision":  # etcd keeps a revision per nanosecond
        raise ConfigError(
            f"{flag} is a time, but --auto-compaction-mode=revision needs a number of revisions"
        )
    if nanoseconds and nanoseconds < _NS_A_SECOND:
        raise ConfigError(f"{flag} must be at least 1s, or 0 to keep all history")
    return nanoseconds


def _check_sense(config: ServerConfig) -> None:
    """Refuse values with which etcd starts, although they cannot be meant."""
    for flag in FLAGS:
        if flag.kind in (ValueKind.INT, ValueKind.DURATION) and flag.name not in _MAY_BE_NEGATIVE:
            value = attrgetter(flag.field)(config)
            if value < 0:
                given = logs.duration(value) if flag.kind is ValueKind.DURATION else value
                raise ConfigError(f"--{flag.name} must not be negative (set to {given})")
    for name, most in (("max-txn-ops", config.max_txn_ops), ("max-request-bytes", config.max_request_bytes)):
        if most == 0:
            raise ConfigError(f"--{name} must be >0 (set to 0), because it is a limit that 0 does not lift")
    if config.metrics not in ("", "basic", "extensive"):
        raise ConfigError(f"--metrics must be basic or extensive (set to {logs.quote(config.metrics)})")


def _check_no_password_in_urls(config: ServerConfig) -> None:
    given = {
        "listen-peer-urls": config.listen_peer_urls,
        "listen-client-urls": config.listen_client_urls,
        "listen-client-http-urls": config.listen_client_http_urls,
        "listen-metrics-urls": config.listen_metrics_urls,
        "initial-advertise-peer-urls": config.initial_advertise_peer_urls,
        "advertise-client-urls": config.advertise_client_urls,
        "initial-cluster": (config.initial_cluster,),
        "discovery-endpoints": config.discovery.endpoints,
    }
    for flag, urls in given.items():
        if refusal := password_refusal(f"--{flag}", map(str, urls)):
            raise ConfigError(refusal)


def _check_urls(config: ServerConfig) -> None:
    try:
        check_bindable(config.listen_peer_urls)
        check_bindable(config.listen_client_urls)
        check_bindable(config.listen_client_http_urls)
        if not config.listen_client_http_urls:
            _log.warn("Running http and grpc server on single port. This is not recommended for production.")
        check_bindable(config.listen_metrics_urls)
    except UrlError as error:
        raise ConfigError(str(error)) from None
    try:
        check_has_host(config.initial_advertise_peer_urls)
    except UrlError as error:
        urls = logs.quote(join_urls(config.initial_advertise_peer_urls))
        raise ConfigError(f'--initial-advertise-peer-urls {urls} must be "host:port" ({error})') from None
    try:
        check_has_host(config.advertise_client_urls)
    except UrlError as error:
        urls = logs.quote(join_urls(config.advertise_client_urls))
        raise ConfigError(
            f'--advertise-client-urls {urls} must be in the format "host:port", '
            f'"unix:/path/to/socket" or "unixs:/path/to/socket" ({error})'
        ) from None


def _check_bootstrap(config: ServerConfig) -> None:
    discovery = config.discovery
    if config.initial_cluster_state not in ("new", "existing"):
        raise ConfigError(f"unexpected clusterState {logs.quote(config.initial_cluster_state)}")
    if config.shadow and config.force_new_cluster:
        raise ConfigError("--shadow joins a running cluster, so it cannot be used with --force-new-cluster")
    if config.replica and config.force_new_cluster:
        raise ConfigError("--replica joins a running cluster, so it cannot be used with --force-new-cluster")
    if config.replica and config.shadow:
        raise ConfigError("--replica serves clients, so it cannot be used with --shadow")
    if config.shadow and config.autopilot:
        raise ConfigError("--shadow must not change its cluster, so it cannot be used with --autopilot")
    if bool(config.initial_cluster) + bool(discovery.srv) + bool(discovery.endpoints) > 1:
        raise ConfigError(
            "multiple discovery or bootstrap flags are set. "
            'Choose one of "initial-cluster", "discovery-endpoints" or "discovery-srv"'
        )
    if bool(discovery.token) != bool(discovery.endpoints):
        raise ConfigError("both --discovery-token and --discovery-endpoints must be set")
    if any(not endpoint.strip() for endpoint in discovery.endpoints):
        raise ConfigError("--discovery-endpoints must not contain empty endpoints")


def _check_timing(config: ServerConfig) -> None:
    heartbeat, election = config.heartbeat_interval_ms, config.election_timeout_ms
    if heartbeat == 0:
        raise ConfigError("--heartbeat-interval must be >0 (set to 0ms)")
    if election == 0:
        raise ConfigError("--election-timeout must be >0 (set to 0ms)")
    if 5 * heartbeat > election:
        raise ConfigError(
            f"--election-timeout[{election}ms] should be at least as 5 times as "
            f"--heartbeat-interval[{heartbeat}ms]"
        )
    if election > ELECTION_MS_MAX:
        raise ConfigError(
            f"--election-timeout[{election}ms] is too long, and should be set less than {ELECTION_MS_MAX}ms"
        )


def _check_archive(archive: ArchiveConfig) -> None:
    if not archive.location and archive != ArchiveConfig():
        _log.warn("the --archive-* flags have no effect without --archive")
    for name, seconds, least in (
        ("interval", archive.interval_seconds, ARCHIVE_INTERVAL_SECONDS_MIN),
        ("base-interval", archive.base_interval_seconds, archive.interval_seconds),
        (
            "retention",
            archive.retention_seconds,
            archive.interval_seconds if archive.retention_seconds else 0,
        ),
    ):
        if seconds < least:
            given = logs.duration(seconds)
            raise ConfigError(f"--archive-{name} must be at least {logs.duration(least)} (set to {given})")
    if archive.max_pending_bytes < ARCHIVE_PENDING_BYTES_MIN:
        raise ConfigError(f"--archive-max-pending-bytes must be at least {ARCHIVE_PENDING_BYTES_MIN}")
    if archive.source not in ("leader", "follower"):
        raise ConfigError(f"--archive-from must be leader or follower (set to {logs.quote(archive.source)})")


def _check_paths(config: ServerConfig) -> None:
    """Refuse what would become a file's name by mistake: a switch's value, the next flag, an unexpanded ~."""
    for name, path, form in (
        ("archive", config.archive.location, "a directory or a bucket such as s3://BUCKET/PREFIX"),
        ("audit-log-path", config.audit.path, "a file, stdout or stderr"),
    ):
        if name == "audit-log-path" and path in ("stdout", "stderr"):
            continue
        if re.match(_NOT_A_PATH, path):
            raise ConfigError(
                f"--{name} must be {form}, or empty for none (set to {logs.quote(path)}). "
                f"If that is really its name, write ./{path}"
            )


def _check_audit_rotation(text: str) -> None:
    """Refuse what the decoder of etcd's rotation settings would skip. It reports other mistakes itself."""
    try:
        document: object = json.loads(text)
    except ValueError:
        return
    known = json.loads(DEFAULT_AUDIT_ROTATION)
    for key, value in document.items() if isinstance(document, dict) else ():
        if key.lower() not in known or isinstance(value, str) or (isinstance(value, int) and value < 0):
            raise ConfigError(
                f"--audit-log-rotation-config-json cannot have {json.dumps({key: value})}. "
                f"Its form is {DEFAULT_AUDIT_ROTATION}, in megabytes, days and files"
            )


def _check_compaction_mode(mode: str) -> None:
    if mode == "":
        raise ConfigError("undefined auto-compaction-mode")
    if mode not in ("periodic", "revision", "size"):
        raise ConfigError(f"unknown auto-compaction-mode {logs.quote(mode)}")


def _check_tracing(config: ServerConfig) -> None:
    rate = config.tracing.sampling_rate_per_million
    if not config.tracing.enabled:
        return
    if rate < 0:
        why = "positive"
    elif rate > 1_000_000:
        why = "less than 1000000"
    else:
        return
    raise ConfigError(
        f"distributed tracing configurition is not valid: (tracing sampling rate must be {why})"
    )


def _check_features(config: ServerConfig) -> None:
    checkpoint, persist = config.feature("LeaseCheckpoint"), config.feature("LeaseCheckpointPersist")
    if checkpoint and not persist:
        _log.warn(
            "Detected that checkpointing is enabled without persistence. "
            "Consider enabling feature gate LeaseCheckpointPersist"
        )
    if persist and not checkpoint:
        raise ConfigError(
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint"
        )


def _check_tls_versions(config: ServerConfig) -> None:
    numbers = []
    for version in (config.tls_min_version, config.tls_max_version):
        if version not in VERSIONS:
            raise ConfigError(
                f"unexpected TLS version {logs.quote(version)} (must be one of: TLS1.2, TLS1.3)"
            )
        numbers.append(VERSIONS[version])
    lowest, highest = numbers
    if highest and lowest > highest:
        raise ConfigError(
            f"min version ({config.tls_min_version}) is greater than max version ({config.tls_max_version})"
        )
    if lowest == VERSIONS["TLS1.3"] and config.cipher_suites:
        raise ConfigError("cipher suites cannot be configured when only TLS1.3 is enabled")
