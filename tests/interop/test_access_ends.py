"""Takes each route of `server/api/routes.py` through each change that takes access away.

The former holder has every kind of stream and wait open, at every door. After the change, root writes a
secret. Each must end without the secret, and each new request must be refused.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import grpc
import pytest
from google.protobuf.message import Message

import pyetcd
from pyetcd.proto import election_pb2, lock_pb2, rpc_pb2
from pyetcd.server.api.routes import PATHS, TABLE, Kind, Need, Port, Rpc
from tests.interop.doors import CLOSED, GrpcDoor, JsonDoor, SocketDoor, name_of
from tests.interop.tls_servers import TlsServer, knock
from tests.server.proxy.running import proxy
from tests.support.certificates import Authority, trusting
from tests.support.ports import free_port
from tests.support.waiting import HANG_SECONDS, until

SECRET = b"SECRET"
DENIED, INVALID, EMPTY = "permission denied", "invalid auth token", "user name is empty"
LEASE = 7
LARGE_VALUES = 64  # together more than the buffers between a member and a client hold

LEADER = election_pb2.LeaderKey(name=b"a/vote", key=b"a/vote/1", lease=LEASE, rev=1)
REQUESTS: dict[str, Message] = {  # any other RPC gets an empty request
    "Range": rpc_pb2.RangeRequest(key=b"a/key"),
    "RangeStream": rpc_pb2.RangeRequest(key=b"a/large/", range_end=b"a/large0"),
    "Put": rpc_pb2.PutRequest(key=b"a/key"),
    "DeleteRange": rpc_pb2.DeleteRangeRequest(key=b"a/key"),
    "Txn": rpc_pb2.TxnRequest(compare=[{"key": b"a/key"}]),
    "Watch": rpc_pb2.WatchRequest(create_request={"key": b"a/key"}),
    "LeaseRevoke": rpc_pb2.LeaseRevokeRequest(ID=LEASE),
    "LeaseKeepAlive": rpc_pb2.LeaseKeepAliveRequest(ID=LEASE),
    "LeaseTimeToLive": rpc_pb2.LeaseTimeToLiveRequest(ID=LEASE, keys=True),
    "Lock": lock_pb2.LockRequest(name=b"a/lock"),
    "Unlock": lock_pb2.UnlockRequest(key=b"a/lock/1"),
    "Campaign": election_pb2.CampaignRequest(name=b"a/vote"),
    "Proclaim": election_pb2.ProclaimRequest(leader=LEADER),
    "Leader": election_pb2.LeaderRequest(name=b"a/vote"),
    "Observe": election_pb2.LeaderRequest(name=b"a/vote"),
    "Resign": election_pb2.ResignRequest(leader=LEADER),
}
WAITS = ("Lock", "Campaign")
NOT_PROXIED = ("RangeStream", "MemberPromote", "MemberList")  # the proxy refuses them, or lists itself


class Scene:
    """A member and a proxy. Root holds a lock and leads an election, and `ann` may use `a/`."""

    def __init__(self, stack: ExitStack, directory: Path, login: str) -> None:
        self.kept, self.lost = Authority(directory / "kept", "kept"), Authority(directory / "lost", "lost")
        cert, key = self.kept.issue("server", ["127.0.0.1", "localhost"])
        self.name = "ann" if login == "certificate" else ""
        own_cert, own_key = self.lost.issue(self.name, file="ann")
        self.trusted = directory / "trusted.pem"
        self.trusted.write_bytes(self.kept.ca.read_bytes() + self.lost.ca.read_bytes())
        (directory / "secret").write_bytes(b"s" * 32)
        plain, port = f"http://127.0.0.1:{free_port()}", free_port()
        self.server = TlsServer(
            None,
            directory / "member",
            listen_client_urls=f"{plain},https://127.0.0.1:{port}",
            cert_file=cert,
            key_file=key,
            trusted_ca_file=self.trusted,
            client_crl_file=self.lost.crl,
            client_cert_auth="true",
            bcrypt_cost=4,
            auth_token=f"jwt,sign-method=HS256,priv-key={directory}/secret" if login == "jwt" else "simple",
            archive=directory / "archive",
            log_level="debug",
        )
        stack.enter_context(closing(self.server))
        self.url = plain
        self.root = stack.enter_context(pyetcd.connect(plain, user="root:root", timeout=HANG_SECONDS))
        self.tls = trusting(cafile=self.kept.ca)
        self.tls.load_cert_chain(own_cert, own_key)
        credentials = grpc.ssl_channel_credentials(
            *(each.read_bytes() for each in (self.kept.ca, own_key, own_cert))
        )
        self.http = JsonDoor(stack, port, self.tls)
        self.doors: dict[str, GrpcDoor | JsonDoor] = {"gRPC": GrpcDoor(stack, port, credentials)}
        if not self.name:  # the gateway and the proxy take no user from a certificate
            front = stack.enter_context(proxy("grpc-proxy", directory, f"--endpoints={plain}"))
            self.doors["JSON"], self.doors["websocket"] = self.http, SocketDoor(stack, port, self.tls)
            self.doors["proxy"] = GrpcDoor(stack, front.port, None)

    def fill(self, role: str) -> None:
        auth = self.root.auth
        auth.add_role("staff")
        auth.grant_permission("staff", "readwrite", "a/", prefix=True)
        for name, granted in (("root", "root"), ("ann", role)):
            auth.add_user(name, name)
            auth.grant_role(name, granted)
        with grpc.insecure_channel(self.url.removeprefix("http://")) as channel:
            grant = rpc_pb2.LeaseGrantRequest(ID=LEASE, TTL=600).SerializeToString()
            channel.unary_unary("/etcdserverpb.Lease/LeaseGrant")(grant, timeout=HANG_SECONDS)
        for key in ("a/lock/1", "a/vote/1"):
            self.root.put(key, "public", lease=LEASE)
        for number in range(LARGE_VALUES):
            self.root.put(f"a/large/{number}", bytes(250_000))

    def token(self, name: str) -> str:
        with pyetcd.connect(self.url, user=f"{name}:{name}", timeout=HANG_SECONDS) as client:
            return client.auth.token()

    def routes(self, needs: frozenset[Need]) -> Iterator[tuple[str, Rpc]]:
        for door in self.doors:
            for rpc in TABLE:
                if door == "proxy":
                    is_served = name_of(rpc) not in NOT_PROXIED and needs != EVERYTHING
                else:
                    is_served = door == "gRPC" or bool(rpc.json_paths)
                if is_served and rpc.need in needs:
                    yield door, rpc

    def call(self, door: str, rpc: Rpc, token: str) -> Iterator[str]:
        return self.doors[door].call(rpc, REQUESTS.get(name_of(rpc), rpc_pb2.StatusRequest()), token)


def revoke_certificate(scene: Scene) -> None:
    """A handshake reads the list itself, so its refusal does not show that the member has loaded it."""
    scene.lost.revoke(scene.name)
    assert not knock(scene.http.port, scene.tls)
    until(lambda: "certificates were loaded again" in scene.server.printed.text())


def remove_authority(scene: Scene) -> None:
    scene.trusted.write_bytes(scene.kept.ca.read_bytes())
    until(lambda: not knock(scene.http.port, scene.tls))


class Change(NamedTuple):
    make: Callable[[Scene], object]
    login: str
    role: str
    lost: frozenset[Need]
    errors: tuple[str, ...]


KEYS = frozenset({Need.KEYS})
OF_ROOT = KEYS | {Need.ROOT, Need.LOG, Need.ALARM}
OF_USERS = OF_ROOT | {Need.NAMED}
EVERYTHING = OF_USERS | {Need.NOBODY}


def delete(scene: Scene) -> None:
    scene.root.auth.delete_user("ann")


def set_password(scene: Scene) -> None:
    scene.root.auth.change_password("ann", "new")


def revoke_root(scene: Scene) -> None:
    scene.root.auth.revoke_role("ann", "root")


def revoke_permission(scene: Scene) -> None:
    scene.root.auth.revoke_permission("staff", "a/", prefix=True)


CHANGES = {
    "deleted user": Change(delete, "simple", "root", OF_USERS, (INVALID,)),
    "deleted user with a JWT": Change(delete, "jwt", "root", OF_USERS, (INVALID,)),
    "deleted user with a certificate": Change(
        delete, "certificate", "root", OF_USERS, (DENIED, "name not found")
    ),
    "changed password": Change(set_password, "simple", "root", OF_USERS, (INVALID,)),
    "changed password with a JWT": Change(set_password, "jwt", "root", OF_USERS, (INVALID,)),
    "revoked role": Change(revoke_root, "simple", "root", OF_ROOT - {Need.ALARM}, (DENIED,)),
    "deleted role": Change(
        lambda scene: scene.root.auth.delete_role("staff"), "simple", "staff", KEYS, (DENIED,)
    ),
    "revoked permission": Change(revoke_permission, "simple", "staff", KEYS, (DENIED,)),
    "auth enable": Change(lambda scene: scene.root.auth.enable(), "none", "root", OF_USERS, (EMPTY,)),
    "revoked certificate": Change(revoke_certificate, "simple", "root", EVERYTHING, (CLOSED,)),
    "removed CA": Change(remove_authority, "simple", "root", EVERYTHING, (CLOSED,)),
}


def test_a_deleted_users_certificate_loses_even_the_leases_without_keys(tmp_path: Path) -> None:
    with ExitStack() as stack:
        scene = Scene(stack, tmp_path, "certificate")
        scene.fill("staff")
        scene.root.delete("a/", prefix=True)
        scene.root.auth.enable()
        rpcs = [rpc for rpc in TABLE if name_of(rpc) in ("LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases")]

        def refusals() -> list[bool]:
            return [DENIED in next(scene.call("gRPC", rpc, "")) for rpc in rpcs]

        assert refusals() == [False] * 3
        delete(scene)
        assert refusals() == [True] * 3
        until(lambda: "add a user of that name" in scene.server.printed.text())


def has_secret(line: str) -> bool:
    return SECRET.decode() in line or base64.b64encode(SECRET).decode() in line


def end_of(lines: Iterator[str], errors: tuple[str, ...]) -> str:
    """Read up to one of the errors. Return it, or else what has happened."""
    line = ""
    for line in lines:
        if has_secret(line):
            return "the secret"
        if any(error in line for error in errors):
            return "refused"
    return line[:200] or "nothing"


def expected(rpc: Rpc, change: Change) -> str:
    """etcd ends an Observe that it refuses without an error."""
    return "nothing" if name_of(rpc) == "Observe" and change.lost != EVERYTHING else "refused"


@pytest.mark.timeout(600)
@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_no_route_serves_a_former_holder(tmp_path: Path, change: Change) -> None:
    with ExitStack() as stack:
        scene = Scene(stack, tmp_path, change.login)
        scene.fill(change.role)
        if change.login != "none":
            scene.root.auth.enable()
        token = scene.token("ann") if change.login in ("simple", "jwt") else ""
        opened = {
            (door, rpc.path): (rpc, scene.call(door, rpc, token))
            for door, rpc in scene.routes(change.lost)
            # A keep-alive stream is silent between its requests, each of which is checked as a new one.
            if (rpc.kind is Kind.STREAM and name_of(rpc) != "LeaseKeepAlive") or name_of(rpc) in WAITS
        }
        waits = [rpc for rpc, _ in opened.values() if name_of(rpc) in WAITS]
        for place, (rpc, lines) in opened.items():
            if rpc not in waits:
                first = end_of(islice(lines, 1), (*change.errors, "etcdserver"))
                assert first not in ("refused", "nothing"), place
        until(lambda: scene.root.count("a/lock/") + scene.root.count("a/vote/") == 2 + len(waits))

        change.make(scene)

        for key in ("a/key", "a/vote/1"):
            scene.root.put(key, SECRET, lease=LEASE)
        ended = {place: end_of(lines, change.errors) for place, (_, lines) in opened.items()}
        assert ended == {place: expected(rpc, change) for place, (rpc, _) in opened.items()}
        asked = {
            (door, rpc.path): (end_of(islice(scene.call(door, rpc, token), 1), change.errors), rpc)
            for door, rpc in scene.routes(change.lost)
        }
        assert {place: end for place, (end, rpc) in asked.items() if end != expected(rpc, change)} == {}
        for row in PATHS:
            if Port.CLIENT in row.ports and row.need in change.lost:
                assert end_of(scene.http.request("GET", row.path, "", token), change.errors) == "refused", row
