"""Schedules in which the leader fails, and the clients of the other members must not notice."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from pyetcd.config.features import FeatureGates
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
    MemberUpdateRequest,
    MemberUpdateResponse,
    MoveLeaderRequest,
    MoveLeaderResponse,
    PutRequest,
    RangeRequest,
    RangeResponse,
)
from pyetcd.raft import Message, MessageType
from tests.simulator.schedules.stage import KV, MEMBERS, Schedule, Stage, failure_of
from tests.simulator.world.client import REQUIRE_LEADER, Stream
from tests.simulator.world.cluster import CLIENTS
from tests.simulator.world.machine import Machine

KEY = b"key"
LEASE = "/etcdserverpb.Lease/"
AS_ETCD = {"features": FeatureGates({"SeamlessFailover": False})}
EARLY_SECONDS = 0.3
TIMEOUT_SECONDS = 0.85  # an ordinary election begins no sooner after the leader's end


async def _settled_leader(stage: Stage) -> Machine:
    await stage.serves()
    await asyncio.sleep(2.0)
    return await stage.leader()


async def _calls_through(stage: Stage, machines: Sequence[Machine], fault: Callable[[], object]) -> float:
    """Put and get at each machine, from just before a fault. Return how long the slowest call took."""
    stage.around.metadata = REQUIRE_LEADER
    before = await stage.revision(machines[0])
    slowest = 0.0

    async def call(machine: Machine, delay: float) -> int:
        nonlocal slowest
        await asyncio.sleep(delay)
        began = stage.world.now
        revision, _ = await asyncio.gather(stage.put(machine, KEY), stage.get(machine, KEY))
        slowest = max(slowest, stage.world.now - began)
        return revision

    delays = [0.002 * step**1.7 for step in range(70)]
    stage.world.after(delays[2] + 0.001, fault)
    revisions = await asyncio.gather(
        *(asyncio.gather(*(call(each, at) for at in delays)) for each in machines)
    )
    assert all(own == sorted(own) for own in revisions), f"writes have changed their order: {revisions}"
    assert await stage.revision(machines[0]) == before + len(machines) * len(delays)
    return slowest


async def _election_seconds(stage: Stage, leader: Machine) -> float:
    """Kill the leader, and return how long it takes until a majority follows another."""
    leader.kill()
    began = stage.world.now
    await stage.leader()
    return stage.world.now - began


async def _move(stage: Stage, leader: Machine, successor: Machine) -> None:
    move = MoveLeaderRequest(targetID=successor.member.id)
    await stage.ask(leader, "/etcdserverpb.Maintenance/MoveLeader", move, MoveLeaderResponse)


def _withhold_proposals(follower: Machine) -> list[Callable[[], None]]:
    """Return a list that collects a function to send each proposal that the follower makes in this term."""
    withheld: list[Callable[[], None]] = []
    term = follower.member.consensus.node.term

    def route(message: Message, send: Callable[[], None]) -> None:
        if message.type is MessageType.MsgProp and follower.member.consensus.node.term == term:
            withheld.append(send)
        else:
            send()

    follower.intercept(route)
    return withheld


async def a_killed_leader_is_replaced_at_once(stage: Stage) -> None:
    for _ in range(3):
        leader = await _settled_leader(stage)
        assert await _calls_through(stage, stage.others(leader), leader.kill) < EARLY_SECONDS
        stage.start_again(leader)


async def _calls_during_removal(stage: Stage, through: int) -> float:
    """Remove the leader, at itself (0) or at a follower. Return how long the others' slowest call took."""
    await asyncio.sleep(6.0)  # strict reconfiguration needs connections older than five seconds
    leader = await stage.leader()
    others = stage.others(leader)
    is_due = asyncio.Event()

    async def remove() -> None:
        await is_due.wait()
        request = MemberRemoveRequest(ID=leader.member.id)
        await stage.ask([leader, *others][through], MEMBERS + "Remove", request, MemberRemoveResponse)

    _, slowest = await asyncio.gather(remove(), _calls_through(stage, others, is_due.set))
    return slowest


async def a_leader_that_removes_itself_is_replaced_at_once(stage: Stage) -> None:
    assert await _calls_during_removal(stage, through=0) < EARLY_SECONDS


async def a_leader_that_a_follower_removes_is_replaced_at_once(stage: Stage) -> None:
    assert await _calls_during_removal(stage, through=1) < EARLY_SECONDS


async def the_last_voter_leads_as_soon_as_the_leader_is_removed(stage: Stage) -> None:
    assert await _calls_during_removal(stage, through=0) < EARLY_SECONDS


async def nothing_is_forwarded_to_a_removed_leader(stage: Stage) -> None:
    """Without early elections and bound proposals, as under a Go leader, what is forwarded is lost."""
    await asyncio.sleep(6.0)
    leader = await stage.leader()
    follower, _ = stage.others(leader)
    await stage.ask(
        follower, MEMBERS + "Remove", MemberRemoveRequest(ID=leader.member.id), MemberRemoveResponse
    )
    update = MemberUpdateRequest(ID=follower.member.id, peerURLs=[follower.peer_url])
    await asyncio.gather(
        stage.put(follower, KEY), stage.ask(follower, MEMBERS + "Update", update, MemberUpdateResponse)
    )


async def renewals_use_the_peer_url_that_works(stage: Stage) -> None:
    leader = await _settled_leader(stage)
    follower, _ = stage.others(leader)
    dead = "10.0.0.0"  # it sorts first
    stage.cluster.network.cut([(follower.name, dead), (dead, follower.name)])
    update = MemberUpdateRequest(ID=leader.member.id, peerURLs=[f"http://{dead}:2380", leader.peer_url])
    await stage.ask(follower, MEMBERS + "Update", update, MemberUpdateResponse)
    await stage.ask(follower, LEASE + "LeaseGrant", LeaseGrantRequest(ID=7, TTL=60), LeaseGrantResponse)
    await asyncio.sleep(10.0)  # until a probe has failed
    began = stage.world.now
    renewals = Stream(stage.around, follower.client_address, LEASE + "LeaseKeepAlive")
    renewals.send(LeaseKeepAliveRequest(ID=7))
    assert LeaseKeepAliveResponse.FromString(await renewals.receive()).TTL == 60
    await stage.ask(
        follower, LEASE + "LeaseTimeToLive", LeaseTimeToLiveRequest(ID=7), LeaseTimeToLiveResponse
    )
    assert stage.world.now - began < EARLY_SECONDS


async def a_frozen_leader_fails_no_call(stage: Stage) -> None:
    leader = await _settled_leader(stage)
    await _calls_through(stage, stage.others(leader), leader.around.suspend)
    revision = await stage.revision(stage.others(leader)[0])
    leader.around.resume()
    await asyncio.sleep(2.0)
    assert await stage.revision(leader) == revision, "it has passed on what waited in its sockets"


async def a_deposed_leader_repeats_its_own_writes(stage: Stage) -> None:
    """Only if it learns of its successor before it would notice a cut."""
    leader = await _settled_leader(stage)
    heir, other = stage.others(leader)
    links = stage.cut_off(leader)
    put = asyncio.create_task(stage.put(leader, KEY))
    assert await failure_of(stage.put(leader, b"given up", seconds=0.2))
    for machine in (heir, other):
        machine.member.consensus.node.forget_leader()
    heir.member.consensus.node.campaign()
    await stage.leader(heir, other)
    stage.heal(leader, links)
    assert await put == await stage.revision(leader) == 2
    assert leader.member.lost_writes.repeated == 1


async def a_cancellation_that_is_cut_off_too_overwrites_nothing(stage: Stage) -> None:
    leader = await _settled_leader(stage)
    links = stage.cut_off(leader)
    put = Stream(stage.around, leader.client_address, KV + "Put", (), PutRequest(key=KEY, value=b"old"), 30.0)
    await asyncio.sleep(0.01)
    stage.cluster.network.cut([(CLIENTS, leader.name)])
    put.close()
    successor = await stage.leader(*stage.others(leader))
    await stage.put(successor, KEY, b"new")
    stage.heal(leader, links)
    await asyncio.sleep(2.0)
    assert (await stage.get(successor, KEY)).value == b"new"


async def a_late_proposal_meets_the_same_leader_in_a_later_term(stage: Stage) -> None:
    leader = await _settled_leader(stage)
    follower, successor = stage.others(leader)
    withheld = _withhold_proposals(follower)
    put = asyncio.create_task(stage.put(follower, KEY))
    await asyncio.sleep(0.1)
    await _move(stage, leader, successor)
    revision = await put
    await _move(stage, successor, leader)
    withheld.pop()()
    await asyncio.sleep(0.5)
    assert await stage.revision(leader) == revision


async def a_late_proposal_never_reaches_a_leader_that_was_rolled_back(stage: Stage) -> None:
    """`request_rules` would notice."""
    leader = await _settled_leader(stage)
    follower = stage.others(leader)[0]
    withheld = _withhold_proposals(follower)
    put = asyncio.create_task(stage.put(follower, KEY))
    await asyncio.sleep(0.1)
    leader.kill()
    leader.own_settings |= AS_ETCD
    stage.start_again(leader)
    revision = await put
    await _move(stage, await _settled_leader(stage), leader)
    withheld.pop()()
    await asyncio.sleep(0.5)
    assert await stage.put(follower, KEY) == revision + 1


async def a_leader_that_cannot_dial_a_follower_gets_its_writes(stage: Stage) -> None:
    leader = await _settled_leader(stage)
    follower = stage.others(leader)[0]
    stage.cluster.network.reject([(leader.name, follower.name)])
    await asyncio.sleep(0.5)
    assert await stage.put(follower, KEY, bytes(100_000)) == 2


async def a_leader_without_support_is_waited_for(stage: Stage) -> None:
    old = stage.others(await _settled_leader(stage))[0]
    old.kill()
    old.own_settings |= AS_ETCD
    stage.start_again(old)
    await _move(stage, await _settled_leader(stage), old)
    follower = stage.others(await _settled_leader(stage))[0]
    put = asyncio.create_task(failure_of(stage.put(follower, KEY)))
    assert await _election_seconds(stage, old) > TIMEOUT_SECONDS
    assert "request timed out" in await put
    assert await stage.get(follower, KEY) is None


async def one_voter_with_a_shorter_timeout_prevents_early_elections(stage: Stage) -> None:
    """It could win, and extend the leases by less than a living leader renews them."""
    odd = stage.others(await _settled_leader(stage))[0]
    odd.kill()
    odd.own_settings["election_timeout_ms"] = 500
    stage.start_again(odd)
    assert await _election_seconds(stage, await _settled_leader(stage)) > TIMEOUT_SECONDS


async def one_rejected_follower_deposes_nobody(stage: Stage) -> None:
    leader = await _settled_leader(stage)
    follower, network = stage.others(leader)[0], stage.cluster.network
    before = leader.member.consensus.node.term, follower.member.leader_changes
    network.reject([(leader.name, follower.name), (follower.name, leader.name)])
    await stage.until(lambda: not follower.member.leader, "it does not notice", EARLY_SECONDS)
    await asyncio.sleep(3.0)
    network.heal()
    await stage.put(follower, KEY)
    assert (leader.member.consensus.node.term, follower.member.leader_changes) == before


async def distant_survivors_split_no_vote(stage: Stage) -> None:
    for one in stage.machines:
        for other in stage.others(one):
            stage.cluster.network.slow_down((one.name, other.name), 0.06)
    await _check_single_elections(stage)


async def slow_disks_split_no_vote(stage: Stage) -> None:
    for machine in stage.machines:
        machine.disk.sync_seconds = lambda: stage.world.random.uniform(0.05, 0.3)
    await _check_single_elections(stage)


async def _check_single_elections(stage: Stage) -> None:
    """Kill leaders while a write is under way, and check that each election takes one term."""
    for _ in range(12):
        leader = await _settled_leader(stage)
        await failure_of(stage.put(leader, KEY, seconds=0.01))
        term = leader.member.consensus.node.term
        await _election_seconds(stage, leader)
        assert (await stage.leader()).member.consensus.node.term == term + 1
        stage.start_again(leader)


async def a_renewal_follows_the_new_leader(stage: Stage) -> None:
    leader = await _settled_leader(stage)
    await stage.ask(leader, LEASE + "LeaseGrant", LeaseGrantRequest(ID=7, TTL=60), LeaseGrantResponse)
    leader.around.suspend()
    await asyncio.sleep(TIMEOUT_SECONDS)
    streams = [
        Stream(stage.around, each.client_address, LEASE + "LeaseKeepAlive") for each in stage.others(leader)
    ]
    for stream in streams:
        stream.send(LeaseKeepAliveRequest(ID=7))
    await stage.leader(*stage.others(leader))
    for stream in streams:
        assert LeaseKeepAliveResponse.FromString(await stream.receive(0.2)).TTL == 60


async def a_time_to_live_follows_the_new_leader(stage: Stage) -> None:
    leader = await _settled_leader(stage)
    await stage.ask(leader, LEASE + "LeaseGrant", LeaseGrantRequest(ID=7, TTL=60), LeaseGrantResponse)
    links = stage.cut_off(leader)
    stage.world.after(3.0, stage.heal, leader, links)
    request = LeaseTimeToLiveRequest(ID=7)
    assert (await stage.ask(leader, LEASE + "LeaseTimeToLive", request, LeaseTimeToLiveResponse)).TTL > 50


async def a_call_that_requires_a_leader_waits_one_timeout_at_most(stage: Stage) -> None:
    leader = await _settled_leader(stage)
    follower = stage.others(leader)[0]
    links = stage.cut_off(follower)
    await stage.until(lambda: not follower.member.leader, "it keeps its leader")
    stage.around.metadata = REQUIRE_LEADER
    calls = (
        stage.put(follower, KEY, seconds=1.3),
        stage.ask(follower, KV + "Range", RangeRequest(key=KEY, serializable=True), RangeResponse, 1.3),
        stage.ask(
            follower, LEASE + "LeaseTimeToLive", LeaseTimeToLiveRequest(), LeaseTimeToLiveResponse, 1.3
        ),
        Stream(stage.around, follower.client_address, "/etcdserverpb.Watch/Watch").receive(1.3),
    )
    assert await asyncio.gather(*map(failure_of, calls)) == [errors.NO_LEADER.message] * len(calls)
    assert await failure_of(stage.put(follower, KEY, seconds=0.01)) == errors.NO_LEADER.message
    stage.heal(follower, links)
    await asyncio.sleep(1.0)
    assert await stage.get(follower, KEY) is None


SCHEDULES = (
    Schedule(a_killed_leader_is_replaced_at_once, size=5),
    Schedule(a_leader_that_removes_itself_is_replaced_at_once),
    Schedule(a_leader_that_a_follower_removes_is_replaced_at_once, size=5),
    Schedule(the_last_voter_leads_as_soon_as_the_leader_is_removed, size=2),
    Schedule(nothing_is_forwarded_to_a_removed_leader, settings=AS_ETCD),
    Schedule(renewals_use_the_peer_url_that_works),
    Schedule(a_frozen_leader_fails_no_call),
    Schedule(a_deposed_leader_repeats_its_own_writes),
    Schedule(a_late_proposal_meets_the_same_leader_in_a_later_term),
    Schedule(a_late_proposal_never_reaches_a_leader_that_was_rolled_back),
    Schedule(a_leader_that_cannot_dial_a_follower_gets_its_writes),
    Schedule(a_leader_without_support_is_waited_for),
    Schedule(one_voter_with_a_shorter_timeout_prevents_early_elections, size=5),
    Schedule(a_cancellation_that_is_cut_off_too_overwrites_nothing),
    Schedule(slow_disks_split_no_vote),
    Schedule(a_time_to_live_follows_the_new_leader),
    Schedule(one_rejected_follower_deposes_nobody),
    Schedule(distant_survivors_split_no_vote),
    Schedule(a_renewal_follows_the_new_leader),
    Schedule(a_call_that_requires_a_leader_waits_one_timeout_at_most),
)
