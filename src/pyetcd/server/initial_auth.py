"""`--initial-auth`: gives a new cluster root and authentication, before this member serves a client.

A cluster is new if it was founded empty, and has had no change but those made here. That follows from the
replicated state, so a start after an interruption goes on, and any member may take any step. A step that two
members propose fails or has no effect the second time.
"""

from __future__ import annotations

import asyncio
import base64
import json
from concurrent.futures import Executor
from typing import Final

from google.protobuf.message import Message

from pyetcd.base import logs
from pyetcd.base.gotext import os_error
from pyetcd.member.applying.emptiness import has_applied_write
from pyetcd.member.member import Member
from pyetcd.net.passwords import flaw_of
from pyetcd.proto.auth_pb2 import User, UserAddOptions
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import (
    AuthEnableRequest,
    AuthRoleAddRequest,
    AuthUserAddRequest,
    AuthUserGrantRoleRequest,
)
from pyetcd.store.auth.access import ROOT
from pyetcd.store.auth.passwords import BYTES_MAX, hashed, matches
from pyetcd.store.auth.store import AuthStore
from pyetcd.store.storage.files import Files

POLL_SECONDS: Final = 0.02
RETRY_SECONDS: Final = 0.2

_log = logs.get("auth")


class BadRootPassword(Exception):
    """`--initial-root-password-file` cannot be used, or root has another password already."""


async def set_up_root(member: Member, files: Files, executor: Executor) -> None:
    """Return once authentication is on, or at once unless the cluster is new. Raises BadRootPassword.

    The member must have published itself, so that it has applied all earlier entries.
    """
    auth, config, loop = member.auth, member.config, asyncio.get_running_loop()
    is_restored = member.incarnation_guard.incarnation.is_restored
    if auth.enabled or is_restored or has_applied_write(member.state, apart_from_root=True):
        if not auth.enabled:
            _log.warn("authentication is off; --initial-auth leaves it so, because the cluster is not new")
        return
    enabled = asyncio.Event()  # it stays set if root disables authentication again at once
    auth.subscribe(enabled.set)
    user = await loop.run_in_executor(
        executor, _root, files, config.initial_root_password_file, member.bcrypt_cost, auth.user(ROOT)
    )
    # The leader goes first, because every member logs a warning for a step that fails.
    patience_end = loop.time() + config.election_timeout_ms / 1000
    while not enabled.is_set() and member.leader != member.id and loop.time() < patience_end:
        await asyncio.sleep(POLL_SECONDS)
    while not enabled.is_set():
        kind, request = _next_step(auth, user)
        try:
            await member.writes.request(kind, request.SerializeToString(), request)
        except EtcdError as error:
            _log.info(
                "a step of --initial-auth has failed; going on from the present state", {"error": error}
            )
            await asyncio.sleep(RETRY_SECONDS)


def _next_step(auth: AuthStore, user: AuthUserAddRequest) -> tuple[int, Message]:
    """Return the first missing request of those that `etcdctl` would send, with its kind of entry."""
    root = auth.user(ROOT)
    if root is None:
        return InternalRaftRequest.AUTH_USER_ADD_FIELD_NUMBER, user
    if ROOT not in auth.role_list().roles:
        return InternalRaftRequest.AUTH_ROLE_ADD_FIELD_NUMBER, AuthRoleAddRequest(name=ROOT)
    if ROOT not in root.roles:
        grant = AuthUserGrantRoleRequest(user=ROOT, role=ROOT)
        return InternalRaftRequest.AUTH_USER_GRANT_ROLE_FIELD_NUMBER, grant
    return InternalRaftRequest.AUTH_ENABLE_FIELD_NUMBER, AuthEnableRequest()


def _root(files: Files, path: str, cost: int, found: User | None) -> AuthUserAddRequest:
    """Return the request that adds root, with the password at `path` if there is one. Raises BadRootPassword.

    A root that is `found` must have that password, or authentication would lock the operator out. It is not
    changed, because a member that starts just then would take the cluster for not new, and serve it open.
    """
    password = _read_password(files, path) if path else b""
    if found is not None and not (matches(password, found.password) if path else found.options.no_password):
        which = f"lacks the password in {path}" if path else "has a password"
        raise BadRootPassword(
            f"the new cluster has a user root already, which {which}: give root's password in "
            "--initial-root-password-file, or start without --initial-auth and enable authentication yourself"
        )
    stored = base64.b64encode(hashed(password, cost)).decode() if path else ""
    return AuthUserAddRequest(name=ROOT, hashedPassword=stored, options=UserAddOptions(no_password=not path))


def _read_password(files: Files, path: str) -> bytes:
    """Return the one line of a file. Raises BadRootPassword."""
    about = f"--initial-root-password-file {path}"
    try:
        data = files.read(path)
        password = data.decode(json.detect_encoding(data)).rstrip("\r\n")
    except OSError as error:
        raise BadRootPassword(f"cannot read {about}: {os_error(error)}") from None
    except UnicodeDecodeError:
        raise BadRootPassword(f"{about} is not text; save it as UTF-8") from None
    if flaw := flaw_of(password):
        raise BadRootPassword(f"the password in {about} {flaw}")
    if len(password.encode()) > BYTES_MAX:
        raise BadRootPassword(f"the password in {about} has more than {BYTES_MAX} bytes")
    return password.encode()
