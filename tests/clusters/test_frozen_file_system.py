"""A member's loop goes on while every change of its file system hangs, also `open`, `unlink` and `close`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    CompactionResponse,
    DefragmentRequest,
    DefragmentResponse,
    SnapshotRequest,
    SnapshotResponse,
)
from tests.clusters.cluster import Cluster, until
from tests.clusters.members import Member
from tests.clusters.programs import OURS
from tests.support.volumes import KINDS, Volume, mounted

KEY = b"key"
PATIENCE_SECONDS = 60.0
SHORT_LOG = {"snapshot_count": 10, "snapshot_catchup_entries": 10, "backend_batch_limit": 10}


@pytest.fixture(params=KINDS)
def volume(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Volume]:
    with mounted(tmp_path, request.param) as made:
        yield made


def defragment(member: Member, seconds: float = PATIENCE_SECONDS) -> None:
    member.client.ask("Maintenance/Defragment", DefragmentRequest(), DefragmentResponse, seconds)


def check_answers(member: Member) -> None:
    for _ in range(10):  # each takes a turn of the loop
        assert member.client.get(KEY, serializable=True, seconds=PATIENCE_SECONDS)


def test_a_frozen_follower_answers_through_all_upkeep_and_catches_up(volume: Volume, tmp_path: Path) -> None:
    """The leader's archive lies on the frozen volume too."""
    archive = {"archive": volume.path / "archive", "archive_interval": "1s"}
    cluster = Cluster(tmp_path, [OURS] * 3, election_timeout=3000, **SHORT_LOG, **archive)
    victim, leader, _ = cluster.members
    victim.data = volume.path / "data"
    with cluster:
        cluster.move_leader(leader)
        revision = [victim.client.put(KEY, b"old") for _ in range(5)][-1]
        until(lambda: list(archive["archive"].glob("*/*")), "the archive")
        with volume.frozen():
            with pytest.raises(grpc.RpcError):
                defragment(victim, 1.0)
            leader.client.ask("KV/Compact", CompactionRequest(revision=revision), CompactionResponse)
            while not victim.output.has("receiving database snapshot"):
                for _ in range(50):
                    leader.client.put(KEY, bytes(20_000))
                check_answers(victim)
            check_answers(victim)
            leader.client.put(KEY, b"new")
        until(lambda: victim.client.get(KEY, serializable=True) == b"new", "catching up", PATIENCE_SECONDS)


def test_a_frozen_member_answers_after_the_last_reader_of_a_replaced_database_has_gone(
    volume: Volume, tmp_path: Path
) -> None:
    cluster = Cluster(tmp_path, [OURS])
    [member] = cluster.members
    member.data = volume.path / "data"
    with cluster:
        for _ in range(14):
            member.client.put(KEY, bytes(1 << 20))
        backup = member.client.stream("Maintenance/Snapshot", iter([SnapshotRequest()]), SnapshotResponse)
        next(backup)
        defragment(member)
        with volume.frozen():
            assert len(list(backup)) > 1
            check_answers(member)
