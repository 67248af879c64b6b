"""Long-running commands survive the loss of their member if other endpoints are given."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.cli.etcdctl.held import Held, end, lines_of
from tests.clusters.cluster import Cluster, until
from tests.clusters.conditions import metrics_of
from tests.clusters.programs import OURS


def await_renewals(cluster: Cluster) -> None:
    """Wait for more renewals than any keeper but a hasty one sends."""

    def renewals() -> int:
        return sum(metrics_of(each).whole("etcd_debugging_lease_renewed_total") for each in cluster.answering)

    before = renewals()
    until(lambda: renewals() >= before + 10, "ten renewals")


def renewing_at_first(cluster: Cluster, held: Held, name: str) -> tuple[subprocess.Popen[bytes], bytes]:
    """Return the holder of a lock and its key. A slow answer makes a holder move, so it may take another."""

    def streams_elsewhere() -> int:
        scrapes = map(metrics_of, cluster.members[1:])
        return sum(each.whole("grpc_server_started_total", grpc_method="LeaseKeepAlive") for each in scrapes)

    for _ in range(10):
        before = streams_elsewhere()
        holder = held.open("lock", name, "--ttl=300", is_hasty=True)
        key, _ = lines_of(holder, 2)
        if streams_elsewhere() == before:
            return holder, key
        assert end(holder) == (0, b"")
    pytest.fail("no holder has stayed at the first member")


@pytest.fixture
def held(cluster: Cluster) -> Iterator[Held]:
    made = Held(Etcdctl(",".join(f"127.0.0.1:{member.port}" for member in cluster.members)))
    yield made
    made.close()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster"), [OURS] * 3) as made:
        yield made


def test_locks_elections_and_watches_go_on_at_other_members(cluster: Cluster, held: Held) -> None:
    first = cluster.members[0]
    cluster.move_leader(first)
    leader = held.open("elect", "e", "me")
    candidate, _ = lines_of(leader, 2)
    observer = held.open("elect", "-l", "e")
    assert lines_of(observer, 2) == [candidate, b"me"]
    watcher = held.open("watch", "w", "--rev=1")
    held.ctl("put", "w", "1")
    assert lines_of(watcher, 3) == [b"PUT", b"w", b"1"]
    holder, key = renewing_at_first(cluster, held, "l")

    first.kill()
    cluster.leader(cluster.others(first))
    assert held.ctl("put", "w", "2").text == "OK\n"
    assert lines_of(watcher, 3) == [b"PUT", b"w", b"2"], "and nothing twice"
    waiter = held.open("lock", "l", "echo", "mine")
    until(lambda: cluster.leader().client.range(b"l/", b"l0").count == 2, "the waiter's key")
    await_renewals(cluster)
    assert waiter.poll() is None
    eldest = held.ctl("get", "--prefix", "l/", "--limit=1", "--keys-only", "--sort-by=create")
    assert eldest.out.startswith(key)

    assert end(holder) == (0, b"")
    assert lines_of(waiter, 1) == [b"mine"]
    assert waiter.wait(timeout=60) == 0
    second = held.open("elect", "e", "you")
    assert end(leader) == (0, b"")
    elected = lines_of(second, 2)
    assert elected[1] == b"you"
    assert lines_of(observer, 2) == elected
    assert (end(second), end(observer)) == ((0, b""), (0, b""))
    cluster.restart(first)


def test_a_mirror_goes_on_at_another_member_of_its_source(cluster: Cluster, held: Held) -> None:
    first, last = cluster.members[0], cluster.members[2]
    held.ctl("put", "m/1", "one")
    destination = f"127.0.0.1:{last.port}"
    held.open("make-mirror", destination, "--prefix=m/", "--dest-prefix=copy/")
    watcher = held.open("watch", "--prefix", "copy/", "--rev=1")
    assert lines_of(watcher, 3) == [b"PUT", b"copy/1", b"one"]
    first.kill()
    cluster.leader(cluster.others(first))
    held.ctl("put", "m/2", "two")
    assert lines_of(watcher, 3) == [b"PUT", b"copy/2", b"two"]
    held.ctl("del", "m/1")
    assert lines_of(watcher, 3) == [b"DELETE", b"copy/1", b""]
    cluster.restart(first)


def test_a_lock_is_kept_when_the_member_it_was_taken_at_falls_silent(cluster: Cluster, held: Held) -> None:
    first = cluster.members[0]
    cluster.move_leader(cluster.members[1])
    holder, _ = renewing_at_first(cluster, held, "kept")
    first.freeze()
    try:
        await_renewals(cluster)
        assert end(holder) == (0, b"")
    finally:
        first.thaw()


def test_a_watch_authenticates_again_after_its_server_restarts(tmp_path: Path) -> None:
    """Simple tokens are gone with the process that gave them."""
    with Cluster(tmp_path, [OURS], bcrypt_cost=4) as cluster:
        member = cluster.members[0]
        plain = Etcdctl(f"127.0.0.1:{member.port}")
        root = Etcdctl(plain.endpoint, {"ETCDCTL_USER": "root:pw"})
        assert plain("user", "add", "root:pw").code == 0
        assert plain("user", "grant-role", "root", "root").code == 0
        assert plain("auth", "enable").code == 0
        held = Held(root)
        try:
            watcher = held.open("watch", "w", "--rev=1")
            assert root("put", "w", "1").code == 0
            assert lines_of(watcher, 3) == [b"PUT", b"w", b"1"]
            member.stop()
            cluster.begin_restart(member)
            assert root("put", "w", "2", "--command-timeout=60s", "--dial-timeout=60s").code == 0
            assert lines_of(watcher, 3) == [b"PUT", b"w", b"2"]
        finally:
            held.close()
