"""Generates a schedule of faults from the seed, and injects and undoes each fault.

A schedule is plain data, made before the run, so that a failure can be replayed with fewer faults
(`shrinking`). Faults may overlap, and each is undone after its duration. Some are aimed: they hit whoever
leads, or wait for a delicate moment.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import permutations

from pyetcd.config.features import FeatureGates
from pyetcd.proto.rpc_pb2 import MoveLeaderRequest, PutRequest
from pyetcd.raft import Message, MessageType
from tests.simulator.world.client import Stream
from tests.simulator.world.cluster import CLIENTS, MACHINES, Cluster
from tests.simulator.world.disk import PARTS, PLENTY_BYTES
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

GAPS_SECONDS = (1.5, 2.5, 2.5, 8.0)  # mean time between faults; each run picks one
LENGTH_SECONDS = 4.0  # on average
MOMENTS = ("change", "change", "join", "snapshot")
DELICATE = {  # half of the faults of these kinds wait for one of these moments
    "falls behind": ("change",),
    "power lost in a write": ("join", "snapshot"),
    "SIGTERM": ("snapshot",),
}
TOGETHER = (  # kinds whose subtlest effects need each other, and a subset would rarely have
    ("falls behind", "applying stalls", "cut off"),
    ("reads jumbled", "applying stalls", "SIGTERM"),
    ("lull", "leader moved in vain"),
    ("starved", "kill -9", "slow disk"),
    ("disk emptied", "disk rolled back", "SIGTERM"),
    ("cut off", "power lost in a write"),
)
LOST_SHARE = 0.2  # the share of the jumbled messages that never arrive
LULL_SECONDS = 18.0
CALMING_SECONDS = 6.0  # the longest that a lull waits for earlier faults to end
SLOW_TURN_SECONDS = 1e-3
SYNCED_FILES = (".wal", ".wal", "/db", "/db", ".sum", "")  # by the endings of their paths
GARBAGE = b"garbage!" * 1024  # covers both meta pages of a database
MOVE_LEADER = "/etcdserverpb.Maintenance/MoveLeader"
PUT = "/etcdserverpb.KV/Put"
WRITE_PAUSE_SECONDS = 0.07
LEADER = -1  # among a fault's machines


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault. `machines` are indexes into the pool; the first that is a member then is the victim. The
    meaning of `amount` depends on `kind`."""

    at: float
    kind: str
    machines: tuple[int, ...]
    seconds: float
    amount: float
    moment: str = ""  # for which it waits, from `at` on; the machine that has it is the victim


class Faults:
    """Injects a schedule of faults into one cluster. The present is the time `begin` of the schedule.
    `clients` is the process of the loads, and `operator` one that no fault affects."""

    def __init__(
        self,
        cluster: Cluster,
        schedule: Sequence[Fault],
        begin: float,
        clients: Surroundings,
        operator: Surroundings,
    ) -> None:
        self._cluster = cluster
        self._clients = clients
        self._operator = operator
        self.last_until = 0.0  # the run must not end a long fault before this time
        self._is_on = True
        self._is_quiet = False  # no fault begins during a lull
        for fault in schedule:
            cluster.world.after(fault.at - begin, self._await if fault.moment else self._strike, fault)

    def stop(self) -> None:
        """End all faults, and start all members."""
        self._is_on = False
        self._clients.resume()
        self._cluster.heal()

    def _await(self, fault: Fault) -> None:
        cluster = self._cluster

        def has_come(machine: Machine | None) -> None:
            first = () if machine is None else (cluster.pool.index(machine),)
            cluster.world.after(
                fault.amount / 100, self._strike, replace(fault, machines=first + fault.machines)
            )

        if self._is_on:
            cluster.awaited.setdefault(fault.moment, []).append(has_come)

    def _strike(self, fault: Fault) -> None:
        cluster = self._cluster
        if self._is_on and not cluster.is_spared and not self._is_quiet:
            who = ", ".join(self._names(fault))
            what = f"{fault.kind} ({who}; {fault.seconds:.2f} s; {fault.amount:.3f})"
            cluster.journal.faults.append(f"{cluster.world.now:9.4f} FAULT {what}")
            KINDS[fault.kind][1](self, fault)

    def _after(self, seconds: float, call: Callable[[], object]) -> None:
        self._cluster.world.after(seconds, lambda: self._is_on and call())

    def _undo(self, fault: Fault, undo: Callable[[], object]) -> None:
        self._after(fault.seconds, undo)

    def _machines(self, fault: Fault) -> list[Machine]:
        cluster = self._cluster
        named = (cluster.leader() if place == LEADER else cluster.pool[place] for place in fault.machines)
        return [each for each in dict.fromkeys(named) if each is not None and each in cluster.machines]

    def _names(self, fault: Fault) -> list[str]:
        return [machine.name for machine in self._machines(fault)]

    def _victim(self, fault: Fault) -> Machine:
        return self._machines(fault)[0]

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

    def switch_release(self, fault: Fault) -> None:
        """A member comes back without support for bound proposals and early elections, or with it again."""
        machine = self._victim(fault)
        settings = self._cluster.settings | self._cluster.first_settings | machine.own_settings
        gates = settings.get("features", FeatureGates())
        is_on = not gates.enabled("SeamlessFailover")
        machine.own_settings["features"] = gates.with_text(f"SeamlessFailover={is_on}")
        self.kill(fault)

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
        `membership` replaces it."""
        self._lose(fault, self._victim(fault), {}, self._cluster.roster)

    def roll_disk_back(self, fault: Fault) -> None:
        """The same with an earlier image of its disk, from which it can start."""
        cluster, machine = self._cluster, self._victim(fault)
        if machine.stored_members() == cluster.roster:
            self._undo(fault, partial(self._lose, fault, machine, machine.disk.image(), cluster.roster))

    def damage_disk(self, fault: Fault) -> None:
        """The same with its present files, but garbage at the start of the database or of the log."""
        machine = self._victim(fault)
        image = garbled(machine, "/snap/db" if fault.amount < 0.5 else ".wal")
        if machine.stored_members() == self._cluster.roster:
            self._lose(fault, machine, image, self._cluster.roster)

    def _lose(
        self, fault: Fault, machine: Machine, image: dict[str, bytes | None], roster: object, tries: int = 20
    ) -> None:
        cluster = self._cluster
        pause_seconds = 0.25 if cluster.is_piloted else 0.05  # its runs need the losses more
        if cluster.may_lose(machine) and cluster.roster == roster:
            cluster.roll_back(machine, image)
            self._after(fault.amount, lambda: self._start(machine))
        elif tries:
            self._after(pause_seconds, partial(self._lose, fault, machine, image, roster, tries - 1))

    def set_clock(self, fault: Fault) -> None:
        """The time of day jumps, by up to a month in either direction."""
        exponent = 6.4 * abs(2 * fault.amount - 1)
        self._victim(fault).clock_error_seconds = 10**exponent * (1 if fault.amount > 0.5 else -1)

    def suspend(self, fault: Fault) -> None:
        around = self._victim(fault).around
        if around is not None and not around.loop.suspended:
            around.suspend()
            self._undo(fault, around.resume)

    def stutter(self, fault: Fault) -> None:
        """A process runs in short bursts for a long time, as under a tight CPU quota."""
        cluster, machine = self._cluster, self._victim(fault)
        if machine.stutters or machine.is_starved:
            return
        pause, burst = 0.3 + fault.amount / 8, 0.02 + fault.seconds % 0.1
        end = cluster.world.now + 10 + 3 * fault.seconds
        # With tiny slices, a slow machine's bursts are too short for the load, or for a snapshot.
        is_overloaded = 2 * pause > cluster.election_seconds or machine.turn_seconds >= SLOW_TURN_SECONDS
        machine.stutters, machine.is_starved = True, is_overloaded

        def hold() -> None:
            if cluster.world.now > end:
                machine.end_stutter()
                return
            if machine.around is not None:
                machine.around.suspend()
                self._after(pause, machine.around.resume)
            self._after(pause + burst, hold)

        hold()

    def starve(self, fault: Fault) -> None:
        """A process gets so little CPU that applying falls behind the log."""
        machine = self._victim(fault)
        if not machine.stutters:
            machine.starve(10 ** (-3.5 + 1.8 * fault.amount))
            self._after(2 * fault.seconds, lambda: machine.stutters or machine.starve(0.0))

    def stall(self, fault: Fault) -> None:
        """One entry takes seconds to apply, as one does that waits for pages of a large database."""
        machine = self._victim(fault)
        machine.stall_applying()
        self._after(2 * fault.seconds, machine.apply_again)

    def fall_behind(self, fault: Fault) -> None:
        """An overloaded follower first stalls, then drops off the network, and comes back still stalled."""
        cluster = self._cluster
        machine = next((each for each in self._machines(fault) if each is not cluster.leader()), None)
        if machine is None:
            return
        stalled_seconds, away = 0.5 + 3 * fault.amount, replace(fault, seconds=1 + fault.seconds / 2)

        def drop_connections() -> None:
            for other in cluster.machines:
                cluster.network.reset(machine.name, other.name)

        machine.stall_applying()
        self._after(stalled_seconds, partial(self._cut, away, [machine.name]))
        self._after(stalled_seconds + away.seconds - 0.01, drop_connections)
        self._after(stalled_seconds + away.seconds + 1.5, machine.apply_again)

    # Clients and operators

    def lull(self, fault: Fault) -> None:
        """The faults cease, and then all clients fall silent. So leases expire together, and no later write
        covers a stall."""
        self._is_quiet = True
        self._begin_lull(fault, self._cluster.world.now + CALMING_SECONDS)

    def _begin_lull(self, fault: Fault, latest: float) -> None:
        cluster = self._cluster
        if not (cluster.is_calm() and cluster.leader()) and cluster.world.now < latest:
            self._after(0.5, partial(self._begin_lull, fault, latest))
            return
        cluster.is_lulled = True
        self._clients.suspend()
        if fault.amount < 0.8:
            self._move_in_vain(fault, 2 + 3 * fault.amount, LULL_SECONDS)
        self._after(LULL_SECONDS, self._end_lull)

    def _end_lull(self) -> None:
        self._cluster.is_lulled = self._is_quiet = False
        self._clients.resume()

    def move_leader(self, fault: Fault) -> None:
        """A script moves the leadership several times in a row."""
        for at in range(1 + int(8 * fault.amount)):
            self._after(at * fault.seconds / 4, self._move_once)

    def _move_once(self) -> None:
        cluster = self._cluster
        leader = cluster.leader()
        if leader is not None and not self._is_quiet and not cluster.is_spared:
            request = MoveLeaderRequest(targetID=cluster.world.random.choice(cluster.machines).member_id)
            Stream(self._operator, leader.client_address, MOVE_LEADER, (), request)

    def move_in_vain(self, fault: Fault) -> None:
        """A script keeps asking the leader to hand over to a member that stands still, and then dies."""
        self._move_in_vain(fault, fault.seconds, fault.seconds + 2 * self._cluster.election_seconds)

    def _move_in_vain(self, fault: Fault, asking_seconds: float, still_seconds: float) -> None:
        cluster = self._cluster
        leader = cluster.leader()
        voters = filter(cluster.is_voter, self._machines(fault))
        target = next((each for each in voters if each is not leader), None)
        if leader is None or target is None or target.around is None:
            return
        target.around.suspend()
        self._after(still_seconds, target.around.resume)
        request = MoveLeaderRequest(targetID=target.member_id)
        for at in range(1 + int(asking_seconds / 0.3)):
            self._after(
                0.3 * at, partial(Stream, self._operator, leader.client_address, MOVE_LEADER, (), request)
            )

    # The network

    def cut_off(self, fault: Fault) -> None:
        self._cut(fault, self._names(fault)[:1])

    def partition(self, fault: Fault) -> None:
        names = self._names(fault)
        self._cut(fault, names[: 1 + int(fault.amount * (len(names) - 1))])

    def _cut(self, fault: Fault, half: Sequence[str]) -> None:
        names = [machine.name for machine in self._cluster.pool]
        self._cut_links(fault, [(a, b) for a, b in permutations(names, 2) if (a in half) != (b in half)])

    def one_way(self, fault: Fault) -> None:
        self._cut_links(fault, [self._link(fault)])

    def _link(self, fault: Fault) -> tuple[str, str]:
        names = self._names(fault)
        return names[0], names[-1]

    def _cut_links(self, fault: Fault, links: Sequence[tuple[str, str]]) -> None:
        network = self._cluster.network
        network.cut(links)
        self._undo(fault, lambda: network.mend(links))

    def slow_link(self, fault: Fault) -> None:
        link, network = self._link(fault), self._cluster.network
        network.slow_down(link, 10 ** (-3 * fault.amount))
        self._undo(fault, lambda: network.slow_down(link, None))

    def jumble_reads(self, fault: Fault) -> None:
        """The ReadIndex requests and responses of all members are lost, or overtake each other."""
        self._jumble_all(fault, (MessageType.MsgReadIndex, MessageType.MsgReadIndexResp), fault.amount)

    def jumble_proposals(self, fault: Fault) -> None:
        """The same for forwarded proposals, which may come several terms late."""
        self._jumble_all(fault, (MessageType.MsgProp,), 5 * fault.amount)

    def _jumble_all(self, fault: Fault, types: Sequence[MessageType], seconds: float) -> None:
        for machine in self._machines(fault):
            machine.intercept(partial(self._jumble, machine, types, seconds))
            self._undo(fault, partial(machine.intercept, None))

    def _jumble(
        self,
        machine: Machine,
        types: Sequence[MessageType],
        seconds: float,
        message: Message,
        send: Callable[[], None],
    ) -> None:
        chance = self._cluster.world.random
        if message.type not in types:
            send()
        elif chance.random() >= LOST_SHARE and machine.around is not None:
            machine.around.loop.call_later(seconds * chance.random() ** 3, send)

    def reject(self, fault: Fault) -> None:
        """A firewall makes a living member look dead to some or all of the others."""
        (victim, *others), network = self._names(fault), self._cluster.network
        misled = others[: 1 + int(fault.amount * len(others))]
        links = [link for other in misled for link in ((victim, other), (other, victim))]
        network.reject(links)
        self._undo(fault, lambda: network.rejected.difference_update(links))

    def reset(self, fault: Fault) -> None:
        """All connections between two machines break."""
        self._cluster.network.reset(*self._link(fault))

    def frail_link(self, fault: Fault) -> None:
        """Connections between two machines break repeatedly, before or after a delivery."""
        self._break_often(fault, *self._link(fault))

    def frail_clients(self, fault: Fault) -> None:
        self._break_often(fault, CLIENTS, self._victim(fault).name)

    def _break_often(self, fault: Fault, one: str, other: str) -> None:
        frail = self._cluster.network.frail
        for link in ((one, other), (other, one)):
            frail[link] = fault.amount / 4
            self._undo(fault, lambda link=link: frail.pop(link, None))

    def cut_off_clients(self, fault: Fault) -> None:
        """Cut the clients off from one member, either in both directions or only for responses."""
        link = CLIENTS, self._victim(fault).name
        self._cut_links(fault, [link, link[::-1]] if fault.amount < 0.5 else [link[::-1]])

    def reset_clients(self, fault: Fault) -> None:
        self._cluster.network.reset(CLIENTS, self._victim(fault).name)

    # Disks

    def hang_disk(self, fault: Fault) -> None:
        """A part of a disk hangs for longer than a leader waits for it."""
        self.hang_briefly(replace(fault, seconds=5 + 3 * fault.seconds))

    def hang_briefly(self, fault: Fault) -> None:
        self._hang(fault, PARTS[int(fault.amount * len(PARTS))])

    def hang_for_minutes(self, fault: Fault) -> None:
        """The same beyond all timeouts, and mostly for the log alone. The run lasts that much longer."""
        self.last_until = self._cluster.world.now + fault.seconds
        self._write_meanwhile(1.0)
        parts = ("log", "log", "log", *PARTS)
        self._hang(fault, parts[int(fault.amount * len(parts))])

    def _hang(self, fault: Fault, part: str) -> None:
        disk = self._victim(fault).disk
        disk.hang(part)
        self._undo(fault, disk.end_hang)

    def hang_all_logs(self, fault: Fault) -> None:
        """They hang while a follower pauses. So one of its appends has committed entries, and newer ones."""
        cluster, machines = self._cluster, self._machines(fault)
        follower = next((each for each in machines if each is not cluster.leader()), machines[0])
        self.suspend(replace(fault, machines=(cluster.pool.index(follower),), seconds=0.7 * fault.seconds))
        self._write_meanwhile(fault.seconds)
        for machine in machines:
            self._after(0.35 * fault.seconds, partial(machine.disk.hang, "log"))
            self._undo(fault, machine.disk.end_hang)

    def delay_logs(self, fault: Fault) -> None:
        """Some syncs of one log or of all are slow, while the databases stay quick."""
        self._write_meanwhile(fault.seconds / 4)
        for machine in self._machines(fault)[: None if fault.amount < 0.25 else 1]:
            machine.disk.log_delay_seconds = 0.1 + 0.5 * fault.amount
            self._undo(fault, partial(setattr, machine.disk, "log_delay_seconds", 0.0))

    def _write_meanwhile(self, seconds: float) -> None:
        """Keep writing through the leader, because the loads may leave a stalled disk idle."""

        def put() -> None:
            if (leader := self._cluster.leader()) is not None and not self._is_quiet:
                Stream(self._operator, leader.client_address, PUT, (), PutRequest(key=b"probe"))

        for at in range(int(seconds / WRITE_PAUSE_SECONDS)):
            self._after(at * WRITE_PAUSE_SECONDS, put)

    def fail_sync(self, fault: Fault) -> None:
        """One sync fails. The member restarts on its page cache, and later loses power."""
        machine, chance = self._victim(fault), self._cluster.world.random
        machine.disk.failing_sync = chance.choice(SYNCED_FILES), chance.randrange(4)
        self._mend_later(fault, "failing_sync", None)
        self._lose_cache_later(fault, machine)

    def fail_write_back(self, fault: Fault) -> None:
        """The same, but the member is killed while its sync hangs, and so never sees the error."""
        machine = self._victim(fault)
        machine.disk.hang("log")

        def kill() -> None:
            machine.kill()
            machine.disk.fail_write_back()
            machine.disk.end_hang()
            self._start(machine)

        self._undo(fault, kill)
        self._lose_cache_later(fault, machine)

    def _lose_cache_later(self, fault: Fault, machine: Machine) -> None:
        places = (self._cluster.pool.index(machine), *fault.machines)
        cut = replace(fault, kind="power lost in a write", machines=places, seconds=1.0)
        self._after(fault.seconds + 3 * fault.amount, partial(self._strike, cut))

    def lose_power_ahead(self, fault: Fault) -> None:
        """A disk, or only the log's, hangs while its member goes on applying. Then the power fails."""
        machine = self._victim(fault)
        machine.disk.hang("log" if fault.amount < 0.5 else "disk")

        def cut() -> None:
            if machine.is_up:
                machine.lose_power()
            machine.disk.end_hang()
            self._after(2 * fault.amount, lambda: self._start(machine))

        self._undo(fault, cut)

    def slow_disk(self, fault: Fault) -> None:
        disk = self._victim(fault).disk
        seconds = 4 * 10 ** (-3 * fault.amount)
        disk.sync_seconds = lambda: seconds
        self._undo(fault, disk.be_quick)

    def full_disk(self, fault: Fault) -> None:
        self._until_mended(fault, "is_full")

    def small_disk(self, fault: Fault) -> None:
        """Leave up to four log segments free, so that the autopilot's work may or may not fit."""
        machine = self._victim(fault)
        machine.disk.leave_free(int(4 * fault.amount**2 * machine.segment_bytes))
        self._mend_later(fault, "size_bytes", PLENTY_BYTES)

    def broken_disk(self, fault: Fault) -> None:
        """Whatever is written fails."""
        self._until_mended(fault, "is_broken")

    def _until_mended(self, fault: Fault, what: str) -> None:
        setattr(self._victim(fault).disk, what, True)
        self._mend_later(fault, what, False)

    def _mend_later(self, fault: Fault, what: str, sound: object) -> None:
        machine = self._victim(fault)
        machine.disk_fails_until = max(machine.disk_fails_until, self._cluster.world.now + fault.seconds)

        def undo() -> None:
            setattr(machine.disk, what, sound)
            self._start(machine)

        self._undo(fault, undo)


def garbled(machine: Machine, ending: str) -> dict[str, bytes | None]:
    """An image of its disk, with garbage at the start of the files whose names end so."""
    return {
        path: GARBAGE + data[len(GARBAGE) :] if data and path.endswith(ending) else data
        for path, data in machine.disk.image().items()
    }


KINDS: dict[str, tuple[int, Callable[[Faults, Fault], None]]] = {
    "kill -9": (10, Faults.kill),
    "SIGTERM": (5, Faults.terminate),
    "power lost": (8, Faults.lose_power),
    "power lost in a write": (8, Faults.lose_power_in_a_write),
    "power lost everywhere": (3, Faults.lose_all_power),
    "disk emptied": (3, Faults.lose_disk),
    "disk rolled back": (3, Faults.roll_disk_back),
    "disk damaged": (0, Faults.damage_disk),  # only `plan` adds it, for the autopilot
    "small disk": (0, Faults.small_disk),  # likewise
    "release switched": (0, Faults.switch_release),  # `plan` adds these four, for changes of the leader
    "leader moved": (0, Faults.move_leader),
    "proposals jumbled": (0, Faults.jumble_proposals),
    "ports refuse": (0, Faults.reject),
    "power lost ahead of the disk": (0, Faults.lose_power_ahead),  # `plan` adds these seven
    "disk hangs briefly": (0, Faults.hang_briefly),
    "disk hangs for minutes": (0, Faults.hang_for_minutes),
    "all logs hang": (0, Faults.hang_all_logs),
    "logs erratic": (0, Faults.delay_logs),
    "sync fails": (0, Faults.fail_sync),
    "write-back fails": (0, Faults.fail_write_back),
    "stutters": (4, Faults.stutter),
    "starved": (8, Faults.starve),
    "applying stalls": (6, Faults.stall),
    "falls behind": (6, Faults.fall_behind),
    "lull": (1, Faults.lull),
    "leader moved in vain": (6, Faults.move_in_vain),
    "clock set": (2, Faults.set_clock),
    "suspended": (8, Faults.suspend),
    "cut off": (8, Faults.cut_off),
    "partition": (8, Faults.partition),
    "cut one way": (8, Faults.one_way),
    "slow link": (5, Faults.slow_link),
    "reads jumbled": (6, Faults.jumble_reads),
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


def schedule_of(rnd: random.Random, seconds: float, *, has_fsync: bool) -> list[Fault]:
    """Return a random schedule for a run of `seconds`, with some of the kinds of faults."""
    kinds = [kind for kind in KINDS if KINDS[kind][0]]
    rnd.shuffle(kinds)
    kinds = kinds[: rnd.choice((2, 3, 5, 8, 12, len(kinds)))]
    kinds += rnd.choice(TOGETHER) if rnd.random() < 0.5 else ()
    kinds = [kind for kind in kinds if has_fsync or not kind.startswith("power")] or ["kill -9"]
    weights = [KINDS[kind][0] for kind in kinds]
    at_leaders, at_moments, in_bursts = (rnd.choice((0.0, 0.2, 0.6)) for _ in range(3))
    schedule: list[Fault] = []
    at, gap = 0.0, rnd.choice(GAPS_SECONDS)
    while (at := at + rnd.expovariate(1 / (0.3 if rnd.random() < in_bursts else gap))) < seconds:
        [kind] = rnd.choices(kinds, weights)
        places = (LEADER,) * (rnd.random() < at_leaders) + tuple(rnd.sample(range(MACHINES), MACHINES))
        length, amount = rnd.expovariate(1 / LENGTH_SECONDS), rnd.random()
        moment = rnd.choice(MOMENTS) if rnd.random() < at_moments else ""
        moment = rnd.choice(DELICATE[kind]) if kind in DELICATE and rnd.random() < 0.5 else moment
        schedule.append(Fault(at, kind, places, length, amount, moment))
    if "lull" in kinds:  # one has room before the end
        at = rnd.random() * max(seconds - LULL_SECONDS - CALMING_SECONDS, 0.0)
        schedule.append(Fault(at, "lull", tuple(rnd.sample(range(MACHINES), MACHINES)), 0.0, rnd.random()))
    return schedule
