"""Checks that the cluster accepts writes whenever a majority of members and the network are healthy, and that
each term has at most one leader.

A probe keeps writing a key through healthy members. If such a majority lasts for `PATIENCE_SECONDS` without a
successful write, the faulty members are blocking the others.
"""

from __future__ import annotations

import asyncio

from history import Violation

from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse
from simulator.client import CallFailed, unary
from simulator.cluster import Cluster
from simulator.machine import Machine
from simulator.surroundings import Surroundings

PATIENCE_SECONDS = 12.0
LOOK_SECONDS = 0.5
SYNC_SECONDS_MAX = 0.2  # a slower disk counts as unhealthy
KEY = b"probe"


class Availability:
    """The probe. `around` belongs to a machine that no fault affects."""

    def __init__(self, around: Surroundings, cluster: Cluster) -> None:
        self._around = around
        self._cluster = cluster
        self._voters: frozenset[str] = frozenset(machine.peer_url for machine in cluster.machines)
        self._known = 0  # the applied index at which `_voters` was read
        self._leaders: dict[int, int] = {}  # by term
        self._since = 0.0  # when the last write succeeded, or the last majority came together
        self.is_stopped = False

    async def run(self) -> None:
        """Probe until stopped. Raises Violation."""
        world = self._around.world
        self._since = world.now
        while not self.is_stopped:
            self._look()
            sound = [machine for machine in self._cluster.machines if _is_sound(machine)]
            majority = len([machine for machine in sound if machine.peer_url in self._voters])
            can_serve = 2 * majority > len(self._voters) and self._cluster.network.is_sound
            if not can_serve or await self._writes(self._around.chance.choice(sound)):
                self._since = world.now
            elif world.now - self._since > PATIENCE_SECONDS:
                names = ", ".join(machine.name for machine in sound)
                raise Violation(f"nobody can write for {PATIENCE_SECONDS} s, though these are sound: {names}")
            await asyncio.sleep(LOOK_SECONDS)

    def _look(self) -> None:
        """Check the leaders, and take the voters from the member that has applied the most."""
        for machine in self._cluster.machines:
            machine.look()
            member = machine.member
            if member is None:
                continue
            node = member.consensus.node
            if node.is_leader and self._leaders.setdefault(node.term, node.id) != node.id:
                raise Violation(f"{machine.name} leads in term {node.term}, and so does another")
            if member.applied_index > self._known:
                self._known = member.applied_index
                members = member.cluster.list()
                self._voters = frozenset(
                    url for each in members if not each.is_learner for url in each.peer_urls or ()
                )

    async def _writes(self, machine: Machine) -> bool:
        request = PutRequest(key=KEY, value=b"%d" % self._known)
        try:
            await unary(
                self._around, machine.client_address, "/etcdserverpb.KV/Put", request, PutResponse, 1.0
            )
        except CallFailed as error:
            # This refusal shows that the cluster is serving.
            return "database space exceeded" in error.message
        return True


def _is_sound(machine: Machine) -> bool:
    around, disk = machine.around, machine.disk
    return (
        around is not None
        and machine.is_ready
        and not around.loop.suspended
        and not (disk.is_full or disk.is_broken)
        and not disk.hangs
        and disk.cut_after < 0
        and disk.sync_seconds() <= SYNC_SECONDS_MAX
    )
