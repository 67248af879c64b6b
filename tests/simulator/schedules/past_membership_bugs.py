"""Schedules that reproduce pyetcd's past bugs in changes of the membership, and with lost disks."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path

from pyetcd.proto.rpc_pb2 import (
    MemberAddRequest,
    MemberAddResponse,
    MemberPromoteRequest,
    MemberPromoteResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
)
from pyetcd.raft import ProposalDropped
from tests.simulator.schedules.stage import MEMBERS, Schedule, Stage, failure_of
from tests.simulator.world.client import CallFailed
from tests.simulator.world.machine import Machine

UNCHECKED = {"strict_reconfig_check": False, "max_learners": 2}


async def added(stage: Stage, by: Machine, machine: Machine, *, is_learner: bool) -> int:
    """Add a member for a spare machine, and return its ID."""
    request = MemberAddRequest(peerURLs=[machine.peer_url], isLearner=is_learner)
    id = (await stage.ask(by, MEMBERS + "Add", request, MemberAddResponse)).member.ID
    stage.cluster.look()
    return id


async def joined(stage: Stage, by: Machine, machine: Machine) -> int:
    """Add and start a learner, and return its ID."""
    id = await added(stage, by, machine, is_learner=True)
    stage.cluster.join(machine, id)
    await stage.serves(machine)
    return id


async def snapshot_over_waiting_changes(stage: Stage) -> None:
    """A member that gets a snapshot does not apply the older changes that it still holds."""
    leader = await stage.leader()
    slow = stage.others(leader)[0]
    assert slow.member is not None
    consensus = slow.member.consensus
    slow.stall_applying()
    await stage.put(leader, b"key")
    learner = await joined(stage, leader, stage.cluster.pool[3])
    links = stage.cut_off(slow)
    await stage.ask(leader, MEMBERS + "Promote", MemberPromoteRequest(ID=learner), MemberPromoteResponse)
    await asyncio.sleep(31.0)  # the log is kept for a while after a snapshot was sent
    for _ in range(30):
        await stage.put(leader, b"key")
    stage.heal(slow, links)
    await stage.until(lambda: bool(consensus.node.restoring_index), "no snapshot comes")
    slow.apply_again()
    await stage.all_alike()
    assert slow.member.consensus is consensus
    assert len(consensus.node.config.conf_state().voters) == 4


async def reads_beside_a_learner(stage: Stage) -> None:
    """A sole voter's read waits for what its learner may have applied already."""
    [voter] = stage.machines
    await joined(stage, voter, stage.cluster.pool[1])
    learner = stage.machines[1].member
    assert voter.member is not None
    assert learner is not None
    voter.stall_applying()
    await stage.put(voter, b"last")
    await failure_of(stage.put(voter, b"key", seconds=0.5))
    assert learner.store.revision > voter.member.store.revision
    assert await failure_of(stage.get(voter, b"key")), "it has answered without the key"


async def read_at_a_removed_leader(stage: Stage) -> None:
    """A leader that has removed itself from a pair answers no reads for the member that goes on alone."""
    leader = await stage.leader()
    [other] = stage.others(leader)
    request = MemberRemoveRequest(ID=leader.member.id if leader.member else 0)
    await stage.ask(other, MEMBERS + "Remove", request, MemberRemoveResponse)
    stage.cut_off(leader)
    assert leader.around is not None
    leader.around.suspend()
    await asyncio.sleep(0.6)
    await stage.put(other, b"key")
    leader.around.resume()
    assert leader.is_ready, "it has a second before it exits"
    try:
        assert await stage.get(leader, b"key") is not None
    except CallFailed:
        pass


async def join_past_a_peer_that_lags(stage: Stage) -> None:
    """A new voter joins though the first peer that it asks has not heard of it, and cannot without it."""
    first = stage.machines[0]
    leader = stage.cluster.pool[1]
    id = await joined(stage, first, leader)
    await stage.ask(first, MEMBERS + "Promote", MemberPromoteRequest(ID=id), MemberPromoteResponse)
    request = MemberRemoveRequest(ID=first.member.id if first.member else 0)
    await stage.ask(leader, MEMBERS + "Remove", request, MemberRemoveResponse)
    await asyncio.sleep(4.0)
    await joined(stage, leader, first)
    stage.cut_off(first)
    new = stage.cluster.pool[2]
    stage.cluster.join(new, await added(stage, leader, new, is_learner=False))
    await stage.serves(new)


async def rollback_to_entries_that_were_overwritten(stage: Stage) -> None:
    """The log is as long as the new leader believes, but ends with the entries of a deposed one."""
    deposed = await stage.leader()
    links = stage.cut_off(deposed)
    for _ in range(4):
        assert await failure_of(stage.put(deposed, b"lost", seconds=0.05))
    image = deposed.disk.image()
    await stage.put(await stage.leader(*stage.others(deposed)), b"kept")
    stage.heal(deposed, links)
    await stage.all_alike()
    await asyncio.sleep(0.5)
    stage.cluster.roll_back(deposed, image)
    stage.start_again(deposed)
    await stage.until(lambda: not deposed.is_up, "it does not notice its loss")
    assert "log ends with term" in Path(deposed.data_dir, "member/forgotten").read_text()


async def removal_through_a_member_that_lags(stage: Stage) -> None:
    """It has not applied the addition of a third voter, without whose start the removal ends the quorum."""
    leader = await stage.leader()
    [follower] = stage.others(leader)
    await asyncio.sleep(6.0)
    follower.stall_applying()
    await stage.put(leader, b"key")
    await added(stage, leader, stage.cluster.pool[2], is_learner=False)
    asyncio.get_running_loop().call_later(0.5, follower.apply_again)
    request = MemberRemoveRequest(ID=follower.member.id)
    refusal = await failure_of(stage.ask(follower, MEMBERS + "Remove", request, MemberRemoveResponse))
    assert "not enough started members" in refusal
    await stage.put(leader, b"key")


async def removal_that_an_addition_overtakes(stage: Stage) -> None:
    """The follower has judged it by the current list, but the leader adds a voter before it arrives."""
    leader = await stage.leader()
    [follower] = stage.others(leader)
    await asyncio.sleep(6.0)
    peers, on_its_way = leader.member.peers, []
    forward, peers._forward = peers._forward, on_its_way.append
    request = MemberRemoveRequest(ID=follower.member.id)
    removal = asyncio.create_task(
        failure_of(stage.ask(follower, MEMBERS + "Remove", request, MemberRemoveResponse))
    )
    await stage.until(lambda: bool(on_its_way), "the removal is not forwarded")
    peers._forward = forward
    await added(stage, leader, stage.cluster.pool[2], is_learner=False)
    with suppress(ProposalDropped):
        forward(on_its_way[0])
    assert "request timed out" in await removal
    await stage.put(leader, b"key")


SCHEDULES = (
    Schedule(removal_that_an_addition_overtakes, size=2),
    Schedule(removal_through_a_member_that_lags, size=2),
    Schedule(
        snapshot_over_waiting_changes,
        settings={**UNCHECKED, "snapshot_count": 10, "snapshot_catchup_entries": 5},
    ),
    Schedule(rollback_to_entries_that_were_overwritten),
    Schedule(reads_beside_a_learner, size=1),
    Schedule(
        read_at_a_removed_leader,
        size=2,
        settings={**UNCHECKED, "heartbeat_interval_ms": 20, "election_timeout_ms": 200},
    ),
    Schedule(join_past_a_peer_that_lags, size=1, settings=UNCHECKED),
)
