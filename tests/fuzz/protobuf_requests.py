"""The parsers of requests and of log entries. An input is one byte for the type, and then the payload.

The hand-written parsers must agree with protobuf's, and all must refuse what Go's rules refuse.
"""

from __future__ import annotations

from collections.abc import Callable

from google.protobuf.message import DecodeError, Message

from pyetcd.proto import deep, election_pb2, lock_pb2, plain_put, rpc_pb2, strict
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import (
    Compare,
    LeaseKeepAliveRequest,
    PutRequest,
    RangeRequest,
    TxnRequest,
    WatchCreateRequest,
    WatchRequest,
)
from tests.fuzz.target import Target

Parsed = tuple[Message, bytes]  # a request, and its bytes in the log

_NUMBER_IN_GROUP = "field number out of range"  # elsewhere upb refuses it too
_PUT = PutRequest(key=b"k", value=b"v" * 140, lease=1 << 40)
_UPDATE = TxnRequest(
    compare=[Compare(target=Compare.MOD, key=b"k", mod_revision=300)],
    success=[{"request_put": _PUT}],
    failure=[{"request_range": {"key": b"k"}}],
)
_PUTS = TxnRequest(success=[{"request_put": _PUT}, {"request_put": {"key": b"l"}}])
_HEADER = {"ID": 1 << 63, "username": "u", "auth_revision": 3}
REQUESTS: list[Message] = [
    _PUT,
    _UPDATE,
    _PUTS,
    TxnRequest(
        compare=[Compare(target=Compare.VALUE, key=b"k", value=b"v", range_end=b"l")],
        failure=[{"request_txn": _PUTS}, {"request_delete_range": {"key": b"a", "range_end": b"z"}}],
    ),
    RangeRequest(key=b"a", serializable=True),
    RangeRequest(key=b"a", range_end=b"\0", limit=3, revision=-5, sort_order=RangeRequest.DESCEND),
    WatchRequest(create_request={"key": b"a", "range_end": b"b", "start_revision": 9, "prev_kv": True}),
    WatchRequest(create_request={"key": b"a", "filters": [WatchCreateRequest.NOPUT, 1]}),
    LeaseKeepAliveRequest(ID=1 << 62),
    rpc_pb2.LeaseGrantRequest(ID=5, TTL=60),
    rpc_pb2.AuthUserAddRequest(name="a", password="p", options={"no_password": True}),
    rpc_pb2.MemberAddRequest(peerURLs=["http://a:1", "http://b:2"]),
    rpc_pb2.AuthRoleGrantPermissionRequest(name="r", perm={"permType": "READWRITE", "key": b"k"}),
    lock_pb2.LockRequest(name=b"l", lease=7),
    election_pb2.ProclaimRequest(leader={"name": b"e", "key": b"e/1", "rev": 2}, value=b"v"),
    InternalRaftRequest(header=_HEADER, put=_PUT),
    InternalRaftRequest(header=_HEADER, txn=_UPDATE),
    InternalRaftRequest(header=_HEADER, txn=_PUTS),
]
KINDS = list(dict.fromkeys(map(type, REQUESTS)))


def requests() -> Target:
    nested = _PUTS
    for _ in range(49):  # one short of the depth at which upb gives up
        nested = TxnRequest(success=[{"request_txn": nested}])
    seeds = [bytes([KINDS.index(type(each))]) + each.SerializeToString() for each in (*REQUESTS, nested)]
    return Target(_run, seeds, words=[b"\xff" * 9 + b"\1", b"\x80" * 9 + b"\2", b"\x8a\x80\x80\x80\x80\0"])


def _run(data: bytes) -> None:
    if not data:
        return
    kind, payload = KINDS[data[0] % len(KINDS)], data[1:]
    if kind is InternalRaftRequest:
        _check_entry(payload)
        return
    parsed, logged = _or_refusal(_parse, kind, payload)
    if isinstance(parsed, Message):
        assert _parse(kind, logged) == (parsed, logged), "what is logged is what was asked"
    if len(payload) < strict.MAX_FIELDS:
        by_go, _ = _or_refusal(_parse_by_go_rules, kind, payload)
        if isinstance(by_go, Message) or (isinstance(parsed, Message) and by_go != _NUMBER_IN_GROUP):
            assert parsed == by_go
    _check_plain(kind, payload, parsed, logged)


def _or_refusal(
    parse: Callable[..., Parsed], kind: type[Message], payload: bytes
) -> Parsed | tuple[str, bytes]:
    try:
        return parse(kind, payload)
    except (DecodeError, EtcdError) as error:
        return str(error), b""


def _parse(kind: type[Message], payload: bytes) -> Parsed:
    if kind is not TxnRequest:
        return strict.parse_logged(kind, payload)
    try:
        request = deep.txn_request(payload)
    except DecodeError:
        payload = strict.canonical(kind, payload)
        request = deep.txn_request(payload)
    return request, deep.loggable(request, strict.loggable(request, payload))


def _parse_by_go_rules(kind: type[Message], payload: bytes) -> Parsed:
    return _parse(kind, strict.canonical(kind, payload))


PLAIN_WATCH_FIELDS = (
    "key",
    "range_end",
    "start_revision",
    "watch_id",
    "progress_notify",
    "prev_kv",
    "fragment",
)


def _check_plain(kind: type[Message], payload: bytes, parsed: Message | str, logged: bytes) -> None:
    end = len(payload)
    if kind is PutRequest or kind is TxnRequest:
        parsers = (
            [plain_put.plain_put] if kind is PutRequest else [plain_put.plain_update, plain_put.plain_puts]
        )
        for parser in parsers:
            if (write := parser(payload, 0, end)) is not None:
                assert (write.message(), payload) == (parsed, logged)
    elif kind is RangeRequest and (get := plain_put.plain_get(payload)) is not None:
        assert get.message() == parsed
    elif kind is WatchRequest and (watch := plain_put.plain_watch(payload)) is not None:
        fields = {name: getattr(watch, name) for name in PLAIN_WATCH_FIELDS}
        assert WatchRequest(create_request=WatchCreateRequest(**fields)) == parsed


def _check_entry(data: bytes) -> None:
    try:
        entry = deep.raft_request(data)
    except DecodeError, EtcdError, deep.TooDeep:
        entry = None
    for parser, field in (
        (plain_put.plain_put_of_entry, "put"),
        (plain_put.plain_update_of_entry, "txn"),
        (plain_put.plain_puts_of_entry, "txn"),
    ):
        if (write := parser(data)) is not None:
            assert entry is not None, "only the plain parser accepts it"
            assert write.message() == getattr(entry, field)
            assert {each.name for each, _ in entry.ListFields()} <= {"header", field}
