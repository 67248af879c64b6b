"""A request that its client has abandoned is not applied later, when its member finds a leader again or wakes
from a pause. With CLUSTERS=go these are tests of real etcd."""

from __future__ import annotations

import http.client
import json
from base64 import b64encode
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from google.protobuf.message import Message

from pyetcd.proto.election_pb2 import CampaignRequest, CampaignResponse
from pyetcd.proto.lock_pb2 import LockRequest, LockResponse
from pyetcd.proto.rpc_pb2 import (
    AlarmRequest,
    AlarmResponse,
    AuthRoleAddRequest,
    AuthRoleListRequest,
    AuthRoleListResponse,
    AuthUserAddRequest,
    AuthUserListRequest,
    AuthUserListResponse,
    CompactionRequest,
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseLeasesRequest,
    LeaseLeasesResponse,
    LeaseRevokeRequest,
    MemberAddRequest,
    PutRequest,
    RequestOp,
    TxnRequest,
)
from tests.clusters.cluster import Cluster, until
from tests.clusters.conftest import Start
from tests.clusters.members import Member
from tests.clusters.programs import GO
from tests.clusters.proxies import State
from tests.clusters.rpc import OPTIONS
from tests.support.deadlines import codes_at_deadline

PATIENCE_SECONDS = 0.7
SECONDS = 30.0
NAMES = {
    "Lock": "/v3lockpb.Lock/Lock",
    "Campaign": "/v3electionpb.Election/Campaign",
}


def call(channel: grpc.Channel, path: str, request: Message, seconds: float) -> grpc.Future:
    path = NAMES.get(path, f"/etcdserverpb.{path}")
    return channel.unary_unary(path).future(request.SerializeToString(), timeout=seconds)


def connected(member: Member) -> grpc.Channel:
    channel = grpc.insecure_channel(f"127.0.0.1:{member.port}", options=OPTIONS)
    grpc.channel_ready_future(channel).result(SECONDS)
    return channel


def give_up(member: Member, *requests: tuple[str, Message]) -> None:
    """Ask for each, and for none any longer than a client's patience lasts."""
    with connected(member) as channel:
        calls = [call(channel, path, request, PATIENCE_SECONDS) for path, request in requests]
        for (path, _), pending in zip(requests, calls, strict=True):
            assert pending.code() in codes_at_deadline(is_go=member.kind == GO), (path, pending.details())


def cut_off_a_follower(cluster: Cluster) -> Member:
    """One that knows that it has no leader."""
    alone = cluster.follower()
    cluster.isolate(alone, State.CUT)
    until(lambda: alone.client.status().leader == 0, "the end of its leader's term")
    return alone


def settle(cluster: Cluster, member: Member) -> None:
    """Until what the member had queued has gone its way: what it is asked now comes after that."""
    until(lambda: member.client.status().leader != 0, "a leader")
    member.client.put(b"after", b"", seconds=SECONDS)
    cluster.same_hashes()


def test_what_was_given_up_without_a_leader_never_happens(mixture: str, start: Start) -> None:
    cluster = start(mixture, 3, proxied=True, strict_reconfig_check="false")
    client = cluster.leader().client
    client.ask("Lease/LeaseGrant", LeaseGrantRequest(ID=7, TTL=600), LeaseGrantResponse)
    for key in (b"put", b"deleted", b"txn"):
        client.put(key, b"first")
    cluster.same_hashes()
    alone = cut_off_a_follower(cluster)
    put = RequestOp(request_put=PutRequest(key=b"txn", value=b"old"))
    give_up(
        alone,
        ("KV/Put", PutRequest(key=b"put", value=b"old")),
        ("KV/DeleteRange", DeleteRangeRequest(key=b"deleted")),
        ("KV/Txn", TxnRequest(success=[put])),
        ("KV/Compact", CompactionRequest(revision=4)),
        ("Lease/LeaseGrant", LeaseGrantRequest(ID=8, TTL=600)),
        ("Lease/LeaseRevoke", LeaseRevokeRequest(ID=7)),
        ("Maintenance/Alarm", AlarmRequest(action=AlarmRequest.ACTIVATE, memberID=1, alarm=1)),
        ("Auth/UserAdd", AuthUserAddRequest(name="late", password="x")),
        ("Auth/RoleAdd", AuthRoleAddRequest(name="late")),
        ("Cluster/MemberAdd", MemberAddRequest(peerURLs=["http://127.0.0.1:1"], isLearner=True)),
    )
    others = cluster.leader(cluster.others(alone)).client
    revision = max(others.put(key, b"new") for key in (b"put", b"deleted", b"txn"))
    cluster.heal()
    settle(cluster, alone)
    found = others.range(b"\0", b"\0")
    assert {kv.key: kv.value for kv in found.kvs if kv.key != b"after"} == {
        b"put": b"new",
        b"deleted": b"new",
        b"txn": b"new",
    }
    assert found.header.revision == revision + 1
    leases = others.ask("Lease/LeaseLeases", LeaseLeasesRequest(), LeaseLeasesResponse).leases
    assert [lease.ID for lease in leases] == [7]
    assert not others.ask("Maintenance/Alarm", AlarmRequest(), AlarmResponse).alarms
    assert not others.ask("Auth/UserList", AuthUserListRequest(), AuthUserListResponse).users
    assert not others.ask("Auth/RoleList", AuthRoleListRequest(), AuthRoleListResponse).roles
    assert len(others.members().members) == 3


def test_what_was_given_up_over_json_without_a_leader_never_happens(mixture: str, start: Start) -> None:
    """Its client hangs up, or says beforehand how long it waits."""
    cluster = start(mixture, 3, proxied=True)
    cluster.same_hashes()
    alone = cut_off_a_follower(cluster)

    def put(key: str, headers: dict[str, str]) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection("127.0.0.1", alone.port, timeout=SECONDS)
        body = {"key": b64encode(key.encode()).decode(), "value": b64encode(b"old").decode()}
        connection.request("POST", "/v3/kv/put", json.dumps(body), headers)
        return connection

    hangs_up, waits = put("hung up", {}), put("waited", {"Grpc-Timeout": "700m"})
    assert waits.getresponse().status == 504
    hangs_up.close()
    others = cluster.leader(cluster.others(alone)).client
    for key in (b"hung up", b"waited"):
        others.put(key, b"new")
    cluster.heal()
    settle(cluster, alone)
    assert [others.get(key) for key in (b"hung up", b"waited")] == [b"new", b"new"]


def test_what_was_given_up_while_a_member_stood_still_never_happens(mixture: str, start: Start) -> None:
    """Its requests and their ends are all there when it wakes up."""
    cluster = start(mixture, 3)
    asleep = cluster.follower()
    count = 300
    keys = [b"k%d" % number for number in range(count)]
    channels = [connected(asleep) for _ in range(30)]
    for channel in channels:  # and it has been heard of, so that its requests leave at once
        call(channel, "KV/Range", PutRequest(key=b"k"), SECONDS).result()
    asleep.freeze()
    calls = [
        call(channels[place % 30], "KV/Put", PutRequest(key=key, value=b"old"), PATIENCE_SECONDS)
        for place, key in enumerate(keys)
    ]
    assert {each.code() for each in calls} == {grpc.StatusCode.DEADLINE_EXCEEDED}
    others = cluster.leader(cluster.others(asleep)).client
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda key: others.put(key, b"new"), keys))
    asleep.thaw()
    settle(cluster, asleep)
    found = others.range(b"k", b"l").kvs
    assert [kv.key for kv in found if kv.value == b"old"] == []
    for channel in channels:
        channel.close()


@pytest.mark.parametrize(
    ("path", "request_of", "response"),
    [
        ("Lock", lambda lease: LockRequest(name=b"l", lease=lease), LockResponse),
        (
            "Campaign",
            lambda lease: CampaignRequest(name=b"l", lease=lease, value=b"v"),
            CampaignResponse,
        ),
    ],
    ids=["lock", "election"],
)
def test_a_failed_lock_or_campaign_call_leaves_no_key(
    mixture: str,
    start: Start,
    path: str,
    request_of: Callable[[int], Message],
    response: type[Message],
) -> None:
    cluster = start(mixture, 3, proxied=True)
    for lease in (7, 8):
        grant = LeaseGrantRequest(ID=lease, TTL=600)
        cluster.leader().client.ask("Lease/LeaseGrant", grant, LeaseGrantResponse)
    cluster.same_hashes()
    alone = cut_off_a_follower(cluster)
    give_up(alone, (path, request_of(7)))
    cluster.heal()
    settle(cluster, alone)
    with connected(cluster.leader()) as channel:
        got = response.FromString(call(channel, path, request_of(8), SECONDS / 3).result())
    assert keys_in_line(cluster) == [b"l/8"]
    assert isinstance(got, (LockResponse, CampaignResponse))


def keys_in_line(cluster: Cluster) -> Sequence[bytes]:
    return [kv.key for kv in cluster.leader().client.range(b"l/", b"l0").kvs]
