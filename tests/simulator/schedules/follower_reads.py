"""Schedules in which a follower's request for a read index is, or is not, proof enough for the leader."""

from __future__ import annotations

import asyncio

from pyetcd.config.features import FeatureGates
from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
    MemberAddRequest,
    MemberAddResponse,
)
from pyetcd.raft import Message, MessageType
from tests.simulator.schedules.stage import MEMBERS, Schedule, Stage
from tests.simulator.world.machine import Machine

KEY = b"key"
STEP_SECONDS = 0.05
LEASE = "/etcdserverpb.Lease/Lease"


def _drop(machine: Machine, *types: MessageType) -> list[Message]:
    """Lose a member's messages of these types. Return a list that collects its requests for a read index."""
    requests: list[Message] = []

    def route(message, send) -> None:
        if message.type is MessageType.MsgReadIndex:
            requests.append(message)
        if message.type not in types:
            send()

    machine.intercept(route)
    return requests


async def _answered_without_heartbeats(stage: Stage, *readers: Machine) -> list[bool]:
    """Read at each of these members in turn, and return which have been answered after the last."""
    leader = await stage.leader()
    await stage.put(leader, KEY)
    await asyncio.sleep(0.5)
    _drop(leader, MessageType.MsgHeartbeat)
    await asyncio.sleep(STEP_SECONDS)
    reads = []
    for reader in readers:
        reads.append(asyncio.create_task(stage.get(reader, KEY)))
        await asyncio.sleep(STEP_SECONDS)
    answered = [read.done() for read in reads]
    leader.intercept(None)
    assert all(await asyncio.gather(*reads))
    return answered


async def a_request_confirms_only_its_own_reads(stage: Stage) -> None:
    leader = await stage.leader()
    assert await _answered_without_heartbeats(stage, leader, stage.others(leader)[0]) == [False, True]


async def two_of_five_voters_confirm_no_read(stage: Stage) -> None:
    assert await _answered_without_heartbeats(stage, *stage.others(await stage.leader())[:2]) == [False] * 2


async def a_learner_confirms_no_read(stage: Stage) -> None:
    """It serves no client's read, but asks for read indexes to learn whether it is stranded."""
    leader = await stage.leader()
    learner = stage.others(leader)[0]
    await stage.remove(learner)
    add = MemberAddRequest(peerURLs=[learner.peer_url], isLearner=True)
    await stage.ask(leader, MEMBERS + "Add", add, MemberAddResponse)
    learner.settings["initial_cluster_state"] = "existing"
    stage.start_again(learner)
    await stage.serves()
    requests = _drop(learner)
    await asyncio.sleep(2.0)
    assert requests[-1].term, "the rules of raft have checked the answers"


async def no_request_is_answered_before_the_first_commit(stage: Stage) -> None:
    old = await stage.leader()
    new, follower = stage.others(old)
    await stage.put(follower, KEY)
    await asyncio.sleep(0.5)
    _drop(new, MessageType.MsgApp)
    old.member.consensus.node.transfer_leader(new.member.id)
    await stage.until(lambda: follower.member.leader == new.member.id, "the leader stays")
    read = asyncio.create_task(stage.get(follower, KEY))
    await asyncio.sleep(STEP_SECONDS)
    assert not read.done()
    new.intercept(None)
    assert await read


async def a_term_goes_only_between_members_that_both_have_the_gate(stage: Stage) -> None:
    """Without it, a member announces as little as Go etcd does."""
    leader = await stage.leader()
    other = stage.others(leader)[0]
    other.kill()
    other.settings["features"] = FeatureGates({"FastFollowerReads": False})
    stage.start_again(other)
    await stage.serves()
    assert await _answered_without_heartbeats(stage, other) == [False]
    leader.member.consensus.node.transfer_leader(other.member.id)
    await stage.until(lambda: leader.member.leader == other.member.id, "the leader stays")
    requests = _drop(leader)
    await stage.get(leader, KEY)
    assert {request.term for request in requests} == {0}


async def _time_to_live_without_heartbeats(stage: Stage) -> bool:
    """Ask a follower for a time to live, and return whether it is told before any heartbeat is answered."""
    leader = await stage.leader()
    await stage.ask(leader, LEASE + "Grant", LeaseGrantRequest(ID=7, TTL=60), LeaseGrantResponse)
    await asyncio.sleep(0.5)
    _drop(leader, MessageType.MsgHeartbeat)
    told = _time_to_live(stage, stage.others(leader)[0])
    await asyncio.sleep(STEP_SECONDS)
    is_told = told.done()
    leader.intercept(None)
    assert (await told).grantedTTL == 60
    return is_told


def _time_to_live(stage: Stage, machine: Machine) -> asyncio.Task[LeaseTimeToLiveResponse]:
    request = LeaseTimeToLiveRequest(ID=7)
    return asyncio.create_task(stage.ask(machine, LEASE + "TimeToLive", request, LeaseTimeToLiveResponse))


async def two_of_three_voters_confirm_a_time_to_live(stage: Stage) -> None:
    assert await _time_to_live_without_heartbeats(stage)


async def two_of_five_voters_confirm_no_time_to_live(stage: Stage) -> None:
    assert not await _time_to_live_without_heartbeats(stage)


async def a_leader_applies_its_commits_before_it_tells_a_time_to_live(stage: Stage) -> None:
    """A follower has applied the revocation, and acknowledged it, while the leader waits for its disk."""
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    await stage.ask(leader, LEASE + "Grant", LeaseGrantRequest(ID=7, TTL=60), LeaseGrantResponse)
    await asyncio.sleep(0.5)
    leader.disk.hang("log")
    await stage.ask(follower, LEASE + "Revoke", LeaseRevokeRequest(ID=7), LeaseRevokeResponse)
    assert leader.member.leases.lessor.exists(7)
    told = _time_to_live(stage, follower)
    await asyncio.sleep(STEP_SECONDS)
    leader.disk.end_hang()
    assert (await told).TTL == -1


SCHEDULES = (
    Schedule(two_of_three_voters_confirm_a_time_to_live),
    Schedule(two_of_five_voters_confirm_no_time_to_live, size=5),
    Schedule(
        a_leader_applies_its_commits_before_it_tells_a_time_to_live,
        settings={"features": FeatureGates({"ApplyAheadOfDisk": False})},
    ),
    Schedule(a_request_confirms_only_its_own_reads),
    Schedule(two_of_five_voters_confirm_no_read, size=5),
    Schedule(a_learner_confirms_no_read),
    Schedule(no_request_is_answered_before_the_first_commit),
    Schedule(a_term_goes_only_between_members_that_both_have_the_gate),
)
