"""Members of etcd 3.6, of etcd 3.7 and of ours hold the same data, however our member's clients have encoded
their requests."""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import grpc

from pyetcd.proto import rpc_pb2 as rpc
from pyetcd.proto.raft_internal_pb2 import EmptyResponse
from tests.clusters.conftest import ROUNDS, SEED, Start
from tests.clusters.members import Member
from tests.clusters.programs import GO, GO36, OURS
from tests.support.random_encodings import KEYS, LOGGED, NAMES, Encoded, random_encoding, random_request

WEIGHTS = {"KV/Put": 15, "KV/DeleteRange": 6, "KV/Txn": 15, "Auth/RoleGrantPermission": 4}
LAST = {"Auth/AuthEnable", "Maintenance/Alarm"}  # these would make most of the other requests fail
IN_ORDER = (  # random requests rarely meet the conditions for these to succeed
    ("Auth/UserAdd", rpc.AuthUserAddRequest(name="root")),
    ("Auth/RoleAdd", rpc.AuthRoleAddRequest(name="u")),
    ("Auth/RoleGrantPermission", rpc.AuthRoleGrantPermissionRequest(name="u", perm={"key": b"a"})),
    ("Auth/RoleRevokePermission", rpc.AuthRoleRevokePermissionRequest(role="u", key=b"a")),
    ("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="u")),
    ("Auth/UserRevokeRole", rpc.AuthUserRevokeRoleRequest(name="root", role="u")),
    ("Auth/UserDelete", rpc.AuthUserDeleteRequest(name="root")),
)


def answer_of(member: Member, method: str, request: Any, response: Any) -> Any:
    """Return the answer without its header, or the error's text."""
    try:
        answer = member.client.ask(method, request, response)
    except grpc.RpcError as error:
        if error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
            raise
        return error.details()
    if "header" in answer.DESCRIPTOR.fields_by_name:
        answer.ClearField("header")
    return answer


def contents(member: Member) -> list[Any]:
    leases = answer_of(member, "Lease/LeaseLeases", rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse).leases
    return [
        list(member.client.range(b"\0", b"\0").kvs),
        sorted(lease.ID for lease in leases),
        answer_of(member, "Auth/AuthStatus", rpc.AuthStatusRequest(), rpc.AuthStatusResponse),
        *(
            answer_of(member, method, request, response)
            for name in NAMES
            for method, request, response in (
                ("Auth/UserGet", rpc.AuthUserGetRequest(name=name), rpc.AuthUserGetResponse),
                ("Auth/RoleGet", rpc.AuthRoleGetRequest(role=name), rpc.AuthRoleGetResponse),
            )
        ),
    ]


def alarms(member: Member) -> list[tuple[int, int]]:
    raised = answer_of(member, "Maintenance/Alarm", rpc.AlarmRequest(), rpc.AlarmResponse).alarms
    return sorted((alarm.memberID, alarm.alarm) for alarm in raised)


def test_all_members_apply_any_encoding_alike(start: Start) -> None:
    cluster = start([OURS, GO, GO36], 3, bcrypt_cost=4, unsafe_no_fsync=True)
    ours, chance = cluster.members[0], random.Random(SEED)
    succeeded: Counter[str] = Counter()

    def send(method: str, request: Any) -> None:
        data = random_encoding(request, chance)
        succeeded[method] += not isinstance(answer_of(ours, method, Encoded(data), EmptyResponse), str)

    def agree(look: Any) -> None:
        for member in cluster.members:
            member.client.range(b"\0")  # linearizable, so the member has applied everything
        ours_has, *others = [look(member) for member in cluster.members]
        assert others == [ours_has, ours_has]

    methods = [method for method in LOGGED if method not in LAST]
    for _ in range(30 * ROUNDS):
        for key in KEYS:
            ours.client.put(key, b"there")
        for method in chance.choices(methods, [WEIGHTS.get(method, 1) for method in methods], k=60):
            send(method, random_request(method, chance))
        agree(contents)
        cluster.same_hashes()

    for method, request in IN_ORDER:
        send(method, request)
    agree(contents)
    for _ in range(30 * ROUNDS):
        send("Auth/AuthEnable", rpc.AuthEnableRequest())  # in the log, it fails for lack of that user
        send("Maintenance/Alarm", random_request("Maintenance/Alarm", chance))
    assert alarms(ours) == alarms(cluster.members[1]) == alarms(cluster.members[2])
    assert {method for method in LOGGED if not succeeded[method]} == {"Auth/AuthEnable"}
