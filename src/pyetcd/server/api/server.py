"""Builds the client port from a list of services and a list of interceptors, and starts its turns."""

from __future__ import annotations

import asyncio
import os
import random
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Executor
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from pyetcd._native import Limits, Meta, Server, Wake, usable_cores
from pyetcd.base import logs
from pyetcd.base.metrics import Registry
from pyetcd.config.processor_limit import processor_limit
from pyetcd.config.server_config import GRPC_OVERHEAD_BYTES, MAX_UINT32, ServerConfig
from pyetcd.member.client_requests.holder import Holder
from pyetcd.member.flow.memory_shares import MemoryShares
from pyetcd.member.flow.response_budget import STALLED_SECONDS
from pyetcd.member.member import Member
from pyetcd.member.memory import MemoryParts
from pyetcd.member.telemetry.metrics import MemberMetrics
from pyetcd.net.listen import Listener
from pyetcd.server.api.admission import LeaderAdmission
from pyetcd.server.api.gateway.exchanges import ExchangeParts
from pyetcd.server.api.gateway.gateway import Gateway
from pyetcd.server.api.gateway.paths import PREFIXES, STREAMED
from pyetcd.server.api.interceptors.leader_interceptor import LeaderInterceptor
from pyetcd.server.api.interceptors.leader_waits import LeaderWaits
from pyetcd.server.api.interceptors.permissions import PermissionInterceptor
from pyetcd.server.api.interceptors.request_limits import RequestLimits
from pyetcd.server.api.interceptors.request_rates import RequestRates
from pyetcd.server.api.listeners import Listeners, log_serving
from pyetcd.server.api.local_client import LocalClient
from pyetcd.server.api.locks.election import Election
from pyetcd.server.api.locks.lock import Lock
from pyetcd.server.api.locks.lock_keys import LockKeys
from pyetcd.server.api.plain_http.access import AllowedHosts
from pyetcd.server.api.plain_http.health import HealthChecks
from pyetcd.server.api.plain_http.paths import ClientPaths, HttpRoutes
from pyetcd.server.api.plain_http.variables import variables
from pyetcd.server.api.reviews import Reviews
from pyetcd.server.api.rpcs import METHODS, STREAMS, UNARY, check_handlers
from pyetcd.server.api.services.auth import Auth
from pyetcd.server.api.services.cluster import Cluster
from pyetcd.server.api.services.health import Health
from pyetcd.server.api.services.kv import KV
from pyetcd.server.api.services.lease import Leases
from pyetcd.server.api.services.maintenance import Maintenance
from pyetcd.server.api.services.slow_readers import SlowReaders
from pyetcd.server.api.services.watch import Watch
from pyetcd.server.api.stranded.new_calls import NewCalls
from pyetcd.server.api.stranded.open_calls import OpenCalls
from pyetcd.server.api.telemetry.call_observers import CallObservers
from pyetcd.server.api.telemetry.connection_metrics import ConnectionMetrics
from pyetcd.server.api.telemetry.refusals import Refusals
from pyetcd.server.api.telemetry.wire_metrics import bind_wire
from pyetcd.server.port.dispatch import Dispatcher, Handlers, Outbox
from pyetcd.server.port.grpc_metrics import GrpcMetrics
from pyetcd.server.port.local_counts import CALLER_HEADER, HANDLING_BOUNDS, LocalCounts
from pyetcd.server.port.metrics import Scrapes
from pyetcd.server.port.tls.certificates import describe
from pyetcd.store.auth.caller import NOBODY
from pyetcd.store.auth.passwords import Passwords
from pyetcd.store.mvcc.watch.hub import WatchHub

if TYPE_CHECKING:
    from pyetcd.server.api.plain_http.metrics_port import MetricsPort
    from pyetcd.server.api.telemetry.audit import AuditLines
    from pyetcd.server.api.telemetry.http2_debug import Authorities
    from pyetcd.server.api.telemetry.tracing import Tracing

STOP_GRACE_SECONDS = 1.0
GOODBYE_SECONDS = 3.0  # limit on waiting for open calls at a stop; a Lock call may never end
GOODBYE_INTERVAL_SECONDS = 0.01
STREAM_BACKLOG_BYTES = 1 << 20  # unsent bytes beyond which a stream counts as slow
HTTP_BODY_BYTES = 4 << 20  # JSON is a third larger than the message, plus whitespace
WIRE_THREADS = 3  # at most; then each costs half as much per request as the loop
HEADER_BYTES = (1 << 20) + 4096  # limit on an HTTP request's headers, as in Go's server

_log = logs.get("api")


class Recorders(NamedTuple):
    """Where the calls are recorded. Each is None unless it is asked for."""

    tracing: Tracing | None
    audit_lines: AuditLines | None
    authorities: Authorities | None  # logs each call's `:authority`


class ClientServer:
    """One member's client side. Make it, `connect`, `listen`, and `serve` once the member is ready."""

    def __init__(
        self,
        member: Member,
        wake: Wake,
        metrics: MemberMetrics,
        loop: asyncio.AbstractEventLoop,
        chance: random.Random,
        unix: Callable[[], float],
        hashing: Executor,
        connections: int,
        recorders: Recorders,
    ) -> None:
        """`hashing` runs the password hashes. `connections` limits concurrent client connections; 0 means no
        limit."""
        config, registry = member.config, metrics.registry
        self._member = member
        self._wake = wake
        self._actions: Callable[[], Sequence[object]] = list
        self._loop = loop
        self._observers = observers = CallObservers(
            member, recorders.tracing, recorders.audit_lines, loop.time
        )
        self._server = Server(
            wake,
            [(path, False) for path in UNARY] + [(path, True) for path in STREAMS],
            _limits(config, connections),
            slow_seconds=observers.slow_seconds,
            duration_bounds=HANDLING_BOUNDS if config.metrics == "extensive" else (),
            caller_header=CALLER_HEADER,
            streamed_paths=STREAMED if config.enable_grpc_gateway else (),
            threads=_lanes(),
        )
        self._outbox = outbox = Outbox(
            self._server, loop, observers.slow_seconds, observers.unary_ended, observers.stream_ended
        )
        self._health = Health(outbox)
        self._admission = LeaderAdmission(member, serves_as_learner=config.replica)
        self._leader_waits = LeaderWaits(member)
        self._leaderless_ticks = 0
        self.hub = WatchHub(
            member.store,
            outbox.server,
            member.header,
            loop,
            chance,
            must_wait=lambda call: self._watches.must_wait(call),
            on_overrun=lambda call: self._watches.overrun(call),
            backlog_bytes_max=STREAM_BACKLOG_BYTES,
            message_bytes_max=config.max_request_bytes + GRPC_OVERHEAD_BYTES,
            progress_seconds=config.effective_watch_progress_notify_interval_seconds,
        )
        self._dispatcher = self._intercepted(self._services(unix, hashing), recorders.authorities)
        self._metrics_port: MetricsPort | None = None
        self._memory = MemoryParts(member, self._server.held_bytes)
        self._memory.export(registry)
        if config.replica:
            _export_replica(member, registry)
        self._http: HttpRoutes = self._plain_http(registry, metrics)
        self._count_calls(registry, metrics)
        outbox.failures.export(registry, lambda: member.transport.internal_errors)
        wire, reasons = self._server, member.flow_reasons
        self._refusals = Refusals(
            registry, wire.refusals, loop, reasons.refusals.rows, lambda: wire.waits() + reasons.waits.rows()
        )
        queued, jobs = member.consensus.waiting_by_connection, member.jobs.by_connection
        self._connections = ConnectionMetrics(registry, self._server, queued, jobs, member.samples, loop)
        self._listeners: Sequence[Listener] = ()
        self._serving = False

    def connect(self) -> None:
        """Set the hooks by which the member calls the parts of this port."""
        member, outbox, audit = self._member, self._outbox, self._observers.audit
        member.auth.subscribe(self._reviews.rights_narrowed)
        member.auth.subscribe(self._permissions.rights_narrowed)
        member.leader_leases.whenever_capacity_grows(self._leases.keep_alives.use_room)
        named = None if audit is None else audit.names.note
        member.connect_client_port(
            self._server,
            self.hub,
            outbox,
            lambda: self._dispatcher.has_more,
            named,
            self._tick,
            SlowReaders(member, outbox).pin_seconds,
        )

    def _services(self, unix: Callable[[], float], hashing: Executor) -> list[object]:
        """Make the gRPC services. Each maps paths to handlers in `unary`, `coroutines` or `streams`."""
        member, outbox, admission, loop = self._member, self._outbox, self._admission, self._loop
        audit = self._observers.audit
        may_watch = self._check_watch if audit is None else audit.watches(self._check_watch)
        refused = partial(member.flow_reasons.refusals.note, "too many pending password checks", None)
        passwords = Passwords(hashing, max(1, processor_limit() // 2), member.bcrypt_cost, refused)
        remembered = None
        if (seconds := member.config.password_cache_ttl_seconds) > 0:
            from pyetcd.store.auth.remembered import Remembered

            remembered = Remembered(seconds, loop.time, loop.call_later, random.SystemRandom())
        self._reviews = reviews = Reviews(self.hub, loop, outbox.failures)
        client, lock_keys = LocalClient(member, self.hub, outbox.local, reviews), LockKeys()
        holder_of = partial(Holder, member.identity)
        readers = SlowReaders(member, outbox)
        self._watches = watches = Watch(
            self.hub,
            admission,
            outbox.finish,
            may_watch,
            holder_of,
            reviews,
            member.jobs.waits_for_room,
            readers,
        )
        self._leases = leases = Leases(member, outbox, admission, loop)
        self._open_calls = OpenCalls(member, self._server, watches, leases, lock_keys.connections)
        self._new_calls = NewCalls(member, outbox, self._open_calls)
        return [
            KV(member, outbox),
            watches,
            leases,
            Cluster(member, unix),
            Maintenance(member, outbox, self._health),
            Auth(member, passwords, remembered),
            Lock(client, lock_keys),
            Election(client, lock_keys, outbox, admission),
            self._health,
        ]

    def _check_watch(self, meta: Meta, key: bytes, range_end: bytes) -> None:
        member = self._member
        caller = member.identity.caller(meta)
        if member.auth.enabled:
            member.auth.check_read(caller or NOBODY, key, range_end)
        member.samples.watch(meta, caller, key)

    def _intercepted(self, services: Sequence[object], authorities: Authorities | None) -> Dispatcher:
        """Wrap the services' handlers in the interceptors, and return their dispatcher."""
        member, outbox = self._member, self._outbox
        unary, coroutines, streams = (
            {path: handler for service in services for path, handler in getattr(service, kind, {}).items()}
            for kind in ("unary", "coroutines", "streams")
        )
        check_handlers([*unary, *coroutines], streams)
        audit, spans = self._observers.audit, self._observers.spans
        self._permissions = permissions = PermissionInterceptor(member.identity, outbox)
        rates = RequestRates(
            member.config.max_requests_per_user,
            member.config.max_requests_per_connection,
            member.limits.users,
            member.identity,
            self._loop.time,
            member.flow_reasons.refusals,
        )
        limits = RequestLimits(rates, outbox)
        for intercept in (  # innermost first
            self._new_calls.streams,
            limits.streams,
            audit and audit.inside,
            LeaderInterceptor(self._admission, outbox).guarded,
            permissions.streams,
            audit and audit.outside,
            spans and spans.traced,
            authorities and authorities.streams,
        ):
            if intercept:
                streams = intercept(streams)
        admission = self._admission.admission
        for interceptor in (limits, authorities):  # of unary calls, innermost first
            if interceptor is not None:
                admission = interceptor.admission(admission)
        return Dispatcher(
            server=self._server,
            outbox=outbox,
            methods=METHODS,
            handlers=Handlers(permissions.unary(unary), permissions.coroutines(coroutines), streams),
            http=lambda call, request, meta: self._http.handle(call, request, meta),
            admission=admission,
            on_ended=self._calls_ended,
            deferring=self._leader_waits.deferring,
            diverting=self._new_calls.diverting,
        )

    def _calls_ended(self, calls: Collection[int]) -> None:
        self._member.writes.ended(calls)
        self._member.reads.abandon(calls)
        self._member.jobs.abandon(calls)

    def _plain_http(self, registry: Registry, metrics: MemberMetrics) -> HttpRoutes:
        member, server, outbox, loop = self._member, self._server, self._outbox, self._loop
        config = member.config
        checks = HealthChecks(
            member,
            registry,
            metrics.counter("etcd_server_health_success"),
            metrics.counter("etcd_server_health_failures"),
            None if member.archive is None else member.archive.report,
            serves_as_learner=config.replica,
        )
        scrapes = Scrapes(registry)
        if config.listen_metrics_urls:
            from pyetcd.server.api.plain_http.metrics_port import MetricsPort

            self._metrics_port = MetricsPort(member, checks, scrapes, loop, outbox.failures)
        access = AllowedHosts(frozenset(config.cors), frozenset(config.host_whitelist))
        gateway = None
        if config.enable_grpc_gateway:
            limit = config.max_receive_bytes
            gateway = Gateway(
                ExchangeParts(server, outbox, self._dispatcher, member.jobs, loop, limit)
            ).handle
        profiles = None
        if config.enable_pprof or config.logging.level == "debug":
            from pyetcd.server.port.pprof import Profiles

            profiles = Profiles(self._memory.sizes)
            if config.enable_pprof:
                _log.info("pprof is enabled", {"path": profiles.prefix[:-1]})
        client = ClientPaths(
            access=access,
            variables=variables(member),
            autopilot=lambda: {"enabled": config.autopilot, "actions": self._actions()},
            ignores_names=lambda: member.auth.enabled and config.client_tls.client_cert_auth,
            gateway=gateway,
            profiles=profiles,
            recent=self._observers.recent,
            archive=member.archive,
        )
        return HttpRoutes(server, member, checks, scrapes, outbox.failures, client)

    def report_to_autopilot(
        self, actions: Callable[[], Sequence[object]], on_damage: Callable[[BaseException], None]
    ) -> None:
        """Show `actions` over HTTP, and call `on_damage` when a request reads a damaged page."""
        self._actions, self._outbox.on_damage = actions, on_damage

    def _count_calls(self, registry: Registry, metrics: MemberMetrics) -> None:
        server = self._server
        counts = self._outbox.local.counts = LocalCounts(len(METHODS))
        GrpcMetrics(
            registry,
            METHODS,
            lambda: counts.with_rows(server.call_counts()),
            lambda: counts.with_callers(server.caller_counts()),
            self._dispatcher.malformed,
            extensive=self._member.config.metrics == "extensive",
        )
        bind_wire(metrics, lambda: counts.with_bytes(server.message_bytes()), self.hub)

    def certificates(self) -> list[tuple[str, int]]:
        """Return the common names of the connected clients, each with the end of its earliest certificate."""
        return self._server.certificates()

    def listen(self, listeners: Listeners) -> None:
        """Open the metrics port. Clients wait in the kernel's backlog until `serve`, as in etcd, because
        Go's client sends calls to every member that completes a handshake."""
        self._listeners = listeners.clients
        if self._metrics_port is not None:
            self._metrics_port.listen(listeners.metrics)
        self._loop.add_reader(self._wake.fileno(), self._on_wake)

    def serve(self) -> None:
        """Start handling client requests."""
        for listener in self._listeners:
            listener.open(self._server)
        self._serving = True
        self._health.set_serving(True)
        self._on_wake()
        if not self._member.config.client_tls.is_empty:
            config = self._member.config
            fields = {"tls-info": describe(config.client_tls), "cipher-suites": list(config.cipher_suites)}
            _log.info("starting with client TLS", fields)
        log_serving(self._listeners)

    def _tick(self) -> None:
        """Act on whether the member can serve. It calls this at each tick, and when it finds a leader."""
        if self._serving:
            self._leader_waits.release()
            cause = self._member.stranding.cause
            self._health.set_stranded(f"this member is stranded: {cause.value}" if cause else "")
            self._open_calls.tick(self._loop.time())
            self._new_calls.tick()
            self._check_leadership()

    def _check_leadership(self) -> None:
        """Count whole election timeouts from the loss of the leader. A dead one is given up sooner than in
        etcd, and streams must not end sooner for that."""
        self._leaderless_ticks = 0 if self._member.leader else self._leaderless_ticks + 1
        if self._leaderless_ticks % self._member.config.election_ticks == 0:
            self._admission.check()

    def _on_wake(self) -> None:
        """Run a turn, because the wire has client events or the log thread has finished an fsync."""
        self._wake.clear()
        self._member.responses.begin_turn()
        self._member.turn.run(self._dispatcher.handle_events if self._serving else None)
        if self._serving and self._dispatcher.has_more:
            self._loop.call_soon(self._on_wake)

    async def say_goodbye(self) -> None:
        """Send GOAWAY, and keep serving the open calls for at most GOODBYE_SECONDS."""
        self._server.stop_accepting()
        self._server.say_goodbye()
        end = self._loop.time() + GOODBYE_SECONDS
        while self._serving and self._loop.time() < end:
            if self._server.is_settled() and not self._outbox.local.is_sending_parts():
                return
            await asyncio.sleep(GOODBYE_INTERVAL_SECONDS)

    async def close(self) -> None:
        """Stop accepting, cancel the open calls, and shut the wire down."""
        self._server.stop_accepting()
        self._serving = False
        self._new_calls.close()
        self._refusals.close()
        self._connections.close()
        self.hub.stop()
        await self._dispatcher.close()
        await self._http.close()
        if self._metrics_port is not None:
            await self._metrics_port.close()
        self._outbox.flush()
        self._member.disconnect_client_port()
        self._loop.remove_reader(self._wake.fileno())
        await self._loop.run_in_executor(None, self._server.shutdown, STOP_GRACE_SECONDS)


def _export_replica(member: Member, registry: Registry) -> None:
    """Tell the doctor, before it can log in, that this learner serves, and how many learners it allows."""
    registry.gauge("pyetcd_is_replica", "1 if this member is a replica, and 0 once it has been promoted.")
    registry.gauge("pyetcd_learners_max", "This member's --max-learners.")
    registry.bind(
        {
            "pyetcd_is_replica": lambda: int(member.is_replica),
            "pyetcd_learners_max": lambda: member.config.max_learners,
        }
    )


def _lanes() -> int:
    """Return the number of the wire's threads: one for each core beside the loop's, within bounds.

    Tests choose the number with `PYETCD_LANES`.
    """
    chosen = os.environ.get("PYETCD_LANES", "")
    wanted = int(chosen) if chosen.isdecimal() else usable_cores() - 1
    return min(max(wanted, 1), WIRE_THREADS)


def _limits(config: ServerConfig, connections: int) -> Limits:
    streams, shares = config.max_concurrent_streams, MemoryShares(config.effective_memory_budget_bytes)
    interval, timeout = config.grpc_keepalive_interval_seconds, config.grpc_keepalive_timeout_seconds
    return Limits(
        recv_message_bytes=config.max_receive_bytes,
        http_body_bytes=max(HTTP_BODY_BYTES, 2 * config.max_receive_bytes),
        concurrent_streams=0 if streams == MAX_UINT32 else streams,
        keepalive_interval=interval if interval > 0 and timeout > 0 else 0,  # as in etcd, pings need both
        keepalive_timeout=max(timeout, 0),
        keepalive_min_time=max(config.grpc_keepalive_min_time_seconds, 0),
        stream_backlog_bytes=STREAM_BACKLOG_BYTES,
        header_bytes=HEADER_BYTES,
        connections=connections,
        held_bytes=shares.all_connections,
        request_bytes=shares.requests,
        response_bytes=shares.responses,
        read_ahead_bytes=shares.read_ahead,
        stalled_timeout=STALLED_SECONDS,
        http_rules_over_tls=True,
        cut_prefixes=PREFIXES if config.enable_grpc_gateway else (),
    )
