"""`user add`, `delete`, `get`, `list`, `passwd`, `grant-role` and `revoke-role`.

They wait for a server as long as it takes, whatever `--command-timeout` says, as in etcdctl.
"""

from __future__ import annotations

import sys

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.formats.output import emit
from pyetcd.cli.etcdctl.session import Session
from pyetcd.cli.etcdctl.settings import ask_password, read_password
from pyetcd.cli.exits import BAD_ARGS, Exit
from pyetcd.net.dialing import Deadline
from pyetcd.net.passwords import flaw_of
from pyetcd.proto.lite import Message


def auth_call(session: Session, method: str, request: Message, *, reads: bool = False) -> Message:
    """Call a user or role method of the Auth service, without a deadline."""
    path, answer = f"/etcdserverpb.Auth/{method}", f"etcdserverpb.Auth{method}Response"
    return session.call(path, request, answer, reads=reads, deadline=Deadline())


def add(call: Invocation) -> None:
    user, password = _new_user(call)
    session = Session(call)
    options = Message("authpb.UserAddOptions", no_password=not password)
    request = Message("etcdserverpb.AuthUserAddRequest", name=user, password=password, options=options)
    session.printer.done(f"User {user} created", auth_call(session, "UserAdd", request))


def delete(call: Invocation) -> None:
    (user,) = call.args
    session = Session(call)
    answer = auth_call(session, "UserDelete", Message("etcdserverpb.AuthUserDeleteRequest", name=user))
    session.printer.done(f"User {user} deleted", answer)


def get(call: Invocation) -> None:
    (user,) = call.args
    session = Session(call)
    request = Message("etcdserverpb.AuthUserGetRequest", name=user)
    answer = auth_call(session, "UserGet", request, reads=True)
    if not call.on("detail"):
        session.printer.user_get(user, answer)
        return
    emit(f"User: {user}\n")
    for role in answer.texts("roles"):
        emit("\n")
        asked = Message("etcdserverpb.AuthRoleGetRequest", role=role)
        session.printer.role_get(role, auth_call(session, "RoleGet", asked, reads=True))


def list_users(call: Invocation) -> None:
    session = Session(call)
    answer = auth_call(session, "UserList", Message("etcdserverpb.AuthUserListRequest"), reads=True)
    session.printer.user_list(answer)


def change_password(call: Invocation) -> None:
    (user,) = call.args
    password = _checked(_password_of(call, user))
    session = Session(call)
    request = Message("etcdserverpb.AuthUserChangePasswordRequest", name=user, password=password)
    session.printer.done("Password updated", auth_call(session, "UserChangePassword", request))


def grant_role(call: Invocation) -> None:
    user, role = call.args
    session = Session(call)
    request = Message("etcdserverpb.AuthUserGrantRoleRequest", user=user, role=role)
    answer = auth_call(session, "UserGrantRole", request)
    session.printer.done(f"Role {role} is granted to user {user}", answer)


def revoke_role(call: Invocation) -> None:
    user, role = call.args
    session = Session(call)
    request = Message("etcdserverpb.AuthUserRevokeRoleRequest", name=user, role=role)
    answer = auth_call(session, "UserRevokeRole", request)
    session.printer.done(f"Role {role} is revoked from user {user}", answer)


def _new_user(call: Invocation) -> tuple[str, str]:
    """Return the name and the password for `user add`. Without a password, only a certificate logs in."""
    (user,) = call.args
    if call.on("no-password"):
        if call.text("new-user-password"):
            raise Exit(BAD_ARGS, "--no-password and --new-user-password exclude each other")
        return user, ""
    if call.flags["new-user-password"].changed:
        return user, _checked(call.text("new-user-password"))
    name, colon, password = user.partition(":")
    if colon and not name:
        raise Exit(BAD_ARGS, "empty user name is not allowed")
    if not colon:
        password = _password_of(call, user)
        if not password and not call.on("interactive") and _has_pressed_enter():
            # etcd's own tests add a user by pressing Enter here. Nobody may log in with an empty password.
            print(f"Warning: without a password, {user} logs in only with a certificate.", file=sys.stderr)
            return user, ""
    return name, _checked(password)


def _has_pressed_enter() -> bool:
    """Return whether a terminal has given a line, which it has not after Ctrl-D."""
    from pyetcd.cli.etcdctl.stdin import STDIN

    return STDIN.is_terminal and STDIN.number > 0


def _password_of(call: Invocation, user: str) -> str:
    """Prompt twice for a new password. With --interactive=false, take the next line of stdin."""
    if not call.on("interactive"):
        return read_password()
    password = ask_password(f"Password of {user}: ")
    if password and ask_password(f"Type password of {user} again for confirmation: ") != password:
        raise Exit(BAD_ARGS, "given passwords are different")
    return password


def _checked(password: str) -> str:
    if flaw := flaw_of(password):
        raise Exit(BAD_ARGS, f"the password {flaw}" if password else "empty password")
    return password
