"""A member serves ahead of its hanging disk, and any program starts on what a crash leaves of it.

`CLUSTERS_FAULTS` sets the number of crashes in each cluster, and `CLUSTERS_RELEASE` adds another release.
"""

from __future__ import annotations

import json
import os
import random
import subprocess
from itertools import cycle, islice
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

import pyetcd
from pyetcd.tools.doctor import examine
from tests.clusters.cluster import Cluster, until
from tests.clusters.conditions import hang_disk, metrics_of, preload
from tests.clusters.conftest import BUILD_SECONDS, SEED
from tests.clusters.counting import Counting
from tests.clusters.members import Member
from tests.clusters.programs import GO, OTHER_RELEASE, OURS, RELEASE_FOLDER
from tests.go_programs import go_program

CRASH_COUNT = int(os.environ.get("CLUSTERS_FAULTS", "3"))
SECONDS_PER_CRASH = 60
HEIRS = (OURS, GO, OTHER_RELEASE) if RELEASE_FOLDER else (OURS, GO)


@pytest.mark.timeout(BUILD_SECONDS + CRASH_COUNT * SECONDS_PER_CRASH)
@pytest.mark.parametrize("third", [OURS, GO])
def test_no_write_is_lost_or_applied_twice_when_members_crash_ahead_of_their_logs(
    third: str, tmp_path: Path
) -> None:
    """The kill drops all that is queued behind the write that hangs."""
    chance = random.Random(SEED)
    cluster = Cluster(tmp_path, [OURS, OURS, third], snapshot_count=100)
    for member in cluster.members[:2]:
        preload(member, "hanging_syncs")
        member.variables["ETCD_DISK_STALL_LIMIT"] = "1h"  # an heir would refuse the flag

    def is_stranded_by_a_go_leader(member: Member) -> bool:
        """One that is elected during the hang sends it nothing more."""
        is_stranded = metrics_of(member).whole("pyetcd_stranded", cause="hung-log") > 0
        return is_stranded and cluster.leader().kind == GO

    with cluster:
        counting = Counting(cluster)
        with counting.running():
            for heir in islice(cycle(HEIRS), CRASH_COUNT):
                victim = chance.choice(cluster.members[:2])
                cluster.move_leader(chance.choice(cluster.members))
                hang_disk(victim, only_the_log=chance.random() < 0.7)
                counting.wait_for_writes_through(victim, is_stranded_by_a_go_leader)
                victim.kill()
                cluster.restart(victim, heir)
                if heir != OURS:
                    victim.stop()
                    cluster.restart(victim, OURS)
        counting.check()


@pytest.mark.timeout(BUILD_SECONDS)
def test_the_operator_learns_of_a_hanging_disk_and_can_still_save_a_snapshot(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, [OURS] * 3, unsafe_no_fsync=True, disk_stall_limit="1h")
    victim, leader, _ = cluster.members
    preload(victim, "hanging_syncs")
    with cluster, pyetcd.connect(victim.client_url) as client:
        cluster.move_leader(leader)
        end = hang_disk(victim)
        revision = [client.put(f"key/{number}", "value") for number in range(20)][-1].revision
        assert victim.output.wait("the log is waiting for its disk")
        until(lambda: metrics_of(victim).whole("pyetcd_log_stall_seconds") >= 2, "the gauge")
        with urlopen(f"{victim.client_url}/readyz") as response:
            assert response.status == 200
        with urlopen(f"{victim.peer_url}/members") as response:
            assert float(response.headers["X-Pyetcd-Log-Stall-Seconds"]) >= 2
        saved = tmp_path / "saved.db"
        subprocess.run(
            [go_program("etcdctl"), f"--endpoints={victim.client_url}", "snapshot", "save", saved], check=True
        )
        status = subprocess.check_output([go_program("etcdutl"), "snapshot", "status", saved, "-w", "json"])
        assert json.loads(status)["revision"] == revision
        end()
        assert victim.output.wait("the log is no longer waiting for its disk")


@pytest.mark.timeout(BUILD_SECONDS)
@pytest.mark.parametrize("others", [OURS, GO])
def test_a_dead_disk_fails_the_checks_before_an_upgrade(others: str, tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, [OURS, others, others], unsafe_no_fsync=True)
    victim, leader, _ = cluster.members
    preload(victim, "hanging_syncs")
    victim.flags["disk-stall-limit"] = "2s"
    with cluster, pyetcd.connect(leader.client_url) as client:
        health = [go_program("etcdctl"), f"--endpoints={victim.client_url}", "endpoint", "health"]
        cluster.move_leader(leader)
        end = hang_disk(victim)
        client.put("key", "value")
        assert victim.output.wait("this member is stranded: its log waits for the disk")
        assert subprocess.run(health, check=False).returncode == 1
        with pytest.raises(HTTPError, match="503") as refusal:
            urlopen(f"{victim.client_url}/readyz")
        with refusal.value as response:
            assert b"[-]linearizable_read failed: etcdserver: request timed out" in response.read()
        urlopen(f"{victim.client_url}/livez").close()
        [finding] = examine(client, seconds=0).findings
        assert (finding.check, finding.cure) == ("quorum", ("# Mend the disk that hangs at m1.",))
        end()
        assert victim.output.wait("this member is no longer stranded")
        subprocess.run(health, check=True)
