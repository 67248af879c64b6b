"""A client whose lock or campaign request failed keeps no place in the queue, and removes no other
client's."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest
from google.protobuf.message import Message
from virtual_time import run
from whole_members import Served, Three, three_members, until

from pyetcd.proto.election_pb2 import CampaignRequest, CampaignResponse
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.lock_pb2 import LockRequest, LockResponse, UnlockRequest, UnlockResponse
from pyetcd.proto.rpc_pb2 import LeaseGrantRequest, LeaseGrantResponse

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


async def grant(three: Three) -> None:
    leader = await three.leader()
    for lease in (7, 8):
        path = "/etcdserverpb.Lease/LeaseGrant"
        await leader.clients.ask(path, LeaseGrantRequest(ID=lease, TTL=600), LeaseGrantResponse)


async def line(three: Three) -> list[bytes]:
    """The keys in it, once nothing moves any more."""
    await asyncio.sleep(2)
    return [kv.key for kv in (await three.leader()).content()]


def others(three: Three, *members: Served) -> list[Served]:
    return [each for each in three.members if each not in members]


@SERVICES
def test_a_place_asked_for_without_a_leader_and_given_up_is_never_taken(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message]
) -> None:
    async def work() -> None:
        async with three_members(tmp_path) as three:
            await grant(three)
            alone = await three.cut_off_a_follower()
            call = alone.clients.begin(path, request_of(7))
            alone.clients.turn()
            await asyncio.sleep(1)
            alone.clients.give_up(call)
            alone.clients.turn()
            await three.heal()
            assert await line(three) == []
            await alone.clients.ask(path, request_of(8), response)
            assert await line(three) == [b"l/8"]

    run(work())


@SERVICES
@pytest.mark.parametrize(
    ("seconds", "says_so"),
    [(2, True), (20, True), (20, False)],
    ids=["cancelled", "cancelled long ago", "told of a timeout"],
)
def test_a_place_whose_request_was_out_of_reach_is_given_back(
    tmp_path: Path,
    path: str,
    request_of: RequestOf,
    response: type[Message],
    seconds: float,
    says_so: bool,
) -> None:
    """It is in the log of a leader that has lost the others, and is committed once they are back."""

    async def work() -> None:
        async with three_members(tmp_path) as three:
            await grant(three)
            leader = await three.leader()
            three.network.isolated.update(each.member.id for each in three.members)
            call = leader.clients.begin(path, request_of(7))
            leader.clients.turn()
            last = leader.member.consensus.node.last_index
            if says_so:
                await asyncio.sleep(0.5)
                leader.clients.give_up(call)
                leader.clients.turn()
            else:
                with pytest.raises(EtcdError, match="request timed out"):
                    await leader.clients.answer(call, response)
            await asyncio.sleep(seconds)
            # Of these two only the one whose log has the request can lead.
            three.network.isolated.remove(leader.member.id)
            three.network.isolated.pop()
            while leader.member.applied_index <= last:
                await asyncio.sleep(0.01)
            await three.heal()
            assert await line(three) == []
            assert leader.member.store.revision == 3, "it had been there"

    run(work())


@SERVICES
def test_who_gives_up_waiting_leaves_the_line_as_soon_as_there_is_a_leader(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message]
) -> None:
    async def work() -> None:
        async with three_members(tmp_path) as three:
            await grant(three)
            leader = await three.leader()
            await leader.clients.ask(path, request_of(8), response)
            waits = others(three, leader)[0]
            call = waits.clients.begin(path, request_of(7))
            waits.clients.turn()
            assert await line(three) == [b"l/7", b"l/8"]
            three.network.isolated.add(waits.member.id)
            await asyncio.sleep(3)
            waits.clients.give_up(call)
            waits.clients.turn()
            await asyncio.sleep(20)
            await three.heal()
            assert await line(three) == [b"l/8"]

    run(work())


@SERVICES
def test_who_asks_again_elsewhere_keeps_what_it_gets(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message]
) -> None:
    """While the member that it asked first still gives back what has come too late."""

    async def work() -> None:
        async with three_members(tmp_path) as three:
            await grant(three)
            leader = await three.leader()
            first, second = others(three, leader)
            node = leader.member.consensus.node
            last = node.last_index
            call = first.clients.begin(path, request_of(7))
            first.clients.turn()
            await until(lambda: node.last_index > last, pause_seconds=0)
            three.network.isolated.add(first.member.id)
            first.clients.give_up(call)
            first.clients.turn()
            await asyncio.sleep(0.5)
            assert [kv.key for kv in leader.content()] == [b"l/7"]
            await second.clients.ask(path, request_of(7), response)
            await three.heal()
            assert await line(three) == [b"l/7"]

    run(work())


@SERVICES
def test_who_asks_the_same_member_again_changes_nothing(
    tmp_path: Path, path: str, request_of: RequestOf, response: type[Message]
) -> None:
    async def work() -> None:
        async with three_members(tmp_path) as three:
            await grant(three)
            leader = await three.leader()
            for _ in range(3):
                await leader.clients.ask(path, request_of(7), response)
            assert leader.member.store.revision == 2

    run(work())


def test_the_next_in_line_gets_the_lock_of_one_that_has_given_up_waiting(tmp_path: Path) -> None:
    async def work() -> None:
        async with three_members(tmp_path) as three:
            await grant(three)
            one, two, three_ = three.members
            held = await one.clients.ask(LOCK, LockRequest(name=b"l"), LockResponse)
            gives_up = two.clients.begin(LOCK, LockRequest(name=b"l", lease=7))
            two.clients.turn()
            await asyncio.sleep(1)
            waits = three_.clients.begin(LOCK, LockRequest(name=b"l", lease=8))
            three_.clients.turn()
            await asyncio.sleep(1)
            two.clients.give_up(gives_up)
            two.clients.turn()
            await one.clients.ask("/v3lockpb.Lock/Unlock", UnlockRequest(key=held.key), UnlockResponse)
            assert (await three_.clients.answer(waits, LockResponse)).key == b"l/8"

    run(work())
