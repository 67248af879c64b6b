"""Who has changed a key in a cluster of Go etcd, according to the archive of one replica beside it."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, NamedTuple

import pytest

import pyetcd
from pyetcd.client import txn
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.server.archive.objects import open_objects
from tests.clusters.cluster import until
from tests.clusters.programs import GO, executable
from tests.interop.servers import Etcd, GoEtcd, free_port
from tests.interop.tls_servers import TlsServer
from tests.server.archive.archive_tools import SECONDS, archived, fetched, tool
from tests.server.archive.made_timelines import Made, put
from tests.support.certificates import Authority

BOB = "b\x1b[2Job"  # he has a token, and ann has a certificate


class Teams(NamedTuple):
    root: pyetcd.Client
    ann: pyetcd.Client
    bob: pyetcd.Client
    flags: list[str]

    def ctl(self, *arguments: object, user: str = "root", code: int = 0) -> str:
        return tool("etcdctl", *self.flags, f"--user={user}:secret", *arguments, code=code)

    def records(self, *arguments: object, **options: Any) -> list[dict[str, Any]]:
        return [
            json.loads(line)
            for line in self.ctl(*arguments, "-w", "json", **options).splitlines()
            if line[0] == "{"
        ]


@pytest.fixture(scope="module", params=["simple", "jwt"])
def teams(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Teams]:
    directory: Path = tmp_path_factory.mktemp("teams")
    authority = Authority(directory)
    cert, key = authority.issue("member", ["127.0.0.1"])
    shared = {"bcrypt_cost": 4, "unsafe_no_fsync": True}
    if request.param == "jwt":
        shared["auth_token"] = f"jwt,priv-key={key},sign-method=HS256,ttl=1h"
    tls = {"cert_file": cert, "key_file": key, "trusted_ca_file": authority.ca, "client_cert_auth": True}
    with ExitStack() as stack:
        voter = stack.enter_context(closing(TlsServer(executable(GO), directory / "go", **tls, **shared)))

        def client(name: str, **login: str) -> pyetcd.Client:
            own_cert, own_key = map(str, authority.issue(name))
            files = {"cacert": str(authority.ca), "cert": own_cert, "key": own_key}
            return stack.enter_context(pyetcd.connect(voter.client_url, **files, **login, timeout=SECONDS))

        root, ports = client("root"), (free_port(), free_port())
        peer_url = f"http://127.0.0.1:{ports[1]}"
        root.cluster.add([peer_url], learner=True)
        (directory / "far").mkdir()
        joining = {
            "initial_cluster": f"default={voter.peer_url},far={peer_url}",
            "initial_cluster_state": "existing",
        }
        archive = {"archive": directory / "archive", "archive_interval": "100ms"}
        replica = Etcd(directory / "far", ports, name="far", replica=True, **joining, **archive, **shared)
        stack.enter_context(closing(replica))
        archived(replica.client_url)
        for user, role, prefix in ("root", "root", ""), ("ann", "wide", "/"), (BOB, "narrow", "/app/"):
            root.auth.add_user(user, "secret")
            root.auth.add_role(role)
            root.auth.grant_role(user, role)
            root.auth.grant_permission(role, "readwrite", prefix, prefix=True)
        root.auth.enable()
        flags = [
            f"--endpoints={voter.client_url}",
            f"--cacert={authority.ca}",
            f"--cert={cert}",
            f"--key={key}",
        ]
        flags += ["--command-timeout=60s", "--dial-timeout=60s", f"--from={directory / 'archive'}"]
        yield Teams(root, client("ann"), client("other", user=BOB, password="secret"), flags)


def test_each_change_of_a_key_has_its_user_and_nobody_sees_anothers_keys(teams: Teams) -> None:
    root, ann, bob, _ = teams
    ann.put("/app/k", "1")
    bob.txn(txn.when(txn.value("/app/k") == "0").then(txn.delete("/app/k")).otherwise(txn.put("/app/k", "2")))
    ann.put("/hidden", "1")
    ann.delete("/", prefix=True)
    lease = root.leases.grant(600)
    ann.put("/app/k", "3", lease=lease)
    bob.leases.revoke(lease)
    ann.put("/app/k", "4", lease=root.leases.grant(3))
    until(lambda: not root.exists("/app/k"), "the lease has expired", SECONDS)
    hows = ["put", "txn", "delete_range", "put", "lease_revoke", "put", "lease_end"]
    expected = list(zip(["ann", BOB, "ann", "ann", BOB, "ann", None], hows, strict=True))

    def authors(*arguments: str) -> list[tuple[str | None, str | None]]:
        return [(each.get("user"), each.get("how")) for each in teams.records(*arguments, user=BOB)]

    until(lambda: len(authors("archive", "log", "/app/k")) == len(expected), "all is archived", SECONDS)
    assert authors("archive", "log", "/app/k") == expected
    assert authors("get", "/app/k", "--history") == expected[::-1]
    said = teams.ctl("archive", "log", "/", user=BOB, code=1)
    assert ("hidden" in said, "\x1b" in said, "only the keys that you may read" in said) == (
        False,
        False,
        True,
    )
    assert "  by b\\x1b[2Job  put /app/k  (transaction)\n" in said
    assert "  by ann  delete /app/k  (deletion of a range)\n" in said


def test_a_revert_by_user_undoes_only_that_users_changes(teams: Teams) -> None:
    root, ann, bob, _ = teams
    for name in "deleted", "shared", "earlier", "anns":
        start = ann.put(f"/app/r/{name}", "old").revision
    ann.put("/app/r/earlier", "ann's")
    bob.delete("/app/r/deleted")
    for name in "created", "shared", "earlier", "earlier":
        bob.put(f"/app/r/{name}", "bob's")
    for name in "shared", "anns", "new":
        last = ann.put(f"/app/r/{name}", "ann's").revision
    root.compact(last)
    revert = "revert", "/app/r/", f"--to-revision={start}"
    said = teams.ctl(*revert, f"--by-user={BOB}")
    assert "leave  /app/r/shared, changed since by ann (put)\nReverted 3 keys that" in said
    now = {
        kv.key.removeprefix(b"/app/r/").decode(): kv.text for kv in root.range("/app/r/", prefix=True).items
    }
    assert now == {"deleted": "old"} | dict.fromkeys(["shared", "earlier", "anns", "new"], "ann's")
    [again] = teams.records(*revert, f"--by-user={BOB}")
    assert (again["written"], len(again["left"])) == (0, 1)
    assert "has changed no key" in teams.ctl(*revert, "--by-user=bop", code=1)
    assert "must not be empty" in teams.ctl(*revert, "--by-user=", code=128)
    assert "is only for `--history`" in teams.ctl("get", "/app/r/", code=128)


def test_our_leader_marks_an_expiry_that_go_etcd_applies_and_tells_its_timeline(tmp_path: Path) -> None:
    flags = {"bcrypt_cost": 4, "unsafe_no_fsync": True}
    archive = {"archive": tmp_path / "archive", "archive_interval": "100ms"}
    with ExitStack() as stack:
        leader = stack.enter_context(closing(Etcd(tmp_path, **archive, **flags)))
        archived(leader.client_url)
        client = stack.enter_context(pyetcd.connect(leader.client_url, timeout=SECONDS))
        ports = free_port(), free_port()
        peer_url = f"http://127.0.0.1:{ports[1]}"
        client.cluster.add([peer_url], learner=True)
        (tmp_path / "go").mkdir()
        members = f"default={leader.peer_url},go={peer_url}"
        joining = {"name": "go", "initial_cluster": members, "initial_cluster_state": "existing"}
        urls = {
            "initial_advertise_peer_urls": peer_url,
            "advertise_client_urls": f"http://127.0.0.1:{ports[0]}",
        }
        go = GoEtcd(executable(GO), tmp_path / "go", ports, **urls, **joining, **flags)
        stack.enter_context(closing(go))

        def end_leases(client: pyetcd.Client) -> int:
            client.put("/k", "revoked", lease=(lease := client.leases.grant(600)))
            client.leases.revoke(lease)
            revision = client.put("/k", "expires", lease=client.leases.grant(3)).revision
            until(lambda: not client.exists("/k"), "the lease has expired", SECONDS)
            return revision + 1

        end_leases(client)
        client.auth.add_user("root", "secret")
        client.auth.grant_role("root", "root")
        client.auth.enable()
        root = stack.enter_context(
            pyetcd.connect(leader.client_url, user="root", password="secret", timeout=SECONDS)
        )
        last = end_leases(root)
        teams = Teams(root, root, root, [f"--endpoints={leader.client_url}", "--command-timeout=60s"])
        metric = f"etcd_debugging_mvcc_current_revision {last}\n"
        until(lambda: metric in fetched(f"{go.client_url}/metrics"), "Go etcd has applied all", SECONDS)
        until(lambda: len(teams.records("archive", "log", "/k")) == last - 1, "all is archived", SECONDS)
        ends = [
            (each.get("user"), each["how"]) for each in teams.records("archive", "log", "/k", "--deletions")
        ]

        other = Made(open_objects(str(tmp_path / "other"), may_create=True))
        other.segment([put(b"/k")] * (last - 2))
        bobs = InternalRaftRequest(header={"username": "bob"}, delete_range={"key": b"/k"})
        other.segment([bobs.SerializeToString()])
        source = f"--from={tmp_path / 'other'}", f"--timeline={other.name}"
        said = teams.ctl("revert", "/k", f"--to-revision={last - 1}", "--by-user=bob", *source, code=1)
        assert "is not this cluster's history" in said, "only deletions differ, and they leave no trace"
    assert ends == [(None, how) for how in ("lease_revoke", "lease_expiry", "lease_end", "lease_expiry")]
