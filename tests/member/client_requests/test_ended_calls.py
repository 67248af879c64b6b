"""A request that its client cancels before it is logged or forwarded is never proposed later."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from google.protobuf.message import Message

from pyetcd.proto.election_pb2 import CampaignRequest, LeaderKey, ProclaimRequest, ResignRequest
from pyetcd.proto.errors import DEADLINE_EXCEEDED_CODE, EtcdError
from pyetcd.proto.lock_pb2 import LockRequest, UnlockRequest
from pyetcd.proto.rpc_pb2 import (
    AlarmRequest,
    AuthEnableRequest,
    AuthenticateRequest,
    AuthenticateResponse,
    AuthRoleAddRequest,
    AuthUserAddRequest,
    AuthUserGrantRoleRequest,
    CompactionRequest,
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseRevokeRequest,
    MemberAddRequest,
    PutRequest,
    PutResponse,
    RequestOp,
    TxnRequest,
)
from tests.member.virtual_time import run, stand_still
from tests.member.whole_members import Served, three_members

PUT = "/etcdserverpb.KV/Put"
GRANT = "/etcdserverpb.Lease/LeaseGrant"
OLD_TXN = TxnRequest(success=[RequestOp(request_put=PutRequest(key=b"k", value=b"old"))])
USERS: tuple[tuple[str, Message], ...] = (
    ("/etcdserverpb.Auth/UserAdd", AuthUserAddRequest(name="root", password="p")),
    ("/etcdserverpb.Auth/UserGrantRole", AuthUserGrantRoleRequest(user="root", role="root")),
    ("/etcdserverpb.Auth/AuthEnable", AuthEnableRequest()),
)
WRITES: dict[str, Message] = {
    PUT: PutRequest(key=b"k", value=b"old"),
    "/etcdserverpb.KV/DeleteRange": DeleteRangeRequest(key=b"k"),
    "/etcdserverpb.KV/Txn": OLD_TXN,
    "/etcdserverpb.KV/Compact": CompactionRequest(revision=2),
    GRANT: LeaseGrantRequest(ID=8, TTL=600),
    "/etcdserverpb.Lease/LeaseRevoke": LeaseRevokeRequest(ID=7),
    "/etcdserverpb.Maintenance/Alarm": AlarmRequest(action=AlarmRequest.ACTIVATE, memberID=1, alarm=1),
    "/etcdserverpb.Auth/UserAdd": AuthUserAddRequest(name="u", options={"no_password": True}),
    "/etcdserverpb.Auth/RoleAdd": AuthRoleAddRequest(name="r"),
    "/etcdserverpb.Cluster/MemberAdd": MemberAddRequest(peerURLs=["http://127.0.0.1:9"], isLearner=True),
}


async def put(member: Served, value: bytes) -> int:
    """Returns the revision."""
    answer = await member.clients.ask(PUT, PutRequest(key=b"k", value=value), PutResponse)
    return answer.header.revision


def state(served: Served) -> object:
    """All that `WRITES` would change."""
    member = served.member
    return (
        served.content(),
        member.store.compact_revision,
        [member.leases.lessor.lookup(lease) is not None for lease in (7, 8)],
        member.alarm_names(),
        [list(member.auth.user_list().users), list(member.auth.role_list().roles)],
        len(member.cluster.list()),
    )


@pytest.mark.parametrize("says_so", [True, False], ids=["cancelled", "too late"])
def test_nothing_given_up_without_a_leader_happens(tmp_path: Path, says_so: bool) -> None:
    """Its client says that it has gone, or has said beforehand how long it waits, and then nothing more."""

    async def work() -> None:
        async with three_members(tmp_path, strict_reconfig_check=False) as three:
            leader = await three.leader()
            await leader.clients.ask(GRANT, LeaseGrantRequest(ID=7, TTL=600), LeaseGrantResponse)
            await put(leader, b"first")
            alone = await three.cut_off_a_follower()
            clients = alone.clients
            calls = [clients.begin(path, request, None if says_so else 1) for path, request in WRITES.items()]
            clients.turn()
            await asyncio.sleep(1.2)
            for call in calls if says_so else ():
                clients.give_up(call)
            clients.turn()
            await asyncio.sleep(0.01)
            assert alone.member.pending_proposals == 0
            await put(await three.leader(but=alone), b"new")
            before = state(await three.leader(but=alone))
            await three.heal()
            assert state(alone) == before
            assert [kv.value for kv in alone.content()] == [b"new"]

    run(work())


def test_a_call_with_a_deadline_fails_when_it_passes(tmp_path: Path) -> None:
    async def work() -> None:
        async with three_members(tmp_path) as three:
            alone = await three.cut_off_a_follower()
            path = "/etcdserverpb.Maintenance/Alarm"
            call = alone.clients.begin(path, WRITES[path], timeout_seconds=2)
            alone.clients.turn()
            with pytest.raises(EtcdError, match="context deadline exceeded") as told:
                await alone.clients.answer(call, PutResponse)
            assert told.value.code == DEADLINE_EXCEEDED_CODE

    run(work())


@pytest.mark.parametrize(
    ("path", "request_"),
    [
        ("/v3lockpb.Lock/Lock", LockRequest(name=b"l", lease=7)),
        ("/v3lockpb.Lock/Lock", LockRequest(name=b"l")),
        ("/v3lockpb.Lock/Unlock", UnlockRequest(key=b"l/7")),
        ("/v3electionpb.Election/Campaign", CampaignRequest(name=b"l", lease=7)),
        ("/v3electionpb.Election/Proclaim", ProclaimRequest(leader=LeaderKey(key=b"l/7", lease=7))),
        ("/v3electionpb.Election/Resign", ResignRequest(leader=LeaderKey(key=b"l/7", lease=7))),
    ],
)
def test_a_recipe_that_never_met_a_leader_gets_the_code_that_go_clients_retry(
    tmp_path: Path, path: str, request_: Message
) -> None:
    async def work() -> None:
        async with three_members(tmp_path) as three:
            alone = await three.cut_off_a_follower()
            with pytest.raises(EtcdError, match="context deadline exceeded") as told:
                await alone.clients.ask(path, request_, PutResponse)
            assert told.value.code == DEADLINE_EXCEEDED_CODE

    run(work())


@pytest.mark.parametrize("count", [1, 2000])
def test_requests_that_are_already_cancelled_are_not_begun(tmp_path: Path, count: int) -> None:
    """As when a member wakes up, or has more to do than it can; of many, one turn sees only some."""

    async def work() -> None:
        async with three_members(tmp_path) as three:
            leader = await three.leader()
            revision = await put(leader, b"first")
            calls = [leader.clients.begin(path, WRITES[path]) for path in WRITES for _ in range(count)]
            for call in calls:
                leader.clients.give_up(call)
            before = state(leader)
            assert await put(leader, b"second") == revision + 1
            await asyncio.sleep(1)
            assert state(leader) != before
            assert [kv.version for kv in leader.content()] == [2]
            assert leader.member.pending_proposals == 0

    run(work())


def test_a_member_that_was_paused_handles_cancellations_first(tmp_path: Path) -> None:
    """The wire reads requests and their ends one after the other, while the loop runs already."""

    async def work() -> None:
        async with three_members(tmp_path) as three:
            leader = await three.leader()
            follower = next(each for each in three.members if each is not leader)
            stand_still(0.5)
            given_up = follower.clients.begin(PUT, PutRequest(key=b"given up"))
            waits = follower.clients.begin(PUT, PutRequest(key=b"k"))
            follower.clients.turn()
            await asyncio.sleep(0.09)
            follower.clients.give_up(given_up)
            follower.clients.turn()
            await follower.clients.answer(waits, PutResponse)
            assert [kv.key for kv in follower.content()] == [b"k"]

    run(work())


@pytest.mark.parametrize("says_so", [True, False], ids=["cancelled", "too late"])
def test_what_was_given_up_while_its_token_was_not_known_yet_never_happens(
    tmp_path: Path, says_so: bool
) -> None:
    """The member is behind the one that gave the token."""

    async def work() -> None:
        async with three_members(tmp_path, bcrypt_cost=4) as three:
            leader = await three.leader()
            for path, request in USERS:
                await leader.clients.ask(path, request, PutResponse)
            alone = await three.cut_off_a_follower()
            leader = await three.leader(but=alone)
            login = AuthenticateRequest(name="root", password="p")
            path = "/etcdserverpb.Auth/Authenticate"
            token = (await leader.clients.ask(path, login, AuthenticateResponse)).token
            old = PutRequest(key=b"k", value=b"old")
            call = alone.clients.begin(PUT, old, None if says_so else 1, token)
            alone.clients.turn()
            assert len(alone.member.token_waits.waiting) == 1
            await asyncio.sleep(1.2)
            if says_so:
                alone.clients.give_up(call)
                alone.clients.turn()
            await three.heal()
            assert alone.content() == []
            kept = alone.clients.begin(PUT, old, token=token)
            alone.clients.turn()
            await alone.clients.answer(kept, PutResponse)

    run(work())


def test_a_token_that_nobody_has_issued_is_refused_after_one_read_index(tmp_path: Path) -> None:
    """It names an entry far ahead, as one from before a restore does."""

    async def work() -> None:
        async with three_members(tmp_path, bcrypt_cost=4) as three:
            leader, loop = await three.leader(), asyncio.get_running_loop()
            for path, request in USERS:
                await leader.clients.ask(path, request, PutResponse)
            await asyncio.sleep(1.0)
            for each in three.members:
                began = loop.time()
                call = each.clients.begin(PUT, PutRequest(key=b"k"), token="aaaaaaaaaaaaaaaa.99999")
                each.clients.turn()
                with pytest.raises(EtcdError, match="invalid auth token"):
                    await each.clients.answer(call, PutResponse)
                assert loop.time() - began < each.member.config.effective_election_timeout_seconds

    run(work())
