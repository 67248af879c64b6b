"""etcd 3.5.1 stores neither promotions nor new URLs in its database. Its members are replaced one by one."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, until
from tests.clusters.programs import GO35, OURS

FLAGS = {"strict_reconfig_check": "false", "unsafe_no_fsync": True}


def listed(cluster: Cluster) -> list[list[tuple[int, list[str], bool]]]:
    """The members as each member lists them."""
    return [
        sorted((each.ID, list(each.peerURLs), each.isLearner) for each in member.client.members().members)
        for member in cluster.members
    ]


@pytest.mark.parametrize("snapshot_count", [2, 10_000], ids=["in a snapshot", "in the log"])
def test_promoted_members_stay_voters_through_a_rolling_upgrade(tmp_path: Path, snapshot_count: int) -> None:
    with Cluster(tmp_path, [GO35], snapshot_count=snapshot_count, **FLAGS) as cluster:
        for _ in range(2):
            cluster.promote(cluster.add(GO35, learner=True))
        last = cluster.members[-1]
        last.peer_url = last.peer_url.replace("127.0.0.1", "localhost")
        cluster.leader().client.member_update(cluster.id_of(last), last.peer_url)
        for _ in range(5):
            revision = cluster.leader().client.put(b"k", b"v")
        cluster.wait_revision(revision)
        before = listed(cluster)
        assert not any(is_learner for _, _, is_learner in before[0])
        for member in cluster.members:
            member.stop()
            cluster.restart(member, OURS)
            assert listed(cluster) == before
        until(lambda: {each.client.status().storageVersion for each in cluster.members} == {"3.7.0"}, "3.7")
        for member in cluster.members:  # now the database alone decides
            member.stop()
            cluster.restart(member)
            assert listed(cluster) == before


def test_the_snapshot_of_an_old_leader_does_not_demote_its_voters(tmp_path: Path) -> None:
    with Cluster(tmp_path, [GO35], snapshot_count=100, **FLAGS) as cluster:
        cluster.promote(cluster.add(GO35, learner=True))
        leader = cluster.leader()
        with ThreadPoolExecutor(50) as writers:  # it keeps 5,000 entries for members that lag
            list(writers.map(lambda _: leader.client.put(b"k", b"v"), range(5300)))
        joined = cluster.add(OURS)
        assert joined.output.wait("applied snapshot")
        theirs, _, ours = listed(cluster)
        assert ours == theirs
