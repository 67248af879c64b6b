"""The actions of the view Access."""

from __future__ import annotations

from typing import Final, Literal

from pyetcd import explore
from pyetcd.ui.context import Context
from pyetcd.ui.messages import fields

ACCESS: Final[dict[str, Literal["read", "write", "readwrite"]]] = {
    "read": "read",
    "write": "write",
    "readwrite": "readwrite",
}


def rights(context: Context) -> object:
    own = explore.rights(context.client)
    context.is_root = own.is_root
    return fields(own) | {"grants": [fields(grant, "prefix") for grant in own.grants]}


def accounts(context: Context) -> object:
    found = explore.accounts(context.client)
    roles = {name: [fields(grant, "prefix") for grant in grants] for name, grants in found.roles.items()}
    return fields(found) | {"roles": roles}


def who_may(context: Context, *, key: bytes) -> object:
    found = explore.accounts(context.client)
    return {"auth_enabled": found.auth_enabled, "users": found.who_may(key)}


def add_user(context: Context, *, user: str, password: str) -> None:
    """A user without a password signs in with a client certificate."""
    context.client.auth.add_user(user, password or None)


def delete_user(context: Context, *, user: str) -> None:
    context.client.auth.delete_user(user)


def change_password(context: Context, *, user: str, password: str) -> None:
    context.client.auth.change_password(user, password)


def grant_role(context: Context, *, user: str, role: str) -> None:
    context.client.auth.grant_role(user, role)


def revoke_role(context: Context, *, user: str, role: str) -> None:
    context.client.auth.revoke_role(user, role)


def add_role(context: Context, *, role: str) -> None:
    context.client.auth.add_role(role)


def delete_role(context: Context, *, role: str) -> None:
    context.client.auth.delete_role(role)


def grant_permission(
    context: Context, *, role: str, access: str, key: bytes, prefix: bool, end: bytes
) -> None:
    if access not in ACCESS:
        raise explore.Refused(f"access must be one of {', '.join(ACCESS)}")
    context.client.auth.grant_permission(role, ACCESS[access], key, prefix=prefix, end=end or None)


def revoke_permission(context: Context, *, role: str, key: bytes, end: bytes) -> None:
    context.client.auth.revoke_permission(role, key, end=end or None)
