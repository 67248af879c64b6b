"""Full databases, and the `--auto-…` flags that etcd lacks.

When a database is full, all members refuse writes with etcd's error but still serve reads and deletions. This
lasts across restarts, until there is room and an operator or `--auto-disarm` clears the alarm.
"""

from __future__ import annotations

from itertools import count
from urllib.request import urlopen

import grpc
import pytest

from pyetcd.member.applying.quota import ROOM_SHARE
from pyetcd.proto.rpc_pb2 import (
    AlarmMember,
    AlarmRequest,
    AlarmResponse,
    AlarmType,
    CompactionRequest,
    CompactionResponse,
    DefragmentRequest,
    DefragmentResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    RangeRequest,
    RangeResponse,
)
from tests.clusters.cluster import Cluster, until
from tests.clusters.conftest import Start
from tests.clusters.members import Member
from tests.clusters.programs import GO, OURS

NO_SPACE = "etcdserver: mvcc: database space exceeded"
QUOTA = 4 << 20
VALUE = bytes(200_000)
UNASKED_SECONDS = 30.0


def fill(member: Member) -> None:
    """Until it is refused."""
    with pytest.raises(grpc.RpcError) as refusal:
        put_for_ever(member)
    assert refusal.value.details() == NO_SPACE


def put_for_ever(member: Member) -> None:
    for number in count():
        member.client.put(b"full/%d" % number, VALUE)


def alarms(member: Member) -> set[int]:
    """Who has raised NOSPACE."""
    answer = member.client.ask("Maintenance/Alarm", AlarmRequest(), AlarmResponse)
    assert all(alarm.alarm == AlarmType.NOSPACE for alarm in answer.alarms)
    return {alarm.memberID for alarm in answer.alarms}


def refused(members: list[Member]) -> None:
    for member in members:
        with pytest.raises(grpc.RpcError) as refusal:
            member.client.put(b"a", b"x")
        assert refusal.value.details() == NO_SPACE
        assert member.client.get(b"full/0") == VALUE


def writes_again(cluster: Cluster) -> bool:
    try:
        for member in cluster.members:
            member.client.put(b"a", b"x")
    except grpc.RpcError as error:
        if error.details() != NO_SPACE:
            raise
        return False
    return not alarms(cluster.members[0])


def make_room(cluster: Cluster) -> None:
    """Delete and compact: this is served although writes are not."""
    client = cluster.leader().client
    delete = DeleteRangeRequest(key=b"full/1", range_end=b"full0")
    revision = client.ask("KV/DeleteRange", delete, DeleteRangeResponse).header.revision
    client.ask("KV/Compact", CompactionRequest(revision=revision, physical=True), CompactionResponse)


@pytest.mark.parametrize("kinds", [[OURS], [OURS, GO]], ids=["ours", "mixed"])
def test_a_full_database_is_recovered_manually(start: Start, kinds: list[str]) -> None:
    cluster = start(kinds, 3, quota_backend_bytes=QUOTA, strict_reconfig_check="false")
    fill(cluster.members[1])
    until(lambda: bool(alarms(cluster.members[0])), "the alarm is raised")
    refused(cluster.members)
    learner = cluster.add(OURS, learner=True)
    cluster.wait_revision(cluster.leader().client.range(b"a").header.revision, [learner])
    assert any("alarm:NOSPACE" in error for error in learner.client.status().errors)
    cluster.remove(learner)
    for member in cluster.members:
        cluster.leader()
        member.stop()
        cluster.restart(member)
    refused(cluster.members)
    make_room(cluster)
    refused(cluster.members)  # room alone does not clear it
    for member in cluster.members:
        member.client.ask("Maintenance/Defragment", DefragmentRequest(), DefragmentResponse)
    disarm = AlarmRequest(action=AlarmRequest.DEACTIVATE, alarm=AlarmType.NOSPACE)
    for id in alarms(cluster.leader()):
        disarm.memberID = id
        cleared = cluster.leader().client.ask("Maintenance/Alarm", disarm, AlarmResponse).alarms
        assert list(cleared) == [AlarmMember(memberID=id, alarm=AlarmType.NOSPACE)]
    for member in cluster.members:
        member.client.put(b"a", b"x")
    cluster.same_hashes()


def stays_full(cluster: Cluster) -> bool:
    """Whether the alarm is raised for data in use. Free pages alone raise one that the members clear."""
    fill(cluster.members[1])
    sizes = [member.client.status().dbSizeInUse for member in cluster.members]
    return min(sizes) > QUOTA * ROOM_SHARE and bool(alarms(cluster.members[0]))


def test_a_full_database_is_recovered_automatically(start: Start) -> None:
    cluster = start([OURS], 3, quota_backend_bytes=QUOTA, auto_disarm="true")
    for _ in range(2):
        until(lambda: stays_full(cluster), "the alarm is raised")
        refused(cluster.members)
        make_room(cluster)
        until(lambda: writes_again(cluster), "all alarms are cleared", UNASKED_SECONDS)
    cluster.same_hashes()


def test_an_alarm_is_kept_while_there_is_no_room(start: Start) -> None:
    cluster = start([OURS], 1, quota_backend_bytes=QUOTA, auto_disarm="true")
    [member] = cluster.members
    fill(member)
    client = member.client
    revision = client.range(b"a").header.revision
    client.ask("KV/Compact", CompactionRequest(revision=revision, physical=True), CompactionResponse)
    assert not member.output.wait("cleared the alarm", 3)
    assert alarms(member) == {cluster.id_of(member)}


def test_learners_are_promoted_automatically(start: Start) -> None:
    cluster = start(
        [OURS],
        3,
        strict_reconfig_check="false",
        auto_promote_learners="true",
        max_learners=2,
        unsafe_no_fsync=True,
    )
    for number in range(50):
        cluster.leader().client.put(b"%d" % number, b"x")
    added = [cluster.add(OURS, learner=True) for _ in range(2)]
    for member in added:
        until(lambda member=member: not member.client.status().isLearner, "it votes")
    until(lambda: any(each.output.has("auto-promoted a learner") for each in cluster.members), "its log line")
    cluster.same_hashes()


def test_learners_stay_learners_unless_the_operator_wants_it(start: Start) -> None:
    cluster = start([OURS], 1, strict_reconfig_check="false")
    learner = cluster.add(OURS, learner=True)
    assert not learner.output.wait("promoted", 3)
    assert learner.client.status().isLearner


def test_members_compact_by_size_and_defragment_beside_a_go_member(start: Start) -> None:
    cluster = start([OURS, OURS, GO], 3)
    ours = cluster.members[:2]
    for _ in range(40):
        cluster.leader().client.put(b"a", VALUE)
    for member in ours:
        member.stop()
        member.flags.update(
            {"auto-defrag": "true", "auto-compaction-mode": "size", "auto-compaction-retention": "2MB"}
        )
        cluster.restart(member)

    def history_fits() -> bool:
        if cluster.leader() not in ours:  # a slow disk may cause an election at any time
            cluster.move_leader(ours[0])
        return ours[0].client.status().dbSizeInUse <= 2_000_000

    until(history_fits, "the history fits", 3 * UNASKED_SECONDS)
    for member in ours:
        assert member.output.wait("completed auto defragmentation", 3 * UNASKED_SECONDS)
        assert member.client.status().dbSize < 25 * len(VALUE)
        with urlopen(f"{member.peer_url}/pyetcd/defrag") as answer:
            assert answer.read() == b"idle"
    revision = ours[0].client.range(b"a").header.revision
    assert ours[0].client.ask("KV/Range", RangeRequest(key=b"a", revision=revision - 1), RangeResponse).kvs
