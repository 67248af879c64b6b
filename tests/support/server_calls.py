"""Calls for leases and logins, made to one real server."""

from __future__ import annotations

from pyetcd.proto import rpc_pb2
from pyetcd.proto.rpc_pb2 import (
    AuthenticateRequest,
    AuthenticateResponse,
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
)
from tests.interop.servers import Etcd, Server

SECONDS = 10.0


def grant(server: Server, ttl: int, lease: int = 0) -> LeaseGrantResponse:
    answer = server.call("Lease/LeaseGrant", LeaseGrantRequest(TTL=ttl, ID=lease), LeaseGrantResponse)
    assert isinstance(answer, LeaseGrantResponse)
    return answer


def time_to_live(server: Server, lease: int, keys: bool = False) -> LeaseTimeToLiveResponse:
    request = LeaseTimeToLiveRequest(ID=lease, keys=keys)
    answer = server.call("Lease/LeaseTimeToLive", request, LeaseTimeToLiveResponse)
    assert isinstance(answer, LeaseTimeToLiveResponse)
    return answer


def locked(etcd: Etcd, *names: str) -> dict[str, str]:
    """Authentication on, all of them root; their tokens."""
    etcd.call("Auth/RoleAdd", rpc_pb2.AuthRoleAddRequest(name="root"), rpc_pb2.AuthRoleAddResponse)
    for name in names:
        added = rpc_pb2.AuthUserAddRequest(name=name, password="p")
        etcd.call("Auth/UserAdd", added, rpc_pb2.AuthUserAddResponse)
        granted = rpc_pb2.AuthUserGrantRoleRequest(user=name, role="root")
        etcd.call("Auth/UserGrantRole", granted, rpc_pb2.AuthUserGrantRoleResponse)
    etcd.call("Auth/AuthEnable", rpc_pb2.AuthEnableRequest(), rpc_pb2.AuthEnableResponse)
    return {name: authenticate(etcd, name, "p") for name in names}


def authenticate(etcd: Etcd, name: str, password: str) -> str:
    request = AuthenticateRequest(name=name, password=password)
    answer = etcd.call("Auth/Authenticate", request, AuthenticateResponse)
    assert isinstance(answer, AuthenticateResponse)
    return answer.token
