"""Applies the log entries about users and roles, and reads the caller from an entry's header.

`ADMIN` lists the entries that require the root role, like etcd's needAdminPermission. The store's method for
an entry makes any other permission check.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from google.protobuf.message import Message

from pyetcd.proto.raft_internal_pb2 import InternalAuthenticateRequest, InternalRaftRequest, RequestHeader
from pyetcd.proto.splice import BYTES, fields, varint_end
from pyetcd.store.auth.caller import NOBODY, Caller
from pyetcd.store.auth.store import AuthStore

CALLERS_MAX = 1000

_HEADER: Final = b"\xa2\x06"  # field 100 of InternalRaftRequest
_RAFT: Final = InternalRaftRequest

ADMIN: Final = frozenset(
    {
        _RAFT.AUTH_ENABLE_FIELD_NUMBER,
        _RAFT.AUTH_DISABLE_FIELD_NUMBER,
        _RAFT.AUTH_USER_ADD_FIELD_NUMBER,
        _RAFT.AUTH_USER_DELETE_FIELD_NUMBER,
        _RAFT.AUTH_USER_CHANGE_PASSWORD_FIELD_NUMBER,
        _RAFT.AUTH_USER_GRANT_ROLE_FIELD_NUMBER,
        _RAFT.AUTH_USER_REVOKE_ROLE_FIELD_NUMBER,
        _RAFT.AUTH_ROLE_ADD_FIELD_NUMBER,
        _RAFT.AUTH_ROLE_GRANT_PERMISSION_FIELD_NUMBER,
        _RAFT.AUTH_ROLE_REVOKE_PERMISSION_FIELD_NUMBER,
        _RAFT.AUTH_ROLE_DELETE_FIELD_NUMBER,
        _RAFT.AUTH_USER_LIST_FIELD_NUMBER,
        _RAFT.AUTH_ROLE_LIST_FIELD_NUMBER,
    }
)

_NOTHING: Final = b""


class AuthEntries:
    """Dispatches auth entries to the store."""

    def __init__(self, store: AuthStore) -> None:
        self._store = store
        self._changes: Mapping[int, Callable[[Any], None]] = {
            _RAFT.AUTH_ENABLE_FIELD_NUMBER: lambda request: store.enable(),
            _RAFT.AUTH_DISABLE_FIELD_NUMBER: lambda request: store.disable(),
            _RAFT.AUTH_USER_ADD_FIELD_NUMBER: store.user_add,
            _RAFT.AUTH_USER_DELETE_FIELD_NUMBER: store.user_delete,
            _RAFT.AUTH_USER_CHANGE_PASSWORD_FIELD_NUMBER: store.user_change_password,
            _RAFT.AUTH_USER_GRANT_ROLE_FIELD_NUMBER: store.user_grant_role,
            _RAFT.AUTH_USER_REVOKE_ROLE_FIELD_NUMBER: store.user_revoke_role,
            _RAFT.AUTH_ROLE_ADD_FIELD_NUMBER: store.role_add,
            _RAFT.AUTH_ROLE_DELETE_FIELD_NUMBER: store.role_delete,
            _RAFT.AUTH_ROLE_GRANT_PERMISSION_FIELD_NUMBER: store.role_grant_permission,
            _RAFT.AUTH_ROLE_REVOKE_PERMISSION_FIELD_NUMBER: store.role_revoke_permission,
        }
        self._questions: Mapping[int, Callable[[Any, Caller], Message]] = {
            _RAFT.AUTH_STATUS_FIELD_NUMBER: lambda request, caller: store.status(),
            _RAFT.AUTH_USER_GET_FIELD_NUMBER: store.user_get,
            _RAFT.AUTH_USER_LIST_FIELD_NUMBER: lambda request, caller: store.user_list(),
            _RAFT.AUTH_ROLE_GET_FIELD_NUMBER: store.role_get,
            _RAFT.AUTH_ROLE_LIST_FIELD_NUMBER: lambda request, caller: store.role_list(),
        }
        self.kinds: frozenset[int] = frozenset(
            {*self._changes, *self._questions, _RAFT.AUTHENTICATE_FIELD_NUMBER}
        )

    def apply(self, kind: int, request: Message, caller: Caller, index: int, told: bool) -> bytes:
        """Apply an entry and return the encoded response without its header, or raise EtcdError.

        `told` is true if a client of this member is waiting for the response.
        """
        if kind in ADMIN:
            self._store.check_admin(caller)
        change = self._changes.get(kind)
        if change is not None:
            change(request)
            return _NOTHING
        if isinstance(request, InternalAuthenticateRequest):
            return self._store.authenticate(request, index, told).SerializeToString()
        return self._questions[kind](request, caller).SerializeToString()


class EntryCallers:
    """Reads callers from the headers of entries that were proposed elsewhere, and caches them."""

    def __init__(self) -> None:
        self._known: dict[bytes, Caller] = {}  # keyed by the header without its request ID

    def of(self, data: bytes) -> Caller:
        """Return the caller of an entry. `data` must already be known to parse."""
        header = _header(data)
        if not header:
            return NOBODY
        said = header[varint_end(header, 1, len(header)) :] if header[0] == 8 else header
        if not said:
            return NOBODY
        caller = self._known.get(said)
        if caller is None:
            parsed = RequestHeader.FromString(header)
            caller = Caller(parsed.username, parsed.auth_revision)
            if len(self._known) >= CALLERS_MAX:
                self._known.clear()
            self._known[said] = caller
        return caller


def _header(data: bytes) -> bytes:
    """Return the entry's header. pyetcd encodes it first, and etcd last."""
    if data[:2] == _HEADER and len(data) > 2 and data[2] < 0x80:
        return data[3 : 3 + data[2]]
    for number, wire_type, at, behind in fields(data):
        if number == _RAFT.HEADER_FIELD_NUMBER and wire_type == BYTES:
            return data[at:behind]
    return b""
