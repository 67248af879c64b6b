"""A user can log in while roles change continuously. Real etcd issues no token in that case."""

from __future__ import annotations

import threading
from pathlib import Path

from pyetcd.proto.rpc_pb2 import (
    AuthEnableRequest,
    AuthEnableResponse,
    AuthenticateRequest,
    AuthenticateResponse,
    AuthRoleAddRequest,
    AuthRoleAddResponse,
    AuthUserAddRequest,
    AuthUserAddResponse,
    AuthUserGrantRoleRequest,
    AuthUserGrantRoleResponse,
)
from tests.clusters.cluster import until
from tests.interop.servers import Etcd


def test_a_login_needs_no_pause_between_changes_of_roles(tmp_path: Path) -> None:
    server = Etcd(tmp_path)
    try:
        server.call("Auth/UserAdd", AuthUserAddRequest(name="root", password="r"), AuthUserAddResponse)
        server.call("Auth/UserAdd", AuthUserAddRequest(name="u", password="p"), AuthUserAddResponse)
        root = AuthUserGrantRoleRequest(user="root", role="root")
        server.call("Auth/UserGrantRole", root, AuthUserGrantRoleResponse)
        server.call("Auth/AuthEnable", AuthEnableRequest(), AuthEnableResponse)
        login = AuthenticateRequest(name="root", password="r")
        answer = server.call("Auth/Authenticate", login, AuthenticateResponse)
        assert isinstance(answer, AuthenticateResponse)
        add = server.channel.unary_unary(
            "/etcdserverpb.Auth/RoleAdd",
            request_serializer=AuthRoleAddRequest.SerializeToString,
            response_deserializer=AuthRoleAddResponse.FromString,
        )
        added: list[int] = []
        stopped = threading.Event()

        def change_roles() -> None:
            while not stopped.is_set():
                add(AuthRoleAddRequest(name=str(len(added))), metadata=[("token", answer.token)], timeout=10)
                added.append(1)

        def logs_in_amid_changes() -> bool:
            before = len(added)
            told = server.call(
                "Auth/Authenticate", AuthenticateRequest(name="u", password="p"), AuthenticateResponse
            )
            assert isinstance(told, AuthenticateResponse)
            assert told.token
            return len(added) > before

        changing = threading.Thread(target=change_roles)
        changing.start()
        try:
            for _ in range(3):
                until(logs_in_amid_changes, "roles change during a login")
        finally:
            stopped.set()
            changing.join()
    finally:
        server.close()
