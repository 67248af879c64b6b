"""Schedules in which the autopilot heals, and costs no quorum, no write and no last copy."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

from pyetcd.config.features import FeatureGates
from pyetcd.member.member import Member
from pyetcd.proto.errors import DOES_NOT_VOTE
from pyetcd.proto.rpc_pb2 import (
    NOSPACE,
    AlarmRequest,
    AlarmResponse,
    MemberAddRequest,
    MemberAddResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
    PutRequest,
    StatusRequest,
    StatusResponse,
)
from pyetcd.raft import Message, MessageType
from pyetcd.store.cluster.datadir import DataDir, Forgotten, note
from pyetcd.store.storage import schema
from pyetcd.store.storage.files import OsFiles
from tests.simulator.schedules.stage import MEMBERS, Schedule, Stage
from tests.simulator.world.machine import Machine

PILOTED = {"autopilot": True}
QUICK_START = {"features": FeatureGates({"InitialCorruptCheck": False})}  # waits for no silent peer
COMPARING = {**PILOTED, "corrupt_check_time_seconds": 3.0, "explicit": frozenset({"corrupt-check-time"})}
SHORT_LOG = {"snapshot_count": 5, "snapshot_catchup_entries": 1}


def votes_anew(stage: Stage, machine: Machine, old_id: int) -> bool:
    stage.cluster.look()
    listed = stage.cluster.listed(machine)
    return listed is not None and listed.id != old_id and not listed.is_learner


async def spoiled(stage: Stage, /) -> tuple[Machine, Machine, Machine, int]:
    """Write a key, and stop a follower with unusable data. Return it, the leader, the third and its ID."""
    leader = await settled(stage)
    victim, third = stage.others(leader)
    return victim, leader, third, spoil(stage, victim)


def spoil(stage: Stage, victim: Machine) -> int:
    """Stop a member with unusable data, and return its ID."""
    stage.cluster.look()
    victim.kill()
    place = DataDir(victim.data_dir)
    note(OsFiles(), place.forgotten, "spoiled")
    return victim.member_id


async def healed(stage: Stage, victim: Machine, old_id: int) -> None:
    await stage.until(lambda: votes_anew(stage, victim, old_id), "it is not healed", 60.0, 0.1)
    assert len(stage.cluster.roster) == 3
    found = await stage.get(victim, b"key")
    assert found is not None
    assert found.value == b"value"
    assert any(b"value" in log.read_bytes() for log in Path(victim.data_dir).glob("member.aside-*/wal/*.wal"))
    await stage.all_alike()


async def healing_waits_for_a_quorum(stage: Stage) -> None:
    """While another voter is down, nobody is removed and the data stays where it is."""
    victim, _, third, old_id = await spoiled(stage)
    third.kill()
    stage.start_again(victim)
    await asyncio.sleep(20.0)
    stage.cluster.look()
    assert not stage.cluster.removed
    assert not list(Path(victim.data_dir).glob("member.aside-*"))
    stage.start_again(third)
    await healed(stage, victim, old_id)


async def healing_needs_no_write_behind_a_compaction(stage: Stage) -> None:
    """For the compacted revision, the leader remembers a hash that a restarted member cannot compute."""
    victim, leader, third, old_id = await spoiled(stage)
    await stage.compact(leader, await stage.revision(leader))
    await asyncio.sleep(1.0)
    third.kill()
    stage.start_again(third)
    stage.start_again(victim)
    await healed(stage, victim, old_id)


async def healing_outlasts_power_cuts(stage: Stage) -> None:
    """The leader loses power at the removal, and the member in its first writes, again and again."""
    victim, leader, _, old_id = await spoiled(stage)
    stage.start_again(victim)
    first = leader.member
    assert first is not None
    await stage.until(lambda: old_id in first.cluster.removed, "it is not removed", step=0.0005)
    leader.lose_power()
    stage.start_again(leader)
    for changes in range(1, 8):
        victim.disk.cut_after = changes
        await stage.until(lambda: not victim.is_up, "it does not write", 40.0)
        stage.start_again(victim)
    await healed(stage, victim, old_id)


async def settled(stage: Stage, /) -> Machine:
    """Write a key, and return the leader once the connections count as healthy."""
    leader = await stage.leader()
    await stage.put(leader, b"key", b"value")
    await asyncio.sleep(6.0)
    return leader


def behind_its_back(machine: Machine, change: Callable[[Member], object]) -> int:
    """Change a member's data without a log entry. Return its ID."""
    assert machine.member is not None
    assert machine.around is not None
    machine.around.loop.call_soon(change, machine.member)
    return machine.member.id


def garble(member: Member) -> None:
    [(revision, record)] = member.backend.scan(schema.KEY, b"", None, 1)
    member.backend.put(schema.KEY, revision, record.replace(b"value", b"wrong"))


def is_alarmed(stage: Stage) -> bool:
    return any(machine.member.alarms.active() for machine in stage.machines if machine.member)


async def healed_alone(stage: Stage, victim: Machine, old_id: int) -> None:
    await healed(stage, victim, old_id)
    await stage.until(lambda: not is_alarmed(stage), "the alarm stays")
    await stage.put(victim, b"other")
    assert stage.cluster.removed == {old_id}


async def a_leader_that_differs_heals(stage: Stage) -> None:
    """The leader blames a follower, and is replaced. Its successor dies before it has cleared the alarm."""
    leader = await settled(stage)
    old_id, others = behind_its_back(leader, garble), stage.others(leader)

    def removers() -> list[Machine]:
        return [each for each in others if each.member and old_id in each.member.cluster.removed]

    await stage.until(lambda: bool(removers()), "it is not removed", 60.0, 0.001)
    [remover] = [each for each in removers() if each is stage.cluster.leader()]
    assert is_alarmed(stage)
    remover.kill()
    stage.start_again(remover)
    await healed_alone(stage, leader, old_id)


async def a_sound_member_starts_beside_one_that_differs(stage: Stage) -> None:
    victim, sound = stage.others(await settled(stage))
    old_id = behind_its_back(victim, garble)
    sound.stop()
    await stage.until(lambda: not sound.is_up, "it does not stop")
    stage.start_again(sound)
    await healed_alone(stage, victim, old_id)


async def a_member_with_a_revision_too_many_heals(stage: Stage) -> None:
    """No other member can hash its revision, and the alarm keeps them from ever reaching it."""
    victim, _ = stage.others(await settled(stage))
    old_id = behind_its_back(victim, lambda member: member.store.put(PutRequest(key=b"unasked")))
    await healed_alone(stage, victim, old_id)


async def a_member_whose_compacted_history_differed_heals(stage: Stage) -> None:
    """The compaction that shows the difference also deletes it."""
    leader = await settled(stage)
    victim, _ = stage.others(leader)
    old_id = behind_its_back(victim, garble)
    await stage.put(leader, b"key", b"value")
    await stage.compact(leader, await stage.put(leader, b"other"))
    await stage.put(leader, b"other")
    await healed_alone(stage, victim, old_id)


async def the_alarm_corrupt_stays_while_no_majority_agrees(stage: Stage) -> None:
    """Each of the three has other data, so only a person can choose."""
    one, other = stage.others(await settled(stage))
    behind_its_back(one, garble)
    behind_its_back(other, lambda member: member.store.put(PutRequest(key=b"unasked")))
    await stage.until(lambda: is_alarmed(stage), "no alarm is raised")
    await asyncio.sleep(1.0)
    for _ in range(250):
        await asyncio.sleep(0.1)
        assert all(machine.member and machine.member.alarms.corrupt for machine in stage.machines)
    stage.cluster.look()
    assert not stage.cluster.removed


async def the_alarm_nospace_of_a_dead_member_is_cleared(stage: Stage) -> None:
    """While it runs, the member would clear it by itself."""
    leader = await settled(stage)
    victim, _ = stage.others(leader)
    stage.cluster.look()
    victim.kill()
    request = AlarmRequest(action=AlarmRequest.ACTIVATE, memberID=victim.member_id, alarm=NOSPACE)
    await stage.ask(leader, "/etcdserverpb.Maintenance/Alarm", request, AlarmResponse)
    await stage.until(lambda: not is_alarmed(stage), "the alarm stays", 2.0)
    await stage.put(leader, b"other")


async def a_member_whose_flags_name_one_peer_heals(stage: Stage) -> None:
    """So it is with the second member of a cluster that has grown. It needs the lists of most voters."""
    victim, leader, _, old_id = await spoiled(stage)
    initial = ",".join(f"{each.name}={each.peer_url}" for each in (leader, victim))
    victim.settings = {"initial_cluster": initial, "initial_cluster_state": "existing"}
    stage.start_again(victim)
    await healed(stage, victim, old_id)
    assert stage.cluster.removed == {old_id}


async def a_member_that_has_begun_to_join_founds_nothing(stage: Stage) -> None:
    """It dies before its new log has an entry, and starts again while nobody answers."""
    victim, _, _, old_id = await spoiled(stage)
    stage.start_again(victim)
    await stage.until(lambda: victim.member is not None, "it does not join", step=0.0002)
    links = stage.cut_off(victim)
    victim.kill()
    stage.start_again(victim)
    await asyncio.sleep(10.0)
    assert (victim.is_up, victim.member, victim.failure) == (True, None, None)
    stage.heal(victim, links)
    await healed(stage, victim, old_id)


async def a_member_that_waits_behind_a_learner_founds_nothing(stage: Stage) -> None:
    """Its flags would found the cluster anew. The only unused ID in the list is that of another."""
    leader = await settled(stage)
    victim, _ = stage.others(leader)
    stage.cluster.look()
    old_id = victim.member_id
    await stage.remove(victim)
    request = MemberAddRequest(peerURLs=[stage.cluster.pool[3].peer_url], isLearner=True)
    added = await stage.ask(leader, MEMBERS + "Add", request, MemberAddResponse)
    stage.start_again(victim)
    await asyncio.sleep(10.0)
    assert (victim.is_up, victim.member, victim.failure) == (True, None, None)
    assert not list(Path(victim.data_dir).glob("member*"))
    await stage.ask(leader, MEMBERS + "Remove", MemberRemoveRequest(ID=added.member.ID), MemberRemoveResponse)
    await stage.until(lambda: votes_anew(stage, victim, old_id), "it is not healed", 60.0, 0.1)


async def a_member_that_may_only_join_waits_behind_a_learner(stage: Stage) -> None:
    """The unused ID might be its own, under another spelling of its URL. It is not."""
    leader = await settled(stage)
    absent, newcomer = stage.cluster.pool[3:]
    request = MemberAddRequest(peerURLs=[absent.peer_url], isLearner=True)
    added = await stage.ask(leader, MEMBERS + "Add", request, MemberAddResponse)
    initial = ",".join(f"{each.name}={each.peer_url}" for each in (*stage.machines, newcomer))
    newcomer.settings = {"initial_cluster": initial, "initial_cluster_state": "existing"}
    newcomer.is_out = False
    stage.start_again(newcomer)
    first = newcomer.around
    await asyncio.sleep(10.0)
    assert (newcomer.around, newcomer.member, newcomer.failure) == (first, None, None)
    await stage.ask(leader, MEMBERS + "Remove", MemberRemoveRequest(ID=added.member.ID), MemberRemoveResponse)
    await stage.until(lambda: votes_anew(stage, newcomer, 0), "it does not join", 60.0, 0.1)


async def a_majority_without_data_founds_nothing_until_its_marks_are_deleted(stage: Stage) -> None:
    """Both see the last copy once. Then it is away, and they lose power."""
    survivor = await settled(stage)
    emptied = stage.others(survivor)
    marks = [Path(DataDir(machine.data_dir).seen_cluster) for machine in emptied]
    for machine in emptied:
        machine.kill()
        machine.empty()
        stage.start_again(machine)
    await asyncio.sleep(0.3)
    survivor.kill()
    for machine in emptied:
        machine.lose_power()
        stage.start_again(machine)
    await asyncio.sleep(20.0)
    stage.cluster.rules.begin_anew()
    for machine, mark in zip(emptied, marks, strict=True):
        assert (machine.is_up, machine.member) == (True, None)
        assert any(f"delete {mark} to found".encode() in line for *_, line in stage.cluster.journal.lines)
        mark.unlink()
    await stage.serves(*emptied)


async def a_false_founder_that_does_not_list_itself_yet_heals(stage: Stage) -> None:
    """It starts without data while nobody answers, and hears of its removal amid the first entries."""
    followers = stage.others(await settled(stage))
    stage.cluster.look()
    victim = max(followers, key=lambda machine: machine.member_id)
    old_id = victim.member_id
    await stage.remove(victim)
    links = stage.cut_off(victim)
    stage.start_again(victim)
    await stage.until(lambda: victim.member is not None, "it founds nothing", step=0.0001)
    victim.stall_applying()
    founder = victim.member
    stage.heal(victim, links)
    await stage.until(lambda: victim.is_removed, "it hears of no removal")
    assert founder is not None
    assert old_id not in founder.cluster.members
    victim.apply_again()
    await stage.until(lambda: votes_anew(stage, victim, old_id), "it is not healed", 60.0, 0.1)


async def accused_follower(stage: Stage, /) -> tuple[Machine, Machine]:
    """Roll a follower back. Return the leader and that follower as soon as it hears of its loss."""
    leader = await settled(stage)
    victim, _ = stage.others(leader)
    await lose_a_write(stage, victim, victim.disk.image())
    return leader, victim


async def lose_a_write(stage: Stage, victim: Machine, image: dict[str, bytes | None]) -> None:
    await stage.put(victim, b"other")
    await asyncio.sleep(1.0)
    stage.cluster.look()
    stage.cluster.roll_back(victim, image)
    stage.start_again(victim)
    await stage.until(
        lambda: bool(victim.member and victim.member.peers.suspects_log_loss), "it suspects no loss"
    )


async def rollback_beside_a_snapshot(stage: Stage, /) -> Machine:
    """Let the leader send a snapshot before the loss is certain."""
    leader, victim = await accused_follower(stage)
    # Any rejection arrives only when the leader has trimmed its log.
    victim.intercept(lambda message, send: victim.around.loop.call_later(0.2, send))
    await asyncio.gather(*(stage.put(leader, b"other") for _ in range(300)))
    victim.intercept(None)
    return victim


async def a_rollback_beside_a_snapshot_heals(stage: Stage) -> None:
    victim = await rollback_beside_a_snapshot(stage)
    await healed(stage, victim, victim.member_id)


async def without_the_autopilot_such_a_member_stays_out(stage: Stage) -> None:
    victim = await rollback_beside_a_snapshot(stage)
    await asyncio.sleep(0.5)
    victim.kill()
    stage.start_again(victim)
    await stage.until(lambda: isinstance(victim.failure, Forgotten), "a restart has ended the doubt")


async def a_restart_gives_no_vote_back(stage: Stage) -> None:
    """The leader dies before the loss is certain. Only its return ends the doubt."""
    leader, victim = await accused_follower(stage)
    leader.kill()
    victim.lose_power()
    stage.start_again(victim)
    await asyncio.sleep(10.0)
    assert stage.cluster.leader() is None, "it has voted"
    stage.start_again(leader)
    await stage.until(lambda: isinstance(victim.failure, Forgotten), "it stays")


async def a_replaced_leader_ends_no_doubt(stage: Stage) -> None:
    """It wakes up after its successor has died, and its heartbeats fit the log that was rolled back."""
    former = await settled(stage)
    assert former.around is not None
    images = {machine: machine.disk.image() for machine in stage.others(former)}
    former.around.suspend()
    links = stage.cut_off(former)
    leader = await stage.leader(*images)
    [victim] = [machine for machine in images if machine is not leader]
    await lose_a_write(stage, victim, images[victim])
    leader.kill()
    for other in images:  # or messages that waited on the cut links would tell it of the new term
        stage.cluster.network.reset(former.name, other.name)
    stage.heal(former, links)
    former.around.resume()
    await asyncio.sleep(10.0)
    assert stage.cluster.leader() is None, "it follows a leader that lacks a write"
    stage.start_again(leader)
    await stage.until(lambda: isinstance(victim.failure, Forgotten), "it stays")
    assert await stage.get(former, b"other") is not None


async def a_member_in_doubt_says_that_it_does_not_vote(stage: Stage) -> None:
    leader = await settled(stage)
    victim, _ = stage.others(leader)
    member = victim.member
    assert member is not None
    assert victim.around is not None
    stage.cut_off(victim)
    await asyncio.sleep(0.1)
    claim = Message(MessageType.MsgHeartbeat, to=member.id, from_=member.leader, term=member.term, commit=999)
    victim.around.loop.call_soon(member.peers.process, claim)
    for machine in stage.machines:
        status = await stage.ask(machine, "/etcdserverpb.Maintenance/Status", StatusRequest(), StatusResponse)
        assert status.errors == [DOES_NOT_VOTE] * (machine is victim)


async def a_founder_that_starts_late_keeps_its_id(stage: Stage) -> None:
    """The others list its name from the beginning, although it has never served."""
    for machine in stage.machines:
        machine.kill()
        machine.empty()
    stage.cluster.found()
    late, *early = stage.machines
    late.kill()
    await stage.serves(*early)
    await settled(stage)
    stage.start_again(late)
    await stage.serves(late)
    stage.cluster.look()
    assert not stage.cluster.removed, "it is replaced"


async def added_shadow(stage: Stage, /) -> Machine:
    cluster, leader = stage.cluster, await stage.leader()
    shadow = cluster.pool[3]
    await asyncio.sleep(6.0)
    request = MemberAddRequest(peerURLs=[shadow.peer_url], isLearner=True)
    added = await stage.ask(leader, MEMBERS + "Add", request, MemberAddResponse)
    cluster.look()
    shadow.own_settings = {"shadow": True, "autopilot": False}
    cluster.join(shadow, added.member.ID)
    await stage.serves(shadow)
    return shadow


async def a_shadow_that_differs_says_so_without_an_alarm(stage: Stage) -> None:
    shadow = await added_shadow(stage)
    await stage.put(await stage.leader(), b"key", b"value")
    await asyncio.sleep(0.1)
    behind_its_back(shadow, garble)
    for _ in range(100):
        await asyncio.sleep(0.1)
        assert not is_alarmed(stage), "a shadow has caused an alarm"
    assert shadow.member.shadow.differences, "it notices no difference"


async def a_learner_is_promoted_unless_it_is_a_shadow(stage: Stage) -> None:
    """The same learner waits with `--shadow`, and is promoted without it."""
    shadow = await added_shadow(stage)
    await asyncio.sleep(20.0)
    assert not votes_anew(stage, shadow, 0)
    shadow.kill()
    shadow.own_settings = {}
    stage.start_again(shadow)
    await stage.until(lambda: votes_anew(stage, shadow, 0), "it is not promoted", step=0.1)


async def a_dead_learner_is_not_promoted(stage: Stage) -> None:
    """It has the whole log, but as a voter it would cost the only other member its quorum."""
    cluster, leader = stage.cluster, await stage.leader()
    learner = cluster.pool[1]
    request = MemberAddRequest(peerURLs=[learner.peer_url], isLearner=True)
    added = await stage.ask(leader, MEMBERS + "Add", request, MemberAddResponse)
    cluster.look()
    cluster.join(learner, added.member.ID)
    await stage.serves(learner)
    await asyncio.sleep(0.1)  # its last acknowledgement arrives
    assert not votes_anew(stage, learner, 0)
    learner.kill()
    await asyncio.sleep(10.0)
    await stage.put(leader, b"key")
    stage.start_again(learner)
    await stage.until(lambda: votes_anew(stage, learner, 0), "it is not promoted", step=0.1)


async def a_healed_learner_applies_its_log_before_it_votes(stage: Stage) -> None:
    victim, leader, _, old_id = await spoiled(stage)
    stage.start_again(victim)
    await stage.serves(victim)
    victim.stall_applying()
    for _ in range(20):
        await stage.put(leader, b"other")
        await asyncio.sleep(1.0)
    assert not votes_anew(stage, victim, old_id)
    victim.apply_again()
    await healed(stage, victim, old_id)


SCHEDULES = (
    Schedule(a_healed_learner_applies_its_log_before_it_votes, settings=PILOTED),
    Schedule(a_dead_learner_is_not_promoted, size=1, settings={"auto_promote_learners": True}),
    Schedule(a_rollback_beside_a_snapshot_heals, settings=PILOTED | SHORT_LOG),
    Schedule(without_the_autopilot_such_a_member_stays_out, settings=SHORT_LOG),
    Schedule(a_restart_gives_no_vote_back),
    Schedule(a_replaced_leader_ends_no_doubt, settings=QUICK_START),
    Schedule(a_member_in_doubt_says_that_it_does_not_vote),
    Schedule(a_founder_that_starts_late_keeps_its_id, settings=PILOTED),
    Schedule(a_shadow_that_differs_says_so_without_an_alarm, settings=COMPARING | {"autopilot": False}),
    Schedule(a_learner_is_promoted_unless_it_is_a_shadow, settings=PILOTED),
    Schedule(a_member_that_has_begun_to_join_founds_nothing, settings=PILOTED),
    Schedule(a_member_that_waits_behind_a_learner_founds_nothing, settings=PILOTED),
    Schedule(a_member_that_may_only_join_waits_behind_a_learner, settings=PILOTED),
    Schedule(a_majority_without_data_founds_nothing_until_its_marks_are_deleted, settings=PILOTED),
    Schedule(a_false_founder_that_does_not_list_itself_yet_heals, settings=PILOTED),
    Schedule(a_member_whose_flags_name_one_peer_heals, settings=PILOTED),
    Schedule(a_sound_member_starts_beside_one_that_differs, settings=PILOTED),
    Schedule(a_leader_that_differs_heals, settings=COMPARING),
    Schedule(a_member_with_a_revision_too_many_heals, settings=COMPARING),
    Schedule(the_alarm_corrupt_stays_while_no_majority_agrees, settings=COMPARING),
    Schedule(
        a_member_whose_compacted_history_differed_heals,
        settings={**PILOTED, "compact_hash_check_time_seconds": 3.0},
    ),
    Schedule(the_alarm_nospace_of_a_dead_member_is_cleared, settings=PILOTED),
    Schedule(healing_waits_for_a_quorum, settings=PILOTED),
    Schedule(healing_needs_no_write_behind_a_compaction, settings=PILOTED),
    Schedule(healing_outlasts_power_cuts, settings=PILOTED),
)
