"""What a test can do to the members of `pyetcd.testing`, and how their processes begin and end."""

from __future__ import annotations

import asyncio
import math
import os
import queue
import select
import socket
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from pyetcd.client.errors import Compacted, FutureRevision, OutcomeUnknown
from pyetcd.testing import Cluster, Server, cluster, forking, process

SECONDS = 60


def despite_elections(step: Callable[[], object], error: type[Exception] = OutcomeUnknown) -> object:
    """Repeat a step that an election has interrupted. A stall of the test machine can cause one."""
    for _ in range(3):
        with suppress(error):
            return step()
    return step()


def test_time_ends_exactly_the_leases_that_have_run_out(etcd: Server) -> None:
    client = etcd.client(timeout=SECONDS)
    short, renewed, long = (client.leases.grant(ttl) for ttl in (1000, 1000, 5000))
    client.put("short", "", lease=short)
    watch = client.watch("short")
    etcd.advance(600)
    client.leases.renew(renewed)
    etcd.advance(600)
    assert set(client.leases.ids()) == {renewed, long}
    assert 3500 < client.leases.info(long).ttl <= 3800
    assert watch.next(SECONDS).type == "delete"
    etcd.advance(math.inf)
    assert client.leases.ids() == []


def test_an_aged_lease_expires_by_itself_at_its_new_time(etcd: Server) -> None:
    client = etcd.client(timeout=SECONDS)
    client.put("k", "", lease=client.leases.grant(1000))
    watch = client.watch("k")
    etcd.advance(999.5)
    assert watch.next(SECONDS).type == "delete"


def test_the_holder_of_a_lock_loses_it_when_time_jumps(etcd: Server) -> None:
    lock = etcd.client(timeout=SECONDS).lock("lock", ttl=1000)
    lock.acquire()
    etcd.advance(1000)
    assert lock.wait_lost(SECONDS)


def test_compaction_can_be_repeated_and_refuses_the_future(etcd: Server) -> None:
    client = etcd.client(timeout=SECONDS)
    for value in "abc":
        client.put("k", value)
    assert etcd.compact(3, timeout=SECONDS) == 3
    assert client.get("k", revision=3).text == "b"
    assert etcd.compact(timeout=SECONDS) == etcd.compact() == 4
    with pytest.raises(Compacted):
        client.get("k", revision=3)
    with pytest.raises(FutureRevision):
        etcd.compact(5)


def test_a_partition_outlasts_a_restart_and_ends_with_heal(etcd_cluster: Cluster) -> None:
    isolated = etcd_cluster.leader()
    etcd_cluster.partition(isolated)
    leader = etcd_cluster.leader()
    assert leader is not isolated
    client = leader.client(timeout=SECONDS)
    despite_elections(lambda: client.put("kept", "v"))
    despite_elections(lambda: client.put("leased", "v", lease=client.leases.grant(1000)))
    despite_elections(lambda: isolated.advance(2000), RuntimeError)  # any member's clock is the cluster's
    assert not client.exists("leased")

    etcd_cluster.partition(leader)
    etcd_cluster.kill()
    for member in etcd_cluster:
        member.launch()
    with pytest.raises(TimeoutError, match="no leader has a quorum after 3 s; 3 of 3 members run"):
        etcd_cluster.leader(timeout_seconds=3)

    etcd_cluster.heal()
    assert isolated.client(timeout=SECONDS).exists("kept")
    assert len(etcd_cluster.followers()) == 2


def test_a_whole_cluster_restarts_with_its_data(etcd_cluster: Cluster) -> None:
    client = etcd_cluster.client(timeout=SECONDS)
    despite_elections(lambda: client.put("k", "v"))
    before = {member.pid for member in etcd_cluster}
    etcd_cluster.restart()
    assert before.isdisjoint(member.pid for member in etcd_cluster)
    assert client.exists("k")


def test_mistakes_are_named(tmp_path: Path) -> None:
    members = Cluster([Server(tmp_path)])
    for seconds in (-1, math.nan):
        with pytest.raises(ValueError, match="time cannot advance"):
            members.advance(seconds)
    with pytest.raises(RuntimeError, match="no member is running"):
        members.advance(1)
    for side in ((), (0,), (Server(tmp_path),)):
        with pytest.raises(ValueError, match="members of this cluster"):
            members.partition(*side)
    with pytest.raises(ValueError, match="at least one member"), cluster(tmp_path, 0):
        pass


def test_the_port_of_a_stopped_member_refuses_clients_and_stays_reserved(etcd: Server) -> None:
    etcd.stop()
    assert "closed etcd server" in etcd.log()
    address = ("127.0.0.1", int(etcd.endpoint.split(":")[1]))
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(address)
    with socket.socket() as other, pytest.raises(OSError, match="in use"):
        other.bind(address)


def test_a_member_gets_the_current_directory_and_environment(
    etcd: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)  # `etcd` has started the template before this
    monkeypatch.setenv("TZ", "TEST-07:13")
    monkeypatch.setenv("ETCD_DATA_DIR", "ignored")
    with Server("data", log_level="warn") as server:
        assert "+0713" in server.log()
    assert (tmp_path / "data" / "member").is_dir()


def test_a_template_that_has_exited_is_replaced(etcd: Server) -> None:
    process._template._socket.shutdown(socket.SHUT_RDWR)
    etcd.restart()
    assert etcd.running


def test_members_start_on_systems_without_subreapers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forking, "_PR_GET_CHILD_SUBREAPER", -1)
    with Server(tmp_path) as server:
        assert b"run_launch" in Path(f"/proc/{server.pid}/cmdline").read_bytes()
        assert server.client(timeout=SECONDS).put("k", "v").revision == 2


def test_no_process_outlives_a_killed_test_run(tmp_path: Path) -> None:
    program = "from pyetcd.testing import Server; Server('data').start(); print('up', flush=True); input()"
    ended, inherited = os.pipe()  # the template and the member keep it open until they exit
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "pass_fds": [inherited]}
    with subprocess.Popen([sys.executable, "-c", program], cwd=tmp_path, **pipes) as run:
        os.close(inherited)
        assert run.stdout.readline() == b"up\n"
        run.kill()
    assert select.select([ended], [], [], SECONDS)[0]
    os.close(ended)


def test_holders_know_of_their_loss_when_time_has_advanced(etcd: Server) -> None:
    async def lose_beside_the_loop() -> None:
        async with etcd.async_client(timeout=SECONDS) as client:
            lease = await client.lease(1000)
            assert (await asyncio.gather(lease.wait_lost(), asyncio.to_thread(etcd.advance, 1000)))[0]

    client, losses = etcd.client(timeout=SECONDS), queue.SimpleQueue[Exception]()
    short, long, lock = client.lease(1000, on_lost=losses.put), client.lease(9000), client.lock("l", ttl=1000)
    lock.acquire()
    etcd.advance(1000)
    assert (short.lost, long.lost, lock.held) == (True, False, False)
    assert "expired" in str(losses.get(timeout=SECONDS))
    asyncio.run(lose_beside_the_loop())


def test_closing_does_not_wait_to_revoke_leases_without_a_quorum(tmp_path: Path) -> None:
    with cluster(tmp_path, 2) as members:
        for owner in (members, *members):
            owner.client(timeout=3600).lease(3600)  # beyond the limit of a test
        members[0].kill()
    assert not members[1].running
