"""A member releases the place of a caller who has left, but never where a retry may have won it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from functools import wraps
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from google.protobuf.message import Message

from pyetcd.member.abandoned_lock_keys import release_here
from pyetcd.member.peer.calls import Calls
from pyetcd.member.peer.lock_key_release import Release, decode_release, encode_release
from pyetcd.proto.election_pb2 import CampaignRequest, CampaignResponse
from pyetcd.proto.errors import TIMEOUT, EtcdError
from pyetcd.proto.lock_pb2 import LockRequest, LockResponse, UnlockRequest, UnlockResponse
from pyetcd.proto.plain_put import PlainPut, PlainUpdate
from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseRevokeRequest,
    PutRequest,
    RequestOp,
    TxnResponse,
)
from pyetcd.server.api.local_client import LocalClient
from pyetcd.server.api.locks.lock_queue import created_at, only_if
from tests.member.virtual_time import run
from tests.member.whole_members import Served, Three, ask, delete, put, three_members, until

LOCK = "/v3lockpb.Lock/Lock"
CAMPAIGN = "/v3electionpb.Election/Campaign"
SERVICES = pytest.mark.parametrize(
    ("path", "request_of", "response"),
    [
        (LOCK, lambda lease: LockRequest(name=b"l", lease=lease), LockResponse),
        (CAMPAIGN, lambda lease: CampaignRequest(name=b"l", lease=lease, value=b"v"), CampaignResponse),
    ],
    ids=["lock", "election"],
)
RequestOf = Callable[[int], Message]


def in_virtual_time(test: Callable[..., Coroutine[None, None, None]]) -> Callable[..., None]:
    return wraps(test)(lambda **fixtures: run(test(**fixtures)))


@asynccontextmanager
async def with_leases(directory: Path, **settings: object) -> AsyncIterator[tuple[Three, Served]]:
    """Start three members, and grant the leases 7 and 8. Yield the members and their leader."""
    async with three_members(directory, **settings) as three:
        leader = await three.leader()
        for lease in (7, 8):
            path = "/etcdserverpb.Lease/LeaseGrant"
            await leader.clients.ask(path, LeaseGrantRequest(ID=lease, TTL=600), LeaseGrantResponse)
        yield three, leader


async def line(three: Three) -> list[bytes]:
    """The keys in it, once nothing moves any more."""
    await asyncio.sleep(2)
    return [kv.key for kv in (await three.leader()).content()]


def begin(served: Served, path: str, request: Message) -> int:
    call = served.clients.begin(path, request)
    served.clients.turn()
    return call


def give_up(served: Served, call: int) -> None:
    served.clients.give_up(call)
    served.clients.turn()


async def retry_as_etcd_does(served: Served, finds: bool = True) -> None:
    """Ask for the place of lease 7 with a transaction that leaves an existing key alone."""
    create = RequestOp(request_put=PutRequest(key=b"l/7", value=b"v", lease=7))
    take = only_if(created_at(b"l/7", 0), create)
    assert (await served.clients.ask("/etcdserverpb.KV/Txn", take, TxnResponse)).succeeded != finds


def others(three: Three, *members: Served) -> list[Served]:
    return [each for each in three.members if each not in members]


@SERVICES
@in_virtual_time
async def test_a_lock_request_cancelled_without_a_leader_never_creates_its_key(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message]
) -> None:
    async with with_leases(tmp_path) as (three, _):
        alone = await three.cut_off_a_follower()
        call = begin(alone, path, request_of(7))
        await asyncio.sleep(1)
        give_up(alone, call)
        await three.heal()
        assert await line(three) == []
        await alone.clients.ask(path, request_of(8), response)
        assert await line(three) == [b"l/8"]


@SERVICES
@pytest.mark.parametrize("has_predecessor", [False, True], ids=["first at once", "first by then"])
@in_virtual_time
async def test_a_retry_that_wins_without_writing_keeps_its_key(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message], has_predecessor: bool
) -> None:
    """The member that was asked first hears nothing of the others meanwhile."""

    async with with_leases(tmp_path) as (three, leader):
        slow = others(three, leader)[0]
        if has_predecessor:
            await leader.clients.ask(path, request_of(8), response)
        call = begin(slow, path, request_of(7))
        node = leader.member.consensus.node
        last = node.last_index
        await (line(three) if has_predecessor else until(lambda: node.last_index > last, pause_seconds=0))
        three.network.isolated.add(slow.member.id)
        await delete(leader.member, b"l/8")
        await retry_as_etcd_does(leader)
        three.network.heal()
        give_up(slow, call)
        await three.heal()
        assert await line(three) == [b"l/7"]


@SERVICES
@in_virtual_time
async def test_a_place_stays_if_it_becomes_first_while_its_release_is_on_the_way(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, path: str, request_of: RequestOf, response: type[Message]
) -> None:
    async with with_leases(tmp_path) as (three, leader):
        await leader.clients.ask(path, request_of(8), response)
        call = begin(leader, path, request_of(7))
        await line(three)
        release = LocalClient.release

        async def overtaken(*arguments: object) -> object:
            await delete(leader.member, b"l/8")
            await retry_as_etcd_does(leader)
            return await release(*arguments)

        monkeypatch.setattr(LocalClient, "release", overtaken)
        give_up(leader, call)
        assert await line(three) == [b"l/7"]


@SERVICES
@pytest.mark.parametrize("writes", [0, 60], ids=["seen in the log", "skipped by a snapshot"])
@in_virtual_time
async def test_a_retry_that_waits_without_writing_keeps_its_key(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message], writes: int
) -> None:
    """etcd's Campaign would go on to lead without a key."""

    async with with_leases(tmp_path, snapshot_count=20, snapshot_catchup_entries=5) as (three, leader):
        slow = others(three, leader)[0]
        await leader.clients.ask(path, request_of(8), response)
        call = begin(slow, path, request_of(7))
        await line(three)
        three.network.isolated.add(slow.member.id)
        await retry_as_etcd_does(leader)
        for _ in range(writes):
            await put(leader.member, b"l/8", b"")
        await asyncio.sleep(0.5)
        three.network.heal()
        give_up(slow, call)
        await three.heal()
        assert await line(three) == [b"l/7", b"l/8"]


@SERVICES
@in_virtual_time
async def test_a_call_that_comes_late_leaves_the_place_to_the_one_that_waits_there(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message]
) -> None:
    async with with_leases(tmp_path) as (three, leader):
        await leader.clients.ask(path, request_of(8), response)
        await retry_as_etcd_does(leader, finds=False)
        call = begin(leader, path, request_of(7))
        await line(three)
        give_up(leader, call)
        assert await line(three) == [b"l/7", b"l/8"]


@SERVICES
@in_virtual_time
async def test_a_caller_that_has_lost_its_key_while_waiting_does_not_win(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message]
) -> None:
    async with with_leases(tmp_path) as (three, leader):
        await leader.clients.ask(path, request_of(8), response)
        call = begin(leader, path, request_of(7))
        for key in await line(three):
            await delete(leader.member, key)
        with pytest.raises(EtcdError, match=r"session is expired|not leader"):
            await leader.clients.answer(call, response)


@SERVICES
@in_virtual_time
async def test_a_caller_whose_lease_has_ended_while_waiting_does_not_win(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message]
) -> None:
    async with with_leases(tmp_path) as (three, leader):
        await leader.clients.ask(path, request_of(8), response)
        call = begin(leader, path, request_of(7))
        await line(three)
        for lease in (7, 8):
            await ask(leader.member, LeaseRevokeRequest(ID=lease))
        with pytest.raises(EtcdError, match=r"session is expired|not leader"):
            await leader.clients.answer(call, response)


@SERVICES
@pytest.mark.parametrize("pause_seconds", [0, 0.0005, 0.001, 0.002, 0.004, 0.1])
@pytest.mark.parametrize("stays", [True, False], ids=["wins", "gives up too"])
@in_virtual_time
async def test_a_retry_at_the_same_member_takes_the_place_over(
    tmp_path: Path,
    path: str,
    request_of: RequestOf,
    response: type[Message],
    pause_seconds: float,
    stays: bool,
) -> None:
    async with with_leases(tmp_path) as (three, leader):
        asked = others(three, leader)[0]
        await leader.clients.ask(path, request_of(8), response)
        call = begin(asked, path, request_of(7))
        await line(three)
        give_up(asked, call)
        await asyncio.sleep(pause_seconds)
        call = begin(asked, path, request_of(7))
        assert await line(three) == [b"l/7", b"l/8"]
        if stays:
            await delete(leader.member, b"l/8")
            await asked.clients.answer(call, response)
        else:
            give_up(asked, call)
        assert await line(three) == [b"l/7" if stays else b"l/8"]
        assert not asked.member.inquiries.counts


@SERVICES
@pytest.mark.parametrize("turns", range(0, 24, 2))
@pytest.mark.parametrize("at_leader", [True, False])
@in_virtual_time
async def test_a_retry_keeps_a_key_that_it_has_found_at_any_moment_of_the_release(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message], at_leader: bool, turns: int
) -> None:
    async with with_leases(tmp_path) as (three, leader):
        first, second = others(three, leader)
        await leader.clients.ask(path, request_of(8), response)
        waits = leader if at_leader else first
        call = begin(waits, path, request_of(7))
        await line(three)
        give_up(waits, call)
        for _ in range(turns):
            await asyncio.sleep(0)
        create = RequestOp(request_put=PutRequest(key=b"l/7", value=b"v", lease=7))
        await second.clients.ask("/etcdserverpb.KV/Txn", only_if(created_at(b"l/7", 0), create), TxnResponse)
        assert await line(three) == [b"l/7", b"l/8"]


@SERVICES
@pytest.mark.parametrize("asked", ["leader", "follower", "follower of Go etcd"])
@in_virtual_time
async def test_a_place_is_released_unless_the_leader_is_go_etcd(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message], asked: str
) -> None:
    async with with_leases(tmp_path) as (three, leader):
        await leader.clients.ask(path, request_of(8), response)
        waits = leader if asked == "leader" else others(three, leader)[0]
        if stays := asked.endswith("Go etcd"):
            waits.member.calls = Calls(Mock(request=AsyncMock(return_value=Mock(status=404))))
        call = begin(waits, path, request_of(7))
        await line(three)
        give_up(waits, call)
        assert await line(three) == [b"l/7"] * stays + [b"l/8"]
        assert not waits.member.inquiries.counts


@pytest.mark.parametrize("seen", [0, 1 << 40], ids=["trimmed", "beyond the log"])
@in_virtual_time
async def test_a_leader_releases_nothing_if_it_lacks_the_entries_to_check(tmp_path: Path, seen: int) -> None:
    async with three_members(tmp_path, snapshot_count=20, snapshot_catchup_entries=5) as three:
        leader = await three.leader()
        await put(leader.member, b"l/1", b"")
        written = await put(leader.member, b"l/2", b"")
        for _ in range(60):
            await put(leader.member, b"l/1", b"")
        with pytest.raises(TIMEOUT):
            await release_here(leader.member, Release(b"l/2", written, written, seen))
        await release_here(leader.member, Release(b"l/2", written, written, leader.member.applied_index))
        assert await line(three) == [b"l/1"]


@pytest.mark.parametrize("body", [b"", bytes(24), bytes(24) + b"l/1", encode_release(Release(b"l", 1, 1, 1))])
def test_a_malformed_release_is_not_understood(body: bytes) -> None:
    assert decode_release(body) is None


@in_virtual_time
async def test_a_retry_that_compares_the_mod_revision_keeps_its_key(tmp_path: Path) -> None:
    async with with_leases(tmp_path) as (three, leader):
        await leader.clients.ask(LOCK, LockRequest(name=b"l", lease=8), LockResponse)
        call = begin(leader, LOCK, LockRequest(name=b"l", lease=7))
        await line(three)
        take = PlainUpdate(0, PlainPut(b"l/7", b"v", 7), True).message()
        await others(three, leader)[0].clients.ask("/etcdserverpb.KV/Txn", take, TxnResponse)
        give_up(leader, call)
        assert await line(three) == [b"l/7", b"l/8"]


@in_virtual_time
async def test_a_caller_that_gives_up_waiting_for_a_lock_leaves_the_line_as_soon_as_there_is_a_leader(
    tmp_path: Path,
) -> None:
    path, response = LOCK, LockResponse

    def request_of(lease: int) -> LockRequest:
        return LockRequest(name=b"l", lease=lease)

    async with with_leases(tmp_path) as (three, leader):
        await leader.clients.ask(path, request_of(8), response)
        waits = others(three, leader)[0]
        call = begin(waits, path, request_of(7))
        assert await line(three) == [b"l/7", b"l/8"]
        three.network.isolated.add(waits.member.id)
        await asyncio.sleep(3)
        give_up(waits, call)
        await asyncio.sleep(20)
        await three.heal()
        assert await line(three) == [b"l/8"]


@SERVICES
@in_virtual_time
async def test_a_retry_at_another_member_keeps_what_it_acquires(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message]
) -> None:
    """While the member that it asked first still gives back what has come too late."""

    async with with_leases(tmp_path) as (three, leader):
        first, second = others(three, leader)
        node = leader.member.consensus.node
        last = node.last_index
        call = begin(first, path, request_of(7))
        await until(lambda: node.last_index > last, pause_seconds=0)
        three.network.isolated.add(first.member.id)
        give_up(first, call)
        await asyncio.sleep(0.5)
        assert [kv.key for kv in leader.content()] == [b"l/7"]
        await second.clients.ask(path, request_of(7), response)
        await three.heal()
        assert await line(three) == [b"l/7"]


@SERVICES
@in_virtual_time
async def test_a_retry_at_the_same_member_changes_nothing(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message]
) -> None:
    async with with_leases(tmp_path) as (_, leader):
        for _ in range(3):
            await leader.clients.ask(path, request_of(7), response)
        assert leader.member.store.revision == 2


@in_virtual_time
async def test_the_next_in_line_gets_the_lock_of_one_that_has_given_up_waiting(tmp_path: Path) -> None:
    async with with_leases(tmp_path) as (three, _):
        one, two, three_ = three.members
        held = await one.clients.ask(LOCK, LockRequest(name=b"l"), LockResponse)
        gives_up = begin(two, LOCK, LockRequest(name=b"l", lease=7))
        await asyncio.sleep(1)
        waits = begin(three_, LOCK, LockRequest(name=b"l", lease=8))
        await asyncio.sleep(1)
        give_up(two, gives_up)
        assert b"l/7" not in await line(three)
        await one.clients.ask("/v3lockpb.Lock/Unlock", UnlockRequest(key=held.key), UnlockResponse)
        assert (await three_.clients.answer(waits, LockResponse)).key == b"l/8"
