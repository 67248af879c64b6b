"""Runs one member, from its configuration to its exit code. `assembly.py` builds it."""

from __future__ import annotations

import asyncio
import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, closing
from functools import partial
from typing import TYPE_CHECKING

from pyetcd._native import FAILURES
from pyetcd.base import logs
from pyetcd.config.processor_limit import processor_limit
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.bootstrap.config_log import log_start
from pyetcd.member.bootstrap.initial import Initial
from pyetcd.member.bootstrap.joining import Interrupted, find_initial
from pyetcd.member.health.lost_files import FilesLost, await_restore
from pyetcd.member.member import Member
from pyetcd.net.listen import Sockets
from pyetcd.server.api.listeners import ListenerFailed, bind_all
from pyetcd.server.assembly import Outside, assemble
from pyetcd.server.audit_log import open_audit
from pyetcd.server.descriptor_watch import watch_descriptors
from pyetcd.server.descriptors import RESERVED, TOO_LOW, TooFewDescriptors, connections
from pyetcd.server.host import Controller, Host
from pyetcd.server.initial_auth import BadRootPassword, set_up_root
from pyetcd.server.local_address import local_address
from pyetcd.server.port.tls.certificates import Certificates
from pyetcd.server.port.tls.self_signed import CannotGenerate, renewer, with_certificates
from pyetcd.server.refusals import REFUSALS, UNFORESEEN, heading, lacks_threads, log_fields
from pyetcd.store.cluster.datadir import DataDir, has_log
from pyetcd.store.cluster.standing.errors import Unfit
from pyetcd.store.storage.backend import BackendFailed
from pyetcd.store.storage.bolt import DatabaseError
from pyetcd.store.storage.files import Files, OsFiles
from pyetcd.store.storage.paging import Paging

if TYPE_CHECKING:
    from pyetcd.server.autopilot.pilot import Autopilot

_log = logs.get("etcd")

FAILED = 1
PAGE_THREADS = 16  # disks are quickest when they have several reads to choose from
REMOVED_SECONDS = 1.0  # a removed member waits this long before exiting, to send its last responses
REMOVED = "the member has been permanently removed from the cluster"
KEEP_REMOVED = "Move the directory aside, and keep it until the other members are known to be healthy."


async def run(config: ServerConfig, host: Host, pool: type[ThreadPoolExecutor] | None = None) -> int:
    """Serve until the host stops the member or the disk fails. Return the exit code or the negated signal."""
    files, pool = OsFiles(), pool or ThreadPoolExecutor
    parts = config.prefix_quota, config.auto_defrag, config.auto_disarm, config.auto_promote_learners
    if not (config.autopilot or any(parts)):
        return await _run_once(config, host, files, pool, None)
    from pyetcd.server.autopilot.pilot import Autopilot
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
                from pyetcd.server.api.telemetry.tracing import Tracing

                tracing = Tracing(config.tracing, time.time, loop.call_soon_threadsafe)
                undo.push_async_callback(loop.run_in_executor, executor, tracing.close)
            allowed = connections(host.descriptors())
            config = with_certificates(files, config, time.time())
            certificates = Certificates(files, config)
            sockets = Sockets(host.passed_sockets(), reuse_port=config.socket_reuse_port)
            listeners = bind_all(config, certificates, sockets)
            undo.callback(listeners.close)
            initialized = has_log(files, DataDir(config.data_dir, config.wal_dir))
            initial = None if initialized else await find_initial(config, executor)
            local = local_address(config)
            log_start(config, member_initialized=initialized, initial=initial, local_address=local)
            audit = open_audit(config.audit, executor, loop)
            if audit is not None:
                undo.push_async_callback(audit.close)
            outside = Outside(
                host=host,
                undo=undo,
                files=files,
                executor=executor,
                hashing=hashing,
                certificates=certificates,
                listeners=listeners,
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
        kinds = BackendFailed | BadRootPassword | DatabaseError | Unfit | OSError
        foreseen = isinstance(error, kinds) or lacks_threads(error)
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


async def _serve(
    config: ServerConfig,
    initial: Initial | None,
    outside: Outside,
    pool: type[ThreadPoolExecutor],
    ending: _Ending,
) -> int:
    host, undo, executor, certificates = outside.host, outside.undo, outside.executor, outside.certificates
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(ending.unhandled)
    member, server, peer_port, peer_wire, appender, lag, process, expiry = await assemble(
        config, initial, outside, ending.failed, ending.removed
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
    publishing = loop.create_task(_get_ready(member, outside))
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


async def _get_ready(member: Member, outside: Outside) -> None:
    await member.publish()
    await member.versions.until_decided_alone()
    if member.config.initial_auth:
        await set_up_root(member, outside.files, outside.hashing)
