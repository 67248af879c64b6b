"""One simulation run: a cluster, its load, its faults and the final checks."""

from __future__ import annotations

import hashlib
import marshal
import random
import shutil
import tempfile
import traceback
from collections import Counter
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from tests.clusters.history import Violation
from tests.simulator.checks.autopilot_rules import Healing
from tests.simulator.checks.availability import Availability
from tests.simulator.checks.final import Settling
from tests.simulator.checks.replica_rules import watch_replicas
from tests.simulator.faults.disaster import Disaster
from tests.simulator.faults.injection import Fault, Faults
from tests.simulator.faults.membership import Reconfiguring, Staffing, promote_oversized
from tests.simulator.faults.stray_messages import Strays
from tests.simulator.faults.troubled_founding import found_with_trouble
from tests.simulator.faults.wrong_flags import Mistakes
from tests.simulator.loads.base_requests import BaseRequests
from tests.simulator.loads.flood import Flood
from tests.simulator.loads.keys import Client, Operation, Watcher
from tests.simulator.loads.leases import Holder
from tests.simulator.loads.modelled import Modelled
from tests.simulator.loads.moved_watches import MovedWatches
from tests.simulator.loads.probes import Monitor
from tests.simulator.loads.read_after_write import Echo
from tests.simulator.loads.teams import Teams
from tests.simulator.loads.upkeep import Operator
from tests.simulator.loads.users import Users
from tests.simulator.runs import plan
from tests.simulator.runs.story import story
from tests.simulator.world import limits
from tests.simulator.world.client import GO_CLIENT
from tests.simulator.world.clock import World
from tests.simulator.world.cluster import CLIENTS, START_SECONDS, Cluster
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

WATCHERS = 3
BEFORE_A_DISASTER = 0.25  # the share of a run's time
STEP_SECONDS = 0.5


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
        self.plan = drawn = plan.draw(seed, seconds)
        self.schedule = list(drawn.schedule if schedule is None else schedule)
        limits.apply(drawn.limits)
        self._seconds = seconds
        self._root = Path(tempfile.mkdtemp(prefix=f"seed-{seed}-"))
        self._choice = random.Random(-seed)
        self._tasks: list[list[Any]] = []
        self.world = World(seed)
        secret = self._root / "secret"
        secret.write_bytes(self._choice.randbytes(32).hex().encode())
        settings = {**drawn.settings, "auth_token": drawn.settings["auth_token"].format(secret=secret)}
        self.cluster = cluster = Cluster(self.world, self._root, drawn.size, settings)
        for machine, own, turn in zip(cluster.pool, drawn.own_settings, drawn.turns_seconds, strict=True):
            machine.own_settings, machine.turn_seconds = dict(own), turn
            machine.segment_bytes = drawn.segment_bytes
        self.around = self._outside(CLIENTS, "clients")
        self.around.agent = GO_CLIENT if "Go's client" in drawn.loads else ()
        self._prober = self._outside("10.0.1.2", "prober")
        self._flooder = self._outside("10.0.1.7", "flooder")
        self._misconfigured = Machine(self.world, cluster.network, "10.0.0.9", self._root / "mistakes")
        self.first = 1  # the revision behind which the watchers begin
        self.clients: list[Client] = []
        self.holders: list[Holder] = []
        self.watchers: list[Watcher] = []
        self.modelled: Modelled | None = None
        self.operator = Operator(self.around, cluster.machines, self._seen, drawn.value_bytes_max)
        self.operator.may_downgrade = "membership" not in drawn.loads
        self.reconfiguring = Reconfiguring(self.around, cluster, "membership" in drawn.loads)

    def _outside(self, name: str, directory: str) -> Surroundings:
        """Create a machine that runs no member."""
        place = Machine(self.world, self.cluster.network, name, self._root / directory)
        return Surroundings(place, self.world, lambda level, line: None)

    def close(self) -> None:
        for machine in (*self.cluster.pool, self._misconfigured):
            machine.kill()
        self.around.kill()
        self._prober.kill()
        self._flooder.kill()
        shutil.rmtree(self._root, ignore_errors=True)

    def go(self) -> Report:
        """Run the simulation and its checks. Raises Violation."""
        cluster = self.cluster
        if self.plan.disaster:
            cluster.first_settings = Disaster.settings_before(self.plan.disaster, self._choice)
        if "troubled founding" in self.plan.loads:
            found_with_trouble(cluster, self._choice)
        else:
            cluster.found()
        if not cluster.until(lambda: all(machine.is_ready for machine in cluster.machines), START_SECONDS):
            raise Violation("the cluster does not start")
        cluster.look()
        self._keep(Staffing(self._prober, cluster).run, self._prober)
        if cluster.is_piloted:
            self._keep(Healing(cluster).run, self._prober)
            self._keep(partial(promote_oversized, self.around, cluster))
        begin = self._seconds * BEFORE_A_DISASTER if self.plan.disaster else 0.0
        if self.plan.disaster:
            self._recover(begin)
        self._load(begin)
        Settling(self).check()
        return self._report()

    def _recover(self, seconds: float) -> None:
        """Let the cluster live for `seconds`, and rebuild it."""
        disaster = Disaster(self._prober, self.cluster)
        reconfiguring = Reconfiguring(self._prober, self.cluster, "membership" in self.plan.loads)
        self._keep(disaster.write, self._prober)
        changes = self._keep(reconfiguring.run, self._prober)
        self._with_faults(0.0, seconds)
        reconfiguring.is_stopped = True
        if not self.cluster.until(lambda: not self.cluster.is_changing, 3 * START_SECONDS):
            raise Violation(f"a change of the membership does not end: {reconfiguring.trouble}")
        changes[0].cancel()
        self._await(getattr(disaster, self.plan.disaster))
        self.first = self._await(disaster.clear)

    def _load(self, begin: float) -> None:
        """Run the loads of the plan, with the faults from `begin` on."""
        around, cluster, machines, loads = self.around, self.cluster, self.cluster.machines, self.plan.loads
        availability = Availability(self._prober, cluster)
        cluster.let_compact(self._seen)
        busy: list[Any] = [self.reconfiguring]
        replicas = self._await(self.reconfiguring.add_replicas, around=around) if "replicas" in loads else []
        if "users" in loads:
            users = Users(around, self._prober, machines)
            self._await(users.enable, around=around)
            busy.append(users)
        self.watchers += [Watcher(around, machines[at % len(machines)], self.first) for at in range(WATCHERS)]
        if replicas:
            self.watchers += [Watcher(around, replica, self.first) for replica in replicas]
            self._keep(partial(watch_replicas, cluster), self._prober)
        cluster.on_retired = self._move_watchers
        if "clients" in loads:
            self.clients += [Client(around, machines, number, *self.plan.pace) for number in range(4)]
        if "leases" in loads:
            self.holders += [Holder(around, machines, number) for number in range(3)]
        if "model" in loads:
            bytes_max = self.plan.value_bytes_max
            self.modelled = Modelled(
                around,
                machines,
                self._choice,
                self.first,
                bytes_max,
                self._watched,
                overtakes="late watchers" in loads,
            )
            busy.append(self.modelled)
        busy += [*self.clients, *self.holders]
        busy += [Echo(around, cluster)] if "echo" in loads else []
        busy += [Teams(around, machines)] if "teams" in loads else []
        busy += [MovedWatches(around, machines)] if "Go's client" in loads else []
        busy += [Strays(around, cluster)] if "strays" in loads else []
        busy += [Mistakes(around, cluster, self._misconfigured)] if "mistakes" in loads else []
        busy += [Monitor(around, cluster)] if "monitor" in loads else []
        busy += [BaseRequests(around, cluster)] if "upkeep" in loads and "archive" in cluster.settings else []
        busy += [self.operator] if "upkeep" in loads else []
        for watcher in self.watchers:
            self._keep(watcher.run)
        self._keep(availability.run, self._prober)
        if self._choice.random() < 0.2:
            self._await(partial(self.operator.come_and_go, self._seconds / 6), around=around)
        for each in busy:
            self._keep(each.run)
        if "flood" in loads:
            busy.append(Flood(self._flooder, cluster, around))
            self._keep(busy[-1].run, self._flooder)
        self._with_faults(begin, self._seconds)
        for each in (*busy, availability):
            each.is_stopped = True

    def _with_faults(self, begin: float, end: float) -> None:
        """Play this part of the schedule, and heal the cluster."""
        part = [fault for fault in self.schedule if begin <= fault.at < end]
        faults = Faults(self.cluster, part, begin, self.around, self._prober)
        until = self.world.now + end - begin
        while self.world.now < until:
            self.world.advance(min(self.world.now + STEP_SECONDS, until))
            self.raise_failures()
            until = max(until, faults.last_until)
        faults.stop()

    def _watched(self) -> int:
        return min((watcher.last for watcher in self.watchers), default=self.first)

    def _seen(self) -> int:
        """The revision up to which a compaction takes nothing that a check still needs."""
        return self._watched() if self.modelled is None else min(self._watched(), self.modelled.seen)

    def _move_watchers(self, retired: Machine) -> None:
        for watcher in self.watchers:
            if watcher.member is retired:
                voters = [each for each in self.cluster.machines if self.cluster.is_voter(each)]
                watcher.member = self._choice.choice(voters or self.cluster.machines)

    def begin(
        self, work: Callable[[], Coroutine[Any, Any, object]], around: Surroundings | None = None
    ) -> list[Any]:
        """Start a client coroutine. Return a list that will hold its task once it runs."""
        tasks: list[Any] = []
        loop = (around or self.around).loop
        loop.call_soon(lambda: tasks.append(loop.create_task(work())))
        return tasks

    def _keep(
        self, work: Callable[[], Coroutine[Any, Any, object]], around: Surroundings | None = None
    ) -> list[Any]:
        """`begin` a coroutine whose failure ends the run."""
        self._tasks.append(self.begin(work, around))
        return self._tasks[-1]

    def _await[T](
        self,
        work: Callable[[], Coroutine[Any, Any, T]],
        around: Surroundings | None = None,
    ) -> T:
        """Run a coroutine that ends by itself."""
        tasks = self._keep(work, around or self._prober)
        while not (tasks and tasks[0].done()):
            self.world.advance(self.world.now + 0.05)
            self.raise_failures()
        return tasks[0].result()

    def raise_failures(self) -> None:
        """Raise what a load has raised, or a Violation for a member that has failed without a cause."""
        for tasks in self._tasks:
            error = tasks[0].exception() if tasks and tasks[0].done() and not tasks[0].cancelled() else None
            if isinstance(error, Violation):
                raise error
            if error is not None:
                raise Violation(f"a load has failed: {error!r}\n{''.join(traceback.format_exception(error))}")
        self.cluster.journal.check_errors()

    def story(self, violation: str) -> list[str]:
        """Return the plan; a timeline of the faults, log lines, and requests for keys that the violation
        names; and where each member stands."""
        told = self.cluster.journal.story()
        for operation in (operation for client in self.clients for operation in client.done):
            if repr(operation.key) in violation and "refused" not in operation.error:
                outcome = f"revision {operation.revision}" if operation.revision else operation.error
                what = f"{operation.kind.value} {operation.key.decode()} {operation.value.decode()}"
                told.append(f"{operation.invoked:9.4f} client asks {operation.asked}: {what}: {outcome}")
        return [
            str(self.plan),
            *story(violation, self.cluster.journal.faults, told),
            *map(str, self.cluster.machines),
        ]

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
            self.plan.size,
            self.world.now,
            digest.hexdigest()[:16],
            outcomes,
            len(self.cluster.journal.faults),
        )


def _trace(operation: Operation) -> tuple[object, ...]:
    """All that an operation has recorded, as plain values."""
    asked = (operation.kind.value, operation.key, operation.value, operation.expected, operation.asked)
    told = (operation.outcome.value, operation.revision, operation.changed, operation.error)
    found = [tuple(state) for state in operation.found]
    return asked, told, found, operation.invoked, operation.returned, operation.never_left
