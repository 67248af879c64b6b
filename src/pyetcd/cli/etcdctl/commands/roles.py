"""`role add`, `delete`, `get`, `list`, `grant-permission` and `revoke-permission`."""

from __future__ import annotations

from pyetcd.base.gotext import quote
from pyetcd.base.prefix_slips import slip_in
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.commands.users import auth_call
from pyetcd.cli.etcdctl.session import Session, raw
from pyetcd.cli.exits import BAD_ARGS, Exit
from pyetcd.proto.key_ranges import prefix_end
from pyetcd.proto.lite import Message

PERMISSIONS = {"READ": 0, "WRITE": 1, "READWRITE": 2}
SMALLEST_KEY = OPEN_END = b"\0"


def add(call: Invocation) -> None:
    (role,) = call.args
    session = Session(call)
    answer = auth_call(session, "RoleAdd", Message("etcdserverpb.AuthRoleAddRequest", name=role))
    session.printer.done(f"Role {role} created", answer)


def delete(call: Invocation) -> None:
    (role,) = call.args
    session = Session(call)
    answer = auth_call(session, "RoleDelete", Message("etcdserverpb.AuthRoleDeleteRequest", role=role))
    session.printer.done(f"Role {role} deleted", answer)


def get(call: Invocation) -> None:
    (role,) = call.args
    session = Session(call)
    request = Message("etcdserverpb.AuthRoleGetRequest", role=role)
    session.printer.role_get(role, auth_call(session, "RoleGet", request, reads=True))


def list_roles(call: Invocation) -> None:
    session = Session(call)
    answer = auth_call(session, "RoleList", Message("etcdserverpb.AuthRoleListRequest"), reads=True)
    session.printer.role_list(answer)


def grant_permission(call: Invocation) -> None:
    role, kind = call.args[:2]
    permission = PERMISSIONS.get(kind.upper())
    if permission is None:
        raise Exit(BAD_ARGS, f"invalid permission type: {kind}")
    key, end = _span(call, call.args[2:])
    if (call.on("prefix") or end in (b"", OPEN_END)) and (slip := slip_in(call.args[2])):
        remedy = "grant a range from <key> to <endkey>, or use `etcdctl apply`"
        raise Exit(BAD_ARGS, f"{quote(key)} {slip}. If the keys really look so, {remedy}")
    session = Session(call)
    given = Message("authpb.Permission", permType=permission, key=key, range_end=end)
    request = Message("etcdserverpb.AuthRoleGrantPermissionRequest", name=role, perm=given)
    session.printer.done(f"Role {role} updated", auth_call(session, "RoleGrantPermission", request))


def revoke_permission(call: Invocation) -> None:
    role, shown = call.args[:2]
    key, end = _span(call, call.args[1:])
    session = Session(call)
    request = Message("etcdserverpb.AuthRoleRevokePermissionRequest", role=role, key=key, range_end=end)
    what = f"key {shown}"
    if end == OPEN_END:
        what = f"range [{shown}, <open ended>"
    elif end:
        what = f"range [{shown}, {end.decode('utf-8', 'surrogateescape')})"
    answer = auth_call(session, "RoleRevokePermission", request)
    session.printer.done(f"Permission of {what} is revoked from role {role}", answer)


def _span(call: Invocation, words: list[str]) -> tuple[bytes, bytes]:
    """Return the key and range end of a permission."""
    prefix, from_key = call.on("prefix"), call.on("from-key")
    key = raw(words[0])
    if len(words) > 1:
        if prefix or from_key:
            flag = "--prefix" if prefix else "--from-key"
            raise Exit(BAD_ARGS, f"unexpected endkey argument with {flag} flag")
        if words[1] and not key:
            raise Exit(BAD_ARGS, "the key before endkey is empty: name the first key of the range")
        return key or SMALLEST_KEY, raw(call.range_end(words[1]))
    if prefix and from_key:
        raise Exit(BAD_ARGS, "--from-key and --prefix flags are mutually exclusive")
    if prefix and key:
        return key, prefix_end(key)
    return key or SMALLEST_KEY, OPEN_END if prefix or from_key else b""
