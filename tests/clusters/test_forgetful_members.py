"""A member that has lost its disk, or was put back to an older image of it, does not help to elect a leader
that lacks what was acknowledged."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster
from tests.clusters.conftest import TEST_SECONDS
from tests.clusters.members import Member
from tests.clusters.programs import OURS

KEYS = [b"key %d" % number for number in range(20)]
END_SECONDS = 40.0

pytestmark = pytest.mark.timeout(TEST_SECONDS)


def put_all(cluster: Cluster) -> None:
    for key in KEYS:
        cluster.leader().client.put(key, b"value")


def knows_all(member: Member) -> None:
    """Make this member's log record that the others have published themselves, so a kill cannot lose it."""
    for number in range(2):  # the second one's record says that what is before it is committed
        member.client.put(b"before", b"%d" % number)


def has_all(member: Member) -> bool:
    return all(member.client.get(key) == b"value" for key in KEYS)


def refuses(member: Member, why: str) -> None:
    """It ends by itself, and says what to do."""
    assert member.wait_end(END_SECONDS) == 1
    assert member.output.has(why)
    assert member.output.has("etcdctl member remove")


@pytest.mark.parametrize(
    ("state", "why"), [("existing", "served in this cluster before"), ("new", "already been bootstrapped")]
)
def test_a_member_whose_disk_was_emptied_does_not_begin_anew(tmp_path: Path, state: str, why: str) -> None:
    """One member lacks what the two others have acknowledged; the disk of one of these is emptied."""
    with Cluster(tmp_path, [OURS] * 3) as cluster:
        first = cluster.leader()
        second, third = cluster.others(first)
        knows_all(second)
        second.kill()
        put_all(cluster)
        third.kill()
        shutil.rmtree(third.data)
        third.begin(cluster.initial(), state)
        refuses(third, why)
        first.kill()
        cluster.begin_restart(second)
        third.begin(cluster.initial(), state)  # nobody may answer at once
        assert third.wait_end(END_SECONDS) == 1
        cluster.restart(first)
        assert has_all(second)


def test_a_member_whose_log_has_only_begun_asks_again_when_it_is_restarted(tmp_path: Path) -> None:
    """All are down, as after a power cut, and the one whose disk is new comes first."""
    with Cluster(tmp_path, [OURS] * 3) as cluster:
        first = cluster.leader()
        second, third = cluster.others(first)
        knows_all(second)
        second.kill()
        put_all(cluster)
        first.kill()
        third.kill()
        shutil.rmtree(third.data)
        for _ in range(2):
            cluster.begin_restart(third)
            assert third.output.wait("waiting for another member", END_SECONDS)
            third.kill()
        cluster.begin_restart(third)
        cluster.begin_restart(second)
        refuses(third, "but its log is new")
        cluster.restart(first)
        assert has_all(second)


def test_a_member_put_back_to_an_older_image_ends_for_good_and_can_be_replaced(tmp_path: Path) -> None:
    image = tmp_path / "image"
    with Cluster(tmp_path, [OURS] * 3, strict_reconfig_check="false") as cluster:
        first = cluster.leader()
        third = cluster.follower()
        third_id = cluster.id_of(third)
        third.kill()
        shutil.copytree(third.data, image)
        cluster.restart(third)
        put_all(cluster)
        cluster.wait_revision(len(KEYS) + 1)
        third.kill()
        shutil.rmtree(third.data)
        shutil.copytree(image, third.data)
        cluster.begin_restart(third)
        refuses(third, "has lost what it had acknowledged")
        first.kill()
        cluster.begin_restart(third)  # another leader would bring it up to date
        refuses(third, "has lost what it had acknowledged")
        cluster.restart(first)
        cluster.retried(lambda: cluster.leader().client.member_remove(third_id))
        cluster.members.remove(third)
        assert has_all(cluster.add(OURS))
