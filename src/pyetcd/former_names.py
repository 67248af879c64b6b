"""Keeps the names of earlier releases working.

A name that this module serves emits a DeprecationWarning with the new name. Some other former names are plain
aliases beside their successors, and do not warn.
"""

from __future__ import annotations

import sys
import warnings
from collections.abc import Callable, Mapping
from importlib import import_module
from importlib.machinery import ModuleSpec
from operator import attrgetter
from types import ModuleType
from typing import Final

MODULES: Final[Mapping[str, tuple[str, Mapping[str, str]]]] = {
    "pyetcd.api.around": ("pyetcd.api.interceptors.stream_interceptor", {"Around": "StreamInterceptor"}),
    "pyetcd.api.audit": ("pyetcd.api.telemetry.audit", {}),
    "pyetcd.api.audit_fields": ("pyetcd.api.telemetry.audit_fields", {}),
    "pyetcd.api.audit_writer": ("pyetcd.api.telemetry.audit_writer", {}),
    "pyetcd.api.auth": ("pyetcd.api.services.auth", {}),
    "pyetcd.api.call_observers": ("pyetcd.api.telemetry.call_observers", {}),
    "pyetcd.api.certificates": ("pyetcd.api.tls.certificates", {}),
    "pyetcd.api.cluster": ("pyetcd.api.services.cluster", {}),
    "pyetcd.api.election": ("pyetcd.api.locks.election", {}),
    "pyetcd.api.grpc_metrics": ("pyetcd.api.telemetry.grpc_metrics", {}),
    "pyetcd.api.guard": ("pyetcd.api.interceptors.leader_interceptor", {"Guard": "LeaderInterceptor"}),
    "pyetcd.api.health": ("pyetcd.api.services.health", {}),
    "pyetcd.api.held_stream": ("pyetcd.api.interceptors.held_stream", {}),
    "pyetcd.api.http": ("pyetcd.api.plain_http.paths", {}),
    "pyetcd.api.http2_debug": ("pyetcd.api.telemetry.http2_debug", {}),
    "pyetcd.api.http_health": ("pyetcd.api.plain_http.health", {}),
    "pyetcd.api.http_log_level": ("pyetcd.api.plain_http.log_level", {}),
    "pyetcd.api.http_metrics": ("pyetcd.api.plain_http.metrics", {}),
    "pyetcd.api.http_profiles": ("pyetcd.api.plain_http.pprof", {}),
    "pyetcd.api.http_reply": ("pyetcd.api.plain_http.reply", {}),
    "pyetcd.api.http_vars": ("pyetcd.api.plain_http.variables", {}),
    "pyetcd.api.inside": ("pyetcd.api.local.client", {"Inside": "LocalClient"}),
    "pyetcd.api.keep_alive": ("pyetcd.api.services.keep_alive", {}),
    "pyetcd.api.kv": ("pyetcd.api.services.kv", {}),
    "pyetcd.api.leader_interceptor": ("pyetcd.api.interceptors.leader_interceptor", {}),
    "pyetcd.api.leadership": ("pyetcd.api.interceptors.leadership", {}),
    "pyetcd.api.lease": ("pyetcd.api.services.lease", {}),
    "pyetcd.api.line": ("pyetcd.api.locks.lock_queue", {}),
    "pyetcd.api.local_calls": ("pyetcd.api.local.calls", {}),
    "pyetcd.api.local_client": ("pyetcd.api.local.client", {}),
    "pyetcd.api.local_counts": ("pyetcd.api.local.counts", {}),
    "pyetcd.api.lock": ("pyetcd.api.locks.lock", {}),
    "pyetcd.api.lock_places": ("pyetcd.api.locks.lock_places", {}),
    "pyetcd.api.lock_queue": ("pyetcd.api.locks.lock_queue", {}),
    "pyetcd.api.maintenance": ("pyetcd.api.services.maintenance", {}),
    "pyetcd.api.metrics_port": ("pyetcd.api.plain_http.metrics_port", {}),
    "pyetcd.api.new_certificate": ("pyetcd.api.tls.new_certificate", {}),
    "pyetcd.api.one_request": ("pyetcd.api.services.one_request", {}),
    "pyetcd.api.permissions": ("pyetcd.api.interceptors.permissions", {}),
    "pyetcd.api.profiles": ("pyetcd.api.telemetry.profiles", {}),
    "pyetcd.api.range_stream": ("pyetcd.api.services.range_stream", {}),
    "pyetcd.api.recent_requests": ("pyetcd.api.telemetry.recent_requests", {}),
    "pyetcd.api.refusals": ("pyetcd.api.telemetry.refusals", {}),
    "pyetcd.api.request_limits": ("pyetcd.api.interceptors.request_limits", {}),
    "pyetcd.api.request_stats": ("pyetcd.api.telemetry.request_stats", {}),
    "pyetcd.api.self_signed": ("pyetcd.api.tls.self_signed", {}),
    "pyetcd.api.snapshot": ("pyetcd.api.services.snapshot", {}),
    "pyetcd.api.span_attributes": ("pyetcd.api.telemetry.span_attributes", {}),
    "pyetcd.api.stream_interceptor": ("pyetcd.api.interceptors.stream_interceptor", {}),
    "pyetcd.api.tracing": ("pyetcd.api.telemetry.tracing", {}),
    "pyetcd.api.watch": ("pyetcd.api.services.watch", {}),
    "pyetcd.api.wire_metrics": ("pyetcd.api.telemetry.wire_metrics", {}),
    "pyetcd.cli.etcd.assemble": ("pyetcd.config.assemble", {}),
    "pyetcd.cli.etcd.audit_log": ("pyetcd.server.audit_log", {}),
    "pyetcd.cli.etcd.config_file": ("pyetcd.config.config_file", {}),
    "pyetcd.cli.etcd.data_dir": ("pyetcd.server.data_dir", {}),
    "pyetcd.cli.etcd.default_host": ("pyetcd.server.default_host", {}),
    "pyetcd.cli.etcd.descriptors": ("pyetcd.server.descriptors", {}),
    "pyetcd.cli.etcd.environment": ("pyetcd.config.environment", {}),
    "pyetcd.cli.etcd.flag_table": ("pyetcd.config.flag_table", {}),
    "pyetcd.cli.etcd.flags": ("pyetcd.config.flags", {}),
    "pyetcd.cli.etcd.go_yaml": ("pyetcd.config.go_yaml", {}),
    "pyetcd.cli.etcd.host": ("pyetcd.server.host", {}),
    "pyetcd.cli.etcd.local_address": ("pyetcd.server.local_address", {}),
    "pyetcd.cli.etcd.log_setup": ("pyetcd.server.log_setup", {}),
    "pyetcd.cli.etcd.memory_lock": ("pyetcd.server.memory_lock", {}),
    "pyetcd.cli.etcd.no_effect": ("pyetcd.config.no_effect", {}),
    "pyetcd.cli.etcd.refusals": ("pyetcd.server.refusals", {}),
    "pyetcd.cli.etcd.rotation_config": ("pyetcd.config.rotation_config", {}),
    "pyetcd.cli.etcd.run": ("pyetcd.server.run", {}),
    "pyetcd.cli.etcd.systemd": ("pyetcd.server.systemd", {}),
    "pyetcd.cli.etcd.taking_over": ("pyetcd.server.taking_over", {}),
    "pyetcd.cli.etcdctl.about": ("pyetcd.cli.etcdctl.commands.about", {}),
    "pyetcd.cli.etcdctl.archive": ("pyetcd.cli.etcdctl.extensions.archive", {}),
    "pyetcd.cli.etcdctl.auth": ("pyetcd.cli.etcdctl.commands.auth", {}),
    "pyetcd.cli.etcdctl.check": ("pyetcd.cli.etcdctl.commands.check", {}),
    "pyetcd.cli.etcdctl.check_datascale": ("pyetcd.cli.etcdctl.commands.check_datascale", {}),
    "pyetcd.cli.etcdctl.check_perf": ("pyetcd.cli.etcdctl.commands.check_perf", {}),
    "pyetcd.cli.etcdctl.client": (
        "pyetcd.cli.etcdctl.connection.client",
        {
            "NOT_CONNECTED": "pyetcd.net.dialing:NOT_CONNECTED",
            "IN_GOS_WORDS": "pyetcd.net.dialing:IN_GOS_WORDS",
            "API_VERSION": "pyetcd.proto.retries:API_VERSION",
            "AUTH_NOT_ENABLED": "pyetcd.proto.retries:AUTH_NOT_ENABLED",
            "HEALTH": "pyetcd.proto.retries:HEALTH",
            "LEARNER": "pyetcd.proto.retries:_LEARNER",
            "RETRIES_MAX": "pyetcd.proto.retries:ATTEMPTS_MAX",
            "RETRY_SECONDS": "pyetcd.proto.retries:RETRY_SECONDS",
            "STALE_CALLER": "pyetcd.proto.retries:_STALE",
            "USER_EMPTY": "pyetcd.proto.retries:_USER_EMPTY",
        },
    ),
    "pyetcd.cli.etcdctl.decoded": ("pyetcd.cli.etcdctl.extensions.decoded", {}),
    "pyetcd.cli.etcdctl.differences": ("pyetcd.decoding.differences", {}),
    "pyetcd.cli.etcdctl.elect": ("pyetcd.cli.etcdctl.commands.elect", {}),
    "pyetcd.cli.etcdctl.exploring": ("pyetcd.cli.etcdctl.extensions.exploring", {}),
    "pyetcd.cli.etcdctl.extensions.top_connections": ("pyetcd.explore.connections", {}),
    "pyetcd.cli.etcdctl.history": ("pyetcd.cli.etcdctl.extensions.history", {}),
    "pyetcd.cli.etcdctl.hot_prefixes": ("pyetcd.cli.etcdctl.extensions.hot_prefixes", {}),
    "pyetcd.cli.etcdctl.keeper": ("pyetcd.cli.etcdctl.connection.keeper", {}),
    "pyetcd.cli.etcdctl.keys": ("pyetcd.cli.etcdctl.extensions.keys", {}),
    "pyetcd.cli.etcdctl.kubernetes": ("pyetcd.decoding.kubernetes", {}),
    "pyetcd.cli.etcdctl.kubernetes_tables": ("pyetcd.decoding.kubernetes_tables", {}),
    "pyetcd.cli.etcdctl.kv": ("pyetcd.cli.etcdctl.commands.kv", {}),
    "pyetcd.cli.etcdctl.lease": ("pyetcd.cli.etcdctl.commands.lease", {}),
    "pyetcd.cli.etcdctl.line": ("pyetcd.cli.etcdctl.connection.line", {}),
    "pyetcd.cli.etcdctl.load": ("pyetcd.cli.etcdctl.commands.load", {}),
    "pyetcd.cli.etcdctl.lock": ("pyetcd.cli.etcdctl.commands.lock", {}),
    "pyetcd.cli.etcdctl.maintenance": ("pyetcd.cli.etcdctl.commands.maintenance", {}),
    "pyetcd.cli.etcdctl.members": ("pyetcd.cli.etcdctl.commands.members", {}),
    "pyetcd.cli.etcdctl.metrics": ("pyetcd.explore.metrics", {}),
    "pyetcd.cli.etcdctl.mirror": ("pyetcd.cli.etcdctl.commands.mirror", {}),
    "pyetcd.cli.etcdctl.output": ("pyetcd.cli.etcdctl.formats.output", {}),
    "pyetcd.cli.etcdctl.output_fields": ("pyetcd.cli.etcdctl.formats.fields", {}),
    "pyetcd.cli.etcdctl.output_json": ("pyetcd.cli.etcdctl.formats.json", {}),
    "pyetcd.cli.etcdctl.output_protobuf": ("pyetcd.cli.etcdctl.formats.protobuf", {}),
    "pyetcd.cli.etcdctl.output_simple": ("pyetcd.cli.etcdctl.formats.simple", {}),
    "pyetcd.cli.etcdctl.output_table": ("pyetcd.cli.etcdctl.formats.table", {}),
    "pyetcd.cli.etcdctl.output_yaml": ("pyetcd.cli.etcdctl.formats.yaml", {}),
    "pyetcd.cli.etcdctl.revert": ("pyetcd.cli.etcdctl.extensions.revert", {}),
    "pyetcd.cli.etcdctl.roles": ("pyetcd.cli.etcdctl.commands.roles", {}),
    "pyetcd.cli.etcdctl.rows": ("pyetcd.cli.etcdctl.formats.rows", {}),
    "pyetcd.cli.etcdctl.snapshot": ("pyetcd.cli.etcdctl.commands.snapshot", {}),
    "pyetcd.cli.etcdctl.space": ("pyetcd.cli.etcdctl.extensions.space", {}),
    "pyetcd.cli.etcdctl.srv": ("pyetcd.cli.etcdctl.connection.srv", {}),
    "pyetcd.cli.etcdctl.streams": ("pyetcd.cli.etcdctl.connection.streams", {}),
    "pyetcd.cli.etcdctl.top": ("pyetcd.cli.etcdctl.extensions.top", {}),
    "pyetcd.cli.etcdctl.top_samples": ("pyetcd.cli.etcdctl.extensions.top_samples", {}),
    "pyetcd.cli.etcdctl.top_view": ("pyetcd.cli.etcdctl.extensions.top_view", {}),
    "pyetcd.cli.etcdctl.txn": ("pyetcd.cli.etcdctl.commands.txn", {}),
    "pyetcd.cli.etcdctl.ui": ("pyetcd.cli.etcdctl.extensions.ui", {}),
    "pyetcd.cli.etcdctl.users": ("pyetcd.cli.etcdctl.commands.users", {}),
    "pyetcd.cli.etcdctl.watch": ("pyetcd.cli.etcdctl.commands.watch", {}),
    "pyetcd.cli.etcdctl.watcher": ("pyetcd.cli.etcdctl.connection.watcher", {}),
    "pyetcd.cli.remedies": ("pyetcd.server.remedies", {}),
    "pyetcd.client.dialing": ("pyetcd.net.dialing", {}),
    "pyetcd.cluster.dns": ("pyetcd.net.dns", {}),
    "pyetcd.cluster.endpoints": ("pyetcd.net.endpoints", {}),
    "pyetcd.cluster.same_urls": ("pyetcd.net.same_urls", {}),
    "pyetcd.cluster.urls": ("pyetcd.net.urls", {}),
    "pyetcd.cold_dataclass": ("dataclasses", {"cold_dataclass": "dataclass"}),
    "pyetcd.compiler_hints": ("pyetcd.runtime.compiler_hints", {}),
    "pyetcd.daemon_pool": ("pyetcd.embed.daemon_pool", {}),
    "pyetcd.doctor.facts": ("pyetcd.explore.facts", {}),
    "pyetcd.doctor.scrapes": ("pyetcd.explore.metrics", {}),
    "pyetcd.forks": ("pyetcd.embed.forks", {}),
    "pyetcd.histogram": ("pyetcd.metrics.histogram", {}),
    "pyetcd.launching": ("pyetcd.server.launching", {}),
    "pyetcd.listen": ("pyetcd.net.listen", {}),
    "pyetcd.loop": ("pyetcd.runtime.loop", {}),
    "pyetcd.member.alarms": ("pyetcd.member.applying.alarms", {}),
    "pyetcd.member.amnesia": ("pyetcd.member.replication.amnesia", {}),
    "pyetcd.member.apply": ("pyetcd.member.applying.apply", {}),
    "pyetcd.member.auto_defrag": ("pyetcd.member.admin.auto_defrag", {}),
    "pyetcd.member.automatic": (
        "pyetcd.member.admin.auto_disarm",
        {
            "promote_learners": "pyetcd.member.admin.auto_promote:promote_learners",
            "PROMOTE_CHECK_SECONDS": "pyetcd.member.admin.auto_promote:PROMOTE_CHECK_SECONDS",
        },
    ),
    "pyetcd.member.compactor": ("pyetcd.member.admin.compactor", {}),
    "pyetcd.member.config": ("pyetcd.config.server_config", {}),
    "pyetcd.member.config_check": ("pyetcd.config.checks", {}),
    "pyetcd.member.config_log": ("pyetcd.member.telemetry.config_log", {}),
    "pyetcd.member.consensus": ("pyetcd.member.replication.consensus", {}),
    "pyetcd.member.corruption": ("pyetcd.member.admin.corruption", {}),
    "pyetcd.member.discovery": ("pyetcd.member.bootstrap.discovery", {}),
    "pyetcd.member.dns_members": ("pyetcd.member.bootstrap.dns_members", {}),
    "pyetcd.member.elsewhere": ("pyetcd.member.leasing.leader_leases", {"Elsewhere": "LeaderLeases"}),
    "pyetcd.member.features": ("pyetcd.config.features", {}),
    "pyetcd.member.forcing": ("pyetcd.member.bootstrap.forcing", {}),
    "pyetcd.member.identity": ("pyetcd.member.client_requests.identity", {}),
    "pyetcd.member.initial": ("pyetcd.member.bootstrap.initial", {}),
    "pyetcd.member.instruments": ("pyetcd.member.telemetry.instruments", {}),
    "pyetcd.member.joining": ("pyetcd.member.bootstrap.joining", {}),
    "pyetcd.member.late": ("pyetcd.member.client_requests.token_waits", {"LateTokens": "TokenWaits"}),
    "pyetcd.member.leader": ("pyetcd.member.client_requests.leader", {}),
    "pyetcd.member.leader_leases": ("pyetcd.member.leasing.leader_leases", {}),
    "pyetcd.member.leases": ("pyetcd.member.leasing.leases", {}),
    "pyetcd.member.log_behind": ("pyetcd.member.bootstrap.log_behind", {}),
    "pyetcd.member.loop_lag": ("pyetcd.member.telemetry.loop_lag", {}),
    "pyetcd.member.metrics": ("pyetcd.member.telemetry.metrics", {}),
    "pyetcd.member.old_entries": ("pyetcd.member.applying.old_entries", {}),
    "pyetcd.member.opening": ("pyetcd.member.bootstrap.opening", {}),
    "pyetcd.member.pacing": ("pyetcd.member.replication.pacing", {}),
    "pyetcd.member.pause_guard": ("pyetcd.member.replication.pause_guard", {}),
    "pyetcd.member.peer_metrics": ("pyetcd.member.telemetry.peer_metrics", {}),
    "pyetcd.member.peers": ("pyetcd.member.replication.peers", {}),
    "pyetcd.member.phases": ("pyetcd.member.telemetry.phases", {}),
    "pyetcd.member.position": ("pyetcd.member.applying.position", {}),
    "pyetcd.member.process_metrics": ("pyetcd.member.telemetry.process_metrics", {}),
    "pyetcd.member.proposals": ("pyetcd.member.replication.proposals", {}),
    "pyetcd.member.quota": ("pyetcd.member.client_requests.quota", {}),
    "pyetcd.member.raft_log": ("pyetcd.member.telemetry.raft_log", {}),
    "pyetcd.member.reads": ("pyetcd.member.client_requests.reads", {}),
    "pyetcd.member.receipts": ("pyetcd.member.applying.inquiries", {"Receipts": "Inquiries"}),
    "pyetcd.member.reconfigure": ("pyetcd.member.admin.reconfigure", {}),
    "pyetcd.member.registry": ("pyetcd.member.bootstrap.registry", {}),
    "pyetcd.member.renewals": ("pyetcd.member.leasing.renewals", {}),
    "pyetcd.member.request_text": ("pyetcd.member.telemetry.request_text", {}),
    "pyetcd.member.request_times": ("pyetcd.member.telemetry.request_times", {}),
    "pyetcd.member.requests": ("pyetcd.member.client_requests.requests", {}),
    "pyetcd.member.retention": ("pyetcd.member.replication.retention", {}),
    "pyetcd.member.serving": ("pyetcd.member.peer_service", {"Serving": "PeerService"}),
    "pyetcd.member.slow_disks": ("pyetcd.member.replication.slow_disks", {}),
    "pyetcd.member.slow_requests": ("pyetcd.member.telemetry.slow_requests", {}),
    "pyetcd.member.snapshot_in": ("pyetcd.member.replication.snapshot_in", {}),
    "pyetcd.member.snapshot_out": ("pyetcd.member.replication.snapshot_out", {}),
    "pyetcd.member.snapshots": ("pyetcd.member.replication.retention", {}),
    "pyetcd.member.state": ("pyetcd.member.applying.state", {}),
    "pyetcd.member.thinning": ("pyetcd.member.replication.thinning", {}),
    "pyetcd.member.ticker": ("pyetcd.member.replication.ticker", {}),
    "pyetcd.member.tls_choice": ("pyetcd.config.tls_choice", {}),
    "pyetcd.member.token_waits": ("pyetcd.member.client_requests.token_waits", {}),
    "pyetcd.member.transfer": ("pyetcd.member.admin.transfer", {}),
    "pyetcd.member.upkeep": ("pyetcd.member.admin.upkeep", {}),
    "pyetcd.member.version_keeper": ("pyetcd.member.admin.version_keeper", {}),
    "pyetcd.member.writes": ("pyetcd.member.client_requests.writes", {}),
    "pyetcd.mvcc.key_list": ("pyetcd.containers.key_list", {}),
    "pyetcd.mvcc.membership": ("pyetcd.mvcc.births_and_deaths", {"Membership": "BirthsAndDeaths"}),
    "pyetcd.mvcc.watch_catchup": ("pyetcd.mvcc.watch.catchup", {}),
    "pyetcd.mvcc.watch_group": ("pyetcd.mvcc.watch.group", {}),
    "pyetcd.mvcc.watch_hub": ("pyetcd.mvcc.watch.hub", {}),
    "pyetcd.mvcc.watch_index": ("pyetcd.mvcc.watch.index", {}),
    "pyetcd.mvcc.watch_places": ("pyetcd.mvcc.watch.places", {}),
    "pyetcd.mvcc.watch_progress": ("pyetcd.mvcc.watch.progress", {}),
    "pyetcd.mvcc.watch_seams": ("pyetcd.mvcc.watch.seams", {}),
    "pyetcd.mvcc.watch_send": ("pyetcd.mvcc.watch.send", {}),
    "pyetcd.proxy.gotext": ("pyetcd.proxy.dial_errors", {}),
    "pyetcd.ui.connections": ("pyetcd.explore.connections", {}),
    "pyetcd.version": ("pyetcd.runtime.version", {}),
}
"""For each former module: the module that replaces it, and the names that changed or went elsewhere."""

MEMBER: Final[Mapping[str, str]] = {
    "after_compaction": "upkeep.after_compaction",
    "begin_turn": "transport.begin_turn",
    "defragment": "upkeep.defragment",
    "defragmentation": "upkeep.defragmentation",
    "elsewhere": "leader_leases",
    "end_of_turn": "turn.run",
    "hash": "upkeep.hash",
    "hash_kv": "upkeep.hash_kv",
    "hash_revision_seconds": "upkeep.hash_revision_seconds",
    "hash_seconds": "upkeep.hash_seconds",
    "is_nearly_full": "quota.is_nearly_full",
    "late_heartbeats": "ticker.late_heartbeats",
    "late_tokens": "token_waits",
    "on_wake": "turn.run",
    "open_database": "upkeep.open_database",
    "propose": "writes.propose",
    "request": "writes.request",
    "snapshot_seconds": "upkeep.snapshot_seconds",
}
"""Attributes of `member.member.Member` that have moved into its parts."""


def moved_attribute(owner: object, name: str, moved: Mapping[str, str]) -> object:
    """Serve `owner.__getattr__` from a table of former names."""
    if name not in moved:
        raise AttributeError(f"{type(owner).__name__!r} object has no attribute {name!r}")
    warnings.warn(f"{name} is now {moved[name]}", DeprecationWarning, stacklevel=3)
    return attrgetter(moved[name])(owner)


def renamed(module: Mapping[str, object], **now: str) -> Callable[[str], object]:
    """Return the `__getattr__` of a module, given its globals and the present name for each former one."""

    def find(name: str) -> object:
        if name not in now:
            raise AttributeError(f"module {module['__name__']!r} has no attribute {name!r}")
        warnings.warn(f"{name} is now {now[name]}", DeprecationWarning, stacklevel=2)
        return module[now[name]]

    return find


class _AliasLoader:
    """An `importlib.abc.Loader`. A module whose names are all unchanged is its successor itself."""

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        successor, changed = MODULES[module.__name__]
        warnings.warn(f"{module.__name__} is now {successor}", DeprecationWarning, stacklevel=2)
        if not changed:
            sys.modules[module.__name__] = import_module(successor)
            return
        names = vars(import_module(successor))
        kept = [name for name in names if not name.startswith("__") or name == "__getattr__"]
        vars(module).update({name: names[name] for name in kept})
        for former, now in changed.items():
            home, _, name = now.rpartition(":")
            setattr(module, former, getattr(import_module(home or successor), name))


def find_spec(name: str) -> ModuleSpec | None:
    return ModuleSpec(name, _AliasLoader()) if name in MODULES else None  # type: ignore[arg-type]
