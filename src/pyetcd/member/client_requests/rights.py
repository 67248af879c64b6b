"""Keeps a command out of the log if it would follow the change that has taken its sender's right away.

Applying checks a write of keys against the auth revision. For other commands it checks at most the sender's
roles, and all members must apply as Go etcd does. So these are checked when they leave the queue:

* A command waits while the leader's log has an unapplied change of its sender's login, or of the role root.
  The applied state then says the same about that sender as the end of the log.
* A command of this member's client is checked like a new request, and fails with that request's error.
* A forwarded command is checked by the caller in its header. If it is dropped, its client times out.
* A leader that has restarted cannot tell when a password was set. So a follower checks its users' commands
  only once it has applied the earlier terms, and the leader answers for the changes of its own.
"""

from __future__ import annotations

from typing import Final

from pyetcd._native import FAILURES, Meta
from pyetcd.base import logs
from pyetcd.member.applying.state import ReplicatedState, decode
from pyetcd.member.client_requests.callers import Callers
from pyetcd.member.replication.proposal_queue import Verdict
from pyetcd.member.requests import QUEUED, LoggedRequest, Waiters, is_of_keys
from pyetcd.proto import errors
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.plain_put import Request
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import (
    AlarmRequest,
    AuthDisableRequest,
    AuthEnableRequest,
    AuthUserChangePasswordRequest,
    AuthUserDeleteRequest,
    AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest,
)
from pyetcd.raft import Compacted, Node
from pyetcd.store.auth.access import ROOT
from pyetcd.store.auth.caller import Caller
from pyetcd.store.auth.entries import ADMIN, EntryCallers

_RAFT: Final = InternalRaftRequest
_OF_USERS: Final = frozenset({_RAFT.LEASE_GRANT_FIELD_NUMBER, _RAFT.LEASE_REVOKE_FIELD_NUMBER})
_OF_ROOT: Final = frozenset(
    {_RAFT.COMPACTION_FIELD_NUMBER, _RAFT.ALARM_FIELD_NUMBER, _RAFT.DOWNGRADE_INFO_SET_FIELD_NUMBER}
)
APPLIED_FOR_ANYONE: Final = _OF_USERS | _OF_ROOT  # so a member may propose these without a caller
_EVERYONE: Final = ""  # in place of a user's name

_log = logs.get("auth")


class Rights:
    """Judges the proposals of one batch after another."""

    def __init__(self, state: ReplicatedState, node: Node, identity: Callers, waiters: Waiters) -> None:
        self._auth = state.auth
        self._position = state.position
        self._node = node
        self._identity = identity
        self._waiters = waiters
        self._callers = EntryCallers()
        self._term = 0  # to which `_changed_at` belongs
        self._changed_at: dict[str, int] = {}  # by user: the index by which its changes are applied
        self._changing: set[str] = set()  # the users whom the present batch changes
        self._refused: list[tuple[bytes, EtcdError]] = []  # from the present batch

    def judge(self, data: bytes) -> Verdict:
        """Decide whether a proposal joins the batch. Call `end_batch` once that has gone to raft."""
        if is_of_keys(data):
            return Verdict.GO
        command = _command_in(data)
        if command is None or not (command.kind in ADMIN or command.kind in APPLIED_FOR_ANYONE):
            return Verdict.GO
        caller = self._callers.of(data)
        if self.must_wait(caller):
            return Verdict.WAIT
        try:
            self._check(command, caller)
        except EtcdError as error:
            _log.warn("dropped a command whose sender has lost the right", {"user-name": caller.name})
            self._refused.append((data, error))
            return Verdict.DROP
        user = _user_changed_by(command.request)
        if user is not None and self._node.is_leader and self._auth.is_admin(caller):
            self._changing.add(user)
        return Verdict.GO

    def end_batch(self) -> None:
        """Note where the batch's changes of users are in the log, and fail the commands that were refused."""
        if self._changing:
            applied, last = self._position.index, self._node.last_index
            self._changed_at = {user: index for user, index in self._changed_at.items() if index > applied}
            self._changed_at.update(dict.fromkeys(self._changing, last))
            self._changing.clear()
        while self._refused:
            data, error = self._refused.pop(0)
            self._waiters.drop(data, error)

    def must_wait(self, caller: Caller) -> bool:
        """Return whether the applied state may not tell yet whether this caller has lost a right."""
        node = self._node
        if not node.is_leader:
            return bool(caller.name) and self._position.term != node.term
        if self._term != node.term:
            self._look_into_log()
        return self._is_changing(caller.name) or self._is_changing(_EVERYONE)

    def has_lost(self, caller: Caller, needs_root: bool) -> bool:
        """Return whether a change has taken the right that another member has found for this caller."""
        auth = self._auth
        if not auth.enabled:
            return False
        if not caller.name:
            return caller.revision > 0  # ANONYMOUS, and not the member itself
        if caller.revision >= auth.revision:
            return False
        is_lost = not auth.is_admin(caller) if needs_root else auth.lacks(caller)
        return is_lost or auth.has_seen_password_set(caller)

    def _is_changing(self, user: str) -> bool:
        return user in self._changing or self._changed_at.get(user, 0) > self._position.index

    def _look_into_log(self) -> None:
        """Note the unapplied changes that earlier leaders have appended."""
        self._term = self._node.term
        self._changed_at = {}
        try:
            entries = self._node.entries_after(self._position.index)
        except Compacted:  # a snapshot is replacing the state
            self._changed_at[_EVERYONE] = self._node.last_index
            return
        for entry in entries:
            command = None if entry.type or is_of_keys(entry.data) else _command_in(entry.data)
            user = None if command is None else _user_changed_by(command.request)
            if user is not None:
                self._changed_at[user] = entry.index

    def _check(self, command: LoggedRequest, caller: Caller) -> None:
        """Raise the error for the client of a command that must not be applied."""
        waiter = self._waiters.find(command.data)
        if waiter is not None and waiter.term == QUEUED and waiter.meta is not None:
            self._check_client(command, waiter.meta)
        elif command.kind in ADMIN:  # applying refuses all but root, and tells the client why
            if self._auth.enabled and self._auth.has_seen_password_set(caller):
                raise errors.TIMEOUT
        elif self.has_lost(caller, _needs_root(command)):
            raise errors.TIMEOUT

    def _check_client(self, command: LoggedRequest, meta: Meta) -> None:
        if command.kind in ADMIN:
            self._identity.caller(meta)
        elif _needs_root(command):
            self._identity.require_admin(meta)
        else:
            self._identity.require(meta)


def _command_in(data: bytes) -> LoggedRequest | None:
    try:
        return decode(data)
    except FAILURES:  # applying meets the same failure, and deals with it
        return None


def _needs_root(command: LoggedRequest) -> bool:
    request = command.request
    lists_alarms = isinstance(request, AlarmRequest) and request.action == AlarmRequest.GET
    return command.kind in _OF_ROOT and not lists_alarms


def _user_changed_by(request: Request) -> str | None:
    """Return the user whose login or role root a request may change, or None."""
    if isinstance(request, AuthEnableRequest | AuthDisableRequest):
        return _EVERYONE
    if isinstance(request, AuthUserDeleteRequest | AuthUserChangePasswordRequest):
        return request.name
    if isinstance(request, AuthUserRevokeRoleRequest) and request.role == ROOT:
        return request.name
    if isinstance(request, AuthUserGrantRoleRequest) and request.role == ROOT:
        return request.user
    return None
