"""Schedules in which a member must not be healed, or not there, or not yet."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

from pyetcd.cli.etcdutl.new_member import new_member
from pyetcd.cli.etcdutl.restore import Restoration, Wanted
from pyetcd.proto.rpc_pb2 import (
    MemberAddRequest,
    MemberAddResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
)
from pyetcd.store.cluster.datadir import DataDir, DataDirError, FalseFounding, OtherIncarnation
from pyetcd.store.cluster.identity import read_identity
from pyetcd.store.cluster.incarnation import ADOPTED, Incarnation
from pyetcd.store.storage.files import OsFiles
from tests.simulator.faults.injection import garbled
from tests.simulator.schedules.healing import (
    PILOTED,
    behind_its_back,
    garble,
    healed,
    settled,
    spoiled,
    votes_anew,
)
from tests.simulator.schedules.stage import MEMBERS, Schedule, Stage
from tests.simulator.world.machine import Machine

EXISTING = {"initial_cluster_state": "existing"}
NO_PROMOTIONS = {**PILOTED, "explicit": frozenset({"auto-promote-learners"})}


def aside(machine: Machine) -> list[Path]:
    return list(Path(machine.data_dir).glob("member.aside-*"))


def listed(machine: Machine) -> set[int]:
    assert machine.member is not None
    return set(machine.member.cluster.members)


def has_said(stage: Stage, machine: Machine, words: str) -> bool:
    return any(
        name == machine.name and words.encode() in line for _, name, _, line in stage.cluster.journal.lines
    )


def fork(stage: Stage) -> None:
    """Tell the checks that the cluster is about to get a second history."""
    stage.cluster.is_abandoned, stage.cluster.rules.has_one_history = True, False


def wipe(machine: Machine) -> None:
    machine.kill()
    machine.empty()


def damage(machine: Machine) -> None:
    image = garbled(machine, "/snap/db")
    wipe(machine)
    machine.disk.put_back(image)


async def value_at(stage: Stage, machine: Machine) -> bytes | None:
    await stage.serves(machine)
    found = await stage.get(machine, b"key")
    return None if found is None else found.value


async def backup(stage: Stage, /) -> bytes:
    """Return a database in which the key has its first value, and then change that."""
    leader = await settled(stage)
    database = Path(DataDir(leader.data_dir).database).read_bytes()
    await stage.put(leader, b"key", b"ruined")
    fork(stage)
    return database


def restore(stage: Stage, machine: Machine, database: bytes, peer_url: str = "", bump: int = 0) -> None:
    """Restore with the cluster's own token, and start the member."""
    wipe(machine)
    (file := machine.disk.root / "backup.db").write_bytes(database)
    wanted = Wanted(str(file), machine.data_dir, DataDir(machine.data_dir).wal, True, 0, bump)
    initial = str(machine.settings["initial_cluster"])
    Restoration(
        OsFiles(), wanted, new_member(machine.name, peer_url or machine.peer_url, initial, "etcd-cluster")
    ).run()
    stage.start_again(machine)


async def ends_with(stage: Stage, machine: Machine, kind: type[Exception]) -> None:
    await stage.until(
        lambda: isinstance(machine.failure, kind), f"{machine.name} has no {kind.__name__}", 30.0
    )


# The same cluster


async def a_member_whose_peers_are_in_two_clusters_waits(stage: Stage) -> None:
    """Both clusters have the same token. It is healed once its flags are right."""
    victim, third = stage.others(leader := await settled(stage))
    stage.cluster.look()
    other, old_id, settings = stage.cluster.pool[3], victim.member_id, victim.settings
    other.is_out, other.settings = False, {"initial_cluster": f"{other.name}={other.peer_url}"}
    stage.start_again(other)
    await stage.serves(other)
    wipe(victim)
    stale = ",".join(f"{each.name}={each.peer_url}" for each in (other, third, victim))
    victim.settings = {"initial_cluster": stale, **EXISTING}
    stage.start_again(victim)
    await asyncio.sleep(30.0)
    assert (len(listed(other)), old_id in listed(leader)) == (1, True)
    assert has_said(stage, victim, "the peers are in different clusters")
    victim.kill()
    victim.settings = settings
    stage.start_again(victim)
    await stage.until(lambda: votes_anew(stage, victim, old_id), "it is not healed", 60.0, 0.1)


async def machines_that_are_wiped_in_turn_found_a_cluster_with_their_new_token(stage: Stage) -> None:
    await settled(stage)
    fork(stage)
    for machine in stage.machines:
        wipe(machine)
        machine.settings = {**machine.settings, "initial_cluster_token": "second"}
        stage.start_again(machine)
        await asyncio.sleep(20.0)
    assert [await value_at(stage, machine) for machine in stage.machines] == [None] * 3


async def the_leader_checks_the_token_too(stage: Stage) -> None:
    """The newcomer's token is that of a follower."""
    leader = await settled(stage)
    follower, newcomer = stage.others(leader)[0], stage.cluster.pool[3]
    follower.kill()
    follower.own_settings = newcomer.own_settings = {"initial_cluster_token": "second"}
    stage.start_again(follower)
    initial = ",".join(f"{each.name}={each.peer_url}" for each in (*stage.machines, newcomer))
    newcomer.is_out, newcomer.settings = False, {"initial_cluster": initial, **EXISTING}
    stage.start_again(newcomer)
    await asyncio.sleep(30.0)
    assert len(listed(leader)) == 3
    assert has_said(stage, newcomer, "the leader has another --initial-cluster-token")


async def machines_that_are_wiped_in_turn_found_again_once_all_are_empty(stage: Stage) -> None:
    """The first two have seen the cluster, and wait until the third says that it has no data either."""
    await settled(stage)
    fork(stage)
    for machine in stage.machines:
        wipe(machine)
        stage.start_again(machine)
        await asyncio.sleep(3.0)
    assert [await value_at(stage, machine) for machine in stage.machines] == [None] * 3


# Restores, and clusters that are founded again


async def a_rolling_restore_lasts(stage: Stage) -> None:
    await _check_rolling_restore(stage, bump=0)


async def a_rolling_restore_that_raises_the_cluster_id_lasts(stage: Stage) -> None:
    await _check_rolling_restore(stage, bump=1_000_000_000)


async def _check_rolling_restore(stage: Stage, bump: int) -> None:
    database = await backup(stage)
    first, *others = stage.machines
    restore(stage, first, database, bump=bump)
    await ends_with(stage, first, OtherIncarnation)
    for machine in others:
        await asyncio.sleep(20.0)
        restore(stage, machine, database, bump=bump)
    assert [await value_at(stage, machine) for machine in stage.machines] == [b"value"] * 3


async def a_restored_member_ends_beside_a_cluster_with_a_replaced_member(stage: Stage) -> None:
    """It knows that member only by its URL. Once restored, that one has an ID that the third has removed."""
    victim, leader, _, old_id = await spoiled(stage)
    stage.start_again(victim)
    await healed(stage, victim, old_id)
    restore(stage, leader, database := await backup(stage))
    await ends_with(stage, leader, OtherIncarnation)
    restore(stage, victim, database)
    await asyncio.sleep(10.0)
    assert not has_said(stage, victim, "has removed its ID")
    assert await value_at(stage, victim) == b"value"


async def a_member_that_has_missed_a_restore_ends(stage: Stage) -> None:
    await miss_a_restore(stage, knows_its_incarnation=True)


async def a_member_of_an_earlier_version_that_has_missed_a_restore_ends(stage: Stage) -> None:
    await miss_a_restore(stage, knows_its_incarnation=False)


async def miss_a_restore(stage: Stage, *, knows_its_incarnation: bool) -> None:
    """The member has the higher term and the longer log."""
    database = await backup(stage)
    absent, *others = stage.machines
    absent.kill()
    if not knows_its_incarnation:
        os.unlink(DataDir(absent.data_dir).identity)
    for machine in others:
        restore(stage, machine, database)
    await stage.serves(*others)
    stage.start_again(absent)
    await ends_with(stage, absent, OtherIncarnation)
    assert [await value_at(stage, machine) for machine in others] == [b"value"] * 2


async def a_restore_beside_members_of_unknown_incarnation_ends(stage: Stage) -> None:
    """So it is beside Go members. Their new leader does not remember what the member has acknowledged."""
    database = await backup(stage)
    first, *others = stage.machines
    for machine in stage.machines:
        machine.kill()
    for machine in others:
        os.unlink(DataDir(machine.data_dir).identity)
        stage.start_again(machine)
    await stage.serves(*others)
    restore(stage, first, database)
    await ends_with(stage, first, OtherIncarnation)


async def adopted(stage: Stage, /) -> None:
    """Restart the members as after an upgrade, and wait until they know their incarnation."""
    await settled(stage)
    for machine in stage.machines:
        machine.kill()
        os.unlink(DataDir(machine.data_dir).identity)
    for machine in stage.machines:
        stage.start_again(machine)
    await asyncio.sleep(15.0)
    assert {each.member.incarnation_guard.incarnation for each in stage.machines} == {Incarnation(ADOPTED)}


async def an_upgraded_member_that_was_cut_off_during_a_restore_ends(stage: Stage) -> None:
    await adopted(stage)
    database = await backup(stage)
    absent, *others = stage.machines
    links = stage.cut_off(absent)
    for machine in others:
        restore(stage, machine, database)
    await stage.serves(*others)
    stage.heal(absent, links)
    await ends_with(stage, absent, OtherIncarnation)
    assert [await value_at(stage, machine) for machine in others] == [b"value"] * 2


async def a_member_that_does_not_know_its_incarnation_learns_it(stage: Stage) -> None:
    """So it is with a Go member that has founded the cluster beside ours."""
    follower, _ = stage.others(leader := await settled(stage))
    follower.kill()
    os.unlink(DataDir(follower.data_dir).identity)
    stage.start_again(follower)
    await asyncio.sleep(5.0)
    ours, theirs = (read_identity(OsFiles(), DataDir(each.data_dir)) for each in (follower, leader))
    assert ours.incarnation == theirs.incarnation
    assert ours.incarnation.founding_hash


async def a_first_member_that_begins_again_alone_ends(stage: Stage) -> None:
    """The cluster has grown from it, so its flags name only itself."""
    [first] = stage.machines
    for machine in stage.cluster.pool[1:3]:
        await asyncio.sleep(6.0)
        request = MemberAddRequest(peerURLs=[machine.peer_url])
        added = await stage.ask(first, MEMBERS + "Add", request, MemberAddResponse)
        stage.cluster.look()
        stage.cluster.join(machine, added.member.ID)
        await stage.serves()
    fork(stage)
    wipe(first)
    stage.start_again(first)
    await ends_with(stage, first, OtherIncarnation)


async def a_restored_member_that_cannot_dial_its_peer_serves(stage: Stage) -> None:
    """That peer has moved, and the restore has used its old address."""
    database = await backup(stage)
    staying, moved = stage.machines
    wipe(moved)
    old_url = "http://10.0.9.9:2380"
    initial = f"{staying.name}={staying.peer_url},{moved.name}={old_url}"
    staying.settings = moved.settings = {"initial_cluster": initial}
    restore(stage, staying, database)
    restore(stage, moved, database, old_url)
    assert await value_at(stage, staying) == b"value"


async def a_forced_restore_ends_the_old_members(stage: Stage) -> None:
    """It has removed them. It never gets a founding hash, yet those that join it learn its origin."""
    first, *others = stage.machines
    first.own_settings = {"force_new_cluster": True}
    restore(stage, first, await backup(stage))
    await stage.until(lambda: all(machine.is_removed for machine in others), "the old members go on")
    joiner = others[0]
    await stage.until(lambda: first.is_ready and not joiner.is_up, "the restored member does not serve")
    added = await stage.ask(
        first, MEMBERS + "Add", MemberAddRequest(peerURLs=[joiner.peer_url]), MemberAddResponse
    )
    joiner.empty()
    initial = ",".join(f"{each.name}={each.peer_url}" for each in (first, joiner))
    joiner.settings = {"initial_cluster": initial, **EXISTING}
    stage.start_again(joiner)
    await stage.serves(joiner)
    joiner.kill()
    os.unlink(DataDir(joiner.data_dir).identity)
    stage.start_again(joiner)
    await asyncio.sleep(10.0)
    identity = read_identity(OsFiles(), DataDir(joiner.data_dir))
    assert (identity.member_id, identity.incarnation) == (
        added.member.ID,
        first.member.incarnation_guard.incarnation,
    )


async def a_damaged_restore_is_not_moved_aside(stage: Stage) -> None:
    first = stage.machines[0]
    restore(stage, first, await backup(stage))
    damage(first)
    stage.start_again(first)
    await ends_with(stage, first, DataDirError)
    assert "was restored" in str(first.failure)
    assert not aside(first)


async def empty_members_join_one_restored_copy(stage: Stage) -> None:
    database = await backup(stage)
    first, *others = stage.machines
    for machine in others:
        wipe(machine)
    restore(stage, first, database)
    await asyncio.sleep(1.0)
    for machine in others:
        stage.start_again(machine)
    assert [await value_at(stage, machine) for machine in stage.machines] == [b"value"] * 3


async def founder_before_a_restored_copy(stage: Stage, /) -> Machine:
    database = await backup(stage)
    restored, founder, _ = stage.machines
    for machine in stage.machines:
        wipe(machine)
    stage.start_again(founder)
    await stage.until(lambda: founder.member is not None, "it founds nothing")
    restore(stage, restored, database)
    return founder


async def a_founder_yields_to_a_restored_copy(stage: Stage) -> None:
    assert await value_at(stage, await founder_before_a_restored_copy(stage)) == b"value"


async def without_the_autopilot_such_a_founder_ends(stage: Stage) -> None:
    await ends_with(stage, await founder_before_a_restored_copy(stage), FalseFounding)


async def last_copy_beside_an_empty_majority(stage: Stage, /) -> tuple[Machine, list[Machine]]:
    """Their cluster has its ID, and gets beyond its revision and its index. The last copy is down."""
    survivor = await settled(stage)
    fork(stage)
    survivor.kill()
    emptied = stage.others(survivor)
    for machine in emptied:
        wipe(machine)
    for machine in emptied:
        stage.start_again(machine)
    await stage.serves(*emptied)
    for _ in range(30):
        await stage.put(emptied[0], b"key", b"other")
    return survivor, emptied


async def a_damaged_last_copy_of_an_earlier_version_is_kept(stage: Stage) -> None:
    survivor, _ = await last_copy_beside_an_empty_majority(stage)
    os.unlink(DataDir(survivor.data_dir).identity)
    damage(survivor)
    stage.start_again(survivor)
    await ends_with(stage, survivor, DataDirError)
    assert not aside(survivor)


async def an_empty_majority_never_displaces_the_last_copy(stage: Stage) -> None:
    survivor, emptied = await last_copy_beside_an_empty_majority(stage)
    stage.start_again(survivor)
    await ends_with(stage, survivor, DataDirError)
    await asyncio.sleep(30.0)
    assert not aside(survivor)
    assert b"value" in Path(DataDir(survivor.data_dir).database).read_bytes()
    assert await value_at(stage, emptied[0]) == b"other"


async def a_damaged_member_that_has_missed_a_restore_asks_only_its_own(stage: Stage) -> None:
    """Another that has missed it keeps running, because it cannot hear the restored ones."""
    database = await backup(stage)
    sound, damaged, *restored = stage.machines
    damage(damaged)
    pairs = [(sound.name, machine.name) for machine in restored]
    stage.cluster.network.cut([*pairs, *(pair[::-1] for pair in pairs)])
    for machine in restored:
        restore(stage, machine, database)
    await stage.serves(*restored)
    before = listed(restored[0])
    stage.start_again(damaged)
    await asyncio.sleep(30.0)
    assert (listed(restored[0]), aside(damaged)) == (before, [])


async def a_damaged_forced_directory_is_not_given_up_for_the_old_cluster(stage: Stage) -> None:
    survivor = await settled(stage)
    fork(stage)
    for machine in stage.machines:
        machine.kill()
    survivor.own_settings = {"force_new_cluster": True}
    stage.start_again(survivor)
    await stage.serves(survivor)
    damage(survivor)
    survivor.own_settings = {}
    for machine in stage.machines:
        stage.start_again(machine)
    await ends_with(stage, survivor, DataDirError)
    assert "--force-new-cluster" in str(survivor.failure)
    assert not aside(survivor)


# Removals


async def a_removed_member_stays_out_with_a_damaged_directory(stage: Stage) -> None:
    victim, leader, _, old_id = await spoiled(stage)
    await stage.ask(leader, MEMBERS + "Remove", MemberRemoveRequest(ID=old_id), MemberRemoveResponse)
    stage.start_again(victim)
    await ends_with(stage, victim, DataDirError)
    assert "it has been removed" in str(victim.failure)
    assert (len(listed(leader)), aside(victim)) == (2, [])


async def a_removed_member_stays_out_if_its_volume_is_late(stage: Stage) -> None:
    victim, leader, image = await unmounted(stage)
    await stage.ask(
        leader, MEMBERS + "Remove", MemberRemoveRequest(ID=victim.member_id), MemberRemoveResponse
    )
    stage.start_again(victim)
    await asyncio.sleep(7.0)
    victim.disk.empty()
    victim.disk.put_back(image)
    await stage.until(lambda: not victim.is_up, "it does not end")
    assert len(listed(leader)) == 2


async def a_member_that_a_forced_start_has_removed_is_not_healed_by_the_old_cluster(stage: Stage) -> None:
    survivor, victim, *others = stage.machines
    await settled(stage)
    fork(stage)
    before = listed(others[0])
    pairs = [(survivor.name, machine.name) for machine in others]
    stage.cluster.network.cut([*pairs, *(pair[::-1] for pair in pairs)])
    survivor.kill()
    survivor.own_settings = {"force_new_cluster": True}
    stage.start_again(survivor)
    await asyncio.sleep(30.0)
    assert (victim.is_up, aside(victim), listed(others[0])) == (False, [], before)


# Volumes


async def unmounted(stage: Stage, /) -> tuple[Machine, Machine, dict[str, bytes | None]]:
    """Stop a follower and take its volume away. Return it, the leader and the volume."""
    victim, _ = stage.others(leader := await settled(stage))
    stage.cluster.look()
    victim.kill()
    image = victim.disk.image()
    victim.empty()
    victim.settings = {**victim.settings, **EXISTING}
    return victim, leader, image


async def a_link_to_nowhere_costs_no_member(stage: Stage) -> None:
    victim, leader, _ = await unmounted(stage)
    os.symlink(f"{victim.data_dir}.volume", victim.data_dir)
    stage.start_again(victim)
    await ends_with(stage, victim, DataDirError)
    await asyncio.sleep(30.0)
    assert victim.member_id in listed(leader)


async def stays_put_without(stage: Stage, victim: Machine, path: str) -> None:
    """Start a member while `path` cannot be examined. It must name the error, and change nothing."""
    leader, kept = await stage.leader(), f"{victim.data_dir}.kept"
    os.rename(path, kept)
    os.symlink(path, path)  # even root cannot follow it
    stage.start_again(victim)
    await ends_with(stage, victim, Exception)
    assert "too many levels of symbolic links" in str(victim.failure).lower(), (path, victim.failure)
    await stage.until(lambda: not victim.is_up, "it does not exit")
    assert (victim.member_id in listed(leader), aside(victim)) == (True, [])
    assert not os.path.exists(DataDir(victim.data_dir).seen_cluster)
    os.unlink(path)
    os.rename(kept, path)


async def unreadable_data_is_not_healed(stage: Stage) -> None:
    victim, _ = stage.others(await settled(stage))
    stage.cluster.look()
    victim.kill()
    victim.settings = {**victim.settings, **EXISTING}
    place = DataDir(victim.data_dir)
    [segment] = map(str, Path(place.wal).glob("*.wal"))
    for path in (place.member, place.wal, segment, place.snap, place.database, place.identity):
        await stays_put_without(stage, victim, path)
    stage.start_again(victim)
    await stage.serves(victim)
    await stage.all_alike()


async def a_marker_does_not_count_against_an_unreadable_log(stage: Stage) -> None:
    """That log may be a restored one."""
    victim, _, _, old_id = await spoiled(stage)
    place = DataDir(victim.data_dir)
    [segment] = map(str, Path(place.wal).glob("*.wal"))
    for path in (segment, place.forgotten):
        await stays_put_without(stage, victim, path)
    stage.start_again(victim)
    await healed(stage, victim, old_id)


async def a_full_disk_costs_no_member(stage: Stage) -> None:
    victim, leader, _ = await unmounted(stage)
    stage.start_again(victim)
    await asyncio.sleep(1.0)
    victim.disk.is_full = True
    await asyncio.sleep(30.0)
    assert victim.member_id in listed(leader)
    assert has_said(stage, victim, "until its disk works")


async def a_missing_key_file_costs_no_member(stage: Stage) -> None:
    victim, leader, _ = await unmounted(stage)
    victim.own_settings = {"auth_token": f"jwt,sign-method=HS256,priv-key={victim.disk.root}/key"}
    stage.start_again(victim)
    await asyncio.sleep(30.0)
    assert victim.member_id in listed(leader)


async def a_late_volume_is_noticed(stage: Stage) -> None:
    victim, _, image = await unmounted(stage)
    stage.start_again(victim)
    await asyncio.sleep(5.0)
    victim.disk.empty()
    victim.disk.put_back(image)
    assert await value_at(stage, victim) == b"value"
    assert victim.member is not None
    assert victim.member.id == victim.member_id


async def a_volume_that_comes_after_the_healing_is_healed_too(stage: Stage) -> None:
    """Its ID has been removed, but not by an operator."""
    victim, _, image = await unmounted(stage)
    stage.start_again(victim)
    await stage.until(lambda: votes_anew(stage, victim, victim.member_id), "it is not healed", 60.0, 0.1)
    assert victim.member is not None
    second_id = victim.member.id
    wipe(victim)
    victim.disk.put_back(image)
    stage.start_again(victim)
    await healed(stage, victim, second_id)


# Finishing and taking back


async def a_healed_voter_votes_under_a_leader_without_the_autopilot(stage: Stage) -> None:
    """Its leader dies at the addition. No voter has the flag afterwards."""
    victim, leader, third, old_id = await spoiled(stage)
    stage.start_again(victim)
    await stage.until(lambda: bool(third.member and third.member.cluster.learners()), "nobody is added")
    for machine in (leader, third):
        machine.kill()
        machine.own_settings = {"autopilot": False}
        stage.start_again(machine)
    await healed(stage, victim, old_id)


async def a_healed_voter_votes_although_learners_are_not_promoted(stage: Stage) -> None:
    victim, _, _, old_id = await spoiled(stage)
    stage.start_again(victim)
    await healed(stage, victim, old_id)


async def a_learner_that_never_starts_is_taken_back(stage: Stage) -> None:
    leader, newcomer = await settled(stage), stage.cluster.pool[3]
    initial = ",".join(f"{each.name}={each.peer_url}" for each in (*stage.machines, newcomer))
    newcomer.is_out, newcomer.settings = False, {"initial_cluster": initial, **EXISTING}
    stage.start_again(newcomer)
    await stage.until(lambda: len(listed(leader)) == 4, "nobody is added", step=0.001)
    newcomer.kill()
    victim, _, _, old_id = await spoiled(stage)
    stage.start_again(victim)
    await healed(stage, victim, old_id)


async def a_sound_majority_starts_after_the_member_that_differs(stage: Stage) -> None:
    victim, third = stage.others(leader := await settled(stage))
    old_id = behind_its_back(victim, garble)
    await asyncio.sleep(1.0)
    for machine in stage.machines:
        machine.kill()
    for machine in (victim, leader, third):
        stage.start_again(machine)
        await asyncio.sleep(5.0)
    assert await value_at(stage, leader) == b"value"
    await healed(stage, victim, old_id)


SCHEDULES = (
    Schedule(a_member_that_a_forced_start_has_removed_is_not_healed_by_the_old_cluster, 5, PILOTED),
    Schedule(a_restored_member_that_cannot_dial_its_peer_serves, size=2),
    Schedule(a_forced_restore_ends_the_old_members),
    Schedule(a_damaged_member_that_has_missed_a_restore_asks_only_its_own, 5, PILOTED),
    Schedule(an_upgraded_member_that_was_cut_off_during_a_restore_ends),
    Schedule(a_member_that_does_not_know_its_incarnation_learns_it),
    Schedule(a_first_member_that_begins_again_alone_ends, size=1),
    Schedule(a_damaged_last_copy_of_an_earlier_version_is_kept, settings=PILOTED),
    Schedule(a_removed_member_stays_out_if_its_volume_is_late, settings=PILOTED),
    Schedule(a_missing_key_file_costs_no_member, settings=PILOTED),
    Schedule(a_member_whose_peers_are_in_two_clusters_waits, settings=PILOTED),
    Schedule(machines_that_are_wiped_in_turn_found_a_cluster_with_their_new_token, settings=PILOTED),
    Schedule(the_leader_checks_the_token_too, settings=PILOTED),
    Schedule(machines_that_are_wiped_in_turn_found_again_once_all_are_empty, settings=PILOTED),
    Schedule(a_rolling_restore_lasts, settings=PILOTED),
    Schedule(a_rolling_restore_that_raises_the_cluster_id_lasts),
    Schedule(a_restored_member_ends_beside_a_cluster_with_a_replaced_member, settings=PILOTED),
    Schedule(a_member_that_has_missed_a_restore_ends),
    Schedule(a_member_of_an_earlier_version_that_has_missed_a_restore_ends),
    Schedule(a_restore_beside_members_of_unknown_incarnation_ends),
    Schedule(a_damaged_restore_is_not_moved_aside, settings=PILOTED),
    Schedule(empty_members_join_one_restored_copy, settings=PILOTED),
    Schedule(a_founder_yields_to_a_restored_copy, settings=PILOTED),
    Schedule(without_the_autopilot_such_a_founder_ends),
    Schedule(an_empty_majority_never_displaces_the_last_copy, settings=PILOTED),
    Schedule(a_damaged_forced_directory_is_not_given_up_for_the_old_cluster, settings=PILOTED),
    Schedule(a_removed_member_stays_out_with_a_damaged_directory, settings=PILOTED),
    Schedule(a_link_to_nowhere_costs_no_member, settings=PILOTED),
    Schedule(unreadable_data_is_not_healed, settings=PILOTED),
    Schedule(a_marker_does_not_count_against_an_unreadable_log, settings=PILOTED),
    Schedule(a_full_disk_costs_no_member, settings=PILOTED),
    Schedule(a_late_volume_is_noticed, settings=PILOTED),
    Schedule(a_volume_that_comes_after_the_healing_is_healed_too, settings=PILOTED),
    Schedule(a_healed_voter_votes_under_a_leader_without_the_autopilot, settings=PILOTED),
    Schedule(a_healed_voter_votes_although_learners_are_not_promoted, settings=NO_PROMOTIONS),
    Schedule(a_learner_that_never_starts_is_taken_back, settings=PILOTED),
    Schedule(a_sound_majority_starts_after_the_member_that_differs, settings=PILOTED),
)
