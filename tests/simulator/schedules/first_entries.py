"""Schedules in which a member has only the first entries of a cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from unittest import mock

from pyetcd.member.bootstrap import opening
from pyetcd.raft import Message, MessageType
from pyetcd.store.cluster.datadir import OtherIncarnation
from pyetcd.store.cluster.side_files import GaveWay
from tests.simulator.schedules.healing import settled
from tests.simulator.schedules.healing_limits import backup, ends_with, fork, restore, value_at, wipe
from tests.simulator.schedules.stage import Schedule, Stage, failure_of
from tests.simulator.world.machine import Machine

FIRST_OF_A_LEADER = 4  # the index of the empty entry after the three that add the founders


def drop(machine: Machine, is_lost: Callable[[Message], bool]) -> None:
    machine.intercept(lambda message, send: None if is_lost(message) else send())


def appends(message: Message) -> bool:
    return message.type is MessageType.MsgApp


def acknowledges(message: Message) -> bool:
    return message.type is MessageType.MsgAppResp


async def found_again(
    stage: Stage, founders: Sequence[Machine], is_lost: Callable[[Message], bool], database: bytes = b""
) -> Machine:
    """Start these machines empty or restored, lose some of their messages, and return their leader."""
    fork(stage)
    for machine in founders:
        wipe(machine)
    for machine in founders:
        if database:
            restore(stage, machine, database)
        else:
            stage.start_again(machine)
    await stage.until(lambda: all(machine.member for machine in founders), "they do not open", step=0.001)
    for machine in founders:
        drop(machine, is_lost)
    leader = await stage.leader(*founders)
    await asyncio.sleep(1.0)
    return leader


def has_founding_hash(machine: Machine) -> bool:
    return machine.member.incarnation_guard.incarnation.is_complete


async def a_late_founder_with_one_entry_does_not_lead(stage: Stage) -> None:
    """That entry adds the founder itself."""
    late = min(stage.machines, key=lambda machine: machine.member.id)
    late_id = late.member.id
    wipe(late)
    leader = await found_again(stage, stage.others(late), lambda message: False)

    def send_only_the_first(message: Message, send: Callable[[], None]) -> None:
        if message.to == late_id:
            message.entries = [entry for entry in message.entries if entry.index == 1]
        send()

    leader.intercept(send_only_the_first)
    stage.start_again(late)
    await asyncio.sleep(3.0)
    assert late.member.consensus.node.last_index == 1
    links = stage.cut_off(late)
    await asyncio.sleep(5.0)
    assert not late.member.consensus.node.is_leader
    leader.intercept(None)
    stage.heal(late, links)
    await stage.serves()


async def a_late_founder_replays_nothing_that_an_earlier_process_has_applied(stage: Stage) -> None:
    """It has the founding entries, and nothing from any leader."""
    *pair, late = stage.machines
    late_id = late.member.id
    leader = await found_again(stage, stage.machines, lambda message: late_id in (message.to, message.from_))
    await stage.put(leader, b"key", b"value")
    await asyncio.sleep(1.0)
    assert late.member.consensus.node.last_index == FIRST_OF_A_LEADER - 1
    late.kill()
    for machine in pair:
        machine.kill()
        stage.start_again(machine)
    await stage.serves(*pair)
    stage.start_again(late)
    assert await value_at(stage, late) == b"value"
    assert late.member.consensus.begun_anew_at > FIRST_OF_A_LEADER, "it has got no snapshot"


# The last copy returns before a wiped majority has applied its founding entry.


async def write_to_the_last_copy(stage: Stage, *, can_dial: bool) -> None:
    survivor = await settled(stage)
    pair = stage.others(survivor)
    links = stage.cut_off(survivor)
    leader = await found_again(stage, pair, acknowledges)
    if can_dial:
        stage.cluster.network.reject((machine.name, survivor.name) for machine in pair)
    else:
        stage.cluster.network.reject((survivor.name, machine.name) for machine in pair)
    stage.heal(survivor, links)
    await stage.until(lambda: survivor.member.leader == leader.member.id, "it follows nobody")
    await asyncio.sleep(1.0)
    assert await failure_of(stage.put(survivor, b"foreign", seconds=1.0))
    assert not any(b"foreign" in entry.data for entry in leader.member.consensus.node.entries_after(0))
    stage.cluster.network.heal()
    for machine in pair:
        machine.intercept(None)
    await ends_with(stage, leader, GaveWay)
    assert survivor.failure is None


async def a_new_cluster_takes_no_write_from_a_last_copy_that_dials_it(stage: Stage) -> None:
    await write_to_the_last_copy(stage, can_dial=True)


async def a_new_cluster_takes_no_write_from_a_last_copy_that_it_dials(stage: Stage) -> None:
    await write_to_the_last_copy(stage, can_dial=False)


async def a_founder_takes_no_entries_of_the_last_copy_after_its_own(stage: Stage) -> None:
    """The two logs have different entries with the same indexes and terms."""
    survivor = await settled(stage)
    pair = stage.others(survivor)
    term = survivor.member.consensus.node.term
    survivor.kill()
    leader = await found_again(stage, pair, acknowledges)
    member = leader.member
    assert member.consensus.node.last_term == term
    [follower] = [machine for machine in pair if machine is not leader]
    follower.kill()
    leader.intercept(None)
    stage.start_again(survivor)
    await ends_with(stage, leader, GaveWay)
    assert (member.store.revision, survivor.failure) == (1, None)


async def a_founder_takes_no_entries_of_the_last_copy_through_another(stage: Stage) -> None:
    """The other founder has followed the last copy. The two were connected before that."""
    survivor = await settled(stage)
    pair = stage.others(survivor)
    survivor.kill()
    first = await found_again(stage, pair, appends)
    member = first.member
    [relay] = [machine for machine in pair if machine is not first]
    stage.cluster.network.cut([(first.name, survivor.name), (survivor.name, first.name)])
    drop(first, lambda message: True)
    relay.intercept(None)
    with mock.patch.object(opening._Opening, "_first_index_of_a_leader", return_value=0):
        stage.start_again(survivor)  # it sends entries, as it would if it had only been cut off
        await stage.serves(survivor, relay)
    survivor.kill()
    first.intercept(None)
    await ends_with(stage, first, GaveWay)
    assert member.store.revision == 1


async def a_repeated_restore_goes_on_after_electing_a_member_that_missed_it(stage: Stage) -> None:
    database = await backup(stage)
    missed = await found_again(stage, stage.machines, lambda message: False, database)
    await stage.put(missed, b"key", b"ruined")
    missed.kill()
    pair = stage.others(missed)
    await found_again(
        stage, pair, lambda message: acknowledges(message) and message.index > FIRST_OF_A_LEADER, database
    )
    for machine in pair:
        machine.kill()
        stage.start_again(machine)
    await stage.until(lambda: all(machine.member for machine in pair), "they do not open", step=0.001)
    for machine in pair:
        drop(machine, lambda message: message.type is MessageType.MsgPreVote)
    stage.start_again(missed)
    await stage.until(lambda: missed.member and missed.member.consensus.node.is_leader, "it is not elected")
    for machine in pair:
        machine.intercept(None)
    await ends_with(stage, missed, OtherIncarnation)
    assert [await value_at(stage, machine) for machine in pair] == [b"value"] * 2


async def a_snapshot_of_the_old_cluster_brings_its_founding_hash(stage: Stage) -> None:
    """Only one member of a repeated restore has served. The other elects the member that missed it."""
    database = await backup(stage)
    missed = await found_again(stage, stage.machines, lambda message: False, database)
    for _ in range(40):
        await stage.put(missed, b"key", b"old")
    await asyncio.sleep(2.0)
    missed.kill()
    pair = stage.others(missed)
    founded = await found_again(stage, pair, lambda message: message.commit > FIRST_OF_A_LEADER, database)
    drop(founded, lambda message: True)
    [lagging] = [machine for machine in pair if machine is not founded]
    lagging.intercept(None)
    stage.start_again(missed)
    assert await value_at(stage, lagging) == b"old"
    await ends_with(stage, founded, OtherIncarnation)


# A member of the same incarnation lags behind the founding entry.


async def a_founder_whose_first_entries_were_lost_follows_the_next_leader(stage: Stage) -> None:
    first = await found_again(stage, stage.machines, appends)
    first.kill()
    for machine in stage.others(first):
        machine.kill()  # so that they publish themselves with other entries
        stage.start_again(machine)
    await stage.serves(*stage.others(first))
    stage.start_again(first)
    await stage.serves()
    await stage.all_alike()


async def a_founder_that_has_not_applied_the_founding_entry_can_lead(stage: Stage) -> None:
    *pair, absent = stage.machines
    wipe(absent)
    founded = await found_again(stage, pair, lambda message: message.commit > FIRST_OF_A_LEADER)
    [lagging] = [machine for machine in pair if machine is not founded]
    assert (has_founding_hash(founded), has_founding_hash(lagging)) == (True, False)
    founded.kill()
    stage.start_again(founded)
    await stage.until(lambda: founded.member is not None, "it does not open", step=0.001)
    drop(founded, lambda message: message.type is MessageType.MsgPreVote)
    lagging.intercept(None)
    await stage.serves(*pair)


SCHEDULES = (
    Schedule(a_late_founder_with_one_entry_does_not_lead),
    Schedule(a_late_founder_replays_nothing_that_an_earlier_process_has_applied),
    Schedule(a_new_cluster_takes_no_write_from_a_last_copy_that_dials_it),
    Schedule(a_new_cluster_takes_no_write_from_a_last_copy_that_it_dials),
    Schedule(a_founder_takes_no_entries_of_the_last_copy_after_its_own),
    Schedule(a_founder_takes_no_entries_of_the_last_copy_through_another),
    Schedule(a_repeated_restore_goes_on_after_electing_a_member_that_missed_it),
    Schedule(
        a_snapshot_of_the_old_cluster_brings_its_founding_hash,
        settings={"snapshot_count": 10, "snapshot_catchup_entries": 5},
    ),
    Schedule(a_founder_whose_first_entries_were_lost_follows_the_next_leader),
    Schedule(a_founder_that_has_not_applied_the_founding_entry_can_lead),
)
