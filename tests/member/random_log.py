"""Generates a random log: valid and odd requests of all kinds, membership changes, the empty entries of new
leaders, and entries that hold no request."""

from __future__ import annotations

import random
from base64 import b64encode
from collections.abc import Callable

from google.protobuf.message import Message

from pyetcd.member.member import Member
from pyetcd.proto.auth_pb2 import Permission, UserAddOptions
from pyetcd.proto.plain_put import PlainPut, PlainUpdate
from pyetcd.proto.raft_internal_pb2 import InternalAuthenticateRequest
from pyetcd.proto.rpc_pb2 import (
    CORRUPT,
    NOSPACE,
    AlarmRequest,
    AuthDisableRequest,
    AuthEnableRequest,
    AuthRoleAddRequest,
    AuthRoleDeleteRequest,
    AuthRoleGetRequest,
    AuthRoleGrantPermissionRequest,
    AuthRoleListRequest,
    AuthRoleRevokePermissionRequest,
    AuthStatusRequest,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
    AuthUserDeleteRequest,
    AuthUserGetRequest,
    AuthUserGrantRoleRequest,
    AuthUserListRequest,
    AuthUserRevokeRoleRequest,
    CompactionRequest,
    Compare,
    DeleteRangeRequest,
    LeaseCheckpoint,
    LeaseCheckpointRequest,
    LeaseGrantRequest,
    LeaseRevokeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from pyetcd.raft import EntryType
from pyetcd.store.auth.caller import Caller
from pyetcd.store.cluster import changes
from pyetcd.store.cluster.bootstrap import publish, set_downgrade, set_version
from pyetcd.store.cluster.members import new_member
from pyetcd.store.cluster.versions import Version
from tests.member.driven_members import Log

KEYS = 30
LEASES = 5
MANY = 1400  # keys that are there at times, more than a step looks at
HASHED = b64encode(b"no password").decode()
USERS = ("root", "anna", "bert")
ROLES = ("root", "few", "many")
SPANS = {"root": (b"", b""), "few": (b"k", b"l"), "many": (b"m", b"\0")}


class Author:
    """Writes a log. It consults a member that applies the log, so that most requests have an effect."""

    def __init__(self, seed: int, log: Log, member: Member) -> None:
        self.chance = random.Random(seed)
        self._log = log
        self._member = member
        self._first = set(member.cluster.members)  # who stays, the leader among them
        self._kinds: list[tuple[int, Callable[[], None]]] = [
            (24, lambda: self._ask(self._put())),
            (4, lambda: self._ask(self._deletion())),
            (14, lambda: self._ask(self._txn())),
            (4, self._many),
            (2, self._delete_leased),
            (2, lambda: self._ask(self._range())),
            (3, self._compact),
            (5, self._grant_or_revoke),
            (2, self._checkpoint),
            (10, self._users_and_roles),
            (3, self._authenticate_or_ask),
            (1, self._alarm),
            (4, self._change_members),
            (2, self._cluster),
            (1, lambda: self._say(b"")),
            (1, self._garbage),
        ]

    def write(self) -> None:
        """Add an entry, or a few."""
        weights, kinds = zip(*self._kinds, strict=True)
        (kind,) = self.chance.choices(kinds, weights)
        kind()

    def _ask(self, request: Message, user: str = "") -> None:
        """Add a request, from `user` if one is given."""
        auth = self._member.auth
        caller = None
        if auth.enabled:
            outdated = not user and self.chance.random() < 0.03
            caller = Caller(user or self.chance.choice(("root", *USERS)), auth.revision - outdated)
        self._log.ask(request, caller)

    def _say(self, data: bytes, type: EntryType = EntryType.EntryNormal) -> None:
        self._log.add(data, int(type))

    # Keys

    def _key(self) -> bytes:
        return b"k%02d" % self.chance.randrange(KEYS)

    def _span(self) -> tuple[bytes, bytes]:
        """A key and a range end: one key, a few, some of the many, all of them, everything."""
        one, few = (self._key(), b""), (self._key(), self._key())
        some = b"many%04d" % self.chance.randrange(MANY), b"many%04d" % self.chance.randrange(MANY)
        return self.chance.choice((one, one, one, few, few, some, (b"m", b"n"), (b"\0", b"\0")))

    def _flag(self, one_in: int = 4) -> bool:
        return self.chance.randrange(one_in) == 0

    def _revision(self) -> int:
        return self.chance.choice((0, 0, 0, self.chance.randint(-1, self._member.store.revision + 1)))

    def _put(self) -> PutRequest:
        chance = self.chance
        keeps_value, keeps_lease = self._flag(10), self._flag(10)
        return PutRequest(
            key=self._key(),
            value=b"" if keeps_value else chance.randbytes(chance.choice((0, 1, 20, 20, 4000))),
            lease=0 if keeps_lease else chance.choice((0, 0, chance.randint(1, LEASES))),
            prev_kv=self._flag(),
            ignore_value=keeps_value,
            ignore_lease=keeps_lease,
        )

    def _deletion(self) -> DeleteRangeRequest:
        key, range_end = self._span()
        return DeleteRangeRequest(key=key, range_end=range_end, prev_kv=self._flag(2))

    def _range(self) -> RangeRequest:
        key, range_end = self._span()
        chance = self.chance
        return RangeRequest(
            key=key,
            range_end=range_end,
            revision=self._revision(),
            limit=chance.choice((0, 0, 1, 700)),
            sort_order=chance.randrange(3),
            sort_target=chance.randrange(5),
            count_only=self._flag(8),
            keys_only=self._flag(8),
            min_mod_revision=chance.choice((0, 0, 5)),
        )

    def _compare(self) -> Compare:
        """Return a comparison that usually holds."""
        chance = self.chance
        key, range_end = self._span() if self._flag(2) else (b"m", b"n")
        target = chance.choice((Compare.VERSION, Compare.CREATE, Compare.MOD, Compare.LEASE))
        result = chance.choice((Compare.GREATER, Compare.GREATER, Compare.NOT_EQUAL, Compare.EQUAL))
        compare = Compare(key=key, range_end=range_end, target=target, result=result)
        if target == Compare.LEASE:
            compare.lease = chance.choice((-1, -1, 0))
        return compare

    def _txn(self, depth: int = 0) -> TxnRequest:
        def operations() -> list[RequestOp]:
            made = []
            for _ in range(self.chance.randrange(4)):
                kind = self.chance.randrange(5 if depth < 2 else 4)
                if kind == 0:
                    made.append(RequestOp(request_range=self._range()))
                elif kind == 1:
                    made.append(RequestOp(request_delete_range=self._deletion()))
                elif kind == 4:
                    made.append(RequestOp(request_txn=self._txn(depth + 1)))
                else:
                    made.append(RequestOp(request_put=self._put()))
            return made

        if not depth and self.chance.random() < 0.2:  # members parse this shape with or without protobuf
            put = self._put()
            plain = PlainPut(put.key, put.value, put.lease)
            return PlainUpdate(self.chance.choice((0, 2)), plain, self.chance.random() < 0.5).message()
        compares = [self._compare() for _ in range(self.chance.randrange(3))]
        return TxnRequest(compare=compares, success=operations(), failure=operations())

    def _many(self) -> None:
        """Put enough keys for work that takes many steps, sometimes with a lease."""
        lease = self.chance.choice((0, 0, self.chance.randint(1, LEASES)))
        self._ask(self._many_on(lease))

    def _many_on(self, lease: int) -> TxnRequest:
        value = self.chance.randbytes(5)
        first = self.chance.randrange(MANY // 5)
        puts = [PutRequest(key=b"many%04d" % n, value=value, lease=lease) for n in range(first, MANY)]
        return TxnRequest(success=[RequestOp(request_put=put) for put in puts])

    def _delete_leased(self) -> None:
        """Delete many keys of a lease, then let other users use that lease."""
        lease = self.chance.randint(1, LEASES)
        self._ask(LeaseGrantRequest(ID=lease, TTL=60), "root")
        self._ask(self._many_on(lease), "root")
        self._ask(DeleteRangeRequest(key=b"m", range_end=b"n", prev_kv=self._flag(2)), "root")
        for _ in range(4):
            self._ask(PutRequest(key=self._key(), lease=lease))
        self._grant_or_revoke()

    def _compact(self) -> None:
        revision = self._member.store.revision
        self._ask(CompactionRequest(revision=self.chance.randint(max(revision - 20, 0), revision + 1)))

    # Leases

    def _grant_or_revoke(self) -> None:
        lease = self.chance.randint(1, LEASES)
        exists = self._member.leases.lessor.exists(lease)
        if exists != self._flag():
            self._ask(LeaseRevokeRequest(ID=lease))
        else:
            self._ask(LeaseGrantRequest(ID=lease, TTL=self.chance.choice((-1, 1, 60, 5000, 1 << 60))))

    def _checkpoint(self) -> None:
        found = [LeaseCheckpoint(ID=lease, remaining_TTL=self.chance.randrange(9)) for lease in (1, 2, 3)]
        self._ask(LeaseCheckpointRequest(checkpoints=self.chance.sample(found, 2)))

    # Users and roles

    def _users_and_roles(self) -> None:
        if self._member.auth.user("root") is None:
            self._first_users()
            return
        user, role = self.chance.choice(USERS), self.chance.choice(ROLES)
        key, range_end = SPANS[role]
        changes: list[Message] = [
            AuthUserAddRequest(name=user, hashedPassword=HASHED),
            AuthUserAddRequest(name=user, options=UserAddOptions(no_password=True)),
            AuthUserAddRequest(name=user, password="plain, as before etcd 3.5"),
            AuthUserDeleteRequest(name=user),
            AuthUserChangePasswordRequest(name=user, hashedPassword=HASHED),
            AuthUserGrantRoleRequest(user=user, role=role),
            AuthUserRevokeRoleRequest(name=user, role=role),
            AuthRoleAddRequest(name=role),
            AuthRoleDeleteRequest(role=role),
            AuthRoleGrantPermissionRequest(name=role, perm=self._permission(role)),
            AuthRoleRevokePermissionRequest(role=role, key=key, range_end=range_end),
            AuthDisableRequest(),
        ]
        self._ask(AuthEnableRequest() if self._flag(2) else self.chance.choice(changes))

    def _first_users(self) -> None:
        """Add the users that a cluster with authentication typically has."""
        for user, role in zip(USERS, ROLES, strict=True):
            self._ask(AuthUserAddRequest(name=user, hashedPassword=HASHED))
            self._ask(AuthRoleAddRequest(name=role))
            self._ask(AuthRoleGrantPermissionRequest(name=role, perm=self._permission(role)))
            self._ask(AuthUserGrantRoleRequest(user=user, role=role))

    def _permission(self, role: str) -> Permission:
        key, range_end = SPANS[role]
        kind = self.chance.choice(
            (Permission.READ, Permission.WRITE, Permission.READWRITE, Permission.READWRITE)
        )
        return Permission(permType=kind, key=key, range_end=range_end)

    def _authenticate_or_ask(self) -> None:
        user, role = self.chance.choice(USERS), self.chance.choice(ROLES)
        asked: list[Message] = [
            InternalAuthenticateRequest(name=user, simple_token="t" * 16),
            AuthStatusRequest(),
            AuthUserGetRequest(name=user),
            AuthUserListRequest(),
            AuthRoleGetRequest(role=role),
            AuthRoleListRequest(),
        ]
        self._ask(self.chance.choice(asked))

    # The cluster

    def _alarm(self) -> None:
        """Raise an alarm and clear it soon, because it blocks writes."""
        alarm = self.chance.choice((NOSPACE, NOSPACE, CORRUPT))
        self._ask(AlarmRequest(action=AlarmRequest.ACTIVATE, memberID=7, alarm=alarm))
        self._ask(AlarmRequest(action=AlarmRequest.GET))
        for request in (self._put(), self._txn(), self._deletion(), LeaseGrantRequest(ID=LEASES + 1, TTL=60)):
            self._ask(request)
        self._ask(AlarmRequest(action=AlarmRequest.DEACTIVATE, memberID=7, alarm=alarm))

    def _change_members(self) -> None:
        chance, cluster, id = self.chance, self._member.cluster, self._log.last + 1
        others = [member for member in cluster.list() if member.id not in self._first]
        url = f"http://127.0.0.1:{chance.randrange(4000, 4003)}"
        added = new_member("", [url], "", unix_seconds=id, is_learner=self._flag(2))
        made = [changes.add(id, added, 2), changes.add(id, added, 2)]
        for member in others:
            made += [changes.remove(id, member.id), changes.update(id, member.id, [url])]
            made.append(changes.promote(id, member.id))
        self._say(chance.choice(made), EntryType.EntryConfChange)

    def _cluster(self) -> None:
        member = self.chance.choice(self._member.cluster.list())
        version = Version(3, self.chance.choice((6, 7)), 0)
        self._ask(
            self.chance.choice(
                (
                    publish(member.id, f"name{self.chance.randrange(3)}", ["http://127.0.0.1:1"]),
                    set_version(version),
                    set_downgrade(self.chance.choice((version, None))),
                )
            )
        )

    def _garbage(self) -> None:
        self._say(self.chance.randbytes(self.chance.randrange(1, 30)))
