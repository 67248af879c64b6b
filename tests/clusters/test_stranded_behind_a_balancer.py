"""Go programs whose one address is a balancer leave a member that is cut off, or that cannot send.

Like a Kubernetes Service, the balancer chooses only for new connections. It goes on choosing the stranded
member for a while, so the clients come back to that before they can leave it.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

import pyetcd
from tests.clusters.balancer import Balancer
from tests.clusters.cluster import Cluster, until
from tests.clusters.conftest import BUILD_SECONDS
from tests.clusters.programs import OURS
from tests.clusters.proxies import State
from tests.go_programs import go_program
from tests.server.proxy.running import proxy

pytestmark = pytest.mark.timeout(BUILD_SECONDS)

SECONDS = 60


class Scene:
    """The clients begin at the first member, which is then stranded."""

    def __init__(self, directory: Path, fault: str, stack: ExitStack) -> None:
        self.fault, self._stack = fault, stack
        cluster = stack.enter_context(Cluster(directory, [OURS] * 3, proxied=True, unsafe_no_fsync=True))
        victim, leader, _ = cluster.members
        cluster.move_leader(leader)
        self.healthy = stack.enter_context(pyetcd.connect(leader.client_url, timeout=SECONDS))
        self._balancer = balancer = stack.enter_context(closing(Balancer(victim.port)))
        self._start_clients(directory, leader.client_url)
        if fault == "cut off":
            cluster.isolate(victim, State.STALLED)
        else:
            cluster.hush(victim, State.STALLED)
        before = balancer.connections
        until(lambda: balancer.connections >= 3 * before, "the clients to come back", SECONDS)
        balancer.target_port = leader.port

    def _start_clients(self, directory: Path, mirror_url: str) -> None:
        healthy = self.healthy
        for key in ("lock/holder", "election/leader", "watched", "source/old"):
            healthy.put(key, "before")
        flags = f"--endpoints={self._balancer.address}", f"--data-dir={directory / 'proxy'}"
        of_go = self._stack.enter_context(proxy("grpc-proxy", directory, *flags, program=go_program("etcd")))
        self.watches = [
            self.etcdctl("watch", "watched", "--rev=1", address=address, errors=subprocess.PIPE)
            for address in (self._balancer.address, of_go.address)
        ]
        self.lock = self.etcdctl("lock", "lock", "--ttl=3600", "echo", "held")
        self.candidate = self.etcdctl("elect", "election", "candidate")
        self.etcdctl("make-mirror", "--prefix=source/", "--dest-prefix=copy/", mirror_url)
        assert [next_value(watch) for watch in self.watches] == [b"before"] * 2
        until(lambda: healthy.count("lock/") == healthy.count("election/") == 2, "the waiters", SECONDS)
        until(lambda: healthy.get("copy/old"), "the mirror", SECONDS)

    def etcdctl(self, *args: str, address: str = "", errors: int | None = None) -> subprocess.Popen[bytes]:
        patience = f"--dial-timeout={SECONDS}s", f"--command-timeout={SECONDS}s"
        command = [
            go_program("etcdctl"),
            f"--endpoints={address or self._balancer.address}",
            *patience,
            *args,
        ]
        process = self._stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors))
        self._stack.callback(process.kill)
        return process


@pytest.fixture(scope="module", params=["cut off", "mute"])
def scene(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with ExitStack() as stack:
        yield Scene(tmp_path_factory.mktemp("balanced"), request.param, stack)


def next_value(watch: subprocess.Popen[bytes]) -> bytes:
    """Return the value of the next event that `etcdctl watch` prints."""
    assert (watch.stdout.readline(), watch.stdout.readline()) == (b"PUT\n", b"watched\n")
    return watch.stdout.readline().rstrip()


def test_a_watch_goes_on_unless_it_is_told_that_there_is_no_leader(scene: Scene) -> None:
    """etcdctl requires a leader. Go's proxy does not pass that on."""
    direct, proxied = scene.watches
    scene.healthy.put("watched", "after")
    assert next_value(proxied) == b"after"
    if scene.fault == "cut off":
        assert b"etcdserver: no leader" in direct.communicate(timeout=SECONDS)[1]
    else:
        assert next_value(direct) == b"after"


def test_a_waiter_gets_its_lock(scene: Scene) -> None:
    scene.healthy.delete("lock/holder")
    assert scene.lock.communicate(timeout=SECONDS)[0] == b"held\n"


def test_a_candidate_is_elected(scene: Scene) -> None:
    scene.healthy.delete("election/leader")
    assert scene.candidate.stdout.readline().startswith(b"election/")


def test_a_mirror_goes_on(scene: Scene) -> None:
    scene.healthy.put("source/new", "after")
    until(lambda: scene.healthy.get("copy/new"), "the copy", SECONDS)
