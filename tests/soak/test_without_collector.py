"""With the cycle collector off, calls and upkeep leave no garbage, and no deleted file open or mapped."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from pyetcd.proto.rpc_pb2 import DefragmentRequest
from tests.clusters.cluster import Cluster, until
from tests.clusters.members import Member
from tests.clusters.programs import OURS
from tests.soak import load, uncollected
from tests.soak.usage import Usage, deleted_files, growing

ROUNDS_MAX = 4
FLAGS = {
    "autopilot": "true",
    "bcrypt_cost": 4,
    "election_timeout": 3000,  # a loaded machine should cause no elections
    "heartbeat_interval": 200,
    "max_wals": 2,
    "snapshot_count": 500,
    "snapshot_catchup_entries": 100,
}


@contextmanager
def without_collector(cluster: Cluster) -> Iterator[Cluster]:
    for member in cluster.members:
        member.before = [sys.executable, uncollected.__file__]
    with cluster:
        load.prepare(cluster.members[0])
        yield cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    flags = FLAGS | {"snapshot_count": 10, "snapshot_catchup_entries": 50}
    with without_collector(Cluster(tmp_path_factory.mktemp("members"), [OURS] * 2, **flags)) as started:
        yield started


def garbage_of(member: Member) -> str:
    """Describe the member's garbage since the last call."""
    reports = member.output.count(uncollected.GARBAGE)
    member.signal(uncollected.REPORT)
    until(lambda: member.output.count(uncollected.GARBAGE) > reports, "the report of the garbage")
    return member.log.read_text().rpartition(uncollected.GARBAGE)[2].splitlines()[0].strip()


def assert_leaves_nothing(cluster: Cluster, work: Callable[[], object]) -> None:
    """Only garbage that comes with every round counts, because a first use or a start may leave some."""
    for _ in range(ROUNDS_MAX):
        work()
        until(lambda: not any(map(deleted_files, cluster.answering)), "the release of deleted files")
        garbage = "".join(map(garbage_of, cluster.answering))
        if not garbage:
            return
    pytest.fail(f"each round leaves garbage: {garbage}")


@contextmanager
def full_disk(cluster: Cluster, part_of_path: str) -> Iterator[None]:
    marker = cluster.directory / f"full-{part_of_path}"
    marker.touch()
    try:
        yield
    finally:
        marker.unlink()


def wait_for_next(member: Member, line: str) -> None:
    count = member.output.count(line)
    until(lambda: member.output.count(line) > count, line, 60)


@pytest.mark.parametrize("step", load.STEPS)
def test_calls_that_fail_or_are_cancelled_leave_nothing(cluster: Cluster, step: load.Step) -> None:
    assert_leaves_nothing(cluster, lambda: [load.take(step, member) for member in cluster.members])


def test_a_defragmentation_on_a_full_disk_leaves_nothing(cluster: Cluster) -> None:
    def defragment(session: load.Session) -> None:
        session.fail("Maintenance/Defragment", DefragmentRequest())

    with full_disk(cluster, "db.tmp."):
        assert_leaves_nothing(cluster, lambda: load.take(defragment, cluster.members[0]))


def test_snapshots_for_a_follower_leave_nothing(tmp_path: Path) -> None:
    # More entries than the preparation writes: a snapshot during it would hold the leader's log for 30 s.
    flags = FLAGS | {"snapshot_count": 5, "snapshot_catchup_entries": 100}
    with without_collector(Cluster(tmp_path, [OURS] * 3, **flags)) as cluster:
        writer, _, behind = cluster.members
        behind.stop()
        for _ in range(15):
            load.take(load.writes, writer)
        with full_disk(cluster, ".snap.db"):
            cluster.begin_restart(behind)
            assert_leaves_nothing(cluster, lambda: wait_for_next(behind, "failed to save incoming database"))
        assert_leaves_nothing(cluster, lambda: behind.wait_ready(60))


def test_a_full_archive_leaves_nothing(tmp_path: Path) -> None:
    flags = FLAGS | {"archive": tmp_path / "archive", "archive_interval": "100ms"}
    cluster = Cluster(tmp_path, [OURS], **flags)
    with full_disk(cluster, "base"), without_collector(cluster):
        assert_leaves_nothing(cluster, lambda: wait_for_next(cluster.members[0], uncollected.REFUSED))


def test_the_soak_tells_steady_growth_from_a_cache_that_fills() -> None:
    leaking = [Usage(100 * minute, 20, 8, 0, 9, 0) for minute in range(120)]
    filling = [Usage(1000 * min(minute, 40), 20, 8, 0, 9, 0) for minute in range(120)]
    assert growing(leaking) == ["memory_kib grew from 4925 to 8925"]
    assert growing(filling) == []
