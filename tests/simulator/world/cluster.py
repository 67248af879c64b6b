"""A cluster of simulated machines: which of them are members, and the means to start and heal them.

The simulated operator has no need to ask for the member list. `look` takes it from the member that has
applied the most, and checks the rules that must hold at every moment.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from pyetcd.member.member import Member as Running
from pyetcd.store.cluster.members import Member
from tests.clusters.history import Violation
from tests.simulator.checks.journal import Journal
from tests.simulator.checks.pin_rules import watch_pins
from tests.simulator.checks.raft_rules import RaftRules
from tests.simulator.checks.renewal_rules import RenewalRules
from tests.simulator.checks.request_rules import RequestRules
from tests.simulator.checks.sightings import watch_states
from tests.simulator.checks.witness import Witnesses
from tests.simulator.rare_states import State, enter
from tests.simulator.world.archive_store import SimulatedStore
from tests.simulator.world.clock import World
from tests.simulator.world.machine import Machine
from tests.simulator.world.network import Network

MACHINES = 5
CLIENTS = "10.0.1.1"  # the machine that clients run on
START_SECONDS = 20.0
RESTART_SECONDS = 1.0
POLL_SECONDS = 0.01
PILOTED_LOSSES_MAX = 2  # of one machine; the autopilot gives it only three new IDs in ten minutes


class Watched(Machine):
    """A machine of a `Cluster`. Its members are checked at every step."""

    def __init__(self, cluster: Cluster, name: str, root: Path) -> None:
        super().__init__(cluster.world, cluster.network, name, root)
        self._cluster = cluster
        self.is_replaced: Callable[[], bool] = lambda: False  # another member leads in a later term

    def watch(self, member: Running) -> None:
        cluster, raft = self._cluster, None
        if cluster.rules.has_one_history:
            raft = cluster.rules.watch(member, self.has_lost_data, self._fail)
        cluster.requests.watch(member, cluster.witnesses.watch(member), self._fail)
        cluster.renewals.watch(member, raft, self._fail)
        watch_pins(member, self._fail)
        watch_states(self, member, self.is_replaced)

    def _fail(self, what: str) -> None:
        """Raise Violation after this turn, because the member would catch it."""
        self.world.after(0.0, _raise, Violation(f"{self.name} {what}, at {self.world.now:.3f}"))


def _raise(violation: Violation) -> None:
    raise violation


class Cluster:
    """`found` starts `size` members. `settings` are `ServerConfig` fields for all of them.

    `pool` has all machines. `machines` has those that run a member, or still run a removed one. It stays the
    same list, so that clients can hold it.
    """

    def __init__(self, world: World, root: Path, size: int, settings: dict[str, Any]) -> None:
        self.world = world
        self.network = Network(world)
        self.settings = settings
        self.first_settings: dict[str, object] = {}  # more of them, until `begin_anew`
        self.archive = SimulatedStore()
        self.journal = Journal(world, self._was_removed)
        self.rules = RaftRules()
        self.requests = RequestRules()
        self.renewals = RenewalRules()
        self.witnesses = Witnesses()
        self.pool: list[Machine] = [
            Watched(self, f"10.0.0.{at}", root / f"machine-{at}") for at in range(1, MACHINES + 1)
        ]
        self.machines = self.pool[:size]
        self.roster: Sequence[Member] = ()  # the newest member list that anybody has applied
        self.removed: frozenset[int] = frozenset()
        self.served: set[int] = set()  # the IDs that have been listed with client URLs
        self.expendable: set[int] = set()  # those that have lost data, or that the operator wants removed
        self.lost: Machine | None = None  # it has lost data, and has to be removed and added again
        self.lost_image: dict[str, bytes | None] = {}  # what its disk was left with
        self.is_changing = False  # the operator is in the middle of a change
        self.is_spared = False  # no fault may begin
        self.is_lulled = False  # nobody writes
        self.is_abandoned = False  # between a disaster and the recovery
        self.changed_at = -1e9  # when a change was last asked for
        self.awaited: dict[str, list[Callable[[Machine | None], object]]] = {}  # see `announce`
        self.on_retired: Callable[[Machine], object] = lambda machine: None
        self._losses: Counter[str] = Counter()  # by machine
        self._roster_index = 0
        self._leaders: dict[int, tuple[int, float]] = {}  # by term: the ID, and when it was first seen
        for machine in self.pool:
            machine.on_line = self.journal.add
            machine.on_exit = self._restart
            machine.is_replaced = lambda machine=machine: self.leader() is not machine
            machine.disk.on_received = partial(self._snapshot_received, machine)
            machine.is_out = machine not in self.machines

    @property
    def slowness(self) -> float:
        """The factor by which slow elections stretch every bound in time. Without pre-votes, a candidate that
        cannot win keeps resetting the timers of those that can."""
        rounds = 1 if self.settings.get("pre_vote", True) else 3
        return rounds * max(1.0, self.election_seconds)

    @property
    def is_piloted(self) -> bool:
        return bool(self.settings.get("autopilot"))

    @property
    def election_seconds(self) -> float:
        return self.settings.get("election_timeout_ms", 1000) / 1000

    # Starting and clearing machines

    def found(self, start: Callable[[Machine], object] | None = None) -> None:
        """Give the founders their flags, and start each at once or by `start`."""
        self.rules.begin_anew()
        initial = ",".join(f"{machine.name}={machine.peer_url}" for machine in self.machines)
        for machine in self.machines:
            machine.settings = {"initial_cluster": initial}
            (start or self.start)(machine)

    def start(self, machine: Machine) -> None:
        """Start a member unless one runs or the machine is out. If one is stopping, start after it."""
        if machine.is_up or machine.is_out:
            machine.goes_on = machine.is_ending
            return
        machine.shared_settings = self.settings | self.first_settings
        enter(State.CACHE_DIFFERS, any(machine.disk._unwritten.values()))
        machine.start()

    def _restart(self, machine: Machine) -> None:
        """Restart a failed member after a delay, as a service manager would."""
        self.world.after(RESTART_SECONDS, self.start, machine)

    def join(self, machine: Machine, id: int) -> None:
        """Start the member `id`, which has been added, on an empty disk."""
        machine.kill()
        machine.empty()
        machine.member_id, machine.is_out = id, False
        machine.settings = self._joining()
        if machine not in self.machines:
            self.machines.append(machine)
        self.start(machine)
        self.announce("join", machine)

    def retire(self, machine: Machine) -> None:
        """Clear the machine of a member that has been removed."""
        machine.kill()
        machine.empty()
        machine.member_id, machine.is_out = 0, True
        if machine is self.lost:
            self.lost = None
        if machine in self.machines:
            self.machines.remove(machine)
            self.on_retired(machine)

    def _joining(self) -> dict[str, object]:
        return {"initial_cluster": self.initial_cluster(), "initial_cluster_state": "existing"}

    def initial_cluster(self) -> str:
        return ",".join(f"{each.name}={each.peer_url}" for each in self.pool if self.listed(each) is not None)

    def begin_anew(self, machines: Sequence[Machine]) -> None:
        """Forget the cluster. These machines are about to start a new one from what is on their disks."""
        self.machines[:] = machines
        self.roster, self.removed, self._roster_index, self.lost = (), frozenset(), 0, None
        self._leaders.clear()
        self.rules.begin_anew()
        self.served, self.expendable = set(), set()
        self.journal.is_damaged = False
        self.first_settings = {}
        for machine in self.pool:
            machine.member_id, machine.is_out, machine.is_removed = 0, machine not in machines, False
            machine.settings = {"initial_cluster": f"{machine.name}={machine.peer_url}"}

    # Lost data

    def may_lose(self, machine: Machine) -> bool:
        """Whether the cluster is sure to survive if this member forgets everything now: the others form a
        quorum, have all that it has, and know on their disks that it has served."""
        self.look()
        voters = [each for each in self.machines if self.is_voter(each)]
        is_replaceable = (machine in voters or machine.is_replica) and len(voters) >= 3
        if self.lost or self.is_changing or not is_replaceable or not machine.member:
            return False
        if self.is_piloted and self._losses[machine.name] >= PILOTED_LOSSES_MAX:
            return False
        node = machine.member.consensus.node
        return len(self.machines) == len(self.roster) and all(
            each.member is not None
            and each.member.applied_index >= node.last_index
            and each.member.consensus.node.term == node.term
            and each.stored_members() == self.roster
            and all(member.client_urls for member in self.roster)
            for each in self.machines
            if each is not machine
        )

    def note_loss(self, machine: Machine, image: dict[str, bytes | None]) -> None:
        """Note that a member is left with this `Disk.image`, which it must not go on using."""
        self.lost, self.lost_image = machine, image
        self.expendable.add(machine.member_id)
        self._losses[machine.name] += 1
        self.announce("loss", machine)

    def roll_back(self, machine: Machine, image: dict[str, bytes | None]) -> None:
        """Kill a member, and put an earlier `Disk.image` in the place of its disk."""
        self.note_loss(machine, image)
        machine.kill()
        machine.empty()
        machine.disk.put_back(image)
        machine.has_lost_data = True
        if machine.settings["initial_cluster"] != self.initial_cluster():  # else it would found a cluster
            machine.settings = self._joining()

    # What is known

    def look(self) -> None:
        """Bring `roster` up to date. Raises Violation."""
        if self.is_abandoned:
            return
        for machine in self.machines:
            member = machine.member
            if member is None:
                continue
            machine.member_id = machine.member_id or member.id
            if member.consensus.node.is_leader:
                self._check_leader(machine)
            if member.applied_index > self._roster_index:
                self._roster_index = member.applied_index
                self.roster, self.removed = member.cluster.list(), frozenset(member.cluster.removed)
                self.served.update(each.id for each in self.roster if each.client_urls)
            machine.check_snapshot()
            machine.check_configuration()

    def _check_leader(self, machine: Machine) -> None:
        """A term has one leader. Once replaced, it renews leases only within its successor's extension."""
        member, now = machine.member, self.world.now
        assert member is not None, "it leads"
        if machine.stutters or not machine.is_sound or not self.network.is_sound:
            machine.led_harmed_at = now
        term = member.consensus.node.term
        if self._leaders.setdefault(term, (member.id, now))[0] != member.id:
            raise Violation(f"{machine.name} leads in term {term}, and so does another")
        replaced = min((since for later, (_, since) in self._leaders.items() if later > term), default=now)
        if now - replaced > self.election_seconds / machine.clock_rate and member.is_certain:
            raise Violation(f"{machine.name} was replaced by {replaced:.3f}, and would renew at {now:.3f}")

    def _was_removed(self, id: int) -> bool:
        """A member may have applied the removal since the last `look`."""
        members = [each.member for each in self.machines if each.member is not None]
        return id in self.removed or any(id in member.cluster.removed for member in members)

    def listed(self, machine: Machine) -> Member | None:
        return next((member for member in self.roster if machine.peer_url in (member.peer_urls or ())), None)

    def is_voter(self, machine: Machine) -> bool:
        member = self.listed(machine)
        return member is not None and member.id == machine.member_id and not member.is_learner

    def leader(self) -> Machine | None:
        """The machine that leads in the highest term."""
        nodes = {each: each.member.consensus.node for each in self.machines if each.member is not None}
        return max(
            (each for each in nodes if nodes[each].is_leader), key=lambda each: nodes[each].term, default=None
        )

    def is_calm(self) -> bool:
        """Whether no fault is at work, and all members serve."""
        is_whole = self.network.is_sound and len(self.machines) == len(self.roster)
        return is_whole and all(machine.is_sound and not machine.stutters for machine in self.machines)

    def is_complete(self) -> bool:
        """Whether it is calm, and all members are voters with their data."""
        return self.is_calm() and self.lost is None and all(map(self.is_voter, self.machines))

    def is_alarmed(self) -> bool:
        """Whether any member knows of a CORRUPT alarm."""
        return any(machine.member.alarms.corrupt for machine in self.machines if machine.member)

    def let_compact(self, revision: Callable[[], int]) -> None:
        """Hold back the autopilot's compactions beyond this revision."""
        for machine in self.pool:
            machine.compactable = revision

    def changing(self) -> None:
        """Note that a change of the membership is being asked for."""
        self.changed_at = self.world.now
        self.announce("change", None)

    def _snapshot_received(self, machine: Machine) -> None:
        """A snapshot ends the writes under way at a member. So one whose pauses outlast the leader's log may
        never complete any."""
        machine.is_starved |= machine.stutters
        self.announce("snapshot", machine)

    def announce(self, moment: str, machine: Machine | None) -> None:
        """Call, once each, those that wait for a "change", a "join", a "snapshot" or a "loss" of data."""
        for call in self.awaited.pop(moment, ()):
            call(machine)

    # Time and healing

    def until(self, holds: Callable[[], bool], seconds: float) -> bool:
        """Advance time until `holds()`, at most by `seconds`. Return whether it holds."""
        world, end = self.world, self.world.now + seconds
        while not holds():
            if world.now >= end:
                return False
            world.advance(min(world.now + POLL_SECONDS, end))
        return True

    def heal(self) -> None:
        """Repair all links and disks, and start all members."""
        self.network.heal()
        self.awaited = {}
        self.is_lulled = False
        for machine in self.pool:
            machine.heal()
            self.start(machine)
