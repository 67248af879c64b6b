"""Checks, while faults come and go, that whatever can work does.

* Each healthy voter or replica accepts writes whenever a majority of voters and the network are healthy. A
  probe keeps writing through them, and none may fail for `PATIENCE_SECONDS` on end. That time begins anew
  when an operator removes the leader, because each such removal costs an election and the writes under way.
* A lease ends at a settled leader, even if nothing else is written. Its time is counted here, from its
  grant, its last renewal on the wire, or the leader's first entry. A leader that calls it expired gets less.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence

from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse
from pyetcd.store.cluster.members import Member
from pyetcd.store.mvcc.answer import finish
from tests.clusters.history import Violation
from tests.simulator.world.client import CallFailed, unary
from tests.simulator.world.cluster import Cluster
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

PATIENCE_SECONDS = 12.0
POLL_SECONDS = 0.2
PROBE_SECONDS = 0.5
KEY = b"probe"


class Availability:
    """`around` belongs to a machine that no fault affects. `run` raises Violation."""

    def __init__(self, around: Surroundings, cluster: Cluster) -> None:
        self._around = around
        self._cluster = cluster
        self._patience_seconds = PATIENCE_SECONDS * cluster.slowness
        self._able: list[Machine] = []  # those that have to serve now
        self._failing: tuple[Machine, float] | None = None  # an able one whose probes fail, and since when
        self._settled: tuple[object, float] = (None, 0.0)  # a leader with its term, and since when
        self.is_stopped = False

    async def run(self) -> None:
        await asyncio.gather(self._observe(), self._probe())

    async def _observe(self) -> None:
        while not self.is_stopped:
            self._cluster.look()
            self._able = self._those_able()
            if self._failing is not None and self._failing[0] not in self._able:
                self._failing = None
            if self._failing is not None and self._has_removed_leader():
                self._failing = (self._failing[0], self._cluster.world.now)
            self._check_leases()
            await asyncio.sleep(POLL_SECONDS)

    def _has_removed_leader(self) -> bool:
        leader = self._cluster.leader()
        member = None if leader is None else leader.member
        return member is not None and member.id in member.cluster.removed

    def _those_able(self) -> list[Machine]:
        cluster = self._cluster
        sound = {
            machine.member_id: machine
            for machine in cluster.machines
            if machine.is_sound and machine is not cluster.lost
        }
        serving = [each.id for each in cluster.roster if each.is_replica or not each.is_learner]
        able = [sound[id] for id in serving if id in sound]
        # A member that has not applied the latest change still needs a majority of the former voters.
        lists = [cluster.roster, *(machine.member.cluster.list() for machine in able if machine.member)]
        ids = {machine.member_id for machine in able}
        has_majority = all(2 * len(ids & set(voters)) > len(voters) for voters in map(_voters, lists))
        leader = cluster.leader()
        is_dragged = leader is not None and leader.drags
        return able if has_majority and cluster.network.is_sound and not is_dragged else []

    async def _probe(self) -> None:
        world = self._around.world
        while not self.is_stopped:
            await asyncio.sleep(PROBE_SECONDS)
            if self._cluster.is_lulled or not self._able:
                self._failing = None
                continue
            machine, since = self._failing or (self._around.chance.choice(self._able), world.now)
            self._failing = (machine, since)
            trouble = await self._trouble_with(machine)
            if not trouble:
                self._failing = None
            elif self._has_failed_too_long():
                raise Violation(
                    f"nobody can write through {machine.name} from {since:.3f} to {world.now:.3f}, though "
                    f"these are sound: {', '.join(each.name for each in self._able)}. {trouble}"
                )

    def _has_failed_too_long(self) -> bool:
        """False also if the machine has been excused while its probe was under way."""
        now = self._around.world.now
        return self._failing is not None and now - self._failing[1] > self._patience_seconds

    async def _trouble_with(self, machine: Machine) -> str:
        request = PutRequest(key=KEY, value=b"%d" % self._around.world.now)
        seconds = 5.0 if any(each.stutters for each in self._cluster.machines) else 1.0
        try:
            await unary(
                self._around, machine.client_address, "/etcdserverpb.KV/Put", request, PutResponse, seconds
            )
        except CallFailed as error:
            return "" if "database space exceeded" in error.message else str(error)  # that shows it serves
        return ""

    def _check_leases(self) -> None:
        leader, now = self._cluster.leader(), self._around.world.now
        member = leader.member if leader is not None and leader in self._able else None
        if leader is None or member is None or member.consensus.node.transferee:
            self._settled = (None, now)
            return
        witnesses, election_seconds = self._cluster.witnesses, self._cluster.election_seconds
        term = member.consensus.node.term
        reign = (member, term, witnesses.of[leader.name].applied_term == term)
        if self._settled[0] != reign:
            self._settled = (reign, now)
        since, lessor = self._settled[1], member.state.lessor
        timeout = 5.0 + 2 * election_seconds  # of a request; a lost revocation waits for that long
        patience = timeout + 3.0
        if now - since <= patience or not reign[2]:
            return
        for id in finish(lessor.ids_by_expiry()):
            ttl = max(witnesses.lease_seconds[id], math.ceil(1.5 * election_seconds))
            # A new leader adds an election timeout, and a renewal that waits holds all leases.
            end = max(since + election_seconds, witnesses.lease_asked_at[id]) + ttl + timeout
            lease = lessor.lookup(id)
            if now - end > patience or (lease is not None and lessor.remaining_seconds(lease) < -patience):
                raise Violation(f"a lease does not end: {id} is {patience} s overdue at {now:.3f}")


def _voters(members: Sequence[Member]) -> list[int]:
    return [member.id for member in members if not member.is_learner]
