"""The simulated environment of a member's process, and the patches that inject it into the production code.

`Surroundings` holds one process's clock, loop, files, threads and randomness. `install` replaces the
executable's operating system dependencies with factories, which use the surroundings of the process that is
running at that moment (`current`).
"""

from __future__ import annotations

import gc
import random
import sys
import time as real_time
import traceback
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import bcrypt

from pyetcd import logs
from pyetcd.api import metrics_port, server
from pyetcd.cli.etcd import run
from pyetcd.cluster.urls import Url
from pyetcd.listen import Sockets
from pyetcd.logs import lines
from pyetcd.member import loop_lag
from pyetcd.member.member import Member
from pyetcd.member.opening import open_member
from pyetcd.peer import wire as peer_wire
from simulator import limits
from simulator.disk import SimulatedFiles
from simulator.threads import Appender, Threads
from simulator.wire import Server, Wake
from simulator.world import Loop, World

if TYPE_CHECKING:
    from simulator.machine import Machine

LAG_SECONDS = 2.0  # interval of the loop lag timer, which also gathers metrics
HANGING_SECONDS = 0.1  # polling interval while a disk hangs
SEGMENT_BYTES = 64 << 10  # small, because a start reads a whole log segment
EPOCH = 1_800_000_000.0  # Unix time at the start of the simulation

_running: list[Surroundings] = []


def current() -> Surroundings:
    """Return the surroundings of the process whose code is running."""
    assert _running, "no process runs"
    return _running[-1]


class Surroundings:
    """The environment of one process on a machine."""

    def __init__(self, machine: Machine, world: World, on_line: Callable[[int, bytes], object]) -> None:
        self.machine = machine
        self.world = world
        self.chance = random.Random(world.random.random())
        self.loop = Loop(
            world,
            rate=machine.clock_rate,
            began=machine.uptime,
            turn_seconds=machine.turn_seconds,
            enter=partial(_running.append, self),
            leave=self._leave,
        )
        self.files = SimulatedFiles(machine.disk)
        self.files.on_sync = self._synced
        self._is_aside = False  # a simulated thread is running, not the loop
        self.servers: list[Server] = []
        self.on_line = on_line
        self.logs_aside = False
        self.metadata: Sequence[tuple[str, str]] = ()  # a client's credentials, sent with each call
        self._descriptors = 0
        self._waiting: list[tuple[Callable[..., object], tuple[Any, ...]]] = []  # while suspended
        self.loop.set_default_executor(Threads(self))

    def _leave(self) -> None:
        """End a turn of the loop, and charge the loop for any disk time that it used."""
        _running.pop()
        if self.files.spent:
            self.loop.hold_up(self.files.spent)
            self.files.spent = 0.0

    def _synced(self) -> None:
        if self._is_aside or not self.machine.is_ready:
            return
        callers = {frame.f_code.co_name for frame, _ in traceback.walk_stack(sys._getframe(2))}
        if callers.isdisjoint(("close", "stop")):  # blocking is harmless at shutdown
            self.machine.waits.append(
                f"{self.world.now:.3f}:\n{''.join(traceback.format_stack(sys._getframe(2), 5))}"
            )

    def new_descriptor(self) -> int:
        self._descriptors += 1
        return self._descriptors

    def unix_time(self) -> float:
        return EPOCH + self.world.now + self.machine.clock_error_seconds

    def log(self, level: int, line: bytes) -> None:
        """Record a log line. It blocks the writer for one disk sync, unless a thread does the logging."""
        self.on_line(level, line)
        if not self.logs_aside:
            self._synced()
            self.files.spent = max(self.files.spent, self.machine.disk.sync_seconds())

    def later(self, seconds: float, work: Callable[..., object], *args: Any) -> None:
        """Run `work` after `seconds`, outside the loop, unless the process has died by then."""
        self.world.after(seconds, self._do, work, args)

    def once_synced(self, seconds: float, work: Callable[..., object], *args: Any) -> None:
        """Like `later`, for work that follows a sync of `seconds`. It also waits while the disk hangs."""
        self.later(seconds, self._once_synced if seconds else work, *((work, args) if seconds else args))

    def _once_synced(self, work: Callable[..., object], args: tuple[Any, ...]) -> None:
        if self.machine.disk.hangs:
            self.later(HANGING_SECONDS, self._once_synced, work, args)
        else:
            work(*args)

    def _do(self, work: Callable[..., object], args: tuple[Any, ...]) -> None:
        if self.loop.dead:
            return
        if self.loop.suspended:
            self._waiting.append((work, args))
            return
        _running.append(self)
        self._is_aside = True
        try:
            work(*args)
        finally:
            self._is_aside = False
            _running.pop()

    def suspend(self) -> None:
        """Pause the process, as SIGSTOP or an overloaded hypervisor would."""
        self.loop.suspend()

    def resume(self) -> None:
        self.loop.resume()
        waiting, self._waiting = self._waiting, []
        for work, args in waiting:
            self.later(0.0, work, *args)

    def kill(self) -> None:
        """Kill the process and release its resources now, so that none of its work runs later."""
        self.files.kill()
        self.loop.kill()


class _Sink:
    """Routes log lines to the simulated process that wrote them."""

    def write(self, level: int, line: bytes) -> bool:
        if _running:
            around = _running[-1]
            if not around.loop.dead:
                around.log(level, line)
        return True

    def takes(self, line: bytes) -> bool:
        return True

    def close(self) -> None: ...


@dataclass(frozen=True, slots=True)
class _Socket:
    """A fake socket for `listen.Entrance`. Its descriptor is the address itself."""

    address: str

    def detach(self) -> str:
        return self.address

    def close(self) -> None: ...


class _Sockets(Sockets):
    def _bind(self, url: Url) -> tuple[Any, bool]:
        return _Socket(url.host), True


def install(level: str = "warn") -> None:
    """Patch the production modules. Call once per Python process, before creating any member."""
    limits.lower()
    run.OsFiles = lambda: current().files  # type: ignore[attr-defined, assignment]
    run.ThreadPoolExecutor = lambda *_: Threads(current())  # type: ignore[attr-defined, assignment]
    run.Appender = lambda wake: Appender(current(), wake)  # type: ignore[attr-defined, assignment]
    run.Sockets = _Sockets  # type: ignore[attr-defined, misc]
    run.ProcessMetrics = lambda *_: SimpleNamespace(close=lambda: None)  # type: ignore[attr-defined, assignment]
    run.open_member = partial(open_member, segment_bytes=SEGMENT_BYTES)  # type: ignore[attr-defined]
    loop_lag.INTERVAL_SECONDS = LAG_SECONDS  # type: ignore[misc]
    run.Member = _member  # type: ignore[attr-defined, assignment, misc]
    chance = SimpleNamespace(Random=_random, SystemRandom=_random)
    times = SimpleNamespace(
        time=lambda: current().unix_time(),
        time_ns=lambda: int(current().unix_time() * 1e9) if _running else 0,
        monotonic=lambda: current().loop.time() if _running else 0.0,
        localtime=real_time.gmtime,
        gmtime=real_time.gmtime,
        strftime=real_time.strftime,
    )
    for module in (run, server):
        module.random = chance  # type: ignore[attr-defined]
    for module in (run, lines):
        module.time = times  # type: ignore[attr-defined]
    for module in (run, peer_wire, server, metrics_port):
        module.Wake = lambda: Wake(current())  # type: ignore[attr-defined]
        module.Server = lambda *args, **settings: Server(current(), *args, **settings)  # type: ignore[attr-defined]
    bcrypt.gensalt = _salt
    logs.aside = _aside
    logs.setup(level, "json", [_Sink()])


@contextmanager
def _aside() -> Iterator[None]:
    around = current()
    around.logs_aside = True
    yield
    around.logs_aside = False


def _member(*arguments: Any) -> Member:
    """Create a member and expose it to the checks."""
    member = Member(*arguments)
    current().machine.member = member
    return member


def _random() -> random.Random:
    return random.Random(current().chance.random())


def _salt(rounds: int = 12, prefix: bytes = b"2b") -> bytes:
    """Return a bcrypt salt from the seed. A log record's length depends on its contents."""
    chance = current().chance
    letters = b"./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
    salt = bytes([*chance.choices(letters, k=21), chance.choice(b".Oeu")])  # the last letter has two bits
    return b"$%b$%02d$%b" % (prefix, rounds, salt)


def prepare() -> None:
    """Turn automatic garbage collection off; `collect` runs between runs. Call once, after all imports."""
    sys.unraisablehook = lambda info: None
    warnings.filterwarnings("ignore", "coroutine '.*' was never awaited")  # its process had died before
    gc.collect()
    gc.freeze()
    gc.disable()


def collect() -> None:
    """Finalize what dead processes have left."""
    gc.collect()
