"""Schedules in which members hold different data, and the worse copy must yield."""

from __future__ import annotations

import asyncio
import os
import shutil
from pathlib import Path
from unittest import mock

from pyetcd.config.features import FeatureGates
from pyetcd.member.health.lost_files import RESTORE_SECONDS, FilesLost
from pyetcd.member.integrity import corruption
from pyetcd.member.integrity.corruption import Inconsistent
from pyetcd.member.peer import snapshot_in, snapshot_out
from pyetcd.member.peer.answers import PeerHash
from pyetcd.net.urls import parse_url
from pyetcd.proto.rpc_pb2 import LeaseGrantRequest, LeaseGrantResponse, PutRequest
from pyetcd.store.cluster.datadir import DataDir, Forgotten, OtherIncarnation
from pyetcd.store.cluster.identity import read_identity
from pyetcd.store.cluster.incarnation import UNKNOWN
from pyetcd.store.cluster.side_files import GaveWay
from pyetcd.store.storage.files import OsFiles
from tests.simulator.schedules.healing import (
    PILOTED,
    SHORT_LOG,
    behind_its_back,
    garble,
    healed,
    is_alarmed,
    settled,
)
from tests.simulator.schedules.healing_limits import (
    aside,
    backup,
    ends_with,
    fork,
    has_said,
    restore,
    value_at,
    wipe,
)
from tests.simulator.schedules.stage import Schedule, Stage, failure_of
from tests.simulator.world.machine import Machine

OFTEN = {"corrupt_check_time_seconds": 3.0}  # without the flag, so the check stays unasked
ASKED = {**OFTEN, "explicit": frozenset({"corrupt-check-time"})}
AS_IN_GO = {
    "corrupt_check_time_seconds": 0.0,
    "features": FeatureGates({"InitialCorruptCheck": False, "CompactHashCheck": False}),
}


def restart(stage: Stage, machine: Machine, **settings: object) -> None:
    machine.kill()
    machine.own_settings = settings
    stage.start_again(machine)


# A member that alone differs


async def leaves_alone(stage: Stage, victim: Machine) -> None:
    await ends_with(stage, victim, Inconsistent)
    await ends_with(stage, victim, Forgotten)  # at its next start
    await asyncio.sleep(10.0)
    for machine in stage.others(victim):
        await stage.put(machine, b"other")


async def a_leader_that_differs_takes_only_itself_out(stage: Stage) -> None:
    leader = await settled(stage)
    behind_its_back(leader, garble)
    await leaves_alone(stage, leader)


async def a_member_that_is_ahead_of_an_idle_cluster_takes_itself_out(stage: Stage) -> None:
    victim, _ = stage.others(await settled(stage))
    behind_its_back(victim, lambda member: member.store.put(PutRequest(key=b"unasked")))
    await leaves_alone(stage, victim)


async def one_of_two_that_is_ahead_raises_the_alarm(stage: Stage) -> None:
    """No write follows, so the members never differ at a revision that both have."""
    for victim in stage.others(await settled(stage))[: len(stage.machines) // 2]:
        behind_its_back(victim, lambda member: member.store.put(PutRequest(key=b"unasked")))
    await stage.until(lambda: is_alarmed(stage), "no alarm is raised")


async def two_of_four_that_are_ahead_raise_the_alarm(stage: Stage) -> None:
    await one_of_two_that_is_ahead_raises_the_alarm(stage)


async def one_of_four_that_is_ahead_leaves_alone_beside_writes(stage: Stage) -> None:
    """In each comparison, two writes reach a distant voter just before the question for its hash."""
    leader = await settled(stage)
    victim, distant, _ = stage.others(leader)
    restart(stage, victim, **OFTEN)
    await stage.serves()
    await asyncio.sleep(1.0)
    stage.cluster.network.slow_down((victim.name, distant.name), 0.2)
    behind_its_back(victim, lambda member: member.store.put(PutRequest(key=b"unasked")))
    comparisons = victim.member.corruption
    with mock.patch.object(comparisons, "hashes_at", wraps=comparisons.hashes_at) as asked:
        for count in (1, 2):
            await stage.until(lambda count=count: asked.call_count == count, "it does not compare")
            await asyncio.sleep(0.02)
            await stage.put(leader, b"one")
            await stage.put(leader, b"other")
    await stage.until(lambda: victim.failure is not None, "it serves on", 120.0)
    assert not leader.member.alarms.seen


async def a_member_that_is_ahead_of_its_one_slow_peer_raises_no_alarm(stage: Stage) -> None:
    await a_member_that_is_ahead_of_slow_peers_stays(stage)
    assert not any(machine.member.alarms.seen for machine in stage.machines)


async def a_member_that_is_ahead_of_slow_peers_stays(stage: Stage) -> None:
    leader = await settled(stage)
    for machine in stage.others(leader):
        machine.stall_applying()
    for _ in range(3):
        await stage.put(leader, b"other")
    await asyncio.sleep(30.0)
    assert leader.failure is None


async def a_member_whose_compaction_differs_takes_itself_out(stage: Stage) -> None:
    leader = await settled(stage)
    victim, _ = stage.others(leader)
    behind_its_back(victim, garble)
    await stage.compact(leader, await stage.put(leader, b"other"))
    await leaves_alone(stage, victim)


async def a_member_that_has_taken_itself_out_is_healed(stage: Stage) -> None:
    victim, _ = stage.others(await settled(stage))
    await healed(stage, victim, behind_its_back(victim, garble))
    assert not any(machine.member.alarms.seen for machine in stage.machines)


async def a_member_that_differs_and_checks_nothing_is_only_named(stage: Stage) -> None:
    """So it is with a Go member. A sound member starts beside it."""
    victim, sound = stage.others(await settled(stage))
    restart(stage, victim, **AS_IN_GO)
    await stage.serves()
    behind_its_back(victim, garble)
    restart(stage, sound)
    await asyncio.sleep(40.0)
    assert has_said(stage, sound, "another member's data differs")
    await stage.put(sound, b"other")


async def two_that_differ_wait_for_the_third(stage: Stage) -> None:
    leader = await settled(stage)
    victim, third = stage.others(leader)
    third.kill()
    behind_its_back(victim, garble)
    await asyncio.sleep(40.0)
    assert has_said(stage, leader, "no quorum has agreed")
    stage.start_again(third)
    await leaves_alone(stage, victim)


async def a_member_that_differs_and_reaches_only_one_peer_takes_itself_out(stage: Stage) -> None:
    """Only that member has a periodic check that is due."""
    leader = await settled(stage)
    victim, third = stage.others(leader)
    restart(stage, victim, **OFTEN)
    await stage.serves()
    stage.cluster.network.cut([(victim.name, third.name), (third.name, victim.name)])
    behind_its_back(victim, garble)
    await stage.until(lambda: victim.failure is not None, "it serves on", 120.0)
    assert isinstance(victim.failure, Inconsistent)
    await stage.put(leader, b"other")


async def a_member_that_differs_raises_no_alarm_beside_a_peer_that_checks_nothing(stage: Stage) -> None:
    peer = await settled(stage)
    victim, third = stage.others(peer)
    restart(stage, victim, **OFTEN)
    await stage.serves()
    stage.cluster.network.cut([(victim.name, third.name), (third.name, victim.name)])
    behind_its_back(victim, garble)
    with mock.patch.object(corruption, "LATE_SECONDS", 2.0):
        await asyncio.sleep(200.0)
    assert has_said(stage, victim, "no quorum has agreed")
    await stage.put(peer, b"other")


async def two_that_differ_raise_the_alarm_if_the_third_stays_away(stage: Stage) -> None:
    victim, third = stage.others(await settled(stage))
    third.kill()
    behind_its_back(victim, garble)
    with mock.patch.object(corruption, "LATE_SECONDS", 2.0):
        await stage.until(lambda: victim.member.alarms.corrupt, "no alarm is raised", 120.0)


async def two_that_differ_and_have_no_third_raise_the_alarm(stage: Stage) -> None:
    behind_its_back(await settled(stage), garble)
    await stage.until(lambda: is_alarmed(stage), "no alarm is raised")


# The latest revision is compacted


async def compacted_and_garbled(stage: Stage, /) -> Machine:
    """Compact an idle cluster at its latest revision. Then change a value of a follower, and return that."""
    leader = await settled(stage)
    await stage.compact(leader, await stage.revision(leader))
    await asyncio.sleep(0.5)
    victim, _ = stage.others(leader)
    behind_its_back(victim, garble)
    await asyncio.sleep(0.5)
    return victim


async def a_start_is_compared_although_the_latest_revision_is_compacted(stage: Stage) -> None:
    victim = await compacted_and_garbled(stage)
    victim.stop()
    await stage.until(lambda: not victim.is_up, "it does not stop")
    stage.start_again(victim)
    await stage.until(lambda: victim.is_ready or victim.failure is not None, "it neither serves nor ends")
    assert isinstance(victim.failure, Inconsistent)


async def a_running_member_is_compared_although_the_latest_revision_is_compacted(stage: Stage) -> None:
    await ends_with(stage, await compacted_and_garbled(stage), Inconsistent)


async def a_leader_compares_although_the_latest_revision_is_compacted(stage: Stage) -> None:
    await compacted_and_garbled(stage)
    await stage.until(lambda: is_alarmed(stage), "no alarm is raised", 10.0)


async def a_compaction_at_revision_zero_causes_no_alarm(stage: Stage) -> None:
    leader = await stage.leader()
    await stage.compact(leader, 0)
    await stage.put(leader, b"key")
    await asyncio.sleep(1.0)  # or the start would replay the compaction
    restart(stage, stage.others(leader)[0])
    await asyncio.sleep(8.0)
    assert not leader.member.alarms.seen


async def a_go_leader_gets_the_hash_of_a_compaction_at_revision_zero(stage: Stage) -> None:
    """It takes that for its own latest hash, and blames a follower that names a higher compact revision."""
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    await stage.compact(leader, 0)
    revision = await stage.put(leader, b"key")
    await asyncio.sleep(1.0)
    calls, request = leader.member.calls, (parse_url(follower.peer_url), leader.member.cluster_id, 0, 1.0)
    answers: list[PeerHash] = []

    async def ask() -> None:
        answers.extend([await calls.hash_kv(*request), await calls.hash_kv_of_pyetcd(*request)])

    leader.around.loop.call_soon(lambda: leader.member.background.spawn(ask()))
    await stage.until(lambda: bool(answers), "the follower does not answer")
    as_go, as_ours = answers
    assert (as_go.hash_revision, as_go.compact_revision) == (0, -1)
    assert (as_ours.hash_revision, as_ours.compact_revision) == (revision, 0)


# A snapshot that changes on its way


async def returns_by_a_changed_snapshot(stage: Stage, /) -> Machine:
    """Let a follower miss some writes, change a value in the first snapshot that it gets, and return it."""
    leader = await stage.leader()
    victim, _ = stage.others(leader)
    victim.kill()
    await stage.put(leader, b"key", b"value")
    for _ in range(12):
        await stage.put(leader, b"other")
    on_event, changed = snapshot_in._Reception.on_event, []

    def change(reception: snapshot_in._Reception, kind: int, payload: object) -> None:
        if isinstance(payload, bytes) and b"value" in payload and changed in ([], [reception]):
            changed[:], payload = [reception], payload.replace(b"value", b"wrong")
        on_event(reception, kind, payload)

    with mock.patch.object(snapshot_in._Reception, "on_event", change):
        stage.start_again(victim)
        await stage.until(lambda: victim.is_ready or victim.failure is not None, "it does not return")
    assert changed
    return victim


async def a_snapshot_that_has_changed_is_sent_again(stage: Stage) -> None:
    victim = await returns_by_a_changed_snapshot(stage)
    assert await value_at(stage, victim) == b"value"


async def a_snapshot_without_a_checksum_is_compared_at_once(stage: Stage) -> None:
    with mock.patch.object(snapshot_out, "TAKES_CHECKSUM", "x-unknown"):  # as to Go etcd
        victim = await returns_by_a_changed_snapshot(stage)
    await stage.until(lambda: isinstance(victim.failure, Inconsistent), "it serves on", 5.0)


# An empty majority


async def empty_pair(stage: Stage, /) -> tuple[Machine, list[Machine]]:
    """Return the last copy, which is down, and the two members that serve an empty store."""
    survivor = await settled(stage)
    fork(stage)
    survivor.kill()
    pair = stage.others(survivor)
    for machine in pair:
        wipe(machine)
    for machine in pair:
        stage.start_again(machine)
    await stage.serves(*pair)
    return survivor, pair


async def give_way(stage: Stage, survivor: Machine, pair: list[Machine]) -> None:
    stage.start_again(survivor)
    await stage.until(lambda: all(isinstance(each.failure, GaveWay) for each in pair), "the pair goes on")
    await asyncio.sleep(5.0)
    assert not has_said(stage, survivor, "must not be mixed")
    survivor.kill()
    await asyncio.sleep(20.0)
    assert not any(machine.is_ready for machine in pair), "they serve while the last copy restarts"


async def an_empty_pair_gives_way_to_the_last_copy(stage: Stage) -> None:
    await give_way(stage, *await empty_pair(stage))


async def an_empty_pair_gives_way_to_a_last_copy_of_go_etcd(stage: Stage) -> None:
    survivor, pair = await empty_pair(stage)
    place = DataDir(survivor.data_dir)
    os.unlink(place.identity)
    await give_way(stage, survivor, pair)
    assert read_identity(OsFiles(), place).incarnation == UNKNOWN


async def one_forced_start_gives_an_empty_pair_the_data(stage: Stage) -> None:
    survivor, pair = await empty_pair(stage)
    stage.start_again(survivor)
    await stage.until(lambda: all(map(aside, pair)), "the pair goes on")
    restart(stage, survivor, force_new_cluster=True)
    await asyncio.sleep(60.0)
    assert [await value_at(stage, machine) for machine in stage.machines] == [b"value"] * 3


async def an_empty_pair_gets_the_data_of_a_restored_member(stage: Stage) -> None:
    database = await backup(stage)
    survivor, _ = await empty_pair(stage)
    restore(stage, survivor, database)
    await asyncio.sleep(20.0)
    assert [await value_at(stage, machine) for machine in stage.machines] == [b"value"] * 3


async def a_pair_that_has_granted_a_lease_stands(stage: Stage) -> None:
    survivor, pair = await empty_pair(stage)
    await stage.ask(pair[0], "/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest(TTL=600), LeaseGrantResponse)
    stage.start_again(survivor)
    await ends_with(stage, survivor, OtherIncarnation)
    await stage.put(pair[0], b"other")
    identity = read_identity(OsFiles(), DataDir(survivor.data_dir))
    assert pair[0].member.incarnation_guard.other_copies() == [identity.member_id]


async def a_member_that_has_not_applied_the_first_write_stands(stage: Stage) -> None:
    survivor, pair = await empty_pair(stage)
    leader = await stage.leader(*pair)
    [follower] = [machine for machine in pair if machine is not leader]
    follower.stall_applying()
    await stage.delete(leader, b"nothing")  # this entry stalls
    await stage.put(leader, b"key", b"acknowledged")
    stage.start_again(survivor)
    await asyncio.sleep(3.0)
    follower.apply_again()
    await ends_with(stage, survivor, OtherIncarnation)
    assert await value_at(stage, follower) == b"acknowledged"


async def a_forced_start_removes_a_pair_that_has_taken_writes(stage: Stage) -> None:
    survivor, pair = await empty_pair(stage)
    await stage.put(pair[0], b"key", b"other")
    restart(stage, survivor, force_new_cluster=True)
    await stage.until(lambda: all(machine.is_removed for machine in pair), "two clusters serve")
    assert await value_at(stage, survivor) == b"value"


async def a_majority_restore_stands_long_after_a_forced_start(stage: Stage) -> None:
    """The restored members have the IDs that were forced out."""
    await one_forced_start_gives_an_empty_pair_the_data(stage)
    pair = [machine for machine in stage.machines if aside(machine)]
    database = await backup(stage)
    for machine in pair:
        restore(stage, machine, database)
    await asyncio.sleep(10.0)
    assert [await value_at(stage, machine) for machine in pair] == [b"value"] * 2


# Lost files


async def take_files(stage: Stage, /) -> None:
    await settled(stage)
    fork(stage)
    for machine in stage.machines:
        shutil.rmtree(DataDir(machine.data_dir).member)


async def a_member_without_its_files_exits_no_sooner_than_go(stage: Stage) -> None:
    [machine] = stage.machines
    await take_files(stage)
    await asyncio.sleep(3.0)
    assert await failure_of(stage.put(machine, b"other", seconds=1.0))
    await asyncio.sleep(RESTORE_SECONDS - 4.0)
    assert (machine.is_up, os.listdir(machine.data_dir)) == (True, [])
    await stage.until(lambda: not machine.is_up, "it does not exit")
    assert await value_at(stage, machine) is None, "a new process gets a new store"


async def a_log_elsewhere_does_not_end_the_wait_for_a_restore(stage: Stage) -> None:
    [machine] = stage.machines
    fork(stage)
    wipe(machine)
    restart(stage, machine, wal_dir="log")
    await stage.serves()
    await take_files(stage)
    await asyncio.sleep(RESTORE_SECONDS)
    assert os.listdir(machine.data_dir) == []


async def a_member_that_awaits_a_restore_stops_when_it_is_told(stage: Stage) -> None:
    [machine] = stage.machines
    await take_files(stage)
    await ends_with(stage, machine, FilesLost)
    machine.stop()
    await stage.until(lambda: not machine.is_up, "it does not stop", 2.0)


async def a_process_that_has_had_data_founds_nothing(stage: Stage) -> None:
    await take_files(stage)
    await asyncio.sleep(3 * RESTORE_SECONDS)
    assert not any(list(Path(machine.data_dir).iterdir()) for machine in stage.machines)


SCHEDULES = (
    Schedule(a_leader_that_differs_takes_only_itself_out, settings=OFTEN),
    Schedule(a_member_that_is_ahead_of_an_idle_cluster_takes_itself_out, settings=OFTEN),
    Schedule(one_of_two_that_is_ahead_raises_the_alarm, size=2, settings=OFTEN),
    Schedule(one_of_four_that_is_ahead_leaves_alone_beside_writes, size=4),
    Schedule(two_of_four_that_are_ahead_raise_the_alarm, size=4, settings=OFTEN),
    Schedule(a_member_that_is_ahead_of_its_one_slow_peer_raises_no_alarm, size=2, settings=OFTEN),
    Schedule(a_member_that_is_ahead_of_slow_peers_stays, settings=OFTEN),
    Schedule(a_member_whose_compaction_differs_takes_itself_out, 3, {"compact_hash_check_time_seconds": 3.0}),
    Schedule(a_member_that_has_taken_itself_out_is_healed, settings=OFTEN | PILOTED),
    Schedule(a_member_that_differs_and_checks_nothing_is_only_named, settings=OFTEN),
    Schedule(two_that_differ_wait_for_the_third, settings=OFTEN),
    Schedule(a_member_that_differs_and_reaches_only_one_peer_takes_itself_out),
    Schedule(a_member_that_differs_raises_no_alarm_beside_a_peer_that_checks_nothing, settings=AS_IN_GO),
    Schedule(two_that_differ_raise_the_alarm_if_the_third_stays_away, settings=OFTEN),
    Schedule(two_that_differ_and_have_no_third_raise_the_alarm, size=2, settings=OFTEN),
    Schedule(a_start_is_compared_although_the_latest_revision_is_compacted),
    Schedule(a_running_member_is_compared_although_the_latest_revision_is_compacted, settings=OFTEN),
    Schedule(a_leader_compares_although_the_latest_revision_is_compacted, settings=ASKED),
    Schedule(a_compaction_at_revision_zero_causes_no_alarm, settings=ASKED),
    Schedule(a_go_leader_gets_the_hash_of_a_compaction_at_revision_zero),
    Schedule(a_snapshot_that_has_changed_is_sent_again, settings=SHORT_LOG),
    Schedule(a_snapshot_without_a_checksum_is_compared_at_once, settings=SHORT_LOG),
    Schedule(an_empty_pair_gives_way_to_the_last_copy),
    Schedule(an_empty_pair_gives_way_to_a_last_copy_of_go_etcd),
    Schedule(one_forced_start_gives_an_empty_pair_the_data, settings=PILOTED),
    Schedule(an_empty_pair_gets_the_data_of_a_restored_member, settings=PILOTED),
    Schedule(a_pair_that_has_granted_a_lease_stands),
    Schedule(a_member_that_has_not_applied_the_first_write_stands),
    Schedule(a_forced_start_removes_a_pair_that_has_taken_writes),
    Schedule(a_majority_restore_stands_long_after_a_forced_start, settings=PILOTED),
    Schedule(a_member_without_its_files_exits_no_sooner_than_go, size=1),
    Schedule(a_log_elsewhere_does_not_end_the_wait_for_a_restore, size=1),
    Schedule(a_member_that_awaits_a_restore_stops_when_it_is_told, size=1),
    Schedule(a_process_that_has_had_data_founds_nothing, settings=PILOTED),
)
