"""The auth store: checks permissions and applies changes to users and roles.

* Every change of a user or role raises the auth revision by one, both in memory and in the database.
* A user's effective permissions are computed on first use and cached until the revision changes.
* While authentication is enabled, neither the user `root` nor the role `root` can be deleted, and that user
  cannot lose that role.
* A token ends when its user is deleted or gets a password. The database has no room for the time of that, so
  a start or a snapshot dates each password that it has not seen before from the current revision.
* Entries carry hashed passwords. Entries from etcd before 3.5 carry plain ones, which every member hashes
  with the same salt.

Responses and errors match etcd's (server/auth/store.go).
"""

from __future__ import annotations

import base64
import re
from bisect import bisect_left
from collections.abc import Callable
from typing import Final

from pyetcd.base import logs
from pyetcd.proto import errors
from pyetcd.proto.auth_pb2 import Permission, Role, User, UserAddOptions
from pyetcd.proto.errors import UNKNOWN, EtcdError
from pyetcd.proto.raft_internal_pb2 import InternalAuthenticateRequest
from pyetcd.proto.rpc_pb2 import (
    AuthenticateResponse,
    AuthRoleAddRequest,
    AuthRoleDeleteRequest,
    AuthRoleGetRequest,
    AuthRoleGetResponse,
    AuthRoleGrantPermissionRequest,
    AuthRoleListResponse,
    AuthRoleRevokePermissionRequest,
    AuthStatusResponse,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
    AuthUserDeleteRequest,
    AuthUserGetRequest,
    AuthUserGetResponse,
    AuthUserGrantRoleRequest,
    AuthUserListResponse,
    AuthUserRevokeRoleRequest,
)
from pyetcd.store.auth.access import ROOT, Access
from pyetcd.store.auth.accounts import Accounts, AuthBackend, check_name
from pyetcd.store.auth.caller import Caller
from pyetcd.store.auth.intervals import OPEN_END, Intervals, is_range
from pyetcd.store.auth.passwords import hashed_alike
from pyetcd.store.auth.permission_order import with_permission, with_permission_as_formerly
from pyetcd.store.auth.tokens import Tokens, fingerprint

NO_PASSWORD_USER: Final = "auth: authentication failed, password was given for no password user"
CACHED_MAX = 10_000  # users whose permissions are cached

_BASE64: Final = re.compile(r"(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")

_log = logs.get("auth")


class AuthStore:
    """The auth state. `enabled` and `revision` are plain attributes, because hot paths read them."""

    def __init__(self, backend: AuthBackend, tokens: Tokens) -> None:
        self.enabled = False
        self.revision = 0
        self.tokens = tokens
        self._accounts = Accounts(backend)
        self._access: dict[str, Access] = {}
        self._passwords: dict[str, tuple[bytes, int]] = {}  # each user's hash, and the revision that set it
        self._loaded_revision = 0  # up to which those revisions are only upper bounds
        self._subscribers: list[Callable[[], None]] = []
        self._with_permission = with_permission
        self.load()

    def load(self) -> None:
        """Read the state from the database, at start-up or after a snapshot has replaced it."""
        self.revision = self._loaded_revision = self._accounts.revision
        self.enabled = self._accounts.enabled
        self._access.clear()
        if self.enabled:
            self.tokens.enable()
        else:
            self.tokens.disable()
        self._load_passwords()
        self._narrowed()

    def _load_passwords(self) -> None:
        former, self._passwords = self._passwords, {}
        for user in self._accounts.users():
            name = _text(user.name)
            if name in former and former[name][0] == user.password:
                self._passwords[name] = former.pop(name)
            else:
                self._passwords[name] = user.password, self.revision
        for name in former:
            self.tokens.invalidate(name)

    def subscribe(self, on_narrowed: Callable[[], None]) -> None:
        """Call `on_narrowed` after each change that may have taken a right away. It must not raise."""
        self._subscribers.append(on_narrowed)

    def _narrowed(self) -> None:
        if self.enabled:
            for subscriber in self._subscribers:
                subscriber()

    def has_ended(self, caller: Caller) -> bool:
        """Return whether the user has been deleted, or has got a password, since the caller's revision.

        Members may differ on this, so it must never decide how an entry is applied.
        """
        if caller.revision >= self.revision:
            return False
        known = self._passwords.get(caller.name)
        return known is None or known[1] > caller.revision

    def has_seen_password_set(self, caller: Caller) -> bool:
        """Return whether this member has applied an entry that gave the user a password after the caller's
        revision. Unlike `has_ended`, it is never true merely because of a start or a snapshot."""
        known = self._passwords.get(caller.name)
        return known is not None and known[1] > max(caller.revision, self._loaded_revision)

    def lacks(self, caller: Caller) -> bool:
        """Return whether there is no such user. A caller of a later revision may name one that is to come."""
        return caller.revision <= self.revision and caller.name not in self._passwords

    def check_exists(self, caller: Caller) -> None:
        """Raise PERMISSION_DENIED if the caller, usually the name in a certificate, is no user."""
        if self.lacks(caller):
            _log.warn(
                "refused a name that is no user's; to admit it, add a user of that name",
                {"user-name": caller.name},
            )
            raise errors.PERMISSION_DENIED

    def root(self) -> Caller | None:
        """Return the caller for the member's own requests, or None while authentication is disabled."""
        return Caller(ROOT, self.revision) if self.enabled else None

    def user(self, name: str) -> User | None:
        return self._accounts.user(name)

    def grants_more(self, name: str, given: Permission) -> bool:
        """Whether a role has a permission for the range of `given` that allows something else."""
        if given.permType not in (Permission.READ, Permission.WRITE):
            return False
        return any(kind != given.permType for kind in self.granted_for(name, given))

    def granted_for(self, name: str, given: Permission) -> list[int]:
        """Return the types of a role's permissions for exactly the range of `given`."""
        role = self._accounts.role(name)
        if role is None:
            return []
        return [each.permType for each in role.keyPermission if _span(each) == _span(given)]

    # Permission checks

    def check_read(self, caller: Caller, key: bytes, range_end: bytes) -> None:
        access = self._checked(caller)
        if access is not None and not access.is_root and not access.reads.has_range(key, range_end):
            raise errors.PERMISSION_DENIED

    def check_write(self, caller: Caller, key: bytes, range_end: bytes) -> None:
        access = self._checked(caller)
        if access is not None and not access.is_root and not access.writes.has_range(key, range_end):
            raise errors.PERMISSION_DENIED

    def check_read_from(self, caller: Caller, key: bytes) -> bytes | None:
        """Check that `key` is readable. Return the end of its permitted range, or None if unbounded."""
        access = self._checked(caller)
        return None if access is None or access.is_root else _end_of(access.reads, key)

    def check_write_from(self, caller: Caller, key: bytes) -> bytes | None:
        """Check that `key` is writable. Return the end of its permitted range, or None if unbounded."""
        access = self._checked(caller)
        return None if access is None or access.is_root else _end_of(access.writes, key)

    def _checked(self, caller: Caller) -> Access | None:
        """Validate the caller and return its permissions, or None while authentication is disabled."""
        if not self.enabled:
            return None
        if not caller.revision:
            raise errors.USER_EMPTY
        if caller.revision < self.revision:
            _log.warn(
                "request auth revision is less than current node auth revision",
                {
                    "current node auth revision": self.revision,
                    "request auth revision": caller.revision,
                    "error": "auth: revision in header is old",
                },
            )
            raise errors.AUTH_OLD_REVISION
        access = self.access_of(caller.name)
        if access is None:
            _log.error("cannot find a user for permission check", {"user-name": caller.name})
            raise errors.PERMISSION_DENIED
        return access

    def check_admin(self, caller: Caller) -> None:
        """Raise EtcdError if authentication is enabled and the caller lacks the root role."""
        if not self.enabled:
            return
        if not caller.name:
            raise errors.USER_EMPTY
        access = self.access_of(caller.name)
        if access is None:
            raise errors.USER_NOT_FOUND
        if not access.is_root:
            raise errors.PERMISSION_DENIED

    def is_admin(self, caller: Caller) -> bool:
        """Return whether `check_admin` would pass."""
        if not self.enabled:
            return True
        access = self.access_of(caller.name) if caller.name else None
        return access is not None and access.is_root

    def access_of(self, name: str) -> Access | None:
        """Return a user's permissions, or None if there is no such user."""
        access = self._access.get(name)
        if access is None:
            user = self._accounts.user(name)
            if user is None:
                return None
            found = [self._accounts.role(role) for role in user.roles]
            access = Access(_has_root_role(user), [role for role in found if role is not None])
            if len(self._access) >= CACHED_MAX:
                self._access.clear()
            self._access[name] = access
        return access

    def _changed(self) -> None:
        self.revision += 1
        self._accounts.revision = self.revision
        self._access.clear()

    # Enabling, disabling and logging in

    def enable(self) -> None:
        if self.enabled:
            _log.info("authentication is already enabled; ignored auth enable request")
            return
        root = self._accounts.user(ROOT)
        if root is None:
            raise errors.ROOT_USER_NOT_EXIST
        if not _has_root_role(root):
            raise errors.ROOT_ROLE_NOT_EXIST
        self._accounts.enabled = self.enabled = True
        self.tokens.enable()
        self._access.clear()
        self._narrowed()
        _log.info("enabled authentication")

    def disable(self) -> None:
        if not self.enabled:
            return
        self._accounts.enabled = self.enabled = False
        self._changed()
        self.tokens.disable()
        _log.info("disabled authentication")

    def status(self) -> AuthStatusResponse:
        return AuthStatusResponse(enabled=self.enabled, authRevision=self.revision)

    def authenticate(
        self, request: InternalAuthenticateRequest, index: int, told: bool
    ) -> AuthenticateResponse:
        """Assign a token for the entry at `index`. The proposer has already verified the password."""
        if not self.enabled:
            raise errors.AUTH_NOT_ENABLED
        user = self._accounts.user(request.name)
        if user is None or user.options.no_password:
            raise errors.AUTH_FAILED
        token = self.tokens.assign(request.name, self.revision, request.simple_token, index, told)
        _log.debug(
            "authenticated a user", {"user-name": request.name, "token-fingerprint": fingerprint(token)}
        )
        return AuthenticateResponse(token=token)

    # Users

    def user_add(self, request: AuthUserAddRequest) -> None:
        if not request.name:
            raise errors.USER_EMPTY
        name = check_name(request.name)
        if self._accounts.user(request.name) is not None:
            raise errors.USER_ALREADY_EXISTS
        options = UserAddOptions()
        if request.HasField("options"):
            options.CopyFrom(request.options)
        password = b""
        if not options.no_password:
            password = self._password(request.name, request.password, request.hashedPassword)
        self._accounts.put_user(User(name=name, password=password, options=options))
        self._changed()
        self._passwords[request.name] = password, self.revision
        _log.info("added a user", {"user-name": request.name})

    def user_delete(self, request: AuthUserDeleteRequest) -> None:
        if self.enabled and request.name == ROOT:
            _log.error("cannot delete 'root' user", {"user-name": request.name})
            raise errors.INVALID_AUTH_MANAGEMENT
        user = self._user(request.name)
        self._accounts.delete_user(request.name)
        self._changed()
        self.tokens.invalidate(request.name)
        self._passwords.pop(request.name, None)
        self._narrowed()
        _log.info("deleted a user", {"user-name": request.name, "user-roles": list(user.roles)})

    def user_change_password(self, request: AuthUserChangePasswordRequest) -> None:
        user = self._user(request.name)
        password = b""
        if not user.options.no_password:
            password = self._password(request.name, request.password, request.hashedPassword)
        user.name, user.password = request.name.encode(), password
        self._accounts.put_user(user)
        self._changed()
        self.tokens.invalidate(request.name)
        self._passwords[request.name] = password, self.revision
        self._narrowed()
        _log.info("changed a password of a user", {"user-name": request.name, "user-roles": list(user.roles)})

    def user_grant_role(self, request: AuthUserGrantRoleRequest) -> None:
        user = self._user(request.user)
        if request.role != ROOT:
            self._role(request.role)
        fields = {"user-name": request.user, "user-roles": list(user.roles)}
        if request.role in user.roles:
            _log.warn("ignored grant role request to a user", {**fields, "duplicate-role-name": request.role})
            return
        roles = sorted([*user.roles, request.role], key=str.encode)
        user.ClearField("roles")
        user.roles.extend(roles)
        self._accounts.put_user(user)
        self._changed()
        _log.info(
            "granted a role to a user", {**fields, "user-roles": roles, "added-role-name": request.role}
        )

    def user_revoke_role(self, request: AuthUserRevokeRoleRequest) -> None:
        if self.enabled and request.name == ROOT and request.role == ROOT:
            _log.error(
                "'root' user cannot revoke 'root' role",
                {"user-name": request.name, "role-name": request.role},
            )
            raise errors.INVALID_AUTH_MANAGEMENT
        user = self._user(request.name)
        old = list(user.roles)
        if not self._take_role(user, request.role):
            raise errors.ROLE_NOT_GRANTED
        self._changed()
        self._narrowed()
        _log.info(
            "revoked a role from a user",
            {
                "user-name": request.name,
                "old-user-roles": old,
                "new-user-roles": list(user.roles),
                "revoked-role-name": request.role,
            },
        )

    def user_get(self, request: AuthUserGetRequest, caller: Caller) -> AuthUserGetResponse:
        if request.name != caller.name:
            self.check_admin(caller)
        return AuthUserGetResponse(roles=self._user(request.name).roles)

    def user_list(self) -> AuthUserListResponse:
        return AuthUserListResponse(users=[_text(user.name) for user in self._accounts.users()])

    # Roles

    def role_add(self, request: AuthRoleAddRequest) -> None:
        if not request.name:
            raise errors.ROLE_EMPTY
        name = check_name(request.name)
        if self._accounts.role(request.name) is not None:
            raise errors.ROLE_ALREADY_EXISTS
        self._accounts.put_role(Role(name=name))
        self._changed()
        _log.info("created a role", {"role-name": request.name})

    def role_delete(self, request: AuthRoleDeleteRequest) -> None:
        if self.enabled and request.role == ROOT:
            _log.error("cannot delete 'root' role", {"role-name": request.role})
            raise errors.INVALID_AUTH_MANAGEMENT
        self._role(request.role)
        self._accounts.delete_role(request.role)
        for user in self._accounts.users():
            self._take_role(user, request.role)
        self._changed()
        self._narrowed()
        _log.info("deleted a role", {"role-name": request.role})

    def role_get(self, request: AuthRoleGetRequest, caller: Caller) -> AuthRoleGetResponse:
        if not self.is_admin(caller):
            user = self._accounts.user(caller.name)
            if user is None or request.role not in user.roles:
                self.check_admin(caller)
        role = self._role(request.role)
        if request.role == ROOT:
            everything = Permission(permType=Permission.READWRITE, range_end=OPEN_END)
            return AuthRoleGetResponse(perm=[everything])
        return AuthRoleGetResponse(perm=role.keyPermission)

    def role_list(self) -> AuthRoleListResponse:
        return AuthRoleListResponse(roles=[_text(role.name) for role in self._accounts.roles()])

    def use_former_order(self, former: bool) -> None:
        """Sort permissions as 0.6.0 did, or as Go etcd does. Only an archive's replay may choose."""
        self._with_permission = with_permission_as_formerly if former else with_permission

    def role_grant_permission(self, request: AuthRoleGrantPermissionRequest) -> None:
        if not request.HasField("perm"):
            raise errors.PERMISSION_NOT_GIVEN
        given = request.perm
        if not is_range(given.key, given.range_end):
            raise errors.INVALID_AUTH_MANAGEMENT
        role = self._role(request.name)
        permissions = list(role.keyPermission)
        at = bisect_left(permissions, given.key, key=_key)
        if at < len(permissions) and _span(permissions[at]) == _span(given):
            permissions[at].permType = given.permType
        else:
            added = Permission(permType=given.permType, key=given.key, range_end=given.range_end)
            role = Role(name=role.name, keyPermission=self._with_permission(permissions, added))
        self._accounts.put_role(role)
        self._changed()
        self._narrowed()  # it may have replaced a wider permission
        _log.info(
            "granted/updated a permission to a user",
            {
                "user-name": request.name,
                "permission-name": _permission_name(given.permType),
                "key": _text(given.key),
                "range-end": _text(given.range_end),
            },
        )

    def role_revoke_permission(self, request: AuthRoleRevokePermissionRequest) -> None:
        role = self._role(request.role)
        span = request.key, request.range_end
        kept = [permission for permission in role.keyPermission if _span(permission) != span]
        if len(kept) == len(role.keyPermission):
            raise errors.PERMISSION_NOT_GRANTED
        self._accounts.put_role(Role(name=role.name, keyPermission=kept))
        self._changed()
        self._narrowed()
        _log.info(
            "revoked a permission on range",
            {
                "role-name": request.role,
                "key": _text(request.key),
                "range-end": _text(request.range_end),
            },
        )

    # Helpers

    def _user(self, name: str) -> User:
        user = self._accounts.user(name)
        if user is None:
            raise errors.USER_NOT_FOUND
        return user

    def _role(self, name: str) -> Role:
        role = self._accounts.role(name)
        if role is None:
            raise errors.ROLE_NOT_FOUND
        return role

    def _take_role(self, user: User, name: str) -> bool:
        """Remove the role from the user. Return whether the user had it."""
        kept = [role for role in user.roles if role != name]
        if len(kept) == len(user.roles):
            return False
        user.ClearField("roles")
        user.roles.extend(kept)
        self._accounts.put_user(user)
        return True

    def _password(self, name: str, plain: str, hashed: str) -> bytes:
        if plain and not hashed:
            return hashed_alike(plain.encode(), f"{name} {self.revision}".encode())
        text = hashed.replace("\r", "").replace("\n", "")
        if _BASE64.fullmatch(text) is None:
            raise EtcdError(UNKNOWN, NO_PASSWORD_USER)
        return base64.b64decode(text)


def _end_of(permitted: Intervals, key: bytes) -> bytes | None:
    end = permitted.end_of(key)
    if end == key:
        raise errors.PERMISSION_DENIED
    return end


def _has_root_role(user: User) -> bool:
    """Use a binary search, like etcd. A user's roles are sorted."""
    at = bisect_left(user.roles, ROOT.encode(), key=str.encode)
    return at < len(user.roles) and user.roles[at] == ROOT


def _key(permission: Permission) -> bytes:
    return permission.key


def _span(permission: Permission) -> tuple[bytes, bytes]:
    return permission.key, permission.range_end


def _text(name: bytes) -> str:
    return name.decode("utf-8", "backslashreplace")


def _permission_name(kind: int) -> str:
    return Permission.Type.Name(kind) if kind in Permission.Type.values() else ""
