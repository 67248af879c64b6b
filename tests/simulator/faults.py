"""Generates a schedule of faults from the seed, and injects and undoes each fault.

A schedule is plain data, made before the run, so that a failure can be replayed with fewer faults
(`shrinking`). Faults may overlap. Each names its machines by index and is undone after its duration.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import permutations

from simulator.cluster import CLIENTS, Cluster
from simulator.machine import Machine

GAPS_SECONDS = (1.5, 2.5, 2.5, 8.0)  # mean time between faults; each run picks one
LENGTH_SECONDS = 4.0  # on average


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault. `machines` are indexes, the victim's first. The meaning of `amount` depends on `kind`."""

    at: float
    kind: str
    machines: tuple[int, ...]
    seconds: float
    amount: float

    def __str__(self) -> str:
        who = ", ".join(str(place + 1) for place in self.machines)
        return f"{self.at:9.4f} FAULT {self.kind} (machines {who}; {self.seconds:.2f} s; {self.amount:.3f})"


class Faults:
    """Injects a schedule of faults into one cluster."""

    def __init__(self, cluster: Cluster, schedule: Sequence[Fault]) -> None:
        self._cluster = cluster
        self._is_on = True
        self.schedule = schedule
        for fault in schedule:
            cluster.world.after(fault.at, self._strike, fault)

    def stop(self) -> None:
        self._is_on = False

    def _strike(self, fault: Fault) -> None:
        if self._is_on:
            KINDS[fault.kind][1](self, fault)

    def _undo(self, fault: Fault, undo: Callable[[], object]) -> None:
        self._cluster.world.after(fault.seconds, lambda: self._is_on and undo())

    def _victim(self, fault: Fault) -> Machine:
        return self._cluster.machines[fault.machines[0]]

    # Processes and machines

    def _down(self, fault: Fault, how: Callable[[Machine], object]) -> None:
        machine = self._victim(fault)
        if machine.is_up:
            how(machine)
        self._undo(fault, lambda: self._start(machine))

    def _start(self, machine: Machine) -> None:
        machine.power_back()
        self._cluster.start(machine)

    def kill(self, fault: Fault) -> None:
        self._down(fault, Machine.kill)

    def terminate(self, fault: Fault) -> None:
        self._down(fault, Machine.stop)

    def lose_power(self, fault: Fault) -> None:
        self._down(fault, Machine.lose_power)

    def lose_power_in_a_write(self, fault: Fault) -> None:
        self._down(fault, lambda machine: setattr(machine.disk, "cut_after", int(fault.amount * 40)))

    def lose_all_power(self, fault: Fault) -> None:
        for machine in self._cluster.machines:
            if machine.is_up:
                machine.lose_power()
            self._undo(fault, lambda machine=machine: self._start(machine))

    def lose_disk(self, fault: Fault) -> None:
        """Restart a member on an empty disk. It has forgotten what it acknowledged, so it must stay out until
        `membership` replaces it. The loss is detectable only if the others know that it has served."""
        cluster, machine = self._cluster, self._victim(fault)
        if len(cluster.machines) < 3 or cluster.lost is not None or cluster.replaced is not None:
            return  # the cluster could not survive this
        member, others = machine.member, (each for each in cluster.machines if each is not machine)
        if member is None or not all(other.surely_knows(member.id) for other in others):
            return
        cluster.lost = machine
        machine.kill()
        machine.empty()
        self._undo(fault, lambda: self._start(machine))

    def set_clock(self, fault: Fault) -> None:
        """The time of day jumps, by up to a month in either direction."""
        exponent = 6.4 * abs(2 * fault.amount - 1)
        self._victim(fault).clock_error_seconds = 10**exponent * (1 if fault.amount > 0.5 else -1)

    def suspend(self, fault: Fault) -> None:
        around = self._victim(fault).around
        if around is not None and not around.loop.suspended:
            around.suspend()
            self._undo(fault, around.resume)

    # The network

    def cut_off(self, fault: Fault) -> None:
        self._cut(fault, [fault.machines[0]])

    def partition(self, fault: Fault) -> None:
        self._cut(fault, fault.machines[: 1 + int(fault.amount * (len(fault.machines) - 1))])

    def _cut(self, fault: Fault, places: Sequence[int]) -> None:
        names = self._cluster.names
        half = {names[place] for place in places}
        self._cut_links(fault, [(a, b) for a, b in permutations(names, 2) if (a in half) != (b in half)])

    def one_way(self, fault: Fault) -> None:
        names = self._cluster.names
        self._cut_links(fault, [(names[fault.machines[0]], names[fault.machines[-1]])])

    def _cut_links(self, fault: Fault, links: Sequence[tuple[str, str]]) -> None:
        network = self._cluster.network
        network.cut(links)
        self._undo(fault, lambda: network.mend(links))

    def slow_link(self, fault: Fault) -> None:
        names, network = self._cluster.names, self._cluster.network
        link = names[fault.machines[0]], names[fault.machines[-1]]
        network.slow_down(link, 10 ** (-3 * fault.amount))
        self._undo(fault, lambda: network.slow_down(link, None))

    def reset(self, fault: Fault) -> None:
        """All connections between two machines break."""
        names = self._cluster.names
        self._cluster.network.reset(names[fault.machines[0]], names[fault.machines[-1]])

    def frail_link(self, fault: Fault) -> None:
        """Connections between two machines break repeatedly, before or after a delivery."""
        names = self._cluster.names
        self._break_often(fault, names[fault.machines[0]], names[fault.machines[-1]])

    def frail_clients(self, fault: Fault) -> None:
        self._break_often(fault, CLIENTS, self._cluster.names[fault.machines[0]])

    def _break_often(self, fault: Fault, one: str, other: str) -> None:
        frail = self._cluster.network.frail
        for link in ((one, other), (other, one)):
            frail[link] = fault.amount / 4
            self._undo(fault, lambda link=link: frail.pop(link, None))

    def cut_off_clients(self, fault: Fault) -> None:
        """Cut the clients off from one member, either in both directions or only for responses."""
        link = CLIENTS, self._cluster.names[fault.machines[0]]
        self._cut_links(fault, [link, link[::-1]] if fault.amount < 0.5 else [link[::-1]])

    def reset_clients(self, fault: Fault) -> None:
        self._cluster.network.reset(CLIENTS, self._cluster.names[fault.machines[0]])

    # Disks

    def hang_disk(self, fault: Fault) -> None:
        """Block all syncs, for longer than a leader waits for its disk."""
        disk = self._victim(fault).disk
        disk.hangs = True
        self._cluster.world.after(5 + 3 * fault.seconds, lambda: setattr(disk, "hangs", False))

    def slow_disk(self, fault: Fault) -> None:
        disk = self._victim(fault).disk
        seconds = 4 * 10 ** (-3 * fault.amount)
        disk.sync_seconds = lambda: seconds
        self._undo(fault, disk.be_quick)

    def full_disk(self, fault: Fault) -> None:
        self._until_mended(fault, "is_full")

    def broken_disk(self, fault: Fault) -> None:
        """Whatever is written fails."""
        self._until_mended(fault, "is_broken")

    def _until_mended(self, fault: Fault, what: str) -> None:
        machine = self._victim(fault)
        setattr(machine.disk, what, True)

        def undo() -> None:
            setattr(machine.disk, what, False)
            self._start(machine)

        self._undo(fault, undo)


KINDS: dict[str, tuple[int, Callable[[Faults, Fault], None]]] = {
    "kill -9": (10, Faults.kill),
    "SIGTERM": (5, Faults.terminate),
    "power lost": (8, Faults.lose_power),
    "power lost in a write": (8, Faults.lose_power_in_a_write),
    "power lost everywhere": (3, Faults.lose_all_power),
    "disk emptied": (3, Faults.lose_disk),
    "clock set": (2, Faults.set_clock),
    "suspended": (8, Faults.suspend),
    "cut off": (8, Faults.cut_off),
    "partition": (8, Faults.partition),
    "cut one way": (8, Faults.one_way),
    "slow link": (5, Faults.slow_link),
    "connections reset": (6, Faults.reset),
    "clients cut off": (4, Faults.cut_off_clients),
    "clients reset": (5, Faults.reset_clients),
    "disk hangs": (3, Faults.hang_disk),
    "connections break": (6, Faults.frail_link),
    "clients' connections break": (4, Faults.frail_clients),
    "slow disk": (8, Faults.slow_disk),
    "full disk": (2, Faults.full_disk),
    "broken disk": (2, Faults.broken_disk),
}


def schedule_of(rnd: random.Random, seconds: float, machines: int) -> list[Fault]:
    """Return a random schedule of faults for a run of `seconds`."""
    kinds, weights = list(KINDS), [weight for weight, _ in KINDS.values()]
    schedule: list[Fault] = []
    at, gap = 0.0, rnd.choice(GAPS_SECONDS)
    while (at := at + rnd.expovariate(1 / gap)) < seconds:
        [kind] = rnd.choices(kinds, weights)
        places = tuple(rnd.sample(range(machines), machines))
        schedule.append(Fault(at, kind, places, rnd.expovariate(1 / LENGTH_SECONDS), rnd.random()))
    return schedule
