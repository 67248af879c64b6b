"""Schedules in which one rule decides about a quorum, a vote, a commit, a read index or a proposal.

`raft_rules` and `request_rules` watch each step, and often fail before a schedule's own assertion does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from pyetcd.raft import Message, MessageType
from tests.simulator.schedules.past_membership_bugs import joined
from tests.simulator.schedules.stage import Schedule, Stage, failure_of
from tests.simulator.world.machine import Machine

KEY = b"key"
STEP_SECONDS = 0.02  # enough for any exchange, and far less than a retry takes
SETTLE_SECONDS = 2.0  # after which the members know that their leader takes bound proposals


def _withhold(sender: Machine, type: MessageType, to: Machine | None = None) -> Callable[[], None]:
    """Hold back the messages of one type. Return a function that sends them, and ends the fault."""
    withheld: list[Callable[[], None]] = []

    def route(message: Message, send: Callable[[], None]) -> None:
        if message.type is type and (to is None or message.to == to.member.id):
            withheld.append(send)
        else:
            send()

    def release() -> None:
        sender.intercept(None)
        for send in withheld:
            sender.around.loop.call_soon(send)

    sender.intercept(route)
    return release


async def _transfer(stage: Stage, leader: Machine, successor: Machine) -> None:
    leader.member.consensus.node.transfer_leader(successor.member.id)
    await stage.until(lambda: leader.member.leader == successor.member.id, "the leadership does not move")


# Quorums


async def half_of_the_voters_commit_nothing(stage: Stage) -> None:
    leader = await stage.leader()
    for follower in stage.others(leader)[:2]:
        follower.kill()
    assert await failure_of(stage.put(leader, KEY, seconds=0.5)), "two of four acknowledge a write"


async def half_of_the_voters_elect_nobody(stage: Stage) -> None:
    leader = await stage.leader()
    leader.kill()
    stage.others(leader)[0].kill()
    await asyncio.sleep(5.0)
    assert stage.cluster.leader() is None


async def a_learner_completes_no_quorum(stage: Stage) -> None:
    leader = await stage.leader()
    [voter] = stage.others(leader)
    await joined(stage, leader, stage.cluster.pool[2])
    voter.kill()
    assert await failure_of(stage.put(leader, KEY, seconds=0.5)), "one of two voters acknowledges a write"


# Votes and commits


async def a_term_and_a_vote_survive_a_power_cut(stage: Stage) -> None:
    """The voter has got no entry of the new term, whose sync would cover its vote."""
    leader = await stage.leader()
    voter, successor = stage.others(leader)
    _withhold(successor, MessageType.MsgApp)
    await _transfer(stage, leader, successor)
    await asyncio.sleep(STEP_SECONDS)
    stage.cut_off(voter)
    voter.lose_power()
    stage.start_again(voter)
    await stage.until(lambda: voter.member is not None, "it does not start")
    raft = voter.member.consensus.node._raft
    assert (raft.term, raft.vote) == (successor.member.consensus.node.term, successor.member.id)


async def a_candidate_that_lacks_a_write_gets_no_vote(stage: Stage) -> None:
    """Only it campaigns. The leader is frozen, because an early election compares the logs itself."""
    leader = await stage.leader()
    behind, other = stage.others(leader)
    _withhold(leader, MessageType.MsgApp, to=behind)
    revision = await stage.put(leader, KEY)
    release = _withhold(other, MessageType.MsgPreVote)
    leader.around.suspend()
    await asyncio.sleep(5.0)
    assert not behind.member.leader
    release()
    assert await stage.leader(behind, other) is other
    assert await stage.revision(behind) == revision


async def an_old_entry_commits_only_with_one_of_the_new_term(stage: Stage) -> None:
    """That a quorum holds it is not enough (Raft paper, section 5.4.2)."""
    leader = await stage.leader()
    follower, absent = stage.others(leader)
    node = leader.member.consensus.node
    absent.kill()
    leader.intercept(lambda message, send: None)
    assert await failure_of(stage.put(leader, KEY, seconds=0.1))
    term, index = node.term, node.last_index
    await stage.until(lambda: not node.is_leader, "it leads on")

    def send_only_old_entries(message: Message, send: Callable[[], None]) -> None:
        """End an append early, as the limit on its size can."""
        if message.index < index or message.type is not MessageType.MsgApp:
            message.entries = [entry for entry in message.entries if entry.term == term]
            send()
        elif follower.member.consensus.node.last_index < index:
            send()  # the follower rejects it

    leader.intercept(send_only_old_entries)
    await stage.until(lambda: follower.member.consensus.node.last_index == index, "the entry is not sent")
    await asyncio.sleep(STEP_SECONDS)
    assert node.committed_index < index
    leader.intercept(None)
    assert await stage.get(leader, KEY) is not None


# Read indexes


async def a_new_leader_reads_only_after_its_first_commit(stage: Stage) -> None:
    leader = await stage.leader()
    successor = stage.others(leader)[0]
    revision = await stage.put(leader, KEY)
    release = _withhold(successor, MessageType.MsgApp)
    await _transfer(stage, leader, successor)
    read = asyncio.create_task(stage.revision(successor))
    await asyncio.sleep(STEP_SECONDS)
    assert not read.done()
    release()
    assert await read == revision


async def a_heartbeat_confirms_only_the_reads_before_it(stage: Stage) -> None:
    leader = await stage.leader()
    [follower] = stage.others(leader)
    release = _withhold(follower, MessageType.MsgHeartbeatResp)
    earlier = asyncio.create_task(stage.revision(leader))
    await asyncio.sleep(STEP_SECONDS)
    _withhold(leader, MessageType.MsgHeartbeat)
    later = asyncio.create_task(stage.revision(leader))
    await asyncio.sleep(STEP_SECONDS)
    assert not earlier.done()
    release()
    await asyncio.sleep(STEP_SECONDS)
    assert earlier.done()
    assert not later.done()


async def a_slow_leader_reads_what_a_follower_has_acknowledged(stage: Stage) -> None:
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    leader.stall_applying()
    await stage.put(follower, b"slow")
    revision = await stage.put(follower, KEY)
    stage.world.after(STEP_SECONDS, leader.apply_again)
    assert await stage.revision(leader) == revision


# Writes across a change of leader


async def a_write_that_arrives_during_a_transfer_is_done_once(stage: Stage) -> None:
    """Its follower repeats it, so the former leader must not pass it on as well."""
    await asyncio.sleep(SETTLE_SECONDS)
    leader = await stage.leader()
    follower, successor = stage.others(leader)
    hand_over = _withhold(leader, MessageType.MsgTimeoutNow)
    leader.member.consensus.node.transfer_leader(successor.member.id)
    put = asyncio.create_task(stage.put(follower, KEY))
    await stage.until(lambda: leader.member.consensus.waiting_bytes > 0, "the write does not wait")
    hand_over()
    pass_on = _withhold(leader, MessageType.MsgProp)
    revision = await put
    pass_on()
    await asyncio.sleep(STEP_SECONDS)
    assert await stage.revision(successor) == revision


async def a_follower_that_lags_repeats_no_committed_write(stage: Stage) -> None:
    """It knows of the new term while it applies an entry from before its write."""
    await asyncio.sleep(SETTLE_SECONDS)
    leader = await stage.leader()
    follower, successor = stage.others(leader)
    follower.stall_applying()
    await stage.put(follower, b"slow")
    _withhold(leader, MessageType.MsgApp, to=follower)
    release = _withhold(successor, MessageType.MsgApp, to=follower)
    put = asyncio.create_task(stage.put(follower, KEY))
    await asyncio.sleep(STEP_SECONDS)
    await _transfer(stage, leader, successor)
    await stage.until(lambda: follower.member.leader == successor.member.id, "it does not follow")
    follower.apply_again()
    await asyncio.sleep(STEP_SECONDS)
    release()
    assert await put == await stage.revision(successor)


async def a_member_that_runs_in_short_bursts_still_proposes(stage: Stage) -> None:
    """Each burst is shorter than the delay of proposals after a single pause."""
    [machine] = stage.machines
    await asyncio.sleep(0.5)  # a pause is noticed only after the first tick
    put = asyncio.create_task(stage.put(machine, KEY))
    for _ in range(5):
        machine.around.suspend()
        await asyncio.sleep(0.4)
        machine.around.resume()
        await asyncio.sleep(0.05)
    assert put.done(), "the write still waits after five bursts"
    await put


SCHEDULES = (
    Schedule(half_of_the_voters_commit_nothing, size=4),
    Schedule(half_of_the_voters_elect_nobody, size=4),
    Schedule(a_learner_completes_no_quorum, size=2, settings={"strict_reconfig_check": False}),
    Schedule(a_term_and_a_vote_survive_a_power_cut),
    Schedule(a_candidate_that_lacks_a_write_gets_no_vote),
    Schedule(an_old_entry_commits_only_with_one_of_the_new_term),
    Schedule(a_new_leader_reads_only_after_its_first_commit),
    Schedule(a_heartbeat_confirms_only_the_reads_before_it, size=2),
    Schedule(a_slow_leader_reads_what_a_follower_has_acknowledged),
    Schedule(a_write_that_arrives_during_a_transfer_is_done_once),
    Schedule(a_follower_that_lags_repeats_no_committed_write),
    Schedule(a_member_that_runs_in_short_bursts_still_proposes, size=1),
)
