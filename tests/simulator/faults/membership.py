"""An operator who grows and shrinks the cluster under load, and replaces members that have lost their data.

`Staffing` keeps the machines in step with the member list: it starts a member that was added, and clears the
machine of one that was removed. `Reconfiguring` asks for the changes. It repeats a request whose outcome is
unknown until the member list shows it, so that no forgotten request strikes later.

With the autopilot, the operator leaves the machine of a member that has lost its data alone, unless they add
it again as a voter, have removed all peers that its flags name, it was away for too long, or it asks
for root. The other changes go on while it is healed, and some race with the autopilot's.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from pyetcd.member.applying.quota import ROOM_SHARE
from pyetcd.proto.rpc_pb2 import (
    MemberAddRequest,
    MemberListRequest,
    MemberListResponse,
    MemberPromoteRequest,
    MemberRemoveRequest,
    MemberUpdateRequest,
)
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.replacement_ids import is_replacement
from tests.clusters.history import Violation
from tests.simulator.checks.autopilot_rules import moved_aside
from tests.simulator.checks.shadow_rules import Shadowing
from tests.simulator.world.client import CallFailed, may_have_happened, unary
from tests.simulator.world.cluster import MACHINES, Cluster
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings

PATH = "/etcdserverpb.Cluster/Member"
POLL_SECONDS = 0.2
CALM_SECONDS = 10.0  # the longest wait for the faults to end
JOINING_SECONDS = 60.0  # for the replicas, before the faults begin
NEVER_PROPOSED = ("connection refused", "unhealthy cluster", "not supported for learner")
REFUSED_AT_APPLY = (
    "too many learner",
    "already exists",
    "member not found",
    "can only promote a learner member",
)


class Staffing:
    """Runs for as long as the cluster does."""

    def __init__(self, around: Surroundings, cluster: Cluster) -> None:
        self._cluster = cluster
        self._random = around.chance
        self._ends: dict[int, float] = {}  # by the ID of a removed member: when its machine is cleared
        self._started_for: set[int] = set()  # the new IDs for which a removed member was started again
        self._listed_as: dict[str, Member] = {}  # by the machine's name: its latest member

    def _lingering(self) -> float:
        return 5 * self._random.random() ** 2

    async def run(self) -> None:
        cluster = self._cluster
        while True:
            await asyncio.sleep(POLL_SECONDS)
            cluster.look()
            for machine in () if cluster.is_abandoned else cluster.pool:
                self._tend(machine, cluster.listed(machine))

    def _tend(self, machine: Machine, listed: Member | None) -> None:
        cluster = self._cluster
        if cluster.is_piloted and not machine.is_out and (listed is not None or machine is cluster.lost):
            self._leave_to_the_autopilot(machine, listed)
        elif listed is None:
            now = cluster.world.now
            if not machine.is_out and now > self._ends.setdefault(machine.member_id, now + self._lingering()):
                cluster.retire(machine)
        elif listed.id != machine.member_id:
            if self._random.random() < 0.5:
                cluster.retire(machine)
                cluster.join(machine, listed.id)
        elif machine.is_removed and not machine.is_up:
            # It asked a peer with a stale member list, and so took its predecessor's ID.
            cluster.join(machine, listed.id)
        elif "initial_cluster_state" in machine.settings:
            machine.settings["initial_cluster"] = cluster.initial_cluster()  # in case it has not begun yet

    def _leave_to_the_autopilot(self, machine: Machine, listed: Member | None) -> None:
        """A member finds its new ID by itself. It has exited if it was removed before it was added again.

        One that was removed before it noticed a rollback exits every time, until its machine is cleared.
        """
        cluster = self._cluster
        if listed is not None:
            self._listed_as[machine.name] = listed
        elif self._has_returned_too_late(machine):
            cluster.retire(machine)
            return
        if listed is not None and machine is not cluster.lost:
            machine.member_id = listed.id
        if listed is not None and machine.is_removed and not machine.is_up:
            is_added_by_hand = listed.id != machine.member_id and not is_replacement(listed.id)
            if is_added_by_hand and listed.id in self._started_for:
                cluster.retire(machine)
                return
            self._started_for.add(listed.id)
            machine.is_removed = False
            cluster.start(machine)
        if listed is not None and "initial_cluster_state" in machine.settings:
            machine.settings["initial_cluster"] = cluster.initial_cluster()
        if machine is cluster.lost or (listed is not None and not listed.client_urls):
            self._correct_outdated_peers(machine)

    def _has_returned_too_late(self, machine: Machine) -> bool:
        """Whether the autopilot has taken its new ID back, and it waits for its data to be moved aside."""
        former, lines = self._listed_as.get(machine.name), self._cluster.journal.lines
        if former is None or former.has_served:
            return False
        taken_back = f"removed the learner {former.hex_id}, because it has never started".encode()
        return any(taken_back in line for *_, line in lines) and any(
            name == machine.name and b"to bring it back, move" in line for _, name, _, line in lines
        )

    def _correct_outdated_peers(self, machine: Machine) -> None:
        """Restart a waiting member with the present peers, if all those in its flags have been removed."""
        cluster = self._cluster
        named = [
            each for each in cluster.pool if each is not machine and each.peer_url in machine.started_among
        ]
        if machine.is_up and machine.member is None and named and not any(map(cluster.listed, named)):
            present = [each for each in cluster.pool if each is machine or cluster.listed(each)]
            initial = ",".join(f"{each.name}={each.peer_url}" for each in present)
            machine.settings = {"initial_cluster": initial, "initial_cluster_state": "existing"}
            machine.stop()
            cluster.start(machine)


async def promote_oversized(around: Surroundings, cluster: Cluster) -> None:
    """Keep promoting the learners whose own quota is too small for the data. The autopilot leaves them."""
    while True:
        await asyncio.sleep(2.0)
        for member in [each.member for each in cluster.machines if each.member and each.member.is_learner]:
            if member.is_replica:
                continue
            leader, quota_bytes = cluster.leader(), member.quota.limit_bytes
            if quota_bytes is None or member.backend.size_bytes < quota_bytes or member.config.shadow:
                continue
            if leader and cluster.is_calm() and member.backend.packed_bytes > ROOM_SHARE * quota_bytes:
                cluster.journal.doubtful_changes += 1
                cluster.changing()
                request = MemberPromoteRequest(ID=member.id)
                with suppress(CallFailed):
                    await unary(around, leader.client_address, PATH + "Promote", request, Empty, 2.0)


class Reconfiguring:
    """Changes the membership until `is_stopped` is set. Unless `is_busy`, it only replaces lost members.

    A replica that it has removed is added again.
    """

    def __init__(self, around: Surroundings, cluster: Cluster, is_busy: bool) -> None:
        self._around = around
        self._cluster = cluster
        self._random = around.chance
        self._is_busy = is_busy
        self._pause_seconds = self._random.choice((0.3, 0.3, 2.0, 8.0))
        self._wanted = self._draw_size()
        self._has_shadows = self._random.random() < 0.3  # each holds up the other changes
        self.is_stopped = False
        self.has_ended = False
        self.trouble = ""  # the latest error

    async def run(self) -> None:
        cluster = self._cluster
        while not self.is_stopped or cluster.lost is not None:
            await self._pause(self._random.choice((0.0, 2 * self._pause_seconds * self._random.random())))
            cluster.look()
            cluster.is_changing = True
            if cluster.lost is not None and cluster.is_piloted:
                self.trouble = f"the autopilot does not heal {cluster.lost.name}"
                if self._waits_for_root(cluster.lost):
                    await self._add(cluster.lost, is_learner=True)
                elif self._is_busy and not self.is_stopped:
                    is_impatient = self._random.random() < 0.1
                    await (self._replace_too(cluster.lost) if is_impatient else self._next_deed()())
            elif cluster.lost is not None:
                await self._replace_lost(cluster.lost)
            elif missing := [each for each in self._unused() if each.is_replica and not self.is_stopped]:
                await self._add(missing[0])
            elif self._is_busy and not self.is_stopped:
                await self._next_deed()()
            cluster.is_changing = False
        while learners := self._learners():
            await self._promote(learners[0])
            await asyncio.sleep(POLL_SECONDS)
        self.has_ended = True

    def _waits_for_root(self, machine: Machine) -> bool:
        """Whether it has lost its place in a cluster with users, as when its healing was interrupted."""
        return self._cluster.listed(machine) is None and any(
            name == machine.name and b"so root must run" in line
            for _, name, _, line in self._cluster.journal.lines
        )

    async def add_replicas(self) -> list[Machine]:
        """Reserve up to two spare machines for replicas, and return them once they serve."""
        cluster, end = self._cluster, self._cluster.world.now + JOINING_SECONDS * self._cluster.slowness
        replicas = self._spare()[: self._random.choice((1, 2, 2))]
        for machine in replicas:
            machine.is_replica = True
            while machine.is_out or not machine.is_ready:
                if cluster.world.now > end:
                    raise Violation(f"a replica does not join: {machine.name}. {self.trouble}")
                if cluster.listed(machine) is None:
                    await self._add(machine)
                await asyncio.sleep(POLL_SECONDS)
        return replicas

    async def _pause(self, seconds: float) -> None:
        await asyncio.sleep(0.02)
        while seconds > 0 and not self.is_stopped:
            await asyncio.sleep(min(seconds, 1.0))
            seconds -= 1.0

    def _next_deed(self) -> Callable[[], Awaitable[None]]:
        size, learners = len(self._cluster.roster), self._learners()
        replicas = sum(each.is_replica for each in self._cluster.pool)
        if size == self._wanted or self._wanted <= replicas:
            self._wanted = self._draw_size()
        deeds = [self._update, self._blunder, self._list]
        deeds += (
            [self._grow] * 8 if size < self._wanted else [self._shrink] * 8 if size > self._wanted else []
        )
        deeds += [self._try_a_shadow] * (self._has_shadows and self._cluster.lost is None)
        deeds += [lambda: self._promote(self._random.choice(learners))] * (6 if learners else 0)
        return self._random.choice(deeds)

    def _draw_size(self) -> int:
        """The autopilot has most to do with three members or more."""
        return max(self._random.randint(1, MACHINES) for _ in range(1 + 2 * self._cluster.is_piloted))

    def _learners(self) -> Sequence[Member]:
        """Return those to promote. A replica that has not started has no name that would tell."""
        cluster = self._cluster
        cluster.look()
        replicas = [cluster.listed(each) for each in cluster.pool if each.is_replica]
        return [member for member in cluster.roster if member.is_learner and member not in replicas]

    # The deeds

    async def _grow(self) -> None:
        """Add a member, or several at the same moment."""
        await asyncio.gather(*map(self._add, self._spare()[: self._random.choice((1, 1, 2))]))

    def _unused(self) -> list[Machine]:
        return [each for each in self._cluster.pool if each.is_out and not self._cluster.listed(each)]

    def _spare(self) -> list[Machine]:
        spare = [each for each in self._unused() if not each.is_replica]
        self._random.shuffle(spare)
        return spare

    async def _add(self, machine: Machine, is_learner: bool = False) -> None:
        is_learner = is_learner or machine.is_shadow or machine.is_replica or self._random.random() < 0.65
        request = MemberAddRequest(peerURLs=[machine.peer_url], isLearner=is_learner)
        await self._change("Add", request, lambda: self._cluster.listed(machine) is not None)

    async def _try_a_shadow(self) -> None:
        seconds, is_kept = 12 * self._random.random(), self._random.random() < 0.5
        await self.with_a_shadow(lambda shadow: shadow.watch(seconds, lambda: self.is_stopped), is_kept)

    async def with_a_shadow(self, trial: Callable[[Shadowing], Awaitable[object]], is_kept: bool) -> None:
        """Add a shadow for a `trial`, if there is room. Then remove it, or make it an ordinary learner."""
        cluster = self._cluster
        for machine in self._spare()[:1]:
            machine.is_shadow = True
            await self._add(machine)
            if (listed := cluster.listed(machine)) is not None:
                await trial(Shadowing(self._around, cluster, machine))
                while not is_kept and listed.id not in cluster.removed:  # a removal may be refused
                    await self._remove(listed.id)
            machine.is_shadow = False
            if cluster.listed(machine) is not None:
                machine.stop()
                cluster.start(machine)

    async def _promote(self, learner: Member) -> None:
        def is_done() -> bool:
            return all(member.id != learner.id for member in self._learners())

        await self._change("Promote", MemberPromoteRequest(ID=learner.id), is_done)

    async def _shrink(self) -> None:
        cluster = self._cluster
        member = self._random.choice(cluster.roster)
        lost = cluster.lost and cluster.listed(cluster.lost)
        voters = sum(not each.is_learner and each != lost for each in cluster.roster)
        if member != lost and (member.is_learner or voters > 2):
            await self._remove(member.id)
        elif voters == 2 and cluster.lost is None:
            await self._remove_in_a_calm(member.id)

    async def _remove(self, id: int) -> None:
        def is_done() -> bool:
            return all(member.id != id for member in self._cluster.roster)

        self._cluster.expendable.add(id)
        await self._change("Remove", MemberRemoveRequest(ID=id), is_done)

    async def _remove_in_a_calm(self, id: int) -> None:
        """Of two voters, the one that stays needs the other until it knows that the removal is committed. As
        in etcd, it is stuck if the other leaves before that. So no fault may interfere."""
        cluster = self._cluster
        cluster.is_spared = True
        end = cluster.world.now + CALM_SECONDS
        while not cluster.is_calm() and cluster.world.now < end:
            await asyncio.sleep(POLL_SECONDS)
        if cluster.is_calm():
            await self._remove(id)
            await asyncio.sleep(1.0)
        cluster.is_spared = False

    async def _replace_lost(self, machine: Machine) -> None:
        cluster = self._cluster
        await self._remove(machine.member_id)
        if cluster.listed(machine) is None:
            cluster.retire(machine)
            await self._add(machine)

    async def _replace_too(self, machine: Machine) -> None:
        """Remove and add a member that the autopilot is healing.

        A member gives its data up only for a learner. For a new voter, the operator must clear the machine.
        """
        cluster = self._cluster
        await self._remove(machine.member_id)
        while machine is cluster.lost and cluster.listed(machine) is None:
            await self._add(machine)
        listed, image = cluster.listed(machine), cluster.lost_image
        if machine is cluster.lost and listed is not None and listed.id != machine.member_id:
            keeps_data = image and not moved_aside(machine, image)
            if keeps_data and not listed.is_learner and not is_replacement(listed.id):
                cluster.retire(machine)

    async def _update(self) -> None:
        """Give a member the peer URL that it has."""
        member = self._random.choice(self._cluster.roster)
        await self._change("Update", MemberUpdateRequest(ID=member.id, peerURLs=member.peer_urls), None)

    async def _blunder(self) -> None:
        """Ask for a change that must be refused."""
        voter = self._random.choice([member for member in self._cluster.roster if not member.is_learner])
        what, request = self._random.choice(
            (
                ("Remove", MemberRemoveRequest(ID=1)),
                ("Promote", MemberPromoteRequest(ID=1)),
                ("Promote", MemberPromoteRequest(ID=voter.id)),
                ("Update", MemberUpdateRequest(ID=1, peerURLs=["http://10.0.9.9:2380"])),
                ("Update", MemberUpdateRequest(ID=voter.id, peerURLs=["nowhere"])),
                ("Add", MemberAddRequest(peerURLs=["nowhere"])),
            )
        )
        if await self._change(what, request, None):
            raise Violation(f"a wrong change of the membership has succeeded: {what} {request}")

    async def _list(self) -> None:
        """Check that a linearizable member list lacks the members whose removal was applied before."""
        cluster = self._cluster
        gone, address = set(cluster.removed), self._random.choice(cluster.machines).client_address
        request = MemberListRequest(linearizable=True)
        try:
            answer = await unary(self._around, address, PATH + "List", request, MemberListResponse, 3.0)
        except CallFailed:
            return
        if stale := [f"{member.ID:x}" for member in answer.members if member.ID in gone]:
            raise Violation(f"a linearizable member list from {address} has removed members: {stale}")

    # Requests

    async def _change(self, what: str, request: Message, is_done: Callable[[], bool] | None) -> bool:
        """Ask any member, and return whether it has agreed. Once an outcome is unknown, ask until `is_done`.
        None stands for a change that does no harm when it comes late."""
        cluster, is_unknown = self._cluster, False
        while True:
            address = self._random.choice(cluster.machines).client_address
            cluster.changing()
            try:
                await unary(self._around, address, PATH + what, request, Empty, 3.0)
                cluster.look()
                return True
            except CallFailed as error:
                self.trouble = str(error)
                is_refused = any(text in error.message for text in REFUSED_AT_APPLY)
                may_be_logged = may_have_happened(error) and not error.message.endswith(NEVER_PROPOSED)
                cluster.journal.doubtful_changes += is_refused or may_be_logged
                is_unknown = (is_unknown or may_be_logged) and "too many learner" not in error.message
            await asyncio.sleep(POLL_SECONDS)
            cluster.look()
            if is_done is None or is_done() or not is_unknown:
                return False
