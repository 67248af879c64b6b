"""Clients leave a member that is cut off or whose disk hangs. The cluster has users and TLS."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, aclosing
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

import grpc
import pytest

import pyetcd
from pyetcd.config.server_config import DiscoveryConfig
from pyetcd.proto.retries import TURNED_AWAY, metadata
from pyetcd.proto.rpc_pb2 import LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest
from pyetcd.server.registry import EtcdRegistry
from pyetcd.store.storage.files import OsFiles
from pyetcd.tools.doctor import examine
from tests.cli.etcdctl.ctl_runner import RUN_ETCDCTL, Etcdctl
from tests.clusters.cluster import Cluster, until
from tests.clusters.conditions import hang_disk, preload
from tests.clusters.conftest import BUILD_SECONDS
from tests.clusters.members import Member
from tests.clusters.programs import OURS
from tests.clusters.proxies import State
from tests.go_programs import go_program
from tests.server.proxy.running import proxy
from tests.support.certificates import Authority
from tests.support.ports import free_port

pytestmark = pytest.mark.timeout(BUILD_SECONDS)

PASSWORD = "secret"
SECONDS = 60
CUT_OFF, HUNG = "it knows no leader", "its disk hangs"
PUTS_OF_EVERY_CALL = 12
AS_GO = [("grpc.primary_user_agent", "grpc-go/1")]


class EtcdctlInOrder(Etcdctl):
    """Begins with its first endpoint instead of a random one."""

    def command(self, *args: str) -> list[str]:
        return [sys.executable, "-c", f"import os; os.urandom = bytes\n{RUN_ETCDCTL}", *args]


class Scene:
    """Three members, of which the first will be stranded. Clients begin with that one."""

    def __init__(self, directory: Path, cause: str, stack: ExitStack) -> None:
        self.directory, self.cause, self._stack = directory, cause, stack
        self.authority = Authority(directory / "certificates")
        cert, key = self.authority.issue("server", ["127.0.0.1"])
        flags = {"cert_file": cert, "key_file": key, "bcrypt_cost": 4, "auth_token_ttl": 3600}
        self._cluster = cluster = Cluster(directory, [OURS] * 3, proxied=True, unsafe_no_fsync=True, **flags)
        self.victim: Member = cluster.members[0]
        self.urls = [member.client_url for member in cluster.members]
        self.tls_urls = [f"https://127.0.0.1:{free_port()}" for _ in cluster.members]
        for member, url in zip(cluster.members, self.tls_urls, strict=True):
            member.flags["listen-client-urls"] = f"{member.client_url},{url}"
        preload(self.victim, "hanging_syncs")
        self.victim.flags["feature-gates"] = "ApplyAheadOfDisk=false"  # or a hang would not strand it so soon
        stack.enter_context(cluster).move_leader(cluster.members[1])
        self.healthy = self.connect(self.urls[1])
        self.healthy.auth.add_user("root", PASSWORD)
        self.healthy.auth.grant_role("root", "root")
        self.healthy.auth.enable()
        self.lease = self.healthy.leases.grant(3600)
        variables = {"ETCDCTL_USER": f"root:{PASSWORD}", "ETCDCTL_DIAL_TIMEOUT": f"{SECONDS}s"}
        self.etcdctl = EtcdctlInOrder(
            ",".join(self.urls), variables | {"ETCDCTL_COMMAND_TIMEOUT": f"{SECONDS}s"}
        )

    def connect(self, *urls: str) -> pyetcd.Client:
        """Return a client that does not leave a member for its silence."""
        client = pyetcd.connect(urls, user="root", password=PASSWORD, timeout=SECONDS, failover_timeout=600)
        balancer = client._connection.balancer
        balancer.current = balancer.endpoints[0]
        return self._stack.enter_context(client)

    def logged_in(self, *urls: str) -> pyetcd.Client:
        client = self.connect(*urls)
        client.get("key")
        return client

    def start_proxy(self, *urls: str) -> str:
        running = proxy("grpc-proxy", self.directory, f"--endpoints={','.join(urls)}")
        return self._stack.enter_context(running).address

    def start_etcdctl(self, *args: str) -> subprocess.Popen[bytes]:
        process = self._stack.enter_context(self.etcdctl.open(*args))
        self._stack.callback(process.kill)
        return process

    def strand(self) -> None:
        if self.cause == CUT_OFF:
            self._cluster.isolate(self.victim, State.STALLED)
        else:
            hang_disk(self.victim)
        # The victim does not apply this login, so a call with its token waits there.
        token = self.connect(self.urls[1]).auth.token()
        channel = self._stack.enter_context(grpc.insecure_channel(f"127.0.0.1:{self.victim.port}", AS_GO))
        put = channel.unary_unary("/etcdserverpb.KV/Put", PutRequest.SerializeToString)
        self.waiting_put = put.future(PutRequest(key=b"refused"), metadata=metadata(token))
        logged = "it has no leader" if self.cause == CUT_OFF else "its log waits for the disk"
        assert self.victim.output.wait(f"this member is stranded: {logged}", SECONDS)


@dataclass
class Earlier:
    """Clients from before the fault."""

    watches: list[pyetcd.Watch]
    etcdctl_watch: subprocess.Popen[bytes]
    etcdctl_lock: subprocess.Popen[bytes]
    writer: pyetcd.Client
    at_victim: pyetcd.Client
    proxy: str
    proxy_of_victim: str


@pytest.fixture(scope="module", params=[CUT_OFF, HUNG])
def scene(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with ExitStack() as stack:
        yield Scene(tmp_path_factory.mktemp("stranded"), request.param, stack)


@pytest.fixture(scope="module", autouse=True)
def earlier(scene: Scene) -> Earlier:
    """Start the clients, and then cause the fault."""
    scene.healthy.put("lock/holder", "")
    scene.healthy.put("etcdctl", "before")
    address = scene.start_proxy(*scene.urls)
    # The proxy deals out one stream for each token.
    watching = [scene.logged_in(*scene.urls), *(scene.logged_in(address) for _ in scene.urls)]
    clients = Earlier(
        watches=[client.watch("watched") for client in watching],
        etcdctl_watch=scene.start_etcdctl("watch", "etcdctl", "--rev=1"),
        etcdctl_lock=scene.start_etcdctl("lock", "lock", "--ttl=3600", "echo", "held"),
        writer=scene.logged_in(*scene.urls),
        at_victim=scene.logged_in(scene.urls[0]),
        proxy=address,
        proxy_of_victim=scene.start_proxy(scene.urls[0]),
    )
    assert next_event(clients.etcdctl_watch) == b"PUT\netcdctl\nbefore\n"
    until(lambda: clients.at_victim.count("lock/") == 2, "the waiter's key", SECONDS)
    scene.strand()
    return clients


def next_event(watch: subprocess.Popen[bytes]) -> bytes:
    return b"".join(islice(watch.stdout, 3))


@pytest.mark.parametrize("release", ["35", "36", "37"])
def test_the_go_client_repeats_every_call_elsewhere(scene: Scene, release: str) -> None:
    """Its repeating a write depends on the text of the error, which no release promises."""
    arguments = [",".join(scene.tls_urls), scene.authority.ca, PASSWORD, release]
    ran = subprocess.run([go_program(f"everycall{release}"), *arguments], capture_output=True, text=True)
    assert ran.returncode == 0, ran.stderr
    failures = [line for line in ran.stderr.splitlines() if "retrying of unary invoker failed" in line]
    assert failures
    # It repeats a read that requires a leader after etcd's own refusal.
    assert [line for line in failures if TURNED_AWAY not in line and "no leader" not in line] == []
    assert scene.healthy.get(release).version == PUTS_OF_EVERY_CALL


def test_a_call_that_waits_for_its_token_is_turned_away(scene: Scene) -> None:
    assert scene.waiting_put.exception(SECONDS).details() == TURNED_AWAY


def test_our_client_moves_on(scene: Scene, earlier: Earlier) -> None:
    earlier.writer.put("typed", "value")
    newcomer = scene.connect(*scene.urls)
    assert newcomer.get("typed").version == 1
    assert newcomer.leases.renew(scene.lease) == 3600


def test_our_client_with_one_endpoint_knows_that_it_has_written_nothing(
    scene: Scene, earlier: Earlier
) -> None:
    with pytest.raises(pyetcd.Unavailable, match="no leader" if scene.cause == CUT_OFF else "disk hangs"):
        earlier.at_victim.put("refused", "value", timeout=2)
    assert earlier.at_victim.get("etcdctl", serializable=True).value == b"before"
    assert earlier.at_victim.maintenance.status().member_id


def test_watches_go_on_also_behind_our_proxy(scene: Scene, earlier: Earlier) -> None:
    scene.healthy.put("watched", "after")
    for watch in earlier.watches:
        assert watch.next(SECONDS).value == b"after"


def test_the_watch_and_the_lock_of_etcdctl_go_on(scene: Scene, earlier: Earlier) -> None:
    scene.healthy.put("etcdctl", "after")
    assert next_event(earlier.etcdctl_watch) == b"PUT\netcdctl\nafter\n"
    scene.healthy.delete("lock/holder")
    assert earlier.etcdctl_lock.communicate(timeout=SECONDS)[0] == b"held\n"


def test_the_calls_of_etcdctl_move_on(scene: Scene) -> None:
    """With a token, the command's own call is the first. The stranded member has not seen it issued."""
    token = scene.connect(scene.urls[1]).auth.token()
    etcdctl = scene.etcdctl.with_variables(ETCDCTL_USER="", ETCDCTL_AUTH_JWT_TOKEN=token)
    assert etcdctl("put", "command", "value").text == "OK\n"
    assert etcdctl("get", "command", "--stream").text == "command\nvalue\n"
    assert "TTL(3600)" in etcdctl("lease", "keep-alive", "--once", f"{scene.lease:x}").text
    assert scene.etcdctl("get", "command").text == "command\nvalue\n"


def test_calls_through_our_proxy_move_on(scene: Scene, earlier: Earlier) -> None:
    client = scene.connect(earlier.proxy)
    for _ in range(6):
        client.put("proxied", "value")
    assert [client.get("proxied").version for _ in scene.urls] == [6] * 3


def test_our_proxy_with_one_endpoint_gives_the_answers_of_etcd(scene: Scene, earlier: Earlier) -> None:
    token = earlier.at_victim.auth.token()
    with grpc.insecure_channel(earlier.proxy_of_victim) as channel:
        renew = channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")
        requests = [LeaseKeepAliveRequest(ID=scene.lease).SerializeToString()]
        renewals = renew(iter(requests), SECONDS, metadata(token, has_leader=True))
        if scene.cause == HUNG:
            assert LeaseKeepAliveResponse.FromString(next(renewals)).TTL == 3600
            return
        assert renewals.details() == "etcdserver: no leader"
        put = channel.unary_unary("/etcdserverpb.KV/Put", PutRequest.SerializeToString)
        with pytest.raises(grpc.RpcError, match="context deadline exceeded"):
            put(PutRequest(key=b"refused"), SECONDS, metadata(token))


def test_discovery_moves_on(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    async def register() -> None:
        writer, watcher = EtcdRegistry(config, OsFiles()), EtcdRegistry(config, OsFiles())
        await writer.put("members/a", "url")
        async with asyncio.timeout(SECONDS), aclosing(watcher.watch("members/", 1)) as news:
            assert [each.key for each in await anext(news)] == ["members/a"]
        await writer.close()
        await watcher.close()

    monkeypatch.setattr("os.urandom", bytes)  # the client begins with its first endpoint
    patience = {"dial_timeout_seconds": SECONDS, "request_timeout_seconds": SECONDS}
    config = DiscoveryConfig(endpoints=tuple(scene.urls), user="root", password=PASSWORD, **patience)
    asyncio.run(register())


def test_the_doctor_names_the_cause(scene: Scene) -> None:
    findings = {each.check: each for each in examine(scene.healthy, seconds=0).findings}
    assert findings["quorum"].evidence == (f"m1 sends its clients elsewhere, because {scene.cause}",)
