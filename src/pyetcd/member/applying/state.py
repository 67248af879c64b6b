"""The replicated state: everything that the log decides, and what each kind of entry does to it.

**Applying is pure.** The effect of an entry depends only on the entry and on the state. It does not depend on
this member's quota, clock, memory or settings, or on the progress of its background work. Otherwise members
would differ. `apply` calls nothing in the rest of the member; it returns what the entry caused.
Two lease settings are exceptions, as in etcd: see docs/limits.md.

* A handler refuses an entry by raising EtcdError or NoRequest before it changes anything. Every member
  refuses the same entries. Any other exception is a failure of this member alone.
* With authentication on, the caller of an entry needs permission at the auth revision in force at that entry.
* The NOSPACE alarm refuses entries that write values. CORRUPT refuses all that read or write keys.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple, Protocol

from google.protobuf.message import DecodeError, Message

from pyetcd.base import logs
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.applying import configuration, old_entries
from pyetcd.member.applying.alarms import Alarms
from pyetcd.member.applying.position import Position
from pyetcd.member.applying.quota import cost_of
from pyetcd.member.requests import LoggedRequest
from pyetcd.proto import deep, errors
from pyetcd.proto.errors import UNKNOWN, EtcdError
from pyetcd.proto.membership_pb2 import (
    ClusterMemberAttrSetRequest,
    ClusterVersionSetRequest,
    DowngradeInfoSetRequest,
)
from pyetcd.proto.plain_put import (
    PlainPut,
    PlainPuts,
    PlainUpdate,
    Request,
    plain_put_of_entry,
    plain_puts_of_entry,
    plain_update_of_entry,
)
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.raft_pb2 import ConfChange
from pyetcd.proto.rpc_pb2 import (
    NONE,
    AlarmRequest,
    AlarmResponse,
    CompactionRequest,
    DeleteRangeRequest,
    LeaseCheckpointRequest,
    LeaseGrantRequest,
    LeaseRevokeRequest,
    PutRequest,
    RangeRequest,
    TxnRequest,
)
from pyetcd.proto.splice import field_varint
from pyetcd.raft import ConfChangeV2, Entry, InvalidConfChange, InvalidMessage, Node
from pyetcd.raft.codec import conf_change_of
from pyetcd.store.auth.caller import NOBODY
from pyetcd.store.auth.entries import AuthEntries, EntryCallers
from pyetcd.store.auth.requests import RequestChecks
from pyetcd.store.auth.store import AuthStore
from pyetcd.store.auth.tokens import Tokens
from pyetcd.store.cluster.bootstrap import BOOTSTRAP_TERM
from pyetcd.store.cluster.membership import Applied as AppliedChange
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.cluster.versions import LOWEST, Downgrade, Version
from pyetcd.store.lease.lessor import Held, Lessor
from pyetcd.store.mvcc.answer import Answer, Applied, Job, Unfinished, finish
from pyetcd.store.mvcc.compaction import CompactionConfig
from pyetcd.store.mvcc.existing import Existing
from pyetcd.store.mvcc.left_out import LeftOut
from pyetcd.store.mvcc.restore import Restored, restore, take_indexer
from pyetcd.store.mvcc.store import Store
from pyetcd.store.storage.backend import Backend

CHECKPOINTS_SINCE: Final = Version(3, 6)  # from this cluster version on, all members store lease checkpoints
NOTHING: Final[tuple[bytes, ...]] = ()
PUT: Final = InternalRaftRequest.PUT_FIELD_NUMBER
TXN: Final = InternalRaftRequest.TXN_FIELD_NUMBER
PUBLISH: Final = InternalRaftRequest.CLUSTER_MEMBER_ATTR_SET_FIELD_NUMBER

_log = logs.get("member")


class NoRequest(Exception):
    """The entry holds no request that a member could apply."""


class Effect:
    """A result of an entry to which the rest of the member must react."""


class NewTerm(Effect):
    """The first entry of a leader's term was applied."""


class VersionSet(Effect):
    """The cluster version was set."""

    def __init__(self, lowered: bool) -> None:
        self.lowered = lowered


class MembershipChanged(Effect):
    """A configuration change was applied, or refused with an error."""

    def __init__(self, request_id: int, result: AppliedChange | EtcdError) -> None:
        self.request_id = request_id
        self.result = result


type Outcome = Answer | Job[Answer] | Unfinished | Effect


class Parts(Protocol):
    """What the state needs of `opening.Opened`. The archive's replay supplies these without a log."""

    @property
    def backend(self) -> Backend: ...
    @property
    def position(self) -> Position: ...
    @property
    def cluster(self) -> Membership: ...
    @property
    def node(self) -> Node: ...


class LoadedDatabase(NamedTuple):
    """A database whose key index and leases have been read, so that it can be put to use in one step."""

    backend: Backend
    keys: Restored
    leases: Held


def decode(data: bytes) -> LoggedRequest:
    """Read the request in an entry. Raise DecodeError, EtcdError or NoRequest if there is none, and TooDeep
    if this member cannot tell."""
    put = plain_put_of_entry(data)
    if put is not None:
        return LoggedRequest(PUT, put, data)
    update = plain_update_of_entry(data)
    if update is not None:
        return LoggedRequest(TXN, update, data)
    puts = plain_puts_of_entry(data)
    if puts is not None:
        return LoggedRequest(TXN, puts, data)
    for field, value in deep.raft_request(data).ListFields():
        if field.number != InternalRaftRequest.HEADER_FIELD_NUMBER and isinstance(value, Message):
            return LoggedRequest(field.number, value, data)
    raise NoRequest("no request in the entry")


def _unknown(request: Message) -> Outcome:
    raise NoRequest(f"requests of type {request.DESCRIPTOR.name} are not known to this member")


def min_ttl_seconds(config: ServerConfig) -> int:
    """Return the minimum TTL: one and a half election timeouts, so that a lease outlives an election."""
    ticks = 3 * config.election_ticks // 2
    return math.ceil(ticks * config.heartbeat_interval_ms / 1000)


class ReplicatedState:
    """Keys, leases, members, alarms, users and the applied position, all stored in one database.

    `config`, `clock` and `background` serve the parts' own upkeep: compaction and the expiry of leases.
    `first_published` is shown the entry that publishes the cluster's first member.
    """

    def __init__(
        self,
        opened: Parts,
        tokens: Tokens,
        config: ServerConfig,
        clock: Callable[[], float],
        background: Callable[[Job[None]], None],
        first_published: Callable[[bytes], None] = lambda entry_data: None,
    ) -> None:
        self._first_published = first_published
        backend = self.backend = opened.backend
        self.position = opened.position
        self.cluster = opened.cluster
        self.alarms = Alarms(backend)
        self.auth = AuthStore(backend, tokens)
        self.checks = RequestChecks(self.auth, self._keys_of_lease)
        persists = config.feature("LeaseCheckpointPersist")
        self.lessor: Lessor = Lessor(
            backend,
            clock,
            lambda keys: self.store.delete_keys(keys),
            min_ttl=min_ttl_seconds(config),
            checkpoints=config.feature("LeaseCheckpoint"),
            persists_checkpoints=lambda: persists or (self.cluster.version or LOWEST) >= CHECKPOINTS_SINCE,
            background=background,
        )
        keys = finish(restore(backend, begun=take_indexer(backend)))
        self.lessor.replace(finish(self.lessor.read(backend, keys.leases, keys.index.keys)))
        compaction = CompactionConfig(
            config.effective_compaction_batch_limit, config.effective_compaction_sleep_interval_seconds
        )
        self.store: Store = Store(backend, self.lessor, background, keys, compaction)
        backend.before_commit = self.position.save
        self.is_unfinished = False  # the entry at `position` needs more turns
        self._node = opened.node
        self._auth_entries = AuthEntries(self.auth)
        self._callers = EntryCallers()
        self._caller = NOBODY  # of the current entry; valid only while authentication is on
        self._is_awaited = False  # a client of this member waits for the current entry's answer
        self._left_out: LeftOut | None = None  # of that answer
        request = InternalRaftRequest
        self._handlers: Mapping[int, Callable[[Any], Outcome]] = {
            request.RANGE_FIELD_NUMBER: self._range,
            request.PUT_FIELD_NUMBER: self._put,
            request.DELETE_RANGE_FIELD_NUMBER: self._delete_range,
            request.TXN_FIELD_NUMBER: self._txn,
            request.COMPACTION_FIELD_NUMBER: self._compact,
            request.LEASE_GRANT_FIELD_NUMBER: self._grant_lease,
            request.LEASE_REVOKE_FIELD_NUMBER: self._revoke_lease,
            request.LEASE_CHECKPOINT_FIELD_NUMBER: self._checkpoint_leases,
            request.ALARM_FIELD_NUMBER: self._alarm,
            request.CLUSTER_VERSION_SET_FIELD_NUMBER: self._set_version,
            request.CLUSTER_MEMBER_ATTR_SET_FIELD_NUMBER: self._set_attributes,
            request.DOWNGRADE_INFO_SET_FIELD_NUMBER: self._set_downgrade,
            **{kind: partial(self._apply_auth, kind) for kind in self._auth_entries.kinds},
        }

    @property
    def applied_index(self) -> int:
        """The last entry that is applied completely."""
        return self.position.index - self.is_unfinished

    def apply(self, entry: Entry, command: LoggedRequest | None) -> Outcome:
        """Apply the next entry. `command` is the request in it (see `decode`), or None if it has none."""
        position = self.position
        position.index, position.term = entry.index, entry.term
        if command is None:
            if entry.type:  # only EntryNormal is 0
                return self._change(entry)
            return Answer(self.store.revision, NOTHING) if entry.data else NewTerm()
        self._is_awaited = command.is_awaited
        self._left_out = command.left_out
        if self.auth.enabled:
            self._caller = (command.caller or NOBODY) if command.is_awaited else self._callers.of(entry.data)
        request = command.request
        if self.store.waits_for(request) and not self._is_outdated():
            return Unfinished(self._once_in_memory(command))
        if isinstance(request, PlainPut):  # compiled, a direct call is cheaper than one through the table
            return self._put(request)
        is_first = command.kind == PUBLISH and not self.cluster.has_served
        outcome = self._handlers.get(command.kind, _unknown)(request)
        if is_first and self.cluster.has_served:
            self._first_published(entry.data)
        return outcome

    def _is_outdated(self) -> bool:
        """Return whether the current entry's keys will be refused to its caller, so that it needs no page."""
        return self.auth.enabled and self._caller.revision < self.auth.revision

    def _once_in_memory(self, command: LoggedRequest) -> Job[Answer | Job[Answer]]:
        """Apply a request after a thread has fetched the pages that it reads."""
        while self.store.waits_for(command.request):
            yield
        outcome = self._handlers[command.kind](command.request)
        assert not isinstance(outcome, Effect), "only requests for keys wait for pages"
        return (yield from outcome.steps) if isinstance(outcome, Unfinished) else outcome

    def replace(self, database: LoadedDatabase) -> None:
        """Switch every part to the database from a leader's snapshot. This takes one step, because a part
        that still knew the old database must not write into the new one."""
        self.backend.replace(database.backend)
        self.store.replace(database.keys)
        self.position.load()
        self.cluster.load()
        self.alarms.load()
        self.auth.load()
        self.lessor.replace(database.leases)

    # Keys

    def _check_healthy(self) -> None:
        if self.alarms.corrupt:
            raise errors.CORRUPT

    def _check_space(self, request: Request) -> None:
        if self.alarms.no_space and cost_of(request):
            raise errors.NO_SPACE

    def _range(self, request: RangeRequest) -> Applied:
        self._check_healthy()
        if self.auth.enabled:
            self.auth.check_read(self._caller, request.key, request.range_end)
        return self.store.range(request)

    def _put(self, request: PutRequest | PlainPut) -> Applied:
        self._check_healthy()
        self._check_space(request)
        if self.auth.enabled:
            self.checks.put(self._caller, request)
        return self.store.put(request, self._left_out)

    def _delete_range(self, request: DeleteRangeRequest) -> Applied:
        self._check_healthy()
        if self.auth.enabled:
            self.checks.delete_range(self._caller, request)
        return self.store.delete_range(request, self._left_out)

    def _txn(self, request: TxnRequest | PlainUpdate | PlainPuts) -> Applied:
        self._check_healthy()
        self._check_space(request)
        if self.auth.enabled:
            self.checks.txn(self._caller, request)
        return self.store.txn(request, self._is_awaited, self._left_out)

    def _compact(self, request: CompactionRequest) -> Applied:
        self._check_healthy()
        self.store.compact(request.revision)
        return Answer(self.store.revision, NOTHING)

    # Leases

    def _grant_lease(self, request: LeaseGrantRequest) -> Applied:
        self._check_healthy()
        self._check_space(request)
        lease = self.lessor.grant(request.ID, request.TTL)
        return Answer(self.store.revision, [field_varint(2, lease.id) + field_varint(3, lease.ttl_seconds)])

    def _revoke_lease(self, request: LeaseRevokeRequest) -> Applied:
        self._check_healthy()
        if self.auth.enabled:
            self.checks.write_lease(self._caller, request.ID)
        deletion = self.lessor.revoke(request.ID)
        if deletion is not None:
            return Unfinished(self._after(deletion))
        return Answer(self.store.revision, NOTHING)

    def _after(self, steps: Job[None]) -> Job[Answer]:
        yield from steps
        return Answer(self.store.revision, NOTHING)

    def _checkpoint_leases(self, request: LeaseCheckpointRequest) -> Applied:
        for checkpoint in request.checkpoints:
            self.lessor.checkpoint(checkpoint.ID, checkpoint.remaining_TTL)
        return Answer(self.store.revision, NOTHING)

    # Users and roles

    def _keys_of_lease(self, lease_id: int) -> Existing:
        lease = self.lessor.lookup(lease_id)
        return self.store.existing(lease.keys if lease is not None else ())

    def _apply_auth(self, kind: int, request: Message) -> Applied:
        needs_answer = self._is_awaited or kind != InternalRaftRequest.AUTHENTICATE_FIELD_NUMBER
        body = self._auth_entries.apply(kind, request, self._caller, self.position.index, needs_answer)
        return Answer(self.store.revision, (body,) if body else NOTHING)

    # Alarms and the cluster

    def _alarm(self, request: AlarmRequest) -> Applied:
        response = AlarmResponse()
        if request.action == AlarmRequest.GET:
            response.alarms.extend(self.alarms.active(request.alarm))
        elif request.action == AlarmRequest.ACTIVATE and request.alarm != NONE:
            response.alarms.append(self.alarms.activate(request.memberID, request.alarm))
        elif request.action == AlarmRequest.DEACTIVATE:
            cleared = self.alarms.deactivate(request.memberID, request.alarm)
            response.alarms.extend([cleared] if cleared is not None else [])
        return Answer(self.store.revision, (response.SerializeToString(),))

    def _set_version(self, request: ClusterVersionSetRequest) -> VersionSet:
        try:
            version = Version.parse(request.ver)
        except ValueError as error:
            raise NoRequest(str(error)) from None
        return VersionSet(self.cluster.set_version(version))

    def _set_attributes(self, request: ClusterMemberAttrSetRequest) -> Applied:
        attributes = request.member_attributes
        self.cluster.set_attributes(request.member_ID, attributes.name, list(attributes.client_urls))
        return Answer(self.store.revision, NOTHING)

    def _set_downgrade(self, request: DowngradeInfoSetRequest) -> Applied:
        self.cluster.set_downgrade(Downgrade(request.enabled, request.ver if request.enabled else ""))
        return Answer(self.store.revision, NOTHING)

    def _change(self, entry: Entry) -> Outcome:
        try:
            applied = conf_change_of(entry)
            change = ConfChange.FromString(entry.data)
        except (DecodeError, InvalidMessage) as error:
            old_entries.tell_skipped(entry.index, str(error))
            return Answer(self.store.revision, NOTHING)
        if isinstance(applied, ConfChangeV2):  # etcd proposes none, and ends where it finds one
            old_entries.tell_skipped(entry.index, "joint consensus is not supported")
            return Answer(self.store.revision, NOTHING)
        try:
            self.cluster.validate(change)
            counted = self._node.apply_conf_change(applied)
        except (EtcdError, InvalidConfChange) as error:
            _log.error(
                "Validation on configuration change failed", {"index": entry.index, "error": str(error)}
            )
            refusal = error if isinstance(error, EtcdError) else EtcdError(UNKNOWN, str(error))
            return MembershipChanged(change.id, refusal)
        result = self.cluster.apply(change)
        self.position.conf_state = configuration.conf_state_of(self.cluster.list())
        if entry.term > BOOTSTRAP_TERM:  # raft counts all founders before their entries are applied
            configuration.check(counted, self.cluster, entry.index)
        return MembershipChanged(change.id, result)
