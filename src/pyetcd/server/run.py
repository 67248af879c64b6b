"""Builds one member from its configuration, runs it, and shuts it down."""

from __future__ import annotations

import asyncio
import os
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, closing
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from google.protobuf.message import DecodeError

from pyetcd import logs
from pyetcd._native import FAILURES, Appender, Wake
from pyetcd.api.entrances import Entrances, ListenerFailed, bind_all
from pyetcd.api.interceptors.permissions import peer_refusal
from pyetcd.api.server import ClientServer
from pyetcd.api.telemetry import http2_debug
from pyetcd.api.telemetry.http2_debug import Authorities
from pyetcd.api.tls.certificates import Certificates
from pyetcd.api.tls.self_signed import CannotGenerate, renewer, with_certificates
from pyetcd.auth.provider import make_tokens
from pyetcd.cluster._standing.errors import Unfit
from pyetcd.cluster.datadir import DataDir, has_log
from pyetcd.config.processor_limit import processor_limit
from pyetcd.config.server_config import DiscoveryConfig, ServerConfig
from pyetcd.lease.lease import BadLease
from pyetcd.member.admin.corruption import Undecided
from pyetcd.member.bootstrap.config_log import log_start
from pyetcd.member.bootstrap.discovery import DiscoveryClient
from pyetcd.member.bootstrap.forced_again import ForcedBefore, check_forcing_again
from pyetcd.member.bootstrap.initial import Initial
from pyetcd.member.bootstrap.joining import Interrupted, find_cluster, find_initial
from pyetcd.member.bootstrap.opening import CannotOpen, open_member
from pyetcd.member.instruments import Instruments
from pyetcd.member.lost_files import FilesLost, await_restore
from pyetcd.member.member import Member
from pyetcd.member.peer_service import PeerService
from pyetcd.member.telemetry.loop_lag import LoopLag
from pyetcd.member.telemetry.metrics import MemberMetrics
from pyetcd.member.telemetry.process_metrics import ProcessMetrics
from pyetcd.metrics import Registry
from pyetcd.net.listen import Sockets
from pyetcd.peer import replies
from pyetcd.peer.calls import AUTOPILOT, Calls
from pyetcd.peer.endpoints import PeerHandlers
from pyetcd.peer.port import PeerPort, Response
from pyetcd.peer.wire import RAFT_PATH, PeerWire
from pyetcd.server._descriptor_watch import watch_descriptors
from pyetcd.server.audit_log import open_audit
from pyetcd.server.descriptors import RESERVED, TOO_LOW, ConnectionLimits, TooFewDescriptors, connections
from pyetcd.server.host import Controller, Host
from pyetcd.server.local_address import local_address
from pyetcd.server.refusals import REFUSALS, UNFORESEEN, heading, lacks_threads, log_fields
from pyetcd.server.taking_over import once_free
from pyetcd.storage.backend import BackendFailed
from pyetcd.storage.bolt import DatabaseError
from pyetcd.storage.files import Files, OsFiles
from pyetcd.storage.paging import Paging

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest, Meta
    from pyetcd.api.telemetry.audit_writer import AuditWriter
    from pyetcd.api.telemetry.tracing import Tracing
    from pyetcd.api.tls.expiry import Expiry
    from pyetcd.autopilot.pilot import Autopilot
    from pyetcd.autopilot.rejoining import Rejoining

_log = logs.get("etcd")

FAILED = 1
PAGE_THREADS = 16  # disks are quickest when they have several reads to choose from
UNDECIDED_SECONDS = 2.0  # between two comparisons with the peers
REMOVED_SECONDS = 1.0  # a removed member waits this long before exiting, to send its last responses
REMOVED = "the member has been permanently removed from the cluster"
KEEP_REMOVED = "Move the directory aside, and keep it until the other members are known to be healthy."


async def run(config: ServerConfig, host: Host, pool: type[ThreadPoolExecutor] | None = None) -> int:
    """Serve until the host stops the member or the disk fails. Return the exit code or the negated signal."""
    files, pool = OsFiles(), pool or ThreadPoolExecutor
    parts = config.prefix_quota, config.auto_defrag, config.auto_disarm, config.auto_promote_learners
    if not (config.autopilot or any(parts)):
        return await _run_once(config, host, files, pool, None)
    from pyetcd.autopilot.pilot import Autopilot
    from pyetcd.server.healing_host import HealingHost

    pilot = Autopilot(config, files, time.time, random.SystemRandom())
    if pilot.rejoining is None:
        return await _run_once(config, host, files, pool, pilot)
    with closing(HealingHost(host, pilot.rejoining)) as healing:
        return await healing.run(lambda: _run_once(config, healing, files, pool, pilot))


async def _run_once(
    config: ServerConfig, host: Host, files: Files, pool: type[ThreadPoolExecutor], pilot: Autopilot | None
) -> int:
    """Start the member, serve, and stop. The autopilot does that again to heal it."""
    ending = _Ending(host)
    code = await _start_and_serve(config, ending, files, pool, pilot)
    if ending.has_lost_files:
        await await_restore(files, DataDir(config.data_dir, config.wal_dir), ending.stop_request)
    return code


async def _start_and_serve(
    config: ServerConfig,
    ending: _Ending,
    files: Files,
    pool: type[ThreadPoolExecutor],
    pilot: Autopilot | None,
) -> int:
    host = ending.host
    loop = asyncio.get_running_loop()
    async with AsyncExitStack() as undo:
        executor = undo.enter_context(pool(4, "etcd-io"))
        hashing = undo.enter_context(pool(processor_limit(), "etcd-hash"))
        try:
            if config.memory_mlock:
                from pyetcd.server.memory_lock import lock_memory

                lock_memory()
            tracing = None
            if config.tracing.enabled:
                from pyetcd.api.telemetry.tracing import Tracing

                tracing = Tracing(config.tracing, time.time, loop.call_soon_threadsafe)
                undo.push_async_callback(loop.run_in_executor, executor, tracing.close)
            allowed = connections(host.descriptors())
            config = with_certificates(files, config, time.time())
            certificates = Certificates(files, config)
            sockets = Sockets(host.passed_sockets(), reuse_port=config.socket_reuse_port)
            entrances = bind_all(config, certificates, sockets)
            undo.callback(entrances.close)
            initialized = has_log(files, DataDir(config.data_dir, config.wal_dir))
            initial = None if initialized else await find_initial(config, executor)
            local = local_address(config)
            log_start(config, member_initialized=initialized, initial=initial, local_address=local)
            audit = open_audit(config.audit, executor, loop)
            if audit is not None:
                undo.push_async_callback(audit.close)
            outside = _Outside(
                host=host,
                undo=undo,
                files=files,
                executor=executor,
                hashing=hashing,
                certificates=certificates,
                entrances=entrances,
                allowed=allowed,
                local=local,
                tracing=tracing,
                audit=audit,
                pilot=pilot,
            )
            return await _serve(config, initial, outside, pool, ending)
        except Interrupted:
            return 0
        except TooFewDescriptors as error:
            _log.fatal(TOO_LOW, {"limit": error.limit, "recommended-limit": RESERVED})
            host.failed(error)
        except (CannotGenerate, ListenerFailed) as error:
            _log.fatal(error.failed, {"error": str(error)})
            host.failed(error)
        except REFUSALS as error:
            _log.fatal(heading(error), log_fields(error))
            host.failed(error)
        except FAILURES as error:
            if lacks_threads(error):
                _log.fatal(UNFORESEEN, log_fields(error))
            else:  # probably a bug, so the log line includes the traceback
                _log.fatal(UNFORESEEN, {"error": repr(error)}, exc=error)
            host.failed(error)
        return 1


class _Outside(NamedTuple):
    """The resources that `run` provides. `undo` closes them; `local` is the source address for dialling."""

    host: Host
    undo: AsyncExitStack
    files: Files
    executor: ThreadPoolExecutor
    hashing: ThreadPoolExecutor
    certificates: Certificates
    entrances: Entrances
    allowed: ConnectionLimits
    local: str | None
    tracing: Tracing | None
    audit: AuditWriter | None
    pilot: Autopilot | None


class _Ending:
    """Collects the reasons for the member to end. The first one decides the exit `code`."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self._loop = asyncio.get_running_loop()
        self.code: asyncio.Future[int] = self._loop.create_future()
        self.has_failed = self.has_lost_files = False
        self.stop_request = asyncio.Event()

    def stop(self, code: int) -> None:
        self.stop_request.set()
        self.end(code)

    def end(self, code: int) -> None:
        if not self.code.done():
            self.code.set_result(code)

    def failed(self, error: BaseException) -> None:
        if self.has_failed:
            return  # one failure causes others; the first is the reason
        self.has_failed = True
        self.has_lost_files = isinstance(error, FilesLost)
        foreseen = isinstance(error, BackendFailed | DatabaseError | Unfit | OSError) or lacks_threads(error)
        _log.fatal(
            "the member is stopping because of an error", log_fields(error), exc=None if foreseen else error
        )
        self.host.failed(error)
        self.end(FAILED)

    def unhandled(self, loop: asyncio.AbstractEventLoop, context: dict[str, object]) -> None:
        error = context.get("exception")
        if isinstance(error, DatabaseError) or (isinstance(error, RuntimeError) and lacks_threads(error)):
            self.failed(error)  # work in the background has no client to report to
            return
        exc = error if isinstance(error, BaseException) else None
        _log.error(
            "internal error in the event loop; please report it", {"error": context["message"]}, exc=exc
        )

    def removed(self) -> None:
        if not self.code.done():
            self._loop.call_later(REMOVED_SECONDS, self._gone)

    def _gone(self) -> None:
        if not self.code.done():
            _log.warn("server error", {"error": REMOVED})
            _log.warn("data-dir used by this member must be removed", {"remedy": KEEP_REMOVED})
            self.end(0)


class _Parts(NamedTuple):
    """A member with its ports and threads, ready to start."""

    member: Member
    server: ClientServer
    peer_port: PeerPort
    peer_wire: PeerWire
    appender: Appender
    lag: LoopLag
    process: ProcessMetrics
    expiry: Expiry | None


async def _open(config: ServerConfig, initial: Initial | None, outside: _Outside, ending: _Ending) -> _Parts:
    """Open the data directory and build the member. A refused start leaves the directory as it was."""
    undo, files, executor, certificates = outside.undo, outside.files, outside.executor, outside.certificates
    loop = asyncio.get_running_loop()
    archive = None
    if config.archive.place:
        from pyetcd.archive.archiver import Archiver
        from pyetcd.archive.objects import open_objects

        archive = open_objects(config.archive.place, config.archive.key_file, may_create=True)
    server_name = initial.server_name if initial is not None else ""
    peer_wire = PeerWire(
        loop,
        tls=certificates.dial(config.peer_tls, server_name),
        dial_timeout_seconds=config.peer_dial_timeout_seconds,
        connections=outside.allowed.peers,
        local_address=outside.local,
    )
    peer_wire.start()
    undo.push_async_callback(peer_wire.close)  # for a failed start; closing twice is harmless
    wake = Wake()
    appender = Appender(wake)
    undo.callback(appender.close)
    chance = random.Random()
    # Whatever can refuse the start comes before the autopilot may give up the member's ID.
    tokens = make_tokens(
        config.auth_token,
        config.auth_token_ttl_seconds,
        loop.time,
        time.time,
        random.SystemRandom(),
        files.read,
    )
    pilot = outside.pilot
    rejoining = None if pilot is None else pilot.rejoining
    if rejoining is None:
        beginning = await find_cluster(config, files, peer_wire, executor, _open_registry, initial=initial)
    else:
        beginning = await rejoining.find_cluster(
            peer_wire, outside.entrances.peers, executor, _open_registry, initial
        )

    def removed() -> None:
        if rejoining is not None:
            rejoining.removed(member)
        ending.removed()

    opening = partial(open_member, config, files, executor, appender, chance, cluster=beginning)
    try:
        try:
            opened = await once_free(opening, config.data_dir)
        except ForcedBefore as forced:
            await check_forcing_again(forced, files, Calls(peer_wire), config.request_timeout_seconds)
            opened = opening(may_force_again=True)
    except OSError as error:
        raise CannotOpen(str(error)) from error
    opened.backend.pause_commits()
    try:
        unix_ms = int(time.time() * 1000)
        admit = pilot.admit if pilot is not None and (config.autopilot or config.prefix_quota) else None
        member = Member(
            config=config,
            opened=opened,
            loop=loop,
            unix_ms=unix_ms,
            wire=peer_wire,
            on_failure=ending.failed,
            on_removed=removed,
            tokens=tokens,
            admit=admit,
        )
        service = PeerService(member)
        endpoints = PeerHandlers(service, service.about, member.self_check.check_soon)
        guard = partial(_peer_refusal, member)
        prefixes = {"/": endpoints.handle, AUTOPILOT: _without_autopilot if pilot is None else pilot.handle}
        peer_port = PeerPort(peer_wire, member.transport, {}, prefixes, guard, endpoints.shortcut)
        peer_port.listen(outside.entrances.peers)
        if initial is None and not config.force_new_cluster:
            await _compare(member, peer_wire, peer_port, rejoining)
        registry = Registry()
        if archive is not None:
            member.archive = Archiver(member, opened, archive, registry, time.time)
        metrics = MemberMetrics(registry)
        Instruments(metrics, member, appender, loop.time, time.time)
        process = ProcessMetrics(registry, files, loop.time, time.time)
        lag = LoopLag(loop, metrics.histogram("pyetcd_loop_lag_seconds"), metrics.gather)
        server = ClientServer(
            member=member,
            wake=wake,
            registry=registry,
            metrics=metrics,
            loop=loop,
            chance=chance,
            unix=time.time,
            hashing=outside.hashing,
            tracing=outside.tracing,
            connections=outside.allowed.clients,
            audit_lines=outside.audit,
            authorities=Authorities(sys.stderr.write) if http2_debug.is_asked_for(os.environ) else None,
        )
        if pilot is not None:
            pilot.export(registry)
            server.report_to_autopilot(pilot.logbook.actions, pilot.damaged)
        expiry = None
        if certificates.in_use:
            from pyetcd.api.tls.expiry import Expiry

            connected = {"clients": server.certificates, "peers": peer_wire.server.certificates}
            expiry = Expiry(config, certificates.in_use, connected, time.time)
            expiry.export(registry)
        member.incarnation_guard.record()
        server.listen(outside.entrances)
        peer_wire.run_turn = member.turn.run
    except (BadLease, DecodeError, ValueError) as error:
        await opened.discard()
        raise CannotOpen(f"{opened.backend.path}: its contents cannot be read: {error}") from None
    except FAILURES:
        await opened.discard()
        raise
    opened.backend.resume_commits()
    return _Parts(
        member=member,
        server=server,
        peer_port=peer_port,
        peer_wire=peer_wire,
        appender=appender,
        lag=lag,
        process=process,
        expiry=expiry,
    )


async def _serve(
    config: ServerConfig,
    initial: Initial | None,
    outside: _Outside,
    pool: type[ThreadPoolExecutor],
    ending: _Ending,
) -> int:
    host, undo, executor, certificates = outside.host, outside.undo, outside.executor, outside.certificates
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(ending.unhandled)
    member, server, peer_port, peer_wire, appender, lag, process, expiry = await _open(
        config, initial, outside, ending
    )
    host.started(loop, ending.stop)
    if isinstance(host, Controller):
        host.opened(member, peer_wire)
    undo.enter_context(logs.aside())
    published = asyncio.Event()
    paging = Paging(member.backend, loop, undo.enter_context(pool(PAGE_THREADS, "etcd-pages")))
    member.wait_by(paging)
    paging.start()
    member.start()
    if outside.pilot is not None:
        renew = partial(loop.run_in_executor, executor, renewer(outside.files, config, time.time))
        outside.pilot.start(member, peer_wire, renew)
    certificates.start(loop, executor)
    if expiry is not None:
        expiry.start(loop)
    lag.start()
    counting = loop.create_task(watch_descriptors(outside.files, executor, host.descriptors()))
    publishing = loop.create_task(_get_ready(member))
    publishing.add_done_callback(lambda task: published.set())
    ending.code.add_done_callback(lambda future: published.set())
    await published.wait()
    if publishing.done() and (failure := publishing.exception()) is not None:
        ending.failed(failure)  # it may lack writes that it has answered before this start
    if not ending.code.done():
        host.loaded()
        server.serve()
        _log.info("ready to serve client requests")
        host.ready()
    code = await ending.code
    _log.info("closing etcd server", {"name": config.name, "data-dir": config.data_dir})
    publishing.cancel()
    if not ending.has_failed:
        await asyncio.gather(server.say_goodbye(), member.transfer.before_stop())
    member.stop_serving()
    if outside.pilot is not None:
        outside.pilot.stop()
    await certificates.stop()
    if expiry is not None:
        expiry.stop()
    lag.stop()
    counting.cancel()
    paging.stop()
    process.close()
    try:
        await server.close()
        await member.transport.stop()
        await peer_port.close()
        await peer_wire.close()
        appender.close()
        await member.stop()
    except FAILURES as error:
        ending.failed(error)
    _log.info("closed etcd server", {"name": config.name, "data-dir": config.data_dir})
    return FAILED if ending.has_failed else code


def _peer_refusal(member: Member, path: str, request: HttpRequest, meta: Meta) -> Response | None:
    refusal = peer_refusal(member.identity, member.cluster_id, path, request, meta)
    return refusal or member.incarnation_guard.refusal(request)


async def _compare(member: Member, wire: PeerWire, port: PeerPort, rejoining: Rejoining | None) -> None:
    """Compare the incarnation and the data with the peers' before the member joins raft.

    Its peers may be starting too, so it answers their hash requests meanwhile. Raft requests get a 503.
    """
    serve = wire.on_request

    def serve_all_but_raft(call: int, request: HttpRequest, meta: Meta) -> None:
        if request.target.startswith(RAFT_PATH):
            replies.error(wire.server, call, 503, "the member is starting")
        else:
            serve(call, request, meta)

    wire.on_request = serve_all_but_raft
    try:
        await member.incarnation_guard.check_remembered()
        if member.config.feature("InitialCorruptCheck"):
            await _until_decided(member, rejoining)
    except BaseException:
        await port.close()
        raise
    finally:
        wire.on_request = serve


async def _until_decided(member: Member, rejoining: Rejoining | None) -> None:
    """Run the initial check. Repeat it while a majority may yet agree, unless etcd's rule was asked for."""
    while rejoining is None or rejoining.stop_code is None:
        try:
            return await member.check_initial_corruption()
        except Undecided as error:
            if rejoining is None and (member.config.asks_for_initial_check or not error.lacks_voters):
                raise
        _log.warn("waiting for more members, because this one differs from a peer and neither has a majority")
        await asyncio.sleep(UNDECIDED_SECONDS)
    raise Interrupted


async def _without_autopilot(request: HttpRequest, meta: Meta) -> Response:
    return 412, replies.TEXT, b"the autopilot does not run"


async def _get_ready(member: Member) -> None:
    await member.publish()
    await member.versions.until_decided_alone()


def _open_registry(config: DiscoveryConfig, files: Files) -> DiscoveryClient:
    from pyetcd.server.registry import EtcdRegistry  # few starts need the client

    return EtcdRegistry(config, files)
