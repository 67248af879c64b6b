"""Hash comparisons find a member whose data was altered: at its start, in the leader's periodic check, and
after compactions. With etcd's flags, the cluster then serves almost nothing. Without, it goes on."""

from __future__ import annotations

from functools import partial

import grpc
import pytest

from pyetcd.proto.rpc_pb2 import (
    AlarmMember,
    AlarmType,
    CompactionRequest,
    CompactionResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
)
from tests.clusters.cluster import Cluster, until
from tests.clusters.conftest import Start
from tests.clusters.members import Member
from tests.clusters.programs import GO, OURS
from tests.server.scrape import scrape_url
from tests.support.clusters.corruption import (
    FOUND_SECONDS,
    KEYS,
    alarms,
    ask_to_compare,
    changed_behind_its_back,
    compact_everywhere,
    hashes_computed,
    with_history,
)

leading = pytest.mark.parametrize(
    "kinds", [[OURS], [OURS, GO], [GO, OURS]], ids=["ours", "ours leads", "go leads"]
)


def found(cluster: Cluster, *victims: int) -> None:
    """The alarm is raised for just these, and nothing is written any more."""
    corrupt = [AlarmMember(memberID=id, alarm=AlarmType.CORRUPT) for id in victims]
    until(lambda: alarms(cluster.members[0]) == corrupt, "the alarm is raised", FOUND_SECONDS)
    for member in cluster.members:
        with pytest.raises(grpc.RpcError) as refusal:
            member.client.put(b"a", b"x")
        assert refusal.value.details() == "etcdserver: corrupt cluster"


@pytest.mark.parametrize(
    ("kinds", "flags"),
    [
        ([OURS], {}),
        ([GO, OURS, GO], {"feature_gates": "InitialCorruptCheck=true"}),
        ([OURS, GO, OURS], {"feature_gates": "InitialCorruptCheck=true"}),
    ],
    ids=["ours", "ours beside go", "go beside ours"],
)
def test_a_member_with_other_data_does_not_start(
    start: Start, kinds: list[str], flags: dict[str, object]
) -> None:
    cluster, victim = with_history(start, kinds, **flags)
    changed_behind_its_back(victim)
    cluster.begin_restart(victim)
    assert victim.wait_end() == 1
    assert victim.output.has("starting initial corruption check")
    assert victim.output.has("found different hash values from remote peer")
    assert victim.output.has("found data inconsistency with peers")
    cluster.members[0].client.put(b"a", b"the others go on")


def compact_twice(cluster: Cluster) -> None:
    """Go members are compared by the first of these compactions, within a minute."""
    for revision in KEYS // 2, KEYS:
        compact_everywhere(cluster, partial(compact, cluster.leader(), revision))


def test_a_member_that_only_a_go_member_can_outvote_starts_and_then_takes_itself_out(start: Start) -> None:
    cluster, victim = with_history(start, [GO, OURS, OURS])
    go, _, sound = cluster.members
    computed = hashes_computed(go)
    changed_behind_its_back(victim)
    cluster.restart(victim)
    ask_to_compare(sound)
    assert sound.output.wait("Go members were not compared", FOUND_SECONDS)
    compact_twice(cluster)
    assert victim.wait_end(5 * FOUND_SECONDS) == 1
    cluster.begin_restart(victim)
    assert victim.wait_end(2 * FOUND_SECONDS) == 1
    assert victim.output.has("a quorum agrees on other data")
    cluster.leader().client.put(b"a", b"the others go on")
    assert hashes_computed(go) == computed


def test_a_go_member_that_differs_is_named_and_stops_nobody(start: Start) -> None:
    cluster, victim = with_history(start, [OURS, GO, OURS])
    changed_behind_its_back(victim)
    cluster.restart(victim)
    compact_twice(cluster)
    named = f'majority\'s","remote-peer-ids":["{cluster.id_of(victim):x}"]'
    assert cluster.members[0].output.wait(named, 5 * FOUND_SECONDS)
    cluster.members[0].client.put(b"a", b"the cluster goes on")
    assert hashes_computed(victim) == 0


def test_a_sound_member_starts_whoever_answers(start: Start) -> None:
    cluster, other = with_history(start, [OURS])
    cluster.restart(other)
    assert other.output.has("initial corruption checking passed; no corruption")
    for member in cluster.members:
        member.kill()
    for member in cluster.members:
        cluster.begin_restart(member)
    for member in cluster.members:
        member.wait_ready()
        # Whoever is first finds nobody.
        assert member.output.has("initial corruption checking passed") != member.output.has("found no peer")
    cluster.same_hashes()


@leading
def test_the_leader_finds_a_follower_with_other_data(start: Start, kinds: list[str]) -> None:
    cluster, victim = with_history(start, kinds, corrupt_check_time="1s")
    assert cluster.members[0].output.wait("finished peer corruption check", FOUND_SECONDS)
    changed_behind_its_back(victim)
    cluster.restart(victim)
    found(cluster, cluster.id_of(victim))


@leading
def test_compactions_of_other_data_are_found(start: Start, kinds: list[str]) -> None:
    chosen = {"feature_gates": "CompactHashCheck=true", "compact_hash_check_time": "1s"}
    cluster, victim = with_history(start, kinds, **chosen)
    changed_behind_its_back(victim)
    cluster.restart(victim)
    leader = cluster.members[0]
    cluster.move_leader(leader)
    leader.client.ask("KV/Compact", CompactionRequest(revision=KEYS // 2), CompactionResponse)
    found(cluster, cluster.id_of(victim))
    assert leader.output.wait("finished compaction hash check")
    assert leader.output.wait("Detected compaction hash mismatch")


def test_equal_members_raise_no_alarm(start: Start) -> None:
    times = {"corrupt_check_time": "500ms", "compact_hash_check_time": "500ms"}
    cluster, other = with_history(start, [OURS, GO], **times)
    cluster.restart(other)
    leader = cluster.members[0]
    cluster.move_leader(leader)
    for number in range(4 * KEYS):
        leader.client.put(b"%d" % (number % 7), b"another value")
        if number % KEYS == KEYS - 1:
            revision = leader.client.range(b"a").header.revision - 3
            leader.client.ask("KV/Compact", CompactionRequest(revision=revision), CompactionResponse)
    for text in ("successfully checked hash on whole cluster", "finished peer corruption check"):
        assert leader.output.wait(text, FOUND_SECONDS), text
    assert alarms(leader) == []
    cluster.same_hashes()


def test_an_interrupted_compaction_is_no_damage(start: Start) -> None:
    """What a member removed before and after a restart leaves no hash; the others' are not held against it,
    and the next compaction is compared by all."""
    gates = "CompactHashCheck=true,InitialCorruptCheck=true"
    cluster = start([OURS, GO], 3, feature_gates=gates, compact_hash_check_time="500ms")
    leader = cluster.members[0]
    cluster.move_leader(leader)
    slow = cluster.members[2]
    slow.stop()
    slow.flags |= {"compaction-batch-limit": "1", "compaction-sleep-interval": "1h"}
    cluster.restart(slow)
    for number in range(KEYS):
        leader.client.put(b"key", b"%d" % number)
    revision = leader.client.range(b"key").header.revision
    cluster.wait_revision(revision)
    leader.client.ask("KV/Compact", CompactionRequest(revision=revision - 5), CompactionResponse)
    assert leader.output.wait("skipped revision in compaction hash check", FOUND_SECONDS)
    slow.stop()
    slow.flags |= {"compaction-batch-limit": "0", "compaction-sleep-interval": "0s"}
    cluster.restart(slow)
    assert slow.output.has("initial corruption checking passed; no corruption")
    assert not slow.output.has("found different"), "half a compaction changes no hash"
    assert slow.output.wait("previous compaction was interrupted", FOUND_SECONDS)
    cluster.move_leader(leader)
    leader.client.ask("KV/Compact", CompactionRequest(revision=revision - 2), CompactionResponse)
    assert leader.output.wait("successfully checked hash on whole cluster", FOUND_SECONDS)
    assert alarms(leader) == []
    cluster.same_hashes()


def delete_all(member: Member) -> int:
    """The revision in which no key is left."""
    request = DeleteRangeRequest(key=b"\0", range_end=b"\0")
    answer = member.client.ask("KV/DeleteRange", request, DeleteRangeResponse)
    return int(answer.header.revision)


def compact(member: Member, revision: int) -> None:
    member.client.ask("KV/Compact", CompactionRequest(revision=revision), CompactionResponse)


def until_compared(leader: Member, compactions: int, *, ended: bool) -> None:
    """Wait for a comparison that begins after the leader has finished so many compactions."""

    def is_logged() -> bool:
        after = "".join(leader.log.read_text().split("finished scheduled compaction")[compactions:])
        _, begun, rest = after.partition("starting compact hash check")
        return "finished compaction hash check" in rest if ended else bool(begun)

    until(is_logged, "the leader compares hashes", FOUND_SECONDS)


def removed_records(member: Member) -> float:
    return scrape_url(member.client_url).values["etcd_debugging_mvcc_db_compaction_keys_total"]


def test_a_member_that_stood_still_during_a_compaction_holds_the_same(start: Start) -> None:
    """Nothing is left but the history, as of a lock that was given back."""
    cluster = start([OURS], 3, compact_hash_check_time="100ms")
    leader = cluster.leader()
    compact(leader, leader.client.put(b"lock", b"taken"))
    late = cluster.others(leader)[0]
    until_compared(leader, 1, ended=True)
    for compactions in (2, 3, 4):
        leader.client.put(b"lock", b"taken")
        revision = delete_all(leader)
        cluster.wait_revision(revision)
        late.freeze()
        compact(leader, revision)
        until_compared(leader, compactions, ended=False)
        late.thaw()
        cluster.wait_revision(leader.client.put(b"lock", b"taken"))
        until_compared(leader, compactions, ended=True)
    assert alarms(leader) == []


def test_a_member_that_is_restarted_during_a_compaction_starts(start: Start) -> None:
    """Each member is somewhere else in it, and no key is left."""
    slow = {"compaction_batch_limit": "1", "compaction_sleep_interval": "1s"}
    cluster = start([OURS], 3, **slow)
    leader = cluster.leader()
    for number in range(KEYS):
        leader.client.put(b"%d" % number, b"a value")
    revision = delete_all(leader)
    cluster.wait_revision(revision)
    compact(leader, revision)
    restarted = cluster.others(leader)[0]
    restarted.stop()
    removed = {member: removed_records(member) for member in cluster.others(restarted)}
    until(lambda: all(removed_records(m) > before for m, before in removed.items()), "the others go on")
    cluster.restart(restarted)
    assert not restarted.output.has("found different hash values from remote peer")
    cluster.wait_revision(leader.client.put(b"a", b"the cluster goes on"))
