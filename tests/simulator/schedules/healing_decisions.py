"""Schedules in which a single rule of `server/autopilot/decisions.py` decides about a healing.

Where a later safeguard would also prevent the harm, a schedule checks the reason that the operator is given.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence

from pyetcd.net.urls import parse_url
from pyetcd.proto.errors import AWAITS_HEALING
from pyetcd.proto.rpc_pb2 import (
    MemberAddRequest,
    MemberAddResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
    MemberUpdateRequest,
    MemberUpdateResponse,
)
from pyetcd.server.autopilot.id_requests import IdRequest
from pyetcd.store.cluster.claim import Applicant, ClaimFile
from pyetcd.store.cluster.datadir import DataDir, DataDirError
from pyetcd.store.storage.files import OsFiles
from tests.simulator.faults.membership import Staffing
from tests.simulator.schedules.healing import PILOTED, behind_its_back, garble, settled, spoiled, votes_anew
from tests.simulator.schedules.healing_limits import (
    EXISTING,
    NO_PROMOTIONS,
    aside,
    backup,
    damage,
    ends_with,
    fork,
    has_said,
    listed,
    restore,
    value_at,
    wipe,
)
from tests.simulator.schedules.stage import MEMBERS, Schedule, Stage
from tests.simulator.world.machine import Machine

OTHER_TOKEN = {"initial_cluster_token": "second"}
TWO_LEARNERS = {**NO_PROMOTIONS, "max_learners": 2}


def start_among(stage: Stage, machine: Machine, peers: Sequence[Machine], **flags: str) -> None:
    """Start a member anew, with these peers in its `--initial-cluster`."""
    own = f"{flags.get('name', machine.name)}={machine.peer_url}"
    initial = ",".join([*(f"{each.name}={each.peer_url}" for each in peers), own])
    machine.kill()
    machine.is_out, machine.settings = False, {"initial_cluster": initial, **flags}
    stage.start_again(machine)


async def found_alone(stage: Stage, machine: Machine) -> Machine:
    """Let a machine serve a cluster of its own."""
    fork(stage)
    wipe(machine)
    start_among(stage, machine, [], **OTHER_TOKEN)
    await stage.serves(machine)
    return machine


async def says(stage: Stage, machine: Machine, words: str) -> None:
    await stage.until(lambda: has_said(stage, machine, words), f"{machine.name} lacks {words!r}", 30.0, 0.5)


async def add_learner(stage: Stage, leader: Machine, machine: Machine) -> int:
    request = MemberAddRequest(peerURLs=[machine.peer_url], isLearner=True)
    return (await stage.ask(leader, MEMBERS + "Add", request, MemberAddResponse)).member.ID


async def remove(stage: Stage, leader: Machine, id: int) -> None:
    await stage.ask(leader, MEMBERS + "Remove", MemberRemoveRequest(ID=id), MemberRemoveResponse)


def claim_of(machine: Machine, lost_id: int, leader: Machine) -> Applicant:
    """Return the claim of a member that has given up its ID in the leader's cluster."""
    assert leader.member is not None
    urls, cluster_id = (machine.peer_url,), leader.member.cluster_id
    return Applicant(machine.name, urls, lost_id, cluster_id, "etcd-cluster", given_up=lost_id)


async def answer_to_late_id_request(stage: Stage, applicant: Applicant, by: Machine, to: Machine) -> str:
    """Deliver a request whose sender has not seen the present state. `by` lends its connection."""
    assert by.member is not None
    assert by.around is not None
    task = by.around.loop.create_task(
        IdRequest(applicant, "late").send(by.member.calls._requests, [to.peer_url])
    )
    await stage.until(task.done, "the request gets no answer")
    return task.result()


# Other clusters


async def a_member_asks_no_other_cluster(stage: Stage) -> None:
    victim, leader, third, old_id = await spoiled(stage)
    other = await found_alone(stage, stage.cluster.pool[3])
    start_among(stage, victim, [other], **EXISTING)
    await says(stage, victim, "but its own is")
    wipe(victim)
    stage.start_again(victim)
    await says(stage, victim, "they do not show its token")
    foreign = claim_of(victim, old_id, leader=other)
    answer = await answer_to_late_id_request(stage, foreign, by=third, to=leader)
    assert "does not name this cluster" in answer
    assert len(listed(other)) == 1


async def healing_passes_over_a_voter_whose_address_another_cluster_has(stage: Stage) -> None:
    """That voter is the first in the member list, but the empty member's flags do not name it."""
    await settled(stage)
    stage.cluster.look()
    gone, victim, *rest = sorted(stage.machines, key=lambda machine: machine.member_id)
    await found_alone(stage, gone)
    wipe(victim)
    start_among(stage, victim, rest, **EXISTING)
    await stage.until(lambda: victim.is_ready, "it is not healed", 60.0, 0.1)
    assert len(listed(gone)) == 1


async def an_empty_founder_knows_its_cluster_by_the_id_alone(stage: Stage) -> None:
    """Neither the peers' flags nor their URLs show the token any more. Later they are all down."""
    leader = await settled(stage)
    victim, third = stage.others(leader)
    stage.cluster.look()
    for machine in stage.machines:
        urls = [machine.peer_url, f"http://{machine.name}:2390"]
        request = MemberUpdateRequest(ID=machine.member_id, peerURLs=urls)
        await stage.ask(leader, MEMBERS + "Update", request, MemberUpdateResponse)
    await asyncio.sleep(1.0)
    wipe(victim)
    for machine in (leader, third):
        start_among(stage, machine, stage.others(machine), **OTHER_TOKEN)
    await stage.serves(leader, third)
    stage.start_again(victim)
    await asyncio.sleep(3.0)
    for machine in (leader, third):
        machine.kill()
    await asyncio.sleep(10.0)
    assert (victim.is_up, victim.member) == (True, None)


# Other incarnations


async def a_damaged_restore_is_kept_beside_members_of_unknown_incarnation(stage: Stage) -> None:
    database = await backup(stage)
    first, *others = stage.machines
    for machine in stage.machines:
        machine.kill()
    for machine in others:
        os.unlink(DataDir(machine.data_dir).identity)
        stage.start_again(machine)
    await stage.serves(*others)
    restore(stage, first, database)
    damage(first)
    stage.start_again(first)
    await ends_with(stage, first, DataDirError)
    assert not aside(first)


async def a_damaged_volume_from_before_a_restore_is_kept(stage: Stage) -> None:
    """Its ID has served in the restored cluster too."""
    database = await backup(stage)
    first = stage.machines[0]
    damage(first)
    image = first.disk.image()
    for machine in stage.machines:
        restore(stage, machine, database)
    await stage.serves()
    await asyncio.sleep(1.0)
    wipe(first)
    first.disk.put_back(image)
    stage.start_again(first)
    await ends_with(stage, first, DataDirError)
    assert not aside(first)


# What an operator has done


async def a_wrong_name_changes_no_member(stage: Stage) -> None:
    leader, newcomer = await settled(stage), stage.cluster.pool[3]
    victim, third = stage.others(leader)
    before = listed(leader)
    wipe(victim)
    start_among(stage, victim, [leader, third], name="mistyped", **EXISTING)
    start_among(stage, newcomer, [leader, third], name=victim.name, **EXISTING)
    await says(stage, victim, "its peer URL belongs to the member")
    await says(stage, newcomer, "has other peer URLs")
    assert listed(leader) == before


async def data_is_not_given_up_for_a_voter_that_an_operator_has_added(stage: Stage) -> None:
    victim, leader, _, old_id = await spoiled(stage)
    await remove(stage, leader, old_id)
    await stage.add(leader, victim)
    before = listed(leader)
    stage.start_again(victim)
    await ends_with(stage, victim, DataDirError)
    assert (listed(leader), aside(victim)) == (before, [])


async def a_member_that_an_operator_has_added_joins_unless_it_is_in_doubt(stage: Stage) -> None:
    """One has kept the flags of the founding, and one was not given the token."""
    leader, newcomer = await settled(stage), stage.cluster.pool[3]
    victim, third = stage.others(leader)
    other = await found_alone(stage, stage.cluster.pool[4])
    stage.cluster.rules.has_one_history = True  # the IDs differ, and the new voter's disk must be counted
    await stage.remove(victim)
    await stage.add(leader, victim)
    start_among(stage, victim, [leader, third, other], **EXISTING)
    await says(stage, victim, "the peers are in different clusters")
    start_among(stage, victim, [leader, third])
    assert await value_at(stage, victim) == b"value"
    await asyncio.sleep(6.0)
    await add_learner(stage, leader, newcomer)
    start_among(stage, newcomer, stage.machines, **EXISTING, **OTHER_TOKEN)
    await stage.serves(newcomer)


async def only_the_autopilots_unstarted_learners_are_taken_back(stage: Stage) -> None:
    leader = await settled(stage)
    started, invited = stage.cluster.pool[3:]
    start_among(stage, started, stage.machines, **EXISTING)
    await stage.serves(started)
    await asyncio.sleep(6.0)
    await add_learner(stage, leader, invited)
    started.kill()
    await asyncio.sleep(40.0)
    assert len(listed(leader)) == 5


# Successors


async def a_successor_needs_witnesses_and_stays_removed(stage: Stage) -> None:
    """The member dies before it hears of its successor. Then it reaches only the leader."""
    victim, leader, third, old_id = await spoiled(stage)
    before = listed(leader)
    stage.start_again(victim)
    await stage.until(lambda: old_id not in listed(leader), "it is not removed", step=0.0005)
    victim.kill()
    await stage.until(lambda: bool(listed(leader) - before), "nobody is added")
    [new_id] = listed(leader) - before
    answer = await answer_to_late_id_request(stage, claim_of(victim, old_id, leader), by=third, to=leader)
    assert "has yet to join" in answer
    stage.cluster.network.cut([(victim.name, third.name), (third.name, victim.name)])
    stage.start_again(victim)
    await asyncio.sleep(10.0)
    assert not aside(victim)
    assert new_id in listed(leader)
    await remove(stage, leader, new_id)
    await says(stage, victim, "it has been removed")
    assert len(listed(leader)) == 2


async def dies_before_its_successor_is_added(stage: Stage, /) -> tuple[Machine, Machine, int]:
    """Wipe a follower, and kill it amid its healing. Return it, the leader and the successor's ID."""
    leader = await settled(stage)
    victim, _ = stage.others(leader)
    before = listed(leader)
    wipe(victim)
    stage.start_again(victim)
    await stage.until(lambda: bool(before - listed(leader)), "it is not removed", step=0.0005)
    victim.kill()
    await stage.until(lambda: bool(listed(leader) - before), "nobody is added")
    [new_id] = listed(leader) - before
    return victim, leader, new_id


async def the_successor_of_a_lost_disk_stays_removed(stage: Stage) -> None:
    victim, leader, new_id = await dies_before_its_successor_is_added(stage)
    await remove(stage, leader, new_id)
    stage.start_again(victim)
    await says(stage, victim, "move the file seen-cluster aside")
    assert len(listed(leader)) == 2
    asking = leader.around.loop.create_task(leader.member.calls.version(parse_url(victim.peer_url), 1.0))
    await stage.until(asking.done, "the request gets no answer")
    assert str(asking.exception()) == AWAITS_HEALING, "a peer must be able to parse the refusal"
    os.unlink(DataDir(victim.data_dir).seen_cluster)
    await stage.until(lambda: votes_anew(stage, victim, new_id), "it does not join", 30.0, 0.1)


async def a_member_whose_successor_was_taken_back_is_healed(stage: Stage) -> None:
    victim, leader, new_id = await dies_before_its_successor_is_added(stage)
    await stage.until(lambda: new_id not in listed(leader), "it is not taken back", 40.0, 0.5)
    stage.start_again(victim)
    await stage.until(lambda: votes_anew(stage, victim, new_id), "it is not healed", 30.0, 0.1)


async def a_learner_never_returns_to_an_id_that_it_has_given_up(stage: Stage) -> None:
    """It has lost its data before it published itself, so that ID looks unused."""
    leader, learner = await settled(stage), stage.cluster.pool[3]
    lost_id = await add_learner(stage, leader, learner)
    claim = claim_of(learner, lost_id, leader)
    learner.empty()
    ClaimFile(OsFiles(), DataDir(learner.data_dir), claim).write(claim)
    start_among(stage, learner, stage.machines, **EXISTING)
    await stage.until(lambda: votes_anew(stage, learner, lost_id), "it gets no new ID", 30.0, 0.1)


# The rest of the cluster


async def half_of_the_voters_heal_nobody(stage: Stage) -> None:
    """A third voter answers, but has other data."""
    leader = await settled(stage)
    victim, differing, _ = stage.others(leader)
    before = listed(leader)
    damage(victim)
    behind_its_back(differing, garble)
    stage.start_again(victim)
    await says(stage, victim, "only 2 of the other voters")
    assert listed(leader) == before


async def damaged_beside_a_learner(stage: Stage, /, **flags: bool) -> tuple[Machine, Machine, Machine]:
    """Start a learner with these flags, and damage a follower. Return that, the leader and the third."""
    leader, learner = await settled(stage), stage.cluster.pool[3]
    victim, third = stage.others(leader)
    await add_learner(stage, leader, learner)
    learner.own_settings = dict(flags)
    start_among(stage, learner, stage.machines, **EXISTING)
    await stage.serves(learner)
    await asyncio.sleep(6.0)
    damage(victim)
    return victim, leader, third


async def a_learner_holds_up_healing_and_makes_no_quorum(stage: Stage) -> None:
    victim, leader, third = await damaged_beside_a_learner(stage)
    before = listed(leader)
    stage.start_again(victim)
    await says(stage, victim, "must be promoted or removed first")
    third.kill()
    await says(stage, victim, "only 1 of the other voters")
    assert listed(leader) == before


async def no_member_is_removed_while_a_shadow_has_its_successors_place(stage: Stage) -> None:
    victim, leader, _ = await damaged_beside_a_learner(stage, shadow=True, autopilot=False)
    before = listed(leader)
    stage.start_again(victim)
    await says(stage, victim, "there is no room for another learner")
    assert listed(leader) == before


async def healing_waits_for_flags_that_name_a_present_peer(stage: Stage) -> None:
    leader = await settled(stage)
    victim, former, _ = stage.others(leader)
    await stage.remove(former)
    stage.cluster.retire(former)
    stage.cluster.look()
    wipe(victim)
    stage.cluster.note_loss(victim, {})
    start_among(stage, victim, [former], **EXISTING)
    await says(stage, victim, "check --initial-cluster")
    operator = asyncio.create_task(Staffing(stage.around, stage.cluster).run())
    await stage.until(lambda: votes_anew(stage, victim, victim.member_id), "it is not healed", 60.0, 0.1)
    operator.cancel()


SCHEDULES = (
    Schedule(a_member_asks_no_other_cluster, settings=PILOTED),
    Schedule(healing_passes_over_a_voter_whose_address_another_cluster_has, 5, PILOTED),
    Schedule(an_empty_founder_knows_its_cluster_by_the_id_alone, settings=PILOTED),
    Schedule(a_damaged_restore_is_kept_beside_members_of_unknown_incarnation, settings=PILOTED),
    Schedule(a_damaged_volume_from_before_a_restore_is_kept, settings=PILOTED),
    Schedule(a_wrong_name_changes_no_member, settings=PILOTED),
    Schedule(data_is_not_given_up_for_a_voter_that_an_operator_has_added, settings=PILOTED),
    Schedule(a_member_that_an_operator_has_added_joins_unless_it_is_in_doubt, settings=PILOTED),
    Schedule(only_the_autopilots_unstarted_learners_are_taken_back, settings=TWO_LEARNERS),
    Schedule(a_successor_needs_witnesses_and_stays_removed, settings=PILOTED),
    Schedule(the_successor_of_a_lost_disk_stays_removed, settings=PILOTED),
    Schedule(a_member_whose_successor_was_taken_back_is_healed, settings=PILOTED),
    Schedule(a_learner_never_returns_to_an_id_that_it_has_given_up, settings=PILOTED),
    Schedule(half_of_the_voters_heal_nobody, 4, PILOTED),
    Schedule(a_learner_holds_up_healing_and_makes_no_quorum, settings=TWO_LEARNERS),
    Schedule(no_member_is_removed_while_a_shadow_has_its_successors_place, settings=PILOTED),
    Schedule(healing_waits_for_flags_that_name_a_present_peer, 4, PILOTED),
)
