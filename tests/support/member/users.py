"""Creates a user with limited permissions."""

from __future__ import annotations

from base64 import b64encode

from pyetcd.proto.auth_pb2 import Permission
from pyetcd.proto.rpc_pb2 import (
    AuthEnableRequest,
    AuthRoleAddRequest,
    AuthRoleGrantPermissionRequest,
    AuthUserAddRequest,
    AuthUserGrantRoleRequest,
)
from tests.member.driven_members import Log


def allow(log: Log, user: str, prefix: bytes) -> None:
    """Turn authentication on, with a user who may read and write what begins with `prefix`."""
    hashed = b64encode(b"no password").decode()
    for name in ("root", user):
        log.ask(AuthRoleAddRequest(name=name))
        log.ask(AuthUserAddRequest(name=name, hashedPassword=hashed))
        log.ask(AuthUserGrantRoleRequest(user=name, role=name))
    permission = Permission(permType=Permission.READWRITE, key=prefix, range_end=prefix + b"\xff")
    log.ask(AuthRoleGrantPermissionRequest(name=user, perm=permission))
    log.ask(AuthEnableRequest())
