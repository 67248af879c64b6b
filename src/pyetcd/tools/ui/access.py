"""The actions of the view Access."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, Literal

from pyetcd import explore
from pyetcd.base.prefix_slips import escaped, slip_in
from pyetcd.client.errors import AuthenticationFailed, EtcdError, Unavailable
from pyetcd.explore.spans import NO_END
from pyetcd.explore.values import utf8
from pyetcd.net.passwords import flaw_of
from pyetcd.proto.errors import INVALID_AUTH_MANAGEMENT
from pyetcd.tools.ui.context import Context
from pyetcd.tools.ui.messages import fields

ACCESS: Final[dict[str, Literal["read", "write", "readwrite"]]] = {
    "read": "read",
    "write": "write",
    "readwrite": "readwrite",
}
_FIELDS_OF_SCOPES: Final = {  # whether each has a key, and an end
    "all": (False, False),
    "prefix": (True, False),
    "key": (True, False),
    "range": (True, True),
}
PASSWORD_BYTES_MAX: Final = 72
_HAS_NO_PASSWORD: Final = "no password user"  # in the refusal of a login or of a new password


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
    _check_name(user)
    _check_password(password)
    context.client.auth.add_user(user, _checked(password) if password else None)


def delete_user(context: Context, *, user: str) -> None:
    with _explaining_root():
        context.client.auth.delete_user(user)


def change_password(context: Context, *, user: str, password: str) -> bool:
    """Set a password, and return whether a login with it could be tried.

    Go etcd acknowledges and ignores the password of a user that was created without one. Only a login tells.
    """
    _check_password(password)
    client = context.client
    refusal = explore.Refused(
        f"{user} cannot log in with this password. etcd gives none to a user that was created without "
        "one. Delete the user, and create it with a password."
    )
    try:
        client.auth.change_password(user, _checked(password))
    except EtcdError as error:
        if _HAS_NO_PASSWORD not in error.message:
            raise
        raise refusal from None
    try:
        with client.at(client.endpoints, user=user, password=password) as trial:
            return bool(trial.auth.token())
    except Unavailable:
        return False
    except EtcdError as error:
        if not isinstance(error, AuthenticationFailed) and _HAS_NO_PASSWORD not in error.message:
            raise
        raise refusal from None


def grant_role(context: Context, *, user: str, role: str) -> None:
    context.client.auth.grant_role(user, role)


def revoke_role(context: Context, *, user: str, role: str) -> None:
    with _explaining_root():
        context.client.auth.revoke_role(user, role)


def add_role(context: Context, *, role: str) -> None:
    _check_name(role)
    context.client.auth.add_role(role)


def delete_role(context: Context, *, role: str) -> None:
    with _explaining_root():
        context.client.auth.delete_role(role)


def grant_permission(
    context: Context, *, role: str, access: str, scope: str, key: str = "", end: bytes = b""
) -> None:
    """Grant access to a `key`, a `prefix`, a `range` or `all` keys. An empty field never stands for all."""
    if access not in ACCESS:
        raise explore.Refused(f"access must be one of {', '.join(ACCESS)}")
    if _FIELDS_OF_SCOPES.get(scope) != (bool(key), bool(end)):
        raise explore.Refused("Name a key, a prefix or both ends of a range, or choose all keys.")
    first = explore.parse_key(key)
    if end in (b"", NO_END) and (slip := slip_in(key)):
        raise explore.Refused(f"The {scope} {slip}. If the keys really look so, write {escaped(first)}")
    if end and not explore.Span(first, end).holds(first):
        raise explore.Refused("The end of the range must come after its first key.")
    is_prefix = scope in ("prefix", "all")
    context.client.auth.grant_permission(role, ACCESS[access], first, prefix=is_prefix, end=end or None)


def revoke_permission(context: Context, *, role: str, key: bytes, end: bytes) -> None:
    context.client.auth.revoke_permission(role, key, end=end or None)


def _check_name(name: str) -> None:
    if name != name.strip():
        raise explore.Refused("A name must not begin or end with a blank, which nobody could see.")


def _check_password(password: str) -> None:
    """Refuse a password that bcrypt cannot take. A member's own refusal has the code of an outage."""
    if (size := len(utf8(password))) > PASSWORD_BYTES_MAX:
        raise explore.Refused(f"A password may have {PASSWORD_BYTES_MAX} bytes, and this one has {size}.")


def _checked(password: str) -> str:
    if flaw := flaw_of(password):
        raise explore.Refused(f"The password {flaw}.")
    return password


@contextmanager
def _explaining_root() -> Iterator[None]:
    try:
        yield
    except EtcdError as error:
        if error.message != INVALID_AUTH_MANAGEMENT.message:
            raise
        raise explore.Refused(
            "While authentication is on, the user root and its role root must stay."
        ) from None
