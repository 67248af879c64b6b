"""No restart of real members loses an acknowledged write, or brings back a discarded one."""

from __future__ import annotations

import shutil
import subprocess
import sys
import tarfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import grpc
import pytest

from tests.clusters.conftest import Start
from tests.clusters.members import Member
from tests.clusters.programs import GO, OURS
from tests.support.clusters.replicas import add_replica
from tests.support.clusters.restarts import FORCE, PATIENT, discard_puts

# What `discard_puts` and one more start have left with 0.7.0, without the zeros at the end of the log.
RETURNED_BY_0_7_0 = Path(__file__).with_name("returned_by_0_7_0.tar.xz")


def etcdutl(*arguments: object) -> None:
    subprocess.run([Path(sys.executable).with_name("etcdutl"), *map(str, arguments)], check=True)


@pytest.mark.parametrize("kind", [OURS, GO])
def test_puts_that_a_forced_start_has_discarded_stay_gone(start: Start, kind: str) -> None:
    cluster = start([kind], 3, **PATIENT)
    survivor = discard_puts(cluster)
    for each in OURS, GO:
        cluster.restart(survivor, each)
        assert survivor.client.get(b"key") == b"acknowledged"
        survivor.stop()


def test_entries_that_go_etcd_has_brought_back_and_applied_stand(start: Start) -> None:
    cluster = start([GO], 3, **PATIENT)
    survivor = discard_puts(cluster)
    for each in GO, OURS, GO:
        cluster.restart(survivor, each)
        assert survivor.client.get(b"key") == b"discarded"
        survivor.stop()
        etcdutl("check", "--data-dir", survivor.data)


def test_entries_that_0_7_0_has_brought_back_and_applied_stand(tmp_path: Path) -> None:
    member = Member("m1", OURS, tmp_path, {})
    with tarfile.open(RETURNED_BY_0_7_0) as archive:
        archive.extractall(member.data)
    etcdutl("check", "--data-dir", member.data)
    try:
        member.begin(f"m1={member.peer_url}", "new")
        member.wait_ready()
        assert member.client.get(b"key") == b"discarded"
    finally:
        member.discard()


@pytest.mark.parametrize("kind", [OURS, GO])
def test_a_forgotten_flag_is_refused_while_the_new_members_have_a_leader(start: Start, kind: str) -> None:
    cluster = start([OURS], 1, strict_reconfig_check=False)
    [forced] = cluster.members
    forced.flags[FORCE] = "true"
    for _ in range(2):  # alone, it may keep the flag
        forced.stop()
        cluster.restart(forced)
    added = []
    for _ in range(2):
        added.append(cluster.add(kind, learner=True))
        cluster.promote(added[-1])
    forced.stop()
    cluster.retried(lambda: cluster.leader().client.put(b"key", b"acknowledged"))

    def is_refused() -> bool:
        cluster.begin_restart(forced)
        return forced.wait_end(60) == 1 and forced.output.has(f"delete {forced.data}/member/identity first")

    assert is_refused()
    refused_once = (forced.data / "member/identity").read_bytes()

    copy = Member("copy", OURS, cluster.directory, {FORCE: "true"})
    shutil.copytree(forced.data, copy.data)
    (copy.data / "member/identity").unlink()
    try:
        copy.begin(f"copy={copy.peer_url}", "new")
        copy.wait_ready()
        assert len(copy.client.members().members) == 1
    finally:
        copy.discard()
    assert [each.client.get(b"key") for each in added] == [b"acknowledged"] * 2

    for each in added:  # a supervisor repeats the start, whatever happens to them
        each.kill()
        assert is_refused()
    (forced.data / "member/identity").write_bytes(refused_once)  # an operator has stopped them instead
    cluster.restart(forced)
    assert len(forced.client.members().members) == 1


@pytest.mark.parametrize("is_paused", [True, False])
def test_a_replica_takes_no_restored_voter_for_its_leader(
    start: Start, tmp_path: Path, is_paused: bool
) -> None:
    """Without the pause, the restore is over before the replica misses its leader."""
    timers = {} if is_paused else {"election_timeout": 20_000, "heartbeat_interval": 100}
    cluster = start([GO], 1, strict_reconfig_check=False, **timers)
    [voter] = cluster.members
    replica = add_replica(cluster)
    replica.client.put(b"key", b"lost")
    if is_paused:
        replica.freeze()
        time.sleep(1)  # an election timeout, whose heartbeats wait in its sockets
    voter.kill()
    backup = voter.data.rename(tmp_path / "backup") / "member/snap/db"
    etcdutl(
        *("snapshot", "restore", backup, "--skip-hash-check", "--data-dir", voter.data, "--name", voter.name),
        *(
            f"--initial-cluster={voter.name}={voter.peer_url}",
            f"--initial-advertise-peer-urls={voter.peer_url}",
        ),
    )
    voter.flags.pop("election-timeout", None)
    cluster.restart(voter)
    with ThreadPoolExecutor(20) as pool:
        reads = [pool.submit(replica.client.get, b"key", seconds=3) for _ in range(10)]
        replica.thaw()
        reads += [pool.submit(replica.client.get, b"key", seconds=3) for _ in range(10)]
        with suppress(grpc.RpcError):
            replica.client.put(b"stray", b"value", seconds=3)
    assert all(isinstance(read.exception(), grpc.RpcError) for read in reads)
    assert not voter.client.range(b"stray").kvs
