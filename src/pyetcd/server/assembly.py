"""Assembles one member for `run.py`: the wire to its peers, its data, the member itself, and its ports."""

from __future__ import annotations

import asyncio
import os
import random
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from google.protobuf.message import DecodeError

from pyetcd._native import FAILURES, Appender, Wake
from pyetcd.base import logs
from pyetcd.base.metrics import Registry
from pyetcd.config.server_config import DiscoveryConfig, ServerConfig
from pyetcd.member.archive_seam import Archive
from pyetcd.member.bootstrap.checks import CannotOpen
from pyetcd.member.bootstrap.discovery import DiscoveryClient
from pyetcd.member.bootstrap.forced_again import ForcedBefore, check_forcing_again
from pyetcd.member.bootstrap.initial import Initial
from pyetcd.member.bootstrap.joining import Interrupted, find_cluster
from pyetcd.member.bootstrap.opening import Opened, open_member
from pyetcd.member.instruments import instrument
from pyetcd.member.integrity.corruption import Undecided
from pyetcd.member.member import Member
from pyetcd.member.peer import replies
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.endpoints import PeerHandlers
from pyetcd.member.peer.port import PeerPort, Response
from pyetcd.member.peer.protocol import AUTOPILOT
from pyetcd.member.peer.wire import PeerWire
from pyetcd.member.peer_service import PeerService
from pyetcd.member.telemetry.loop_lag import LoopLag
from pyetcd.member.telemetry.metrics import MemberMetrics
from pyetcd.server.api.interceptors.permissions import peer_refusal
from pyetcd.server.api.listeners import Listeners
from pyetcd.server.api.server import ClientServer, Recorders
from pyetcd.server.api.telemetry import http2_debug
from pyetcd.server.api.telemetry.http2_debug import Authorities
from pyetcd.server.descriptors import ConnectionLimits
from pyetcd.server.host import Host
from pyetcd.server.port.process_metrics import ProcessMetrics
from pyetcd.server.port.tls.certificates import Certificates
from pyetcd.server.taking_over import once_free
from pyetcd.store.auth.provider import make_tokens
from pyetcd.store.auth.tokens import Tokens
from pyetcd.store.lease.lease import BadLease
from pyetcd.store.storage.files import Files

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest, Meta
    from pyetcd.server.api.telemetry.audit_writer import AuditWriter
    from pyetcd.server.api.telemetry.tracing import Tracing
    from pyetcd.server.autopilot.pilot import Autopilot
    from pyetcd.server.autopilot.rejoining import Rejoining
    from pyetcd.server.port.tls.expiry import Expiry

_log = logs.get("etcd")

UNDECIDED_SECONDS = 2.0  # between two comparisons with the peers


class Outside(NamedTuple):
    """The resources that `run` provides. `undo` closes them; `local` is the source address for dialling."""

    host: Host
    undo: AsyncExitStack
    files: Files
    executor: ThreadPoolExecutor
    hashing: ThreadPoolExecutor
    certificates: Certificates
    listeners: Listeners
    allowed: ConnectionLimits
    local: str | None
    tracing: Tracing | None
    audit: AuditWriter | None
    pilot: Autopilot | None

    @property
    def rejoining(self) -> Rejoining | None:
        return None if self.pilot is None else self.pilot.rejoining


class Assembled(NamedTuple):
    """A member with its ports and threads, ready to start."""

    member: Member
    server: ClientServer
    peer_port: PeerPort
    peer_wire: PeerWire
    appender: Appender
    lag: LoopLag
    process: ProcessMetrics
    expiry: Expiry | None


async def assemble(
    config: ServerConfig,
    initial: Initial | None,
    outside: Outside,
    on_failure: Callable[[BaseException], None],
    on_removed: Callable[[], None],
) -> Assembled:
    """Open the data directory and build the member. A refused start leaves the directory as it was."""
    loop = asyncio.get_running_loop()
    make_archiver = _open_archive(config)
    peer_wire = _start_peer_wire(config, initial, outside)
    wake = Wake()
    appender = Appender(wake)
    outside.undo.callback(appender.close)
    chance = random.Random()
    # Whatever can refuse the start comes before the autopilot may give up the member's ID.
    tokens = make_tokens(
        config.auth_token,
        config.auth_token_ttl_seconds,
        loop.time,
        time.time,
        random.SystemRandom(),
        outside.files.read,
    )
    opened = await _open_data(config, initial, outside, peer_wire, appender, chance)
    opened.backend.pause_commits()
    try:
        member = _build_member(config, opened, outside, peer_wire, tokens, on_failure, on_removed)
        peer_port = _open_peer_port(member, peer_wire, outside)
        if initial is None and not config.force_new_cluster:
            await _compare(member, peer_port, outside.rejoining)
        registry = Registry()
        if make_archiver is not None:
            member.archive = make_archiver(member, opened, registry)
        metrics = MemberMetrics(registry)
        instrument(metrics, member, appender, loop.time, time.time)
        process = ProcessMetrics(registry, outside.files, loop.time, time.time)
        lag = LoopLag(loop, metrics.histogram("pyetcd_loop_lag_seconds"), metrics.gather)
        server = _build_client_port(member, wake, metrics, chance, outside)
        expiry = _watch_expiry(config, outside.certificates, server, peer_wire, registry)
        member.incarnation_guard.record()
        server.listen(outside.listeners)
        peer_wire.run_turn = member.turn.run
    except (BadLease, DecodeError, ValueError) as error:
        await opened.discard()
        raise CannotOpen(f"{opened.backend.path}: its contents cannot be read: {error}") from None
    except FAILURES:
        await opened.discard()
        raise
    opened.backend.resume_commits()
    return Assembled(member, server, peer_port, peer_wire, appender, lag, process, expiry)


# The member


def _open_archive(config: ServerConfig) -> Callable[[Member, Opened, Registry], Archive] | None:
    """Open the archive, if there is one, and return the function that makes a member's archiver for it."""
    if not config.archive.location:
        return None
    from pyetcd.server.archive.archiver import Archiver
    from pyetcd.server.archive.objects import open_objects

    objects = open_objects(config.archive.location, config.archive.key_file, may_create=True)
    return lambda member, opened, registry: Archiver(member, opened, objects, registry, time.time)


async def _open_data(
    config: ServerConfig,
    initial: Initial | None,
    outside: Outside,
    peer_wire: PeerWire,
    appender: Appender,
    chance: random.Random,
) -> Opened:
    """Find the cluster, and open or create the data directory."""
    files, executor, rejoining = outside.files, outside.executor, outside.rejoining
    if rejoining is None:
        beginning = await find_cluster(config, files, peer_wire, executor, _open_registry, initial=initial)
    else:
        beginning = await rejoining.find_cluster(
            peer_wire, outside.listeners.peers, executor, _open_registry, initial
        )
    opening = partial(open_member, config, files, executor, appender, chance, cluster=beginning)
    try:
        try:
            return await once_free(opening, config.data_dir)
        except ForcedBefore as forced:
            await check_forcing_again(forced, files, Calls(peer_wire), config.request_timeout_seconds)
            return opening(may_force_again=True)
    except OSError as error:
        raise CannotOpen(str(error)) from error


def _build_member(
    config: ServerConfig,
    opened: Opened,
    outside: Outside,
    peer_wire: PeerWire,
    tokens: Tokens,
    on_failure: Callable[[BaseException], None],
    on_removed: Callable[[], None],
) -> Member:
    pilot, rejoining = outside.pilot, outside.rejoining

    def removed() -> None:
        if rejoining is not None:
            rejoining.removed(member)
        on_removed()

    member = Member(
        config=config,
        opened=opened,
        loop=asyncio.get_running_loop(),
        unix_ms=int(time.time() * 1000),
        wire=peer_wire,
        on_failure=on_failure,
        on_removed=removed,
        tokens=tokens,
        admit=pilot.admit if pilot is not None and config.autopilot else None,
    )
    return member


# The peers


def _start_peer_wire(config: ServerConfig, initial: Initial | None, outside: Outside) -> PeerWire:
    server_name = initial.server_name if initial is not None else ""
    wire = PeerWire(
        asyncio.get_running_loop(),
        tls=outside.certificates.dial(config.peer_tls, server_name),
        dial_timeout_seconds=config.peer_dial_timeout_seconds,
        connections=outside.allowed.peers,
        local_address=outside.local,
    )
    wire.start()
    outside.undo.push_async_callback(wire.close)  # for a failed start; closing twice is harmless
    return wire


def _open_peer_port(member: Member, wire: PeerWire, outside: Outside) -> PeerPort:
    service, pilot = PeerService(member), outside.pilot
    endpoints = PeerHandlers(service, service.about, member.self_check.check_soon)
    prefixes = {"/": endpoints.handle, AUTOPILOT: _without_autopilot if pilot is None else pilot.handle}
    port = PeerPort(wire, member.transport, {}, prefixes, partial(_peer_refusal, member), endpoints.shortcut)
    wire.on_request = port.handle
    port.listen(outside.listeners.peers)
    return port


def _peer_refusal(member: Member, path: str, request: HttpRequest, meta: Meta) -> Response | None:
    refusal = peer_refusal(member.identity, member.cluster_id, path, request, meta)
    return refusal or member.incarnation_guard.refusal(request)


async def _compare(member: Member, port: PeerPort, rejoining: Rejoining | None) -> None:
    """Compare the incarnation and the data with the peers' before the member joins raft.

    Its peers may be starting too, so it answers their hash requests meanwhile.
    """
    port.is_starting = True
    try:
        await member.incarnation_guard.check_remembered()
        if member.config.feature("InitialCorruptCheck"):
            await _until_decided(member, rejoining)
    except BaseException:
        await port.close()
        raise
    finally:
        port.is_starting = False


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


# The clients


def _build_client_port(
    member: Member, wake: Wake, metrics: MemberMetrics, chance: random.Random, outside: Outside
) -> ClientServer:
    authorities = Authorities(sys.stderr.write) if http2_debug.is_asked_for(os.environ) else None
    server = ClientServer(
        member=member,
        wake=wake,
        metrics=metrics,
        loop=asyncio.get_running_loop(),
        chance=chance,
        unix=time.time,
        hashing=outside.hashing,
        connections=outside.allowed.clients,
        recorders=Recorders(outside.tracing, outside.audit, authorities),
    )
    server.connect()
    if (pilot := outside.pilot) is not None:
        pilot.export(metrics.registry)
        server.report_to_autopilot(pilot.logbook.actions, pilot.damaged)
    return server


def _watch_expiry(
    config: ServerConfig, certificates: Certificates, server: ClientServer, wire: PeerWire, registry: Registry
) -> Expiry | None:
    """Return the part that warns before a certificate of either port expires, or None without TLS."""
    if not certificates.in_use:
        return None
    from pyetcd.server.port.tls.expiry import Expiry

    connected = {"clients": server.certificates, "peers": wire.server.certificates}
    expiry = Expiry(config, certificates.in_use, connected, time.time)
    expiry.export(registry)
    return expiry


def _open_registry(config: DiscoveryConfig, files: Files) -> DiscoveryClient:
    from pyetcd.server.registry import EtcdRegistry  # few starts need the client

    return EtcdRegistry(config, files)
