"""Tells what the current user may read, and who may read or write a key."""

from __future__ import annotations

import json
from base64 import urlsafe_b64decode
from contextlib import suppress
from dataclasses import dataclass

from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import PermissionDenied
from pyetcd.explore.spans import FIRST_KEY, NO_END, Span, clipped, merged
from pyetcd.proto.namespace import prefixed_span

ROOT = "root"


@dataclass(frozen=True, slots=True)
class Grant:
    """A role's permission for a range, or for one key if `range_end` is empty."""

    role: str
    key: bytes
    range_end: bytes
    read: bool
    write: bool

    @property
    def prefix(self) -> bytes | None:
        """The prefix that the range stands for, if there is one."""
        return next((each for each in (b"", self.key) if Span.of_prefix(each) == _span(self)), None)


@dataclass(frozen=True, slots=True)
class Rights:
    """`is_root` is also true while authentication is off."""

    user: str
    auth_enabled: bool
    is_root: bool
    grants: list[Grant]


@dataclass(frozen=True, slots=True)
class Access:
    """What a user may do with a key, and through which roles."""

    user: str
    read: bool
    write: bool
    roles: list[str]


@dataclass(frozen=True, slots=True)
class Accounts:
    """Each user's roles, and each role's permissions."""

    auth_enabled: bool
    users: dict[str, list[str]]
    roles: dict[str, list[Grant]]

    def who_may(self, key: bytes) -> list[Access]:
        """List the users who may read or write a key while authentication is on."""
        grants_of = self.roles | {ROOT: [Grant(ROOT, FIRST_KEY, NO_END, True, True)]}
        found = []
        for user, roles in self.users.items():
            grants = [each for role in roles for each in grants_of.get(role, []) if _span(each).holds(key)]
            if grants:
                read, write = any(each.read for each in grants), any(each.write for each in grants)
                found.append(Access(user, read, write, sorted({each.role for each in grants})))
        return found


def accounts(client: Client) -> Accounts:
    """Read all users and roles. This needs the root role."""
    users = {user: client.auth.roles_of(user) for user in client.auth.users()}
    roles = {role: _grants(client, role) for role in client.auth.roles()}
    return Accounts(client.auth.enabled(), users, roles)


def rights(client: Client) -> Rights:
    """Read the permissions of the client's own user, which etcd allows every user to do."""
    user = _user_of(client)
    if not client.auth.enabled():
        return Rights(user, False, True, [])
    if not user:
        with suppress(PermissionDenied):
            client.auth.users()
            return Rights(user, True, True, [])
    roles = client.auth.roles_of(user) if user else []
    grants = [grant for role in roles if role != ROOT for grant in _grants(client, role)]
    return Rights(user, True, ROOT in roles, grants)


def readable(client: Client, prefix: bytes = b"") -> list[Span]:
    """Return the ranges under a prefix that the user may read, in order, without the client's namespace."""
    own, whole, namespace = rights(client), Span.of_prefix(prefix), client.config.namespace
    if own.is_root:
        return [whole]
    granted = merged(_span(each) for each in own.grants if each.read)
    return [
        Span(
            key.removeprefix(namespace), end.removeprefix(namespace) if end.startswith(namespace) else NO_END
        )
        for key, end in clipped(granted, Span(*prefixed_span(namespace, *whole)))
    ]


def _span(grant: Grant) -> Span:
    return Span(grant.key or FIRST_KEY, grant.range_end or grant.key + b"\0")


def _grants(client: Client, role: str) -> list[Grant]:
    permissions = client.auth.permissions(role)
    return [Grant(role, key, end, access != "write", access != "read") for access, key, end in permissions]


def _user_of(client: Client) -> str:
    """Take the name from the login, the token or the certificate. etcd has no request that reports it."""
    config = client.config
    if config.user:
        return config.user
    with suppress(ValueError, LookupError, TypeError):
        if config.token:
            return str(json.loads(urlsafe_b64decode(config.token.split(".")[1] + "=="))["username"])
        if config.tls and config.tls.cert:
            from cryptography import x509

            subject = x509.load_pem_x509_certificate(config.tls.cert).subject
            return str(subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)[-1].value)
    return ""
