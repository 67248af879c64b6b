"""Schedules in which a replica must not stand in for a voter."""

from __future__ import annotations

import asyncio

from pyetcd.member.health.stranding import PROBE
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, DeleteRangeResponse, MemberAddRequest, MemberAddResponse
from pyetcd.raft import MessageType, ReadState
from tests.simulator.schedules.stage import ELECTION_SECONDS, MEMBERS, Schedule, Stage, failure_of
from tests.simulator.world.machine import Machine

KEY = b"key"
SETTINGS = {"max_learners": 2, "strict_reconfig_check": False}


async def _add_replicas(stage: Stage, leader: Machine, count: int) -> list[Machine]:
    cluster = stage.cluster
    replicas = [machine for machine in cluster.pool if machine.is_out][:count]
    for machine in replicas:
        machine.is_replica = True
        request = MemberAddRequest(peerURLs=[machine.peer_url], isLearner=True)
        added = await stage.ask(leader, MEMBERS + "Add", request, MemberAddResponse)
        for each in stage.machines:
            await stage.revision(each)  # after which it lists the new member
        cluster.look()
        cluster.join(machine, added.member.ID)
        await stage.serves()
    return replicas


async def a_replica_that_is_cut_off_answers_no_linearizable_read(stage: Stage) -> None:
    leader = await stage.leader()
    [replica] = await _add_replicas(stage, leader, 1)
    await stage.put(replica, KEY, b"old")
    links = stage.cut_off(replica)
    await stage.put(leader, KEY, b"new")
    assert await failure_of(stage.get(replica, KEY)), "it answers from its old data"
    await stage.until(lambda: not replica.member.leader, "it keeps its leader", ELECTION_SECONDS)
    stage.heal(replica, links)
    await stage.until(lambda: bool(replica.member.leader), "it finds no leader")
    assert (await stage.get(replica, KEY)).value == b"new"


async def a_replica_takes_no_read_index_from_before_the_first_commit(stage: Stage) -> None:
    """The sole voter answers as Go's does after a crash: with a commit index that lacks its last write.

    Our raft never does, and its checks would object. So the answers go to the member directly.
    """
    voter = await stage.leader()
    [replica] = await _add_replicas(stage, voter, 1)
    await stage.put(replica, KEY, b"old")
    old_index, old_term = replica.member.applied_index, replica.member.consensus.node.term
    answers: list[ReadState] = []

    def route(message, send) -> None:
        if message.type is MessageType.MsgReadIndexResp:
            answers.append(ReadState(old_index, message.entries[0].data))
        elif message.type is not MessageType.MsgApp:
            send()

    links = stage.cut_off(replica)
    await stage.put(voter, KEY, b"new")
    voter.kill()
    stage.start_again(voter)
    await stage.serves(voter)
    voter.intercept(route)
    stage.heal(replica, links)
    await stage.until(lambda: replica.member.consensus.node.term > old_term, "it hears no leader")
    answers.clear()
    read = asyncio.create_task(stage.get(replica, KEY))
    await asyncio.sleep(0.2)
    assert any(not answer.context.startswith(PROBE) for answer in answers)
    for answer in answers:
        replica.member._read_index_answered(answer)
    await asyncio.sleep(0.2)
    assert not read.done(), "it answers from its old data"
    voter.intercept(None)
    assert (await read).value == b"new"


async def a_leader_and_its_replicas_are_no_quorum(stage: Stage) -> None:
    leader = await stage.leader()
    followers = stage.others(leader)
    replicas = await _add_replicas(stage, leader, 2)
    await stage.put(leader, KEY, b"old")
    for follower in followers:
        follower.kill()
    assert await failure_of(stage.put(replicas[0], KEY, b"new", seconds=0.5)), "three of five have committed"
    assert await failure_of(stage.get(replicas[1], KEY)), "three of five have confirmed a read"


async def no_write_waits_for_replicas_that_are_the_majority(stage: Stage) -> None:
    leader = await stage.leader()
    replicas = await _add_replicas(stage, leader, 2)

    async def write() -> float:
        began = stage.world.now
        for _ in range(200):
            await stage.put(leader, KEY, bytes(100_000))
        return stage.world.now - began

    beside_sound_ones = await write()
    replicas[0].around.suspend()
    stage.cut_off(replicas[1])
    assert await write() < 1.5 * beside_sound_ones


async def a_replica_refuses_no_write_for_history_that_the_voters_keep(stage: Stage) -> None:
    """Its quota is smaller than theirs. It refuses growth while live keys fill it, and no longer."""
    leader = await stage.leader()
    for machine in stage.cluster.pool:
        if machine.is_out:
            machine.own_settings = {"quota_backend_bytes": 400_000}
    [replica] = await _add_replicas(stage, leader, 1)
    for number in range(40):
        await stage.put(leader, b"large/%d" % number, bytes(10_000))
    await asyncio.sleep(3.0)
    assert await failure_of(stage.put(replica, b"large/more", bytes(2000))), "it admits growth"
    deletion = DeleteRangeRequest(key=b"large/", range_end=b"large0")
    await stage.ask(leader, "/etcdserverpb.KV/DeleteRange", deletion, DeleteRangeResponse)
    await asyncio.sleep(3.0)
    await stage.put(replica, b"large/more", bytes(2000))


SCHEDULES = (
    Schedule(
        a_replica_refuses_no_write_for_history_that_the_voters_keep,
        size=1,
        settings={**SETTINGS, "autopilot": True},
    ),
    Schedule(a_replica_that_is_cut_off_answers_no_linearizable_read, settings=SETTINGS),
    Schedule(a_replica_takes_no_read_index_from_before_the_first_commit, size=1, settings=SETTINGS),
    Schedule(a_leader_and_its_replicas_are_no_quorum, settings=SETTINGS),
    Schedule(no_write_waits_for_replicas_that_are_the_majority, size=1, settings=SETTINGS),
)
