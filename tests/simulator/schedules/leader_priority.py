"""Schedules for `--leader-priority`, and for each occasion on which a successor is chosen."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from pyetcd.member.leadership.succession import PROBATION_SECONDS
from pyetcd.proto.rpc_pb2 import CORRUPT, AlarmRequest, AlarmResponse, MoveLeaderRequest, MoveLeaderResponse
from tests.simulator.schedules.healing import spoil, votes_anew
from tests.simulator.schedules.stage import Schedule, Stage, failure_of
from tests.simulator.world.machine import Machine

MAINTENANCE = "/etcdserverpb.Maintenance/"
HANDOVER_SECONDS = PROBATION_SECONDS + 5.0


async def with_priorities(stage: Stage, *priorities: int) -> Sequence[Machine]:
    """Restart the members with these priorities, and return them. The first one leads."""
    for machine, priority in zip(stage.machines, priorities, strict=True):
        machine.kill()
        machine.own_settings["leader_priority"] = priority
        stage.start_again(machine)
    await stage.serves()
    move = MoveLeaderRequest(targetID=stage.machines[0].member.id)
    await stage.ask(await stage.leader(), MAINTENANCE + "MoveLeader", move, MoveLeaderResponse)
    await asyncio.sleep(1.0)
    return stage.machines


async def leaders_during(stage: Stage, seconds: float) -> list[Machine]:
    """Keep writing, and return the leader of each term."""
    end, leaders = stage.world.now + seconds, {}
    while stage.world.now < end:
        leader = stage.cluster.leader()
        if leader is not None:
            leaders[leader.member.consensus.node.term] = leader
            await failure_of(stage.put(leader, b"written", seconds=0.5))
        await asyncio.sleep(0.25)
    return list(leaders.values())


async def the_highest_priority_gets_the_leadership_in_one_step(stage: Stage) -> None:
    low, _, high = await with_priorities(stage, 0, 1, 2)
    high.kill()  # so its probation ends a little later
    stage.start_again(high)
    assert await leaders_during(stage, PROBATION_SECONDS - 5.0) == [low]
    assert await leaders_during(stage, 2 * PROBATION_SECONDS) == [low, high]


async def equal_priorities_move_nothing(stage: Stage) -> None:
    leader, _, _ = await with_priorities(stage, 1, 1, 0)
    assert await leaders_during(stage, HANDOVER_SECONDS) == [leader]


async def an_arbiter_with_the_newest_write_wins_and_hands_over(stage: Stage) -> None:
    leader, behind, arbiter = await with_priorities(stage, 1, 1, 0)
    behind.kill()
    await stage.put(leader, b"key")
    leader.kill()
    stage.start_again(behind)
    assert await leaders_during(stage, HANDOVER_SECONDS) == [arbiter, behind]
    assert await stage.get(behind, b"key") is not None


async def a_member_that_keeps_crashing_stops_getting_the_leadership(stage: Stage) -> None:
    crashing, _, _ = await with_priorities(stage, 1, 0, 0)
    has_led = []
    for _ in range(4):
        crashing.kill()
        await stage.leader()
        stage.start_again(crashing)
        has_led.append(crashing in await leaders_during(stage, HANDOVER_SECONDS))
    assert has_led == [True, False, False, False]
    assert crashing in await leaders_during(stage, 3 * PROBATION_SECONDS)


async def a_preferred_member_that_applies_nothing_is_passed_over(stage: Stage) -> None:
    low, middle, high = await with_priorities(stage, 0, 1, 2)
    high.stall_applying()
    assert await leaders_during(stage, HANDOVER_SECONDS) == [low, middle]
    high.apply_again()
    assert await leaders_during(stage, HANDOVER_SECONDS) == [middle, high]


async def a_preferred_member_with_the_alarm_corrupt_is_passed_over(stage: Stage) -> None:
    low, middle, high = await with_priorities(stage, 0, 1, 2)
    alarm = AlarmRequest(action=AlarmRequest.ACTIVATE, memberID=high.member.id, alarm=CORRUPT)
    await stage.ask(low, MAINTENANCE + "Alarm", alarm, AlarmResponse)
    assert await leaders_during(stage, HANDOVER_SECONDS) == [low, middle]


def cut_between(stage: Stage, one: Machine, other: Machine) -> None:
    stage.cluster.network.cut([(one.name, other.name), (other.name, one.name)])


async def a_preferred_member_that_a_voter_cannot_reach_is_passed_over(stage: Stage) -> None:
    leader, voter, high = await with_priorities(stage, 0, 0, 1)
    cut_between(stage, voter, high)
    assert await leaders_during(stage, HANDOVER_SECONDS) == [leader]
    await stage.put(voter, b"key")
    voter.kill()  # now the leader does not reach it either
    assert await leaders_during(stage, HANDOVER_SECONDS) == [leader, high]


async def a_slow_disk_hands_over_only_to_a_member_that_reaches_all(stage: Stage) -> None:
    leader, voter, high, middle, _ = await with_priorities(stage, 3, 0, 2, 1, 0)
    cut_between(stage, voter, high)
    await asyncio.sleep(6.0)  # until their streams have timed out
    leader.disk.sync_seconds = lambda: 0.2
    assert await leaders_during(stage, PROBATION_SECONDS) == [leader, middle]


async def a_failed_handover_leaves_a_leader(stage: Stage) -> None:
    """In an idle cluster, nothing shows beforehand that the preferred member's disk hangs."""
    low, _, high = await with_priorities(stage, 0, 0, 1)
    high.disk.hangs = True
    node = low.member.consensus.node
    await stage.until(lambda: bool(node.transferee), "no handover begins", HANDOVER_SECONDS)
    await asyncio.sleep(5.0)
    [leader] = await leaders_during(stage, HANDOVER_SECONDS)
    await stage.put(leader, b"key")


async def a_stopping_leader_prefers_a_voter_on_probation_to_an_unhealthy_one(stage: Stage) -> None:
    leader, on_probation, unhealthy = await with_priorities(stage, 1, 1, 2)
    for _ in range(2):
        leader.member.succession.note_setback(on_probation.member.id)
    unhealthy.disk.hangs = True
    await leaders_during(stage, 3.0)
    leader.stop()
    await stage.until(lambda: on_probation.member.consensus.node.is_leader, "it is passed over", 0.5)


async def a_stopping_leader_chooses_by_health_and_then_by_priority(stage: Stage) -> None:
    leader, _, middle, high, _ = await with_priorities(stage, 3, 0, 1, 2, 0)
    middle.kill()  # so it is not the one that has been connected longest
    stage.start_again(middle)
    high.disk.hangs = True
    await leaders_during(stage, 3.0)
    leader.stop()
    await asyncio.sleep(0.5)
    assert stage.cluster.leader() is middle


async def a_leader_whose_disk_hangs_chooses_by_priority(stage: Stage) -> None:
    for priorities in ((2, 1, 0), (2, 0, 1)):
        leader, *_ = await with_priorities(stage, *priorities)
        leader.disk.hangs = True
        assert await leaders_during(stage, 10.0) == [leader, stage.machines[priorities.index(1)]]
        leader.disk.hangs = False


async def a_slow_disk_outranks_priority(stage: Stage) -> None:
    """The autopilot moves the leadership away, and it returns only when the disk is quick again."""
    for priorities in ((2, 1, 0), (2, 0, 1)):
        high, *_ = await with_priorities(stage, *priorities)
        middle = stage.machines[priorities.index(1)]
        high.disk.sync_seconds = lambda: 0.2
        assert await leaders_during(stage, 2 * PROBATION_SECONDS) == [high, middle]
        high.disk.be_quick()
        assert await leaders_during(stage, 2 * PROBATION_SECONDS) == [middle, high]


async def the_first_slot_in_an_early_election_goes_by_priority(stage: Stage) -> None:
    for priorities in ((2, 1, 0), (2, 0, 1)):
        leader, *_ = await with_priorities(stage, *priorities)
        leader.kill()
        assert await stage.leader() is stage.machines[priorities.index(1)]


async def the_healer_is_the_highest_priority_that_runs_the_autopilot(stage: Stage) -> None:
    leader, victim, asked, _, healer = stage.machines
    for machine in (victim, asked, healer):
        machine.own_settings["autopilot"] = True
    await with_priorities(stage, 3, 0, 0, 2, 1)
    await asyncio.sleep(6.0)  # until the connections count as healthy
    old_id = spoil(stage, victim)
    stage.start_again(victim)
    assert await leaders_during(stage, 2 * PROBATION_SECONDS) == [leader, healer, leader]
    assert votes_anew(stage, victim, old_id)


SCHEDULES = (
    Schedule(the_highest_priority_gets_the_leadership_in_one_step),
    Schedule(equal_priorities_move_nothing),
    Schedule(an_arbiter_with_the_newest_write_wins_and_hands_over),
    Schedule(a_member_that_keeps_crashing_stops_getting_the_leadership),
    Schedule(a_preferred_member_that_applies_nothing_is_passed_over),
    Schedule(a_preferred_member_with_the_alarm_corrupt_is_passed_over),
    Schedule(a_preferred_member_that_a_voter_cannot_reach_is_passed_over),
    Schedule(a_slow_disk_hands_over_only_to_a_member_that_reaches_all, size=5, settings={"autopilot": True}),
    Schedule(a_failed_handover_leaves_a_leader),
    Schedule(a_stopping_leader_prefers_a_voter_on_probation_to_an_unhealthy_one),
    Schedule(a_stopping_leader_chooses_by_health_and_then_by_priority, size=5),
    Schedule(a_leader_whose_disk_hangs_chooses_by_priority),
    Schedule(a_slow_disk_outranks_priority, settings={"autopilot": True}),
    Schedule(the_first_slot_in_an_early_election_goes_by_priority),
    Schedule(the_healer_is_the_highest_priority_that_runs_the_autopilot, size=5),
)
