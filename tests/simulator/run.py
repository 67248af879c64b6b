"""One simulation run: a cluster, its load, its faults and the final checks."""

from __future__ import annotations

import hashlib
import marshal
import random
import shutil
import tempfile
from collections import Counter
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from history import Violation

from pyetcd.member.config import ArchiveConfig
from simulator.availability import Availability
from simulator.cluster import CLIENTS, START_SECONDS, Cluster
from simulator.faults import Fault, Faults, schedule_of
from simulator.leases import Holder
from simulator.load import Client, Operation, Watcher
from simulator.machine import Machine
from simulator.membership import Replacing
from simulator.settling import Settling
from simulator.story import story
from simulator.surroundings import Surroundings
from simulator.upkeep import Operator
from simulator.users import Users
from simulator.world import World

PACES = ((0.4, 1), (1.0, 3), (2.0, 10), (5.0, 40))  # a client's mean pause, and its requests at once
TURNS_SECONDS = (20e-6, 20e-6, 2e-4, 2e-3)  # duration of a loop turn; some machines are slow
QUOTAS_BYTES = (200_000, 500_000)  # range of quotas in some runs, small enough to be reached


@dataclass(frozen=True, slots=True)
class Report:
    """The result of a run. The same seed gives the same `digest`."""

    seed: int
    members: int
    seconds: float
    digest: str
    outcomes: Counter[str]
    faults: int


class Run:
    """One run. `schedule` replaces the faults that the seed would generate."""

    def __init__(self, seed: int, seconds: float, schedule: Sequence[Fault] | None = None) -> None:
        self.seed = seed
        self._seconds = seconds
        self._root = Path(tempfile.mkdtemp(prefix=f"seed-{seed}-"))
        self.world = World(seed)
        choice = random.Random(seed)
        size = choice.choice((1, 3, 3, 3, 3, 3, 3, 5))
        self.schedule = schedule_of(choice, seconds, size) if schedule is None else list(schedule)
        has_quotas = choice.random() < 0.25
        quotas = [choice.randrange(*QUOTAS_BYTES) for _ in range(size)] if has_quotas else []
        self.cluster = Cluster(self.world, self._root, size, _settings(choice) | _archiving(seed), quotas)
        for machine in self.cluster.machines:
            machine.turn_seconds = choice.choice(TURNS_SECONDS)
        self.around = self._outside(CLIENTS, "clients")
        self._prober = self._outside("10.0.1.2", "prober")
        around, machines = self.around, self.cluster.machines
        pace = choice.choice(PACES)  # one for each run
        self.clients = [Client(around, machines, number, *pace) for number in range(4)]
        self.watchers = [Watcher(around, machine, 1) for machine in machines]
        self.holders = [Holder(around, machines, number) for number in range(3)]
        self.operator = Operator(around, machines, self.watchers)
        self.users = Users(around, self._prober, machines) if choice.random() < 0.3 else None
        self.replacing = Replacing(around, self.cluster)
        self.availability = Availability(self._prober, self.cluster)
        self._quiet_seconds = choice.choice((0.0, 0.0, 0.0, 10.0))

    def _outside(self, name: str, directory: str) -> Surroundings:
        """Create a machine that runs no member."""
        place = Machine(self.world, self.cluster.network, name, self._root / directory)
        return Surroundings(place, self.world, lambda level, line: None)

    def close(self) -> None:
        for machine in self.cluster.machines:
            machine.kill()
        self.around.kill()
        self._prober.kill()
        shutil.rmtree(self._root, ignore_errors=True)

    def go(self) -> Report:
        """Run the simulation and its checks. Raises Violation."""
        cluster, world = self.cluster, self.world
        if not cluster.until(lambda: all(machine.is_ready for machine in cluster.machines), START_SECONDS):
            raise Violation("the cluster does not start")
        busy: list[Any] = [*self.clients, *self.holders, self.operator, self.replacing]
        if self.users is not None:
            self._log_in(self.users)
            busy.append(self.users)
        working = [self.begin(watcher.run) for watcher in self.watchers]
        working.append(self.begin(self.availability.run, self._prober))
        faults = Faults(cluster, self.schedule)
        if self._quiet_seconds:
            working.append(self.begin(partial(self.operator.come_and_go, self._quiet_seconds)))
            world.advance(world.now + self._quiet_seconds)
            working.pop()
        working += [self.begin(each.run) for each in busy]
        world.advance(world.now + self._seconds - self._quiet_seconds)
        for [task] in working:
            if task.done():
                raise task.exception() or AssertionError("a client has ended")
        for each in (*busy, self.availability):
            each.is_stopped = True
        faults.stop()
        cluster.heal()
        Settling(self).check()
        return self._report()

    def begin(
        self, work: Callable[[], Coroutine[Any, Any, object]], around: Surroundings | None = None
    ) -> list[Any]:
        """Start a client coroutine. Return a list that will hold its task once it runs."""
        tasks: list[Any] = []
        loop = (around or self.around).loop
        loop.call_soon(lambda: tasks.append(loop.create_task(work())))
        return tasks

    def _log_in(self, users: Users) -> None:
        tasks = self.begin(users.enable)
        self.cluster.until(lambda: bool(tasks) and tasks[0].done(), START_SECONDS)
        tasks[0].result()

    def story(self, violation: str) -> list[str]:
        """Return a timeline of the faults, log lines, and requests for keys that the violation names."""
        told = self.cluster.story()
        for operation in (operation for client in self.clients for operation in client.done):
            if repr(operation.key) in violation and "refused" not in operation.error:
                outcome = f"revision {operation.revision}" if operation.revision else operation.error
                what = f"{operation.kind.value} {operation.key.decode()} {operation.value.decode()}"
                told.append(f"{operation.invoked:9.4f} client asks {operation.asked}: {what}: {outcome}")
        return story(violation, map(str, self.schedule), told)

    def _report(self) -> Report:
        operations = [operation for client in self.clients for operation in client.done]
        digest = hashlib.sha256(marshal.dumps([_trace(operation) for operation in operations], 2))
        digest.update(repr((self.world.now, self.world.turns, self.cluster.network.delivered)).encode())
        for machine in self.cluster.machines:
            for log in sorted(machine.disk.root.rglob("*.wal")):
                digest.update(log.read_bytes())
        outcomes = Counter(operation.outcome.value for operation in operations)
        return Report(
            self.seed,
            len(self.cluster.machines),
            self.world.now,
            digest.hexdigest()[:16],
            outcomes,
            len(self.schedule),
        )


def _trace(operation: Operation) -> tuple[object, ...]:
    """All that an operation has recorded, as plain values."""
    asked = (operation.kind.value, operation.key, operation.value, operation.expected, operation.asked)
    told = (operation.outcome.value, operation.revision, operation.changed, operation.error)
    found = [tuple(state) for state in operation.found]
    return asked, told, found, operation.invoked, operation.returned, operation.never_left


def _archiving(seed: int) -> dict[str, object]:
    """In every fourth run the members archive, in half of those with little memory for it."""
    if seed % 4 != 3:
        return {}
    return {"archive": ArchiveConfig("simulated", 1.0, 20.0, 0.0, 20_000 if seed % 8 == 7 else 1 << 30)}


def _settings(choice: random.Random) -> dict[str, object]:
    """Choose the `ServerConfig` fields for all members."""
    return {
        "snapshot_count": choice.choice((20, 100, 10_000)),
        "snapshot_catchup_entries": choice.choice((5, 50, 5_000)),
        "compact_hash_check_time_seconds": choice.choice((3.0, 60.0)),
        "corrupt_check_time_seconds": choice.choice((5.0, 0.0)),
        "compaction_batch_limit": 100,
        "bcrypt_cost": 4,
    }
