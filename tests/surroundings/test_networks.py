"""Three members with TLS, each a host of its own that listens on 0.0.0.0, serve on every kind of network."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest

import pyetcd
from tests.clusters.members import Member
from tests.clusters.programs import GO, OUR_ETCD, OURS, executable
from tests.support.certificates import Authority
from tests.support.missing import need_program
from tests.surroundings.balancers import start_balancer
from tests.surroundings.namespaces import (
    SECONDS,
    SILENT,
    add_host,
    address,
    make_lan,
    name_host,
    run_isolated,
)

pytestmark = pytest.mark.timeout(3 * SECONDS)


class Surroundings(NamedTuple):
    families: tuple[int, ...]
    silent: int | None = None  # in this family, the names lead to an address that drops every packet
    balancer: str | None = None
    host: str = "m{}.test"  # in the members' URLs


SURROUNDINGS = {
    "IPv4 only": Surroundings((4,)),
    "IPv6 only": Surroundings((6,), host="[2001:db8::{}]"),
    "IPv6 with zones": Surroundings((6,), host="[fe80::{}%25lan]"),
    "both": Surroundings((4, 6)),
    "both, IPv6 silent": Surroundings((4, 6), silent=6),
    "behind HAProxy": Surroundings((4, 6), balancer="haproxy"),
    "behind nginx": Surroundings((4, 6), balancer="nginx"),
}
NUMBERS = (11, 12, 13)


class Site:
    """A running cluster in some surroundings, and its clients."""

    def __init__(self, directory, surroundings, kind):
        self._authority = Authority(directory)
        make_lan(surroundings.families)
        self.members = [self._member(surroundings, kind, number) for number in NUMBERS]
        self.initial = ",".join(f"{member.name}={member.peer_url}" for member in self.members)
        for member in self.members:
            member.begin(self.initial, "new")
        for member in self.members:
            member.wait_ready(SECONDS / 3)
        self.endpoints = [member.flags["advertise-client-urls"] for member in self.members]
        self._cert, self._key = self._authority.issue("client", ["127.0.0.1"])
        if surroundings.balancer:
            behind = [each.removeprefix("https://") for each in self.endpoints]
            start_balancer(surroundings.balancer, behind, self._cert, self._key)
            self.endpoints = ["https://127.0.0.1:2379"]

    def _member(self, surroundings, kind, number):
        name = f"m{number}.test"
        for family in surroundings.families:
            name_host(name, [address(family, SILENT if family == surroundings.silent else number)])
        # A peer must connect from an address that its certificate names.
        cert, key = self._authority.issue(
            name, [name, address(4, number), address(6, number), f"fe80::{number}"]
        )
        host = surroundings.host.format(number)
        tls = {"cert-file": cert, "key-file": key, "trusted-ca-file": self._authority.ca}
        flags = {
            "listen-client-urls": "https://0.0.0.0:2379",
            "advertise-client-urls": f"https://{host}:2379",
            **tls,
            **{f"peer-{flag}": file for flag, file in tls.items()},
        }
        member = Member(name, kind, self._authority.directory, flags)
        member.listen_peer_url = "https://0.0.0.0:2380"
        member.peer_url = f"https://{host}:2380"
        member.before = add_host(surroundings.families, number)
        member.variables["ETCD_MEMORY_BUDGET_BYTES"] = str(16 << 20)
        return member

    def client(self):
        return pyetcd.connect(
            self.endpoints, cacert=self._authority.ca, cert=self._cert, key=self._key, timeout=60
        )

    def command(self, *words):
        tls = [f"--cacert={self._authority.ca}", f"--cert={self._cert}", f"--key={self._key}"]
        flags = [
            f"--endpoints={','.join(self.endpoints)}",
            "--dial-timeout=30s",
            "--command-timeout=30s",
            *tls,
        ]
        return [OUR_ETCD.with_name("etcdctl"), *flags, *words]

    def etcdctl(self, *words):
        return subprocess.check_output(self.command(*words), text=True)


def use_etcdctl(site):
    lease = site.etcdctl("lease", "grant", "600").split()[1]
    assert site.etcdctl("put", "tool", "v", f"--lease={lease}") == "OK\n"
    assert "TTL(600)" in site.etcdctl("lease", "keep-alive", "--once", lease)
    watch = subprocess.Popen(site.command("watch", "tool", "--rev=1"), stdout=subprocess.PIPE, text=True)
    assert [watch.stdout.readline() for _ in range(3)] == ["PUT\n", "tool\n", "v\n"]
    site.etcdctl("lease", "revoke", lease)
    assert watch.stdout.readline() == "DELETE\n"
    watch.kill()


def use_client(site):
    with site.client() as client, client.watch("program") as events:
        with client.lease(600) as lease:
            client.put("program", "v", lease=lease)
            assert next(events).value == b"v"
        assert next(events).type == "delete"


def serve(directory, surroundings):
    site = Site(directory, surroundings, OURS)
    use_etcdctl(site)
    use_client(site)
    if surroundings.balancer:
        with (
            site.client() as client,
            ThreadPoolExecutor(60) as pool,
        ):  # far more than the members' memory budget
            list(pool.map(lambda number: client.put(f"large/{number}", bytes(300_000)), range(60)))
    for member in site.members:
        assert "::ffff:" not in member.log.read_text()


@pytest.mark.parametrize("surroundings", SURROUNDINGS.values(), ids=SURROUNDINGS)
def test_a_cluster_serves_puts_a_watch_and_a_lease(tmp_path, surroundings):
    if surroundings.balancer:
        need_program(surroundings.balancer, surroundings.balancer)
    run_isolated(serve, tmp_path, surroundings)


def migrate(directory):
    site = Site(directory, SURROUNDINGS["IPv6 only"], GO)
    for member in site.members:
        site.etcdctl("put", member.name, "v")
        member.stop()
        member.kind = OURS
        member.begin(site.initial, "new")
        member.wait_ready(SECONDS / 3)
    use_client(site)
    assert site.etcdctl("get", "--prefix", "m", "--keys-only").split() == [each.name for each in site.members]
    hashes = [
        each["HashKV"]["hash"] for each in json.loads(site.etcdctl("endpoint", "hashkv", "--rev=4", "-wjson"))
    ]
    assert hashes == [hashes[0]] * 3


def test_on_ipv6_only_a_go_cluster_moves_to_pyetcd_member_by_member(tmp_path):
    executable(GO)  # built now, because the namespace has no network
    run_isolated(migrate, tmp_path)
