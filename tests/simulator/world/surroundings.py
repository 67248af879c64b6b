"""The simulated environment of one process: its clock, loop, files, threads and randomness."""

from __future__ import annotations

import random
import traceback
from collections.abc import Callable, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Final

from tests.simulator.world.clock import Call, Event, World
from tests.simulator.world.disk import Disk, SimulatedFiles
from tests.simulator.world.loop import Loop, Process
from tests.simulator.world.network import Network
from tests.simulator.world.threads import Threads
from tests.simulator.world.wire import Server

if TYPE_CHECKING:
    from tests.simulator.world.machine import Machine

HANGING_SECONDS: Final = 0.1  # polling interval while a disk hangs
EPOCH: Final = 1_800_000_000.0  # Unix time at the start of the simulation


class _Running:
    """`now` is the process whose code is running."""

    def __init__(self) -> None:
        self.now: Surroundings | None = None


RUNNING: Final = _Running()


def current() -> Surroundings:
    """Return the surroundings of the process whose code is running."""
    assert RUNNING.now is not None, "no process runs"
    return RUNNING.now


class Surroundings(Process):
    """The environment of one process on a machine."""

    def __init__(self, machine: Machine, world: World, on_line: Callable[[int, bytes], object]) -> None:
        self.machine = machine
        self.name: str = machine.name
        self.network: Network = machine.network
        self.world = world
        self.chance = random.Random(world.random.random())
        self.loop = Loop(
            world,
            rate=machine.clock_rate,
            began=machine.uptime,
            turn_seconds=machine.turn_seconds,
            process=self,
        )
        self.files = SimulatedFiles(machine.disk)
        self.files.on_wait = self._note_wait
        self.is_aside = False  # a simulated thread is running, not the loop
        self.slow_syncs_end = 0.0  # a thread's syncs stay slow though the disk has recovered meanwhile
        self.servers: list[Server] = []
        self.on_line = on_line
        self.on_request: Callable[[Server, int, str, bytes], object] = lambda server, call, method, data: None
        self.logs_aside = False
        self.metadata: Sequence[tuple[str, str]] = ()  # a client's credentials, sent with each call
        self.agent: Sequence[tuple[str, str]] = ()  # the headers by which its library is known
        self._descriptors = 0
        self._depth = 0  # of `enter`, since a process can be killed in its own turn
        self._interrupted: Surroundings | None = None
        self.waiting: list[Event] = []  # while suspended
        self.loop.set_default_executor(Threads(self))

    def enter(self) -> None:
        self._depth += 1
        if self._depth == 1:
            self._interrupted, RUNNING.now = RUNNING.now, self

    def leave(self) -> None:
        """End a turn of the loop, and charge the loop for any disk time that it used."""
        self._depth -= 1
        if not self._depth:
            RUNNING.now, self._interrupted = self._interrupted, None
        if self.files.spent:
            self.loop.hold_up(self.files.spent)
            self.files.spent = 0.0

    def _note_wait(self) -> None:
        if self.is_aside or not self.machine.is_ready:
            return
        if not self.machine.is_closing:  # blocking is harmless at shutdown
            self.machine.waits.append(f"{self.world.now:.3f}:\n{''.join(traceback.format_stack(None, 9))}")

    def new_descriptor(self) -> int:
        self._descriptors += 1
        return self._descriptors

    def unix_time(self) -> float:
        return EPOCH + self.world.now + self.machine.clock_error_seconds

    def log(self, level: int, line: bytes) -> None:
        """Record a log line. It blocks the writer for one disk sync, unless a thread does the logging."""
        self.on_line(level, line)
        if not self.logs_aside:
            self._note_wait()
            self.files.spent = max(self.files.spent, self.machine.disk.sync_seconds())

    def later(self, seconds: float, work: Callable[..., object], *args: Any) -> None:
        """Run `work` after `seconds`, outside the loop, unless the process has died by then."""
        self.world.schedule(self.world.now + seconds, _Work(self, work, args, False))

    def once_synced(self, seconds: float, work: Callable[..., object], *args: Any) -> None:
        """Like `later`, for work that follows a sync of `seconds`. It also waits while the disk hangs."""
        self.world.schedule(self.world.now + seconds, _Work(self, work, args, seconds > 0))

    def suspend(self) -> None:
        """Pause the process, as SIGSTOP or an overloaded hypervisor would."""
        self.loop.suspend()

    def resume(self) -> None:
        self.loop.resume()
        waiting, self.waiting = self.waiting, []
        for work in waiting:
            self.world.schedule(self.world.now, work)

    def kill(self) -> None:
        """Kill the process and release its resources now, so that none of its work runs later."""
        self.files.kill()
        self.loop.kill()


def idle_process() -> Surroundings:
    """Return a process whose loop never turns, for tests that take a `Server`'s events themselves."""
    world = World(0)
    disk = Disk(Path(), world.random)
    machine: Any = SimpleNamespace(
        name="", network=Network(world), disk=disk, clock_rate=1.0, uptime=0.0, turn_seconds=0.0
    )
    return Surroundings(machine, world, lambda level, line: None)


class _Work(Call):
    """Work of a process's thread. `after_sync` makes it wait while the disk hangs."""

    def __init__(
        self, around: Surroundings, run: Callable[..., object], args: tuple[object, ...], after_sync: bool
    ) -> None:
        super().__init__(run, args)
        self._around = around
        self._after_sync = after_sync

    def is_void(self) -> bool:
        return self._around.loop.dead

    def happen(self, world: World) -> None:
        around = self._around
        if around.loop.dead:
            return
        if around.loop.suspended:
            around.waiting.append(self)
        elif self._after_sync and around.machine.disk.hangs:
            world.schedule(world.now + HANGING_SECONDS, self)
        else:
            RUNNING.now = around
            around.is_aside = True
            try:
                self.run(*self.args)
            finally:
                around.is_aside = False
                RUNNING.now = None
