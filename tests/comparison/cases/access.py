"""Cases in which nobody may exceed their rights. Only a fault that is already public belongs here."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import grpc

from pyetcd.proto.rpc_pb2 import (
    AuthenticateRequest,
    AuthenticateResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
)
from tests.clusters.cluster import Cluster
from tests.clusters.members import Member
from tests.clusters.programs import executable
from tests.clusters.rpc import Client
from tests.comparison.cases.programs import etcdctl, running
from tests.comparison.cases.verdict import Outcome, right_if
from tests.support.ports import free_port
from tests.support.waiting import HANG_SECONDS

ENABLE = ("user add root:password", "user grant-role root root", "auth enable")
DENIALS = ("etcdserver: permission denied", "etcdserver: user name is empty")


def lowered_permission(directory: Path, kind: str) -> Outcome:
    """A role has a key and the prefix of that name. The permission for the prefix is lowered to `read`."""
    with Cluster(directory, [kind]) as cluster:
        [member] = cluster.members
        _administer(
            member,
            "role add app",
            "role grant-permission app read config",
            "role grant-permission app readwrite config --prefix",
            "role grant-permission app read config --prefix",
            "user add app:password",
            "user grant-role app app",
            *ENABLE,
        )
        login, put = _log_in(member, "app"), PutRequest(key=b"config/a")
        return _is_denied(
            "the user's put", lambda: member.client.ask("KV/Put", put, PutResponse, metadata=login)
        )


def proxy_cache(directory: Path, kind: str) -> Outcome:
    """Root reads a key through the gRPC proxy. A client without a login repeats that serializable read."""
    with Cluster(directory, [kind]) as cluster:
        [member] = cluster.members
        member.client.put(b"key", b"secret")
        _administer(member, *ENABLE)
        address = f"127.0.0.1:{free_port()}"
        words = ["grpc-proxy", "start", f"--endpoints={member.client_url}", f"--listen-addr={address}"]
        with running(directory, executable(kind), *words), closing(Client(address)) as proxy:
            read = RangeRequest(key=b"key", serializable=True)
            assert proxy.ask("KV/Range", read, RangeResponse, HANG_SECONDS, _log_in(member, "root")).kvs
            return _is_denied("the read without a login", lambda: proxy.ask("KV/Range", read, RangeResponse))


def _administer(member: Member, *commands: str) -> None:
    for command in commands:
        with etcdctl(member, *command.split()) as process:
            assert process.wait(HANG_SECONDS) == 0, f"etcdctl {command} has failed"


def _log_in(member: Member, user: str) -> tuple[tuple[str, str], ...]:
    """Return the metadata that carries a user's token."""
    request = AuthenticateRequest(name=user, password="password")
    return (("token", member.client.ask("Auth/Authenticate", request, AuthenticateResponse).token),)


def _is_denied(what: str, call: Callable[[], object]) -> Outcome:
    try:
        call()
    except grpc.RpcError as error:
        if error.details() not in DENIALS:
            raise
        return right_if(True, f"{what} fails with {error.details()!r}")
    return right_if(False, f"{what} succeeds")
