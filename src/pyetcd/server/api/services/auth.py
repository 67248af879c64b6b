"""The Auth service. As in etcd, every request goes through the log, including the read-only ones. A response
thus reflects the state at its entry, and all members of a mixed cluster reach the same result.

Passwords never enter the log in clear text. They are hashed, or checked against their hash, before anything
is proposed (`store.auth.passwords`). If a password changes during a login, it is checked again.
"""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from google.protobuf.message import Message

from pyetcd._native import Meta
from pyetcd.base import logs
from pyetcd.member.client_requests.clients import REPEATING, classify, turned_away
from pyetcd.member.member import Member
from pyetcd.proto import errors, strict
from pyetcd.proto.errors import UNKNOWN, EtcdError
from pyetcd.proto.raft_internal_pb2 import InternalAuthenticateRequest, InternalRaftRequest
from pyetcd.proto.rpc_pb2 import (
    AuthDisableRequest,
    AuthEnableRequest,
    AuthenticateRequest,
    AuthRoleAddRequest,
    AuthRoleDeleteRequest,
    AuthRoleGetRequest,
    AuthRoleGrantPermissionRequest,
    AuthRoleListRequest,
    AuthRoleRevokePermissionRequest,
    AuthStatusRequest,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
    AuthUserDeleteRequest,
    AuthUserGetRequest,
    AuthUserGrantRoleRequest,
    AuthUserListRequest,
    AuthUserRevokeRoleRequest,
)
from pyetcd.server.port.dispatch import AsyncUnary, Body
from pyetcd.store.auth.access import ROOT
from pyetcd.store.auth.passwords import Passwords, check_length
from pyetcd.store.auth.store import NO_PASSWORD_USER

if TYPE_CHECKING:
    from pyetcd.store.auth.remembered import Remembered

_RAFT: Final = InternalRaftRequest
AUTHENTICATE: Final = _RAFT.AUTHENTICATE_FIELD_NUMBER

# Method, its request, and the entry it becomes.
LOGGED: Final[Mapping[str, tuple[type[Message], int]]] = {
    "AuthEnable": (AuthEnableRequest, _RAFT.AUTH_ENABLE_FIELD_NUMBER),
    "AuthDisable": (AuthDisableRequest, _RAFT.AUTH_DISABLE_FIELD_NUMBER),
    "AuthStatus": (AuthStatusRequest, _RAFT.AUTH_STATUS_FIELD_NUMBER),
    "UserGet": (AuthUserGetRequest, _RAFT.AUTH_USER_GET_FIELD_NUMBER),
    "UserList": (AuthUserListRequest, _RAFT.AUTH_USER_LIST_FIELD_NUMBER),
    "UserDelete": (AuthUserDeleteRequest, _RAFT.AUTH_USER_DELETE_FIELD_NUMBER),
    "UserGrantRole": (AuthUserGrantRoleRequest, _RAFT.AUTH_USER_GRANT_ROLE_FIELD_NUMBER),
    "UserRevokeRole": (AuthUserRevokeRoleRequest, _RAFT.AUTH_USER_REVOKE_ROLE_FIELD_NUMBER),
    "RoleAdd": (AuthRoleAddRequest, _RAFT.AUTH_ROLE_ADD_FIELD_NUMBER),
    "RoleGet": (AuthRoleGetRequest, _RAFT.AUTH_ROLE_GET_FIELD_NUMBER),
    "RoleList": (AuthRoleListRequest, _RAFT.AUTH_ROLE_LIST_FIELD_NUMBER),
    "RoleDelete": (AuthRoleDeleteRequest, _RAFT.AUTH_ROLE_DELETE_FIELD_NUMBER),
    "RoleGrantPermission": (
        AuthRoleGrantPermissionRequest,
        _RAFT.AUTH_ROLE_GRANT_PERMISSION_FIELD_NUMBER,
    ),
    "RoleRevokePermission": (
        AuthRoleRevokePermissionRequest,
        _RAFT.AUTH_ROLE_REVOKE_PERMISSION_FIELD_NUMBER,
    ),
}

_QUESTIONS: Final = frozenset({"AuthStatus", "UserGet", "UserList", "RoleGet", "RoleList"})
_HALF_REPLACED: Final = "pyetcd: the role may have its old permission for this range, or none; grant it again"

_log = logs.get("api")


class Auth:
    """etcdserverpb.Auth."""

    def __init__(self, member: Member, passwords: Passwords, remembered: Remembered | None = None) -> None:
        """`remembered` caches correct passwords; None disables the cache."""
        self._remembered = remembered
        self._member = member
        self._store = member.auth
        self._passwords = passwords
        handlers: dict[str, AsyncUnary] = {
            name: self._logged(request, kind) for name, (request, kind) in LOGGED.items()
        }
        handlers["UserAdd"] = self.user_add
        handlers["UserChangePassword"] = self.user_change_password
        handlers["RoleGrantPermission"] = self._role_grant_permission
        for name in handlers.keys() - _QUESTIONS:
            handlers[name] = self._after_repeated_writes(handlers[name])
        handlers["Authenticate"] = self.authenticate
        self.coroutines: Mapping[str, AsyncUnary] = {
            f"/etcdserverpb.Auth/{name}": handler for name, handler in handlers.items()
        }

    def _logged(self, request_type: type[Message], kind: int) -> AsyncUnary:
        async def handle(call: int, payload: bytes, meta: Meta) -> Body:
            request, payload = strict.parse_logged(request_type, payload)
            return self._member.encode(await self._member.writes.request(kind, payload, request, meta=meta))

        return handle

    def _after_repeated_writes(self, change: AsyncUnary) -> AsyncUnary:
        """Return a handler that lets the writes pass which the previous change has outdated."""

        async def handle(call: int, payload: bytes, meta: Meta) -> Body:
            if seconds := self._member.outdated_writes.pause_seconds():
                await asyncio.sleep(seconds)
            return await change(call, payload, meta)

        return handle

    async def user_add(self, call: int, payload: bytes, meta: Meta) -> Body:
        request, _ = strict.parse_logged(AuthUserAddRequest, payload)
        if not request.options.no_password:
            request.hashedPassword = await self._hashed(request.password, meta)
        request.password = ""
        return await self._propose(_RAFT.AUTH_USER_ADD_FIELD_NUMBER, request, meta)

    async def user_change_password(self, call: int, payload: bytes, meta: Meta) -> Body:
        request, _ = strict.parse_logged(AuthUserChangePasswordRequest, payload)
        if request.password:
            request.hashedPassword = await self._hashed(request.password, meta)
            request.password = ""
        if request.hashedPassword:
            await self._check_takes_password(request.name, call, meta)
        return await self._propose(_RAFT.AUTH_USER_CHANGE_PASSWORD_FIELD_NUMBER, request, meta)

    async def _check_takes_password(self, name: str, call: int, meta: Meta) -> None:
        """Refuse a user that was added without a password. As in Go etcd, a log entry would give it none."""
        user = self._store.user(name)
        if (user is None or user.options.no_password) and not self._member.reads_are_current:
            await self._member.read_barrier(call, meta)  # this member may lack the user's addition
            user = self._store.user(name)
        if user is not None and user.options.no_password:
            self._member.identity.require_admin(meta)
            raise EtcdError(UNKNOWN, NO_PASSWORD_USER)

    async def _role_grant_permission(self, call: int, payload: bytes, meta: Meta) -> Body:
        """Grant a permission, in place of the role's earlier one for that range.

        A log entry replaces only the first of the permissions that begin at one key, and otherwise adds one.
        All members must apply it as Go etcd does. So if the earlier permission has stayed, two more entries
        revoke the range and grant it again. They are proposed together, so that members apply them in one
        turn, and no review of the watches finds the range missing.
        """
        request, _ = strict.parse_logged(AuthRoleGrantPermissionRequest, payload)
        answer = await self._propose(_RAFT.AUTH_ROLE_GRANT_PERMISSION_FIELD_NUMBER, request, meta)
        given = request.perm
        if not self._store.grants_more(request.name, given):
            return answer
        revoke = AuthRoleRevokePermissionRequest(role=request.name, key=given.key, range_end=given.range_end)
        try:
            _, answer = await asyncio.gather(
                self._revoke_if_granted(revoke, meta),
                self._propose(_RAFT.AUTH_ROLE_GRANT_PERMISSION_FIELD_NUMBER, request, meta),
            )
            if given.permType not in self._store.granted_for(request.name, given):  # they changed places
                raise errors.PERMISSION_NOT_GRANTED
        except EtcdError as error:
            # The error itself might tell a client that the call has had no effect.
            raise EtcdError(UNKNOWN, f"{_HALF_REPLACED} ({error.message})") from None
        return answer

    async def _revoke_if_granted(self, request: AuthRoleRevokePermissionRequest, meta: Meta) -> None:
        with suppress(errors.PERMISSION_NOT_GRANTED):  # another call has just revoked it
            await self._propose(_RAFT.AUTH_ROLE_REVOKE_PERMISSION_FIELD_NUMBER, request, meta)

    async def authenticate(self, call: int, payload: bytes, meta: Meta) -> Body:
        request = strict.parse(AuthenticateRequest, payload)
        if not self._member.reads_are_current:
            await self._wait_before_login(call, meta)
        while True:
            password = await self._check_password(request)
            entry = InternalAuthenticateRequest(name=request.name, simple_token=self._store.tokens.prefix())
            answer = await self._member.writes.request(AUTHENTICATE, entry.SerializeToString(), entry)
            if password == self._password_of(request.name):
                return self._member.encode(answer)
            _log.info("the password has been changed since it was checked; retrying")

    async def _wait_before_login(self, call: int, meta: Meta) -> None:
        """Wait for a read index. Go's client logs in without a deadline to resume a watch, and gives that
        watch up if the login fails. So a stranded member lets it try again."""
        try:
            await self._member.read_barrier(call, meta)
        except errors.TIMEOUT:
            is_repeated = meta.timeout_seconds is None and classify(meta, call) in REPEATING
            if self._member.stranding.cause and is_repeated:
                raise turned_away() from None
            raise

    def _password_of(self, name: str) -> bytes | None:
        """Return the user's password hash, or None if the user does not exist or has no password."""
        user = self._store.user(name)
        return None if user is None or user.options.no_password else user.password

    async def _check_password(self, request: AuthenticateRequest) -> bytes | None:
        """Verify the password and return the stored hash that it matches."""
        store = self._store
        if not store.enabled:
            raise errors.AUTH_NOT_ENABLED
        revision = store.revision
        user = store.user(request.name)
        stored = self._password_of(request.name)
        remembered = self._remembered if stored is not None else None
        if remembered is not None and remembered.has(revision, request.name, request.password):
            return stored
        if not await self._passwords.check(request.password, stored, self._password_of(ROOT)):
            raise self._refused(request.name, has_no_password=user is not None and user.options.no_password)
        if remembered is not None:
            remembered.note(revision, request.name, request.password)
        return stored

    @staticmethod
    def _refused(name: str, has_no_password: bool) -> EtcdError:
        """Log a failed login, and return its error."""
        error = EtcdError(UNKNOWN, NO_PASSWORD_USER) if has_no_password else errors.AUTH_FAILED()
        _log.warn("invalid authentication was requested", {"user": name, "error": error})
        return error

    async def _hashed(self, password: str, meta: Meta) -> str:
        check_length(password.encode())
        self._member.identity.require_admin(meta)  # hashing is expensive, so check first
        return base64.b64encode(await self._passwords.hash(password)).decode()

    async def _propose(self, kind: int, request: Message, meta: Meta) -> Body:
        answer = await self._member.writes.request(kind, request.SerializeToString(), request, meta=meta)
        return self._member.encode(answer)
