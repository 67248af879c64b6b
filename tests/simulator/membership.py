"""Replaces members under load: removes one, empties its disk, and adds it again, sometimes as a learner.

A member that has lost its disk goes first. Like an operator, this module finishes every replacement despite
failures, so at the end all machines are members again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from pyetcd.proto.rpc_pb2 import (
    Member,
    MemberAddRequest,
    MemberAddResponse,
    MemberListRequest,
    MemberListResponse,
    MemberPromoteRequest,
    MemberPromoteResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
)
from simulator.client import CallFailed, may_have_happened, unary
from simulator.cluster import Cluster
from simulator.machine import Machine
from simulator.surroundings import Surroundings

PAUSE_SECONDS = 12.0
PATH = "/etcdserverpb.Cluster/Member"
NEVER_PROPOSED = ("connection refused", "unhealthy cluster")


class Replacing:
    """Replaces one member after the other."""

    def __init__(self, around: Surroundings, cluster: Cluster) -> None:
        self._around = around
        self._cluster = cluster
        self._random = around.chance
        self.is_stopped = False
        self.has_ended = False
        self.replaced = 0
        self.trouble = ""  # the latest error
        self.unanswered: list[float] = []  # when each change was sent that may still be in a log

    async def run(self) -> None:
        cluster = self._cluster
        while not self.is_stopped:
            await self._pause()
            if self.is_stopped or len(cluster.machines) == 1:
                continue
            machine = cluster.lost or cluster.replaced or self._random.choice(cluster.machines)
            cluster.replaced = machine
            try:
                if (member := await self._member(machine)) is not None:
                    await self._ask("Remove", MemberRemoveRequest(ID=member.ID), MemberRemoveResponse)
                await self._complete(machine)
                cluster.replaced = None
            except CallFailed as error:
                # The removal may have succeeded anyway. Until that is known, no other member may lose its
                # disk.
                self.trouble = str(error)
        for _ in range(2):  # an unacknowledged removal may be applied late
            for machine in cluster.machines:
                await self._complete(machine)
            await asyncio.sleep(1.0)
        self.has_ended = True

    async def _pause(self) -> None:
        seconds = PAUSE_SECONDS * 2 * self._random.random()
        while seconds > 0 and not self.is_stopped:
            await asyncio.sleep(min(seconds, 1.0))
            seconds -= 1.0

    async def _complete(self, machine: Machine) -> None:
        """Make a machine a member again if it was removed or has lost its disk."""
        while True:
            try:
                member = await self._member(machine)
                if member is not None and machine is not self._cluster.lost:
                    return
                if member is not None:
                    await self._ask("Remove", MemberRemoveRequest(ID=member.ID), MemberRemoveResponse)
                break
            except CallFailed as error:
                self.trouble = str(error)
                await asyncio.sleep(0.5)
        await self._bring_back(machine)
        self.replaced += 1

    async def _ask(self, what: str, request: object, answer: type) -> object:  # type: ignore[type-arg]
        """Send a membership request to a random member."""
        address = self._random.choice(self._cluster.machines).client_address
        sent = self._around.world.now
        try:
            return await unary(self._around, address, PATH + what, request, answer, 3.0)  # type: ignore[arg-type, type-var]
        except CallFailed as error:
            if what != "List" and may_have_happened(error) and not error.message.endswith(NEVER_PROPOSED):
                self.unanswered.append(sent)
            raise

    async def _members(self) -> Sequence[Member]:
        answer = await self._ask("List", MemberListRequest(linearizable=True), MemberListResponse)
        assert isinstance(answer, MemberListResponse)
        return answer.members

    async def _member(self, machine: Machine) -> Member | None:
        return next((each for each in await self._members() if machine.peer_url in each.peerURLs), None)

    async def _bring_back(self, machine: Machine) -> None:
        """Add and start a new member on the same machine."""
        machine.is_out = True
        machine.kill()
        machine.empty()
        while True:
            try:
                added = await self._added(machine)
                break
            except CallFailed as error:
                self.trouble = str(error)
                await asyncio.sleep(0.5)
        names = {each.peer_url: each.name for each in self._cluster.machines}
        urls = [url for each in added for url in each.peerURLs]
        machine.settings = {
            "initial_cluster": ",".join(f"{names[url]}={url}" for url in urls),
            "initial_cluster_state": "existing",
        }
        machine.is_out = False
        if machine is self._cluster.lost:
            self._cluster.lost = None
        self._cluster.start(machine)
        while True:
            if machine.is_removed and not machine.is_up:
                # It asked a peer with a stale member list, and so took the old member's ID.
                machine.empty()
                self._cluster.start(machine)
            try:
                member = await self._member(machine)
                assert member is not None, "nobody else removes members"
                if not member.isLearner and (machine.is_ready or not machine.is_removed):
                    return
                await self._ask("Promote", MemberPromoteRequest(ID=member.ID), MemberPromoteResponse)
            except CallFailed as error:
                self.trouble = str(error)
                await asyncio.sleep(0.5)

    async def _added(self, machine: Machine) -> Sequence[Member]:
        """Add the machine unless it is listed already, and return the member list."""
        members = await self._members()
        if any(machine.peer_url in each.peerURLs for each in members):
            return members
        request = MemberAddRequest(peerURLs=[machine.peer_url], isLearner=self._random.random() < 0.5)
        answer = await self._ask("Add", request, MemberAddResponse)
        assert isinstance(answer, MemberAddResponse)
        return answer.members
