"""Entries about users and roles: what they change, what they refuse, and what a user may do afterwards."""

from __future__ import annotations

import random
from base64 import b64encode
from typing import Any

import pytest

from pyetcd.base.containers.key_list import KeyList
from pyetcd.proto import errors
from pyetcd.proto import rpc_pb2 as rpc
from pyetcd.proto.auth_pb2 import Permission
from pyetcd.proto.plain_put import PlainPut, PlainUpdate
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest, RequestHeader
from pyetcd.proto.splice import field_bytes
from pyetcd.store.auth.accounts import NAME_BYTES_MAX
from pyetcd.store.auth.caller import NOBODY, Caller
from pyetcd.store.auth.entries import AuthEntries, EntryCallers
from pyetcd.store.auth.passwords import matches
from pyetcd.store.auth.requests import RequestChecks
from pyetcd.store.auth.simple_tokens import SimpleTokens
from pyetcd.store.auth.store import AuthStore
from tests.store.auth.buckets import Buckets

READ, WRITE, READWRITE = Permission.READ, Permission.WRITE, Permission.READWRITE
LEASE = 7


class Member:
    """An auth store that applies entries."""

    def __init__(self, buckets: Buckets | None = None) -> None:
        self.buckets = buckets or Buckets()
        self.store = AuthStore(self.buckets, SimpleTokens(lambda: 0.0, random.Random(1), 300))

    def apply(self, kind: str, caller: Caller | None = None, /, **fields: object) -> bytes:
        """Apply the entry with this field of InternalRaftRequest, by default as root."""
        [(field, request)] = InternalRaftRequest(**{kind: fields}).ListFields()
        caller = caller or self.store.root() or NOBODY
        return AuthEntries(self.store).apply(field.number, request, caller, 100, True)

    def grant(self, kind: int, key: bytes, end: bytes = b"", role: str = "staff") -> None:
        perm = Permission(permType=kind, key=key, range_end=end)
        self.apply("auth_role_grant_permission", name=role, perm=perm)

    def permissions(self, role: str, caller: Caller | None = None) -> list[tuple[int, bytes, bytes]]:
        found = rpc.AuthRoleGetResponse.FromString(self.apply("auth_role_get", caller, role=role))
        return [(each.permType, each.key, each.range_end) for each in found.perm]

    def roles(self, user: str, caller: Caller | None = None) -> list[str]:
        return list(rpc.AuthUserGetResponse.FromString(self.apply("auth_user_get", caller, name=user)).roles)

    def log_in(self, name: str) -> str:
        answer = self.apply("authenticate", NOBODY, name=name, simple_token=name)
        return rpc.AuthenticateResponse.FromString(answer).token

    def knows(self, token: str) -> bool:
        return self.store.tokens.caller(token, self.store.revision) is not None

    @property
    def alice(self) -> Caller:
        return Caller("alice", self.store.revision)

    def may(self, key: bytes) -> str:
        """What alice may do with a key: "r", "w", both or nothing."""
        checks = {"r": self.store.check_read, "w": self.store.check_write}
        return "".join(letter for letter, check in checks.items() if permits(check, self.alice, key, b""))


def permits(check: Any, *arguments: object) -> bool:
    try:
        check(*arguments)
    except errors.PERMISSION_DENIED:
        return False
    return True


@pytest.fixture
def member() -> Member:
    """Authentication is on. Alice has the role `staff`, which permits nothing. Nobody has `guests`."""
    member = Member()
    for role in ("root", "staff", "guests"):
        member.apply("auth_role_add", name=role)
    for user, role in (("root", "root"), ("alice", "staff")):
        member.apply("auth_user_add", name=user, hashedPassword=b64encode(b"hash"))
        member.apply("auth_user_grant_role", user=user, role=role)
    member.apply("auth_enable")
    return member


CHANGES = [
    ("auth_user_add", {"name": "bob"}),
    ("auth_user_delete", {"name": "alice"}),
    ("auth_user_change_password", {"name": "alice"}),
    ("auth_user_grant_role", {"user": "alice", "role": "guests"}),
    ("auth_user_revoke_role", {"name": "alice", "role": "staff"}),
    ("auth_role_add", {"name": "others"}),
    ("auth_role_delete", {"role": "guests"}),
    ("auth_role_grant_permission", {"name": "guests", "perm": {"key": b"b"}}),
    ("auth_role_revoke_permission", {"role": "staff", "key": b"a"}),
    ("auth_disable", {}),
]


@pytest.mark.parametrize(("kind", "fields"), CHANGES, ids=[kind for kind, _ in CHANGES])
def test_a_change_needs_root_and_raises_the_stored_revision_by_one(
    member: Member, kind: str, fields: dict[str, object]
) -> None:
    member.grant(READ, b"a")
    before = member.store.revision
    for caller, error in (
        (NOBODY, errors.USER_EMPTY),
        (Caller("stranger", before), errors.USER_NOT_FOUND),
        (member.alice, errors.PERMISSION_DENIED),
    ):
        with pytest.raises(error):
            member.apply(kind, caller, **fields)
    member.apply(kind, **fields)
    restarted = Member(member.buckets).store.status()
    assert (restarted.authRevision, restarted.enabled) == (before + 1, kind != "auth_disable")
    assert member.store.status() == restarted


@pytest.mark.parametrize(
    ("kind", "fields", "error"),
    [
        ("auth_user_add", {}, errors.USER_EMPTY),
        ("auth_user_add", {"name": "alice"}, errors.USER_ALREADY_EXISTS),
        ("auth_user_add", {"name": "bob", "hashedPassword": "no base64"}, errors.EtcdError),
        ("auth_user_add", {"name": "b" * (NAME_BYTES_MAX + 1)}, errors.EtcdError),
        ("auth_user_delete", {"name": "bob"}, errors.USER_NOT_FOUND),
        ("auth_user_delete", {"name": "root"}, errors.INVALID_AUTH_MANAGEMENT),
        ("auth_user_grant_role", {"user": "alice", "role": "others"}, errors.ROLE_NOT_FOUND),
        ("auth_user_revoke_role", {"name": "alice", "role": "root"}, errors.ROLE_NOT_GRANTED),
        ("auth_user_revoke_role", {"name": "root", "role": "staff"}, errors.ROLE_NOT_GRANTED),
        ("auth_user_revoke_role", {"name": "root", "role": "root"}, errors.INVALID_AUTH_MANAGEMENT),
        ("auth_role_add", {}, errors.ROLE_EMPTY),
        ("auth_role_add", {"name": "staff"}, errors.ROLE_ALREADY_EXISTS),
        ("auth_role_delete", {"role": "others"}, errors.ROLE_NOT_FOUND),
        ("auth_role_delete", {"role": "root"}, errors.INVALID_AUTH_MANAGEMENT),
        ("auth_role_grant_permission", {"name": "staff"}, errors.PERMISSION_NOT_GIVEN),
        ("auth_role_grant_permission", {"name": "staff", "perm": {}}, errors.INVALID_AUTH_MANAGEMENT),
        ("auth_role_revoke_permission", {"role": "staff", "key": b"a"}, errors.PERMISSION_NOT_GRANTED),
        ("authenticate", {"name": "bob"}, errors.AUTH_FAILED),
    ],
)
def test_a_refused_entry_changes_nothing(
    member: Member, kind: str, fields: dict[str, object], error: type[Exception]
) -> None:
    before = dict(member.buckets.rows), member.store.revision
    with pytest.raises(error):
        member.apply(kind, **fields)
    assert (member.buckets.rows, member.store.revision) == before


def test_a_redundant_request_changes_nothing(member: Member) -> None:
    before = dict(member.buckets.rows)
    member.apply("auth_enable")
    member.apply("auth_user_grant_role", user="alice", role="staff")
    assert member.buckets.rows == before
    unused = Member()
    unused.apply("auth_disable")
    assert (unused.buckets.rows, unused.store.revision) == ({}, 0)


def test_authentication_is_enabled_only_with_a_root_user_that_has_the_root_role() -> None:
    member = Member()
    with pytest.raises(errors.ROOT_USER_NOT_EXIST):
        member.apply("auth_enable")
    member.apply("auth_user_add", name="root")
    for role in ("other", "second"):  # before and after `root`
        member.apply("auth_role_add", name=role)
        member.apply("auth_user_grant_role", user="root", role=role)
        with pytest.raises(errors.ROOT_ROLE_NOT_EXIST):
            member.apply("auth_enable")
    member.apply("auth_user_grant_role", user="root", role="root")
    member.apply("auth_enable")
    assert member.roles("root") == ["other", "root", "second"]
    assert member.store.enabled


def test_without_authentication_anybody_may_do_anything_and_nobody_logs_in(member: Member) -> None:
    member.apply("auth_disable")
    assert member.may(b"a") == "rw"
    assert member.store.is_admin(NOBODY)
    assert member.store.root() is None
    with pytest.raises(errors.AUTH_NOT_ENABLED):
        member.log_in("alice")
    member.apply("auth_user_revoke_role", name="root", role="root")
    member.apply("auth_role_delete", role="root")
    member.apply("auth_user_delete", name="root")
    assert rpc.AuthUserListResponse.FromString(member.apply("auth_user_list")).users == ["alice"]
    assert rpc.AuthRoleListResponse.FromString(member.apply("auth_role_list")).roles == ["guests", "staff"]


def test_a_role_keeps_its_permissions_in_order_and_a_second_grant_replaces_the_kind(member: Member) -> None:
    member.grant(READ, b"m")
    member.grant(WRITE, b"a", b"c")
    member.grant(READWRITE, b"z")
    assert [member.may(key) for key in (b"b", b"c", b"m", b"z")] == ["w", "", "r", "rw"]
    member.grant(WRITE, b"m")
    member.apply("auth_role_revoke_permission", role="staff", key=b"a", range_end=b"c")
    assert member.permissions("staff") == [(WRITE, b"m", b""), (READWRITE, b"z", b"")]
    assert [member.may(key) for key in (b"b", b"m")] == ["", "w"]


def test_a_role_that_is_revoked_or_deleted_permits_nothing_any_more(member: Member) -> None:
    member.grant(READ, b"a")
    member.grant(WRITE, b"a", role="guests")
    member.apply("auth_user_grant_role", user="alice", role="guests")
    assert member.may(b"a") == "rw"
    member.apply("auth_user_revoke_role", name="alice", role="staff")
    assert (member.may(b"a"), member.roles("alice")) == ("w", ["guests"])
    member.apply("auth_role_delete", role="guests")
    assert (member.may(b"a"), member.roles("alice")) == ("", [])


def test_a_caller_must_be_known_and_identified_since_the_last_change(member: Member) -> None:
    member.grant(READ, b"a")
    now = member.store.revision
    for caller, error in (
        (NOBODY, errors.USER_EMPTY),
        (Caller("alice", now - 1), errors.AUTH_OLD_REVISION),
        (Caller("stranger", now), errors.PERMISSION_DENIED),
    ):
        with pytest.raises(error):
            member.store.check_read(caller, b"a", b"")
        assert not member.store.is_admin(caller)
    member.store.check_write(Caller("root", now), b"a", b"\0")


def test_a_check_tells_where_the_permission_ends_and_for_root_it_ends_nowhere(member: Member) -> None:
    member.grant(READWRITE, b"a", b"c")
    for check in (member.store.check_read_from, member.store.check_write_from):
        assert check(member.alice, b"b") == b"c"
        assert not permits(check, member.alice, b"c")
        assert check(Caller("root", member.store.revision), b"c") is None


def test_a_user_sees_only_itself_and_its_own_roles(member: Member) -> None:
    assert member.roles("alice", member.alice) == ["staff"]
    assert member.permissions("staff", member.alice) == []
    assert not permits(member.roles, "root", member.alice)
    assert not permits(member.permissions, "guests", member.alice)
    assert member.permissions("root") == [(READWRITE, b"", b"\0")]


@pytest.mark.parametrize("kind", ["auth_user_delete", "auth_user_change_password"])
def test_only_its_own_tokens_end_with_a_user_or_its_password(member: Member, kind: str) -> None:
    tokens = [member.log_in(name) for name in ("alice", "root")]
    member.apply(kind, name="alice")
    assert list(map(member.knows, tokens)) == [False, True]


def test_tokens_end_when_authentication_is_disabled(member: Member) -> None:
    token = member.log_in("alice")
    member.apply("auth_disable")
    member.apply("auth_enable")
    assert not member.knows(token)


def test_a_password_is_stored_as_its_hash_unless_the_user_is_to_have_none(member: Member) -> None:
    def stored(name: str) -> bytes:
        user = member.store.user(name)
        assert user is not None
        return user.password

    assert stored("alice") == b"hash"
    member.apply("auth_user_change_password", name="alice", password="plain", hashedPassword="bm\r\nV3")
    assert stored("alice") == b"new"
    member.apply("auth_user_change_password", name="alice", password="as before 3.5")
    assert matches(b"as before 3.5", stored("alice"))
    member.apply("auth_user_add", name="bob", hashedPassword="bmV3", options={"no_password": True})
    member.apply("auth_user_change_password", name="bob", hashedPassword="bmV3")
    assert stored("bob") == b""
    with pytest.raises(errors.AUTH_FAILED):
        member.log_in("bob")


def test_a_name_may_be_as_long_as_a_key_of_the_database(member: Member) -> None:
    member.apply("auth_user_add", name="b" * NAME_BYTES_MAX)
    assert member.roles("b" * NAME_BYTES_MAX) == []


def test_a_snapshot_replaces_permissions_and_the_switch_of_authentication(member: Member) -> None:
    earlier = dict(member.buckets.rows)
    member.grant(READ, b"a")
    assert member.may(b"a") == "r"
    token = member.log_in("alice")
    member.buckets.rows = earlier
    member.store.load()
    assert member.may(b"a") == ""
    member.buckets.rows = {}
    member.store.load()
    assert not member.knows(token)
    member.buckets.rows = earlier
    member.store.load()
    assert member.knows(member.log_in("alice"))


def in_txn(**operation: object) -> list[rpc.TxnRequest]:
    """The operation in either branch, and in a nested transaction."""
    nested = [{"request_txn": {"failure": [operation]}}]
    return [
        rpc.TxnRequest(success=[operation]),
        rpc.TxnRequest(failure=[operation]),
        rpc.TxnRequest(success=nested),
    ]


@pytest.mark.parametrize("has", ["", "r", "w", "rw"])
def test_a_request_needs_read_permission_for_what_it_returns_and_write_for_what_it_changes(
    member: Member, has: str
) -> None:
    if has:
        member.grant({"r": READ, "w": WRITE, "rw": READWRITE}[has], b"a")
    checks = RequestChecks(member.store, lambda lease: KeyList([b"a"]))
    asked: list[tuple[str, Any, object]] = [
        ("r", checks.read_lease, LEASE),
        ("w", checks.write_lease, LEASE),
        ("r", checks.txn, rpc.TxnRequest(compare=[{"key": b"a"}])),
        ("rw", checks.txn, PlainUpdate(1, PlainPut(b"a", b"", 0), False)),
        *(("r", checks.txn, txn) for txn in in_txn(request_range={"key": b"a"})),
    ]
    for needs in ("w", "rw"):
        put = rpc.PutRequest(key=b"a", prev_kv="r" in needs)
        delete = rpc.DeleteRangeRequest(key=b"a", prev_kv="r" in needs)
        asked += [(needs, checks.put, put), (needs, checks.delete_range, delete)]
        asked += [
            (needs, checks.txn, t) for t in (*in_txn(request_put=put), *in_txn(request_delete_range=delete))
        ]
    for needs, check, request in asked:
        assert permits(check, member.alice, request) == (needs in has), request
        check(member.store.root(), request)


def test_root_may_use_a_lease_though_its_auth_revision_is_outdated(member: Member) -> None:
    """As in etcd, which asks for the root role before it looks at the keys of the lease."""
    root = member.store.root()
    member.grant(READ, b"a")
    assert root.revision < member.store.revision
    checks = RequestChecks(member.store, lambda lease: KeyList([b"a"]))
    checks.read_lease(root, LEASE)
    checks.write_lease(root, LEASE)


@pytest.mark.parametrize("request_id", [0, 1, 1 << 63])
@pytest.mark.parametrize(("name", "revision"), [("", 0), ("alice", 0), ("alice", 300), ("a" * 200, 1)])
def test_the_caller_of_an_entry_is_read_wherever_its_header_is(
    request_id: int, name: str, revision: int
) -> None:
    header = RequestHeader(ID=request_id).SerializeToString() + Caller(name, revision).encoded
    put = InternalRaftRequest(put={"key": b"a"}).SerializeToString()
    callers = EntryCallers()
    callers.of(InternalRaftRequest(header={"ID": request_id, "username": "other"}).SerializeToString())
    for entry in (field_bytes(100, header) + put, put + field_bytes(100, header)):
        caller = callers.of(entry)
        assert (caller.name, caller.revision) == (name, revision)
    assert callers.of(put) is NOBODY


def test_a_snapshot_ends_the_tokens_of_those_whose_password_differs_in_it(member: Member) -> None:
    member.apply("auth_user_add", name="bob", hashedPassword=b64encode(b"hash"))
    names = ("root", "alice", "bob")
    tokens = {name: member.log_in(name) for name in names}
    signed = {name: Caller(name, member.store.revision) for name in names}
    leader = Member(member.buckets)
    leader.apply("auth_user_change_password", name="alice", hashedPassword=b64encode(b"new"))
    leader.apply("auth_user_delete", name="bob")
    member.store.load()
    assert [name for name in names if member.knows(tokens[name])] == ["root"]
    assert [name for name in names if not member.store.has_ended(signed[name])] == ["root"]


def test_a_restart_brings_back_no_signed_token_that_has_ended(member: Member) -> None:
    former = member.alice
    member.apply("auth_user_change_password", name="alice", hashedPassword=b64encode(b"new"))
    restarted = Member(member.buckets).store
    assert restarted.has_ended(former)
    assert not restarted.has_ended(member.alice)


def test_an_entry_of_a_token_that_has_ended_is_applied_as_in_etcd(member: Member) -> None:
    """A Go member may have proposed it, and applies it."""
    former = member.store.root()
    member.apply("auth_user_change_password", name="root", hashedPassword=b64encode(b"new"))
    member.apply("auth_user_add", former, name="bob")
    assert member.store.user("bob") is not None
