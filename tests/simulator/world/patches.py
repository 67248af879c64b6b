"""Injects the simulated environment into the production code.

`install` replaces the executable's operating system dependencies with factories, which use the surroundings
of the process that is running at that moment.
"""

from __future__ import annotations

import asyncio
import gc
import os
import random
import sys
import time as real_time
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import lru_cache
from importlib import import_module
from types import SimpleNamespace
from typing import Any

import bcrypt

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.base.logs import lines
from pyetcd.member.bootstrap.opening import Opened, open_member
from pyetcd.member.client_requests.writes import Writes
from pyetcd.member.leadership import slow_leader
from pyetcd.member.member import Member
from pyetcd.member.peer import wire as peer_wire
from pyetcd.member.telemetry import loop_lag
from pyetcd.member.upkeep.chores import compact_at
from pyetcd.net.listen import Sockets
from pyetcd.net.urls import Url
from pyetcd.server import assembly, run
from pyetcd.server.api import server
from pyetcd.server.api.plain_http import metrics_port
from pyetcd.server.autopilot import space
from pyetcd.server.healing_host import HealingHost
from pyetcd.server.port import dispatch, metrics_wire
from pyetcd.store.storage import threads
from tests.simulator.checks import space_rules
from tests.simulator.world import limits
from tests.simulator.world.cluster import Watched
from tests.simulator.world.surroundings import RUNNING, current
from tests.simulator.world.threads import Appender, Threads
from tests.simulator.world.wire import Request, Server, Wake

CORES = 2  # on every machine, because it decides how many passwords are hashed at once
LAG_SECONDS = 2.0  # interval of the loop lag timer, which also gathers metrics


class _Sink:
    """Routes log lines to the simulated process that wrote them."""

    def write(self, level: int, line: bytes) -> bool:
        around = RUNNING.now
        if around is not None and not around.loop.dead:
            around.log(level, line)
        return True

    def takes(self, line: bytes) -> bool:
        return True

    def close(self) -> None: ...


@dataclass(frozen=True, slots=True)
class _Socket:
    """A fake socket for `listen.Listener`. Its descriptor is the address itself."""

    address: str

    def detach(self) -> str:
        return self.address

    def close(self) -> None: ...


class _Sockets(Sockets):
    def _bind(self, url: Url, *options: object) -> tuple[Any, bool]:
        return _Socket(url.host), True


def install(level: str = "warn") -> None:
    """Patch the production modules. Call once per Python process, before creating any member."""
    limits.real()
    os.cpu_count = lambda: CORES
    run.processor_limit = server.processor_limit = lambda: CORES
    run.OsFiles = lambda: current().files
    run.ThreadPoolExecutor = lambda *_: Threads(current())
    assembly.Appender = lambda wake: Appender(current(), wake)
    run.Sockets = _Sockets
    assembly.ProcessMetrics = lambda *_: SimpleNamespace(close=lambda: None)
    run.watch_descriptors = lambda *_: asyncio.sleep(0)
    run._run_once = _run_once
    HealingHost.failed = _failed
    assembly.open_member = _open_member
    space.compact_at = _compact_once_seen
    space_rules.install()
    loop_lag.INTERVAL_SECONDS = LAG_SECONDS
    assembly.Member = _member
    chance = SimpleNamespace(Random=_random, SystemRandom=_random)
    times = SimpleNamespace(
        time=lambda: current().unix_time(),
        time_ns=lambda: int(current().unix_time() * 1e9) if RUNNING.now else 0,
        monotonic=lambda: current().loop.time() if RUNNING.now else 0.0,
        localtime=real_time.gmtime,
        gmtime=real_time.gmtime,
        strftime=real_time.strftime,
    )
    for module in (run, assembly, server):
        module.random = chance
    for module in (run, assembly, lines):
        module.time = times
    for module in (assembly, peer_wire, server, metrics_port, metrics_wire):
        module.Wake = lambda: Wake(current())
        module.Server = lambda *args, **settings: Server(current(), *args, **settings)
    dispatch.HttpRequest = Request
    threads.time = SimpleNamespace(sleep=lambda seconds: None)
    slow_leader.time = SimpleNamespace(thread_time=lambda: current().loop.worked_seconds)
    bcrypt.gensalt = _salt
    bcrypt.hashpw = lru_cache(maxsize=64)(bcrypt.hashpw)
    bcrypt.checkpw = lru_cache(maxsize=64)(bcrypt.checkpw)
    logs.aside = _aside
    logs.setup(level, "json", [_Sink()])


@contextmanager
def _aside() -> Iterator[None]:
    around = current()
    around.logs_aside = True
    yield
    around.logs_aside = False


def _open_member(*arguments: Any, **options: Any) -> Opened:
    return open_member(*arguments, **options, segment_bytes=current().machine.segment_bytes)


async def _run_once(*arguments: Any, real: Any = run._run_once) -> int:
    """Forget the member of an earlier start in this process, which the autopilot has ended."""
    current().machine.forget_member()
    return await real(*arguments)


async def _compact_once_seen(writes: Writes, revision: int) -> None:
    """Delay the autopilot's compaction until the checks have seen the history, as a slow link might."""
    machine = current().machine
    while machine.compactable() < revision:
        await asyncio.sleep(space.POLL_SECONDS)
    await compact_at(writes, revision)


def _failed(host: HealingHost, error: BaseException, real: Any = HealingHost.failed) -> None:
    """The machine's own host learns of no failure that the autopilot will heal."""
    current().machine.ended_with(error)
    real(host, error)


def _member(**arguments: Any) -> Member:
    """Create a member and expose it to the checks."""
    member = Member(**arguments)
    around, waits_for_room = current(), member.jobs.waits_for_room

    def noting(meta: Meta, resume: Callable[[], None]) -> bool:
        if waits := waits_for_room(meta, resume):
            around.machine.lacked_room_at[meta.peer] = around.world.now
        return waits

    member.jobs.waits_for_room = noting
    on_leader_found = member.consensus._on_leader_found

    def counting() -> None:
        around.machine.leaders_found += 1
        on_leader_found()

    member.consensus._on_leader_found = counting
    around.machine.member = member
    if isinstance(around.machine, Watched):
        around.machine.watch(member)
    return member


def _random() -> random.Random:
    return random.Random(current().chance.random())


def _salt(rounds: int = 12, prefix: bytes = b"2b") -> bytes:
    """Return one of four bcrypt salts, by the seed. So most hashes are in the cache."""
    return b"$%b$%02d$%b%c" % (prefix, rounds, b"salt".ljust(21, b"."), current().chance.choice(b".Oeu"))


def prepare() -> None:
    """Turn automatic garbage collection and the list of tasks off. Call once, after all imports."""
    lazy = "pyetcd.server.archive.archiver", "pyetcd.server.autopilot.pilot", "encodings.idna"
    for name in lazy:  # else each worker would import them again
        import_module(name)
    for name in ("_all_tasks", "_scheduled_tasks"):  # by Python's version; no simulated code lists tasks
        if (tasks := vars(asyncio.tasks).get(name)) is not None:
            tasks.add = lambda task: None
    sys.unraisablehook = lambda info: None
    warnings.filterwarnings("ignore", "coroutine '.*' was never awaited")  # its process had died before
    gc.collect()
    gc.freeze()
    gc.disable()


def collect() -> None:
    """Finalize what dead processes have left."""
    gc.collect()
