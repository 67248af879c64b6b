"""A leader answers a forwarded renewal without a task only where its handler would answer the same."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from pyetcd.member.member import Member
from pyetcd.member.peer.endpoints import Response
from pyetcd.member.peer.lease_batch import (
    ASK_AGAIN,
    ASK_PATIENTLY,
    BATCH_MAX,
    LEASE_BATCH,
    MAY_WAIT,
    decode_numbers,
    encode_numbers,
)
from pyetcd.member.peer.port import PeerPort
from pyetcd.member.peer.protocol import LEASES, LEASES_INTERNAL
from pyetcd.member.peer_service import PeerService
from pyetcd.proto.rpc_pb2 import LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest
from pyetcd.raft import Message, MessageType
from tests.member.peer.fake_calls import Meta, Request
from tests.member.virtual_time import run, stand_still
from tests.member.whole_members import ELECTION_MS, Voters, ask, voting
from tests.support.peer.exchanges import handlers_of

LEASE, TTL_SECONDS = 7, 60
RENEWAL = Request("POST", LEASES, body=LeaseKeepAliveRequest(ID=LEASE).SerializeToString())


@asynccontextmanager
async def granted(directory: Path) -> AsyncIterator[tuple[Member, Voters]]:
    async with voting(directory) as voters:
        leader = await voters.led()
        await ask(leader, LeaseGrantRequest(ID=LEASE, TTL=TTL_SECONDS))
        await asyncio.sleep(2)
        yield leader, voters


def shortcut(member: Member, request: Request = RENEWAL) -> Response | None:
    return handlers_of(PeerService(member)).shortcut(request)


def test_a_renewal_is_answered_in_the_turn_in_which_it_arrives(tmp_path: Path) -> None:
    async def work() -> None:
        async with granted(tmp_path) as (leader, _):
            handlers, wire, lessor = handlers_of(PeerService(leader)), mock.Mock(), leader.leases.lessor
            port = PeerPort(wire, None, {}, {"/": handlers.handle}, shortcut=handlers.shortcut)
            port.handle(1, RENEWAL, Meta())
            assert not port._tasks
            assert lessor.remaining_seconds(lessor.lookup(LEASE)) == pytest.approx(TTL_SECONDS, abs=0.01)
            wire.server.http_reply.assert_called_once_with(1, *await handlers.handle(RENEWAL, Meta()))

    run(work())


def test_any_other_request_is_left_to_its_handler(tmp_path: Path) -> None:
    async def work() -> None:
        unknown = LeaseKeepAliveRequest(ID=LEASE + 1).SerializeToString()
        async with granted(tmp_path) as (leader, voters):
            for other in (
                {"body": unknown},
                {"body": b"\xff"},
                {"method": "GET"},
                {"target": LEASES_INTERNAL},
            ):
                assert shortcut(leader, replace(RENEWAL, **other)) is None, other
            assert shortcut(voters.others(leader)[0]) is None
            assert leader.leases.lessor.renewed == 0

    run(work())


def test_a_leader_that_was_suspended_takes_no_shortcut(tmp_path: Path) -> None:
    async def work() -> None:
        async with granted(tmp_path) as (leader, _):
            stand_still(2 * ELECTION_MS / 1000)
            assert leader.consensus.node.is_leader
            assert shortcut(leader) is None

    run(work())


def test_a_leader_that_was_deposed_in_this_turn_takes_no_shortcut(tmp_path: Path) -> None:
    async def work() -> None:
        async with granted(tmp_path) as (leader, voters):
            node, successor = leader.consensus.node, voters.others(leader)[0]
            assert shortcut(leader) is not None
            node.step(Message(MessageType.MsgHeartbeat, to=node.id, from_=successor.id, term=node.term + 1))
            assert leader.leases.lessor.is_primary
            assert shortcut(leader) is None

    run(work())


def test_a_leader_that_hands_over_takes_no_shortcut(tmp_path: Path) -> None:
    """Its successor needs no election timeout, and may revoke the lease before this member hears of it."""

    async def work() -> None:
        async with granted(tmp_path) as (leader, voters):
            leader.consensus.node.transfer_leader(voters.others(leader)[0].id)
            assert shortcut(leader) is None

    run(work())


def test_a_batch_waits_for_its_renewals_only_if_it_says_that_it_may(tmp_path: Path) -> None:
    async def batch(member: Member, query: str) -> tuple[int, ...] | int | None:
        request = Request("POST", LEASE_BATCH + query, body=encode_numbers([LEASE + 1, LEASE]))
        status, _, body = await handlers_of(PeerService(member)).handle(request, Meta())
        return decode_numbers(body) if status == 200 else status

    async def work() -> None:
        async with granted(tmp_path) as (leader, voters):
            assert await batch(leader, "") == (ASK_AGAIN, TTL_SECONDS)
            assert await batch(leader, MAY_WAIT) == (0, TTL_SECONDS)
            assert await batch(voters.others(leader)[0], MAY_WAIT) == 400

    run(work())


def test_a_batch_that_has_waited_has_no_answer_from_before_the_wait(tmp_path: Path) -> None:
    """Its client would count the TTL from the answer, and the lease would end before that. An ID that was
    unknown may have been granted since."""

    async def work() -> None:
        async with granted(tmp_path) as (leader, voters):
            await ask(leader, LeaseGrantRequest(ID=LEASE + 1, TTL=2))
            for member in voters:
                voters.disk(member).seconds = 0.9
            await asyncio.sleep(2.01)
            unknown = LEASE + 2
            batch = asyncio.ensure_future(PeerService(leader).renew_all([LEASE, unknown, LEASE + 1]))
            await asyncio.sleep(0.1)  # the first two are decided, and the third waits for its revocation
            leader.leases.lessor.grant(unknown, 30)
            assert await batch == [TTL_SECONDS, 30, 0]
            assert (
                leader.leases.lessor.remaining_seconds(leader.leases.lessor.lookup(LEASE)) > TTL_SECONDS - 0.5
            )

    run(work())


def test_batches_that_do_not_wait_leave_a_bounded_number_of_renewals_at_the_leader(tmp_path: Path) -> None:
    async def work() -> None:
        async with granted(tmp_path) as (leader, _):
            leader.leases.lessor.age(TTL_SECONDS)
            service = PeerService(leader)
            assert {service.renew_at_once(LEASE) for _ in range(2 * BATCH_MAX)} == {ASK_PATIENTLY}
            assert leader.leases.hold_count == BATCH_MAX

    run(work())


def test_a_leader_that_has_yet_to_apply_a_revocation_takes_no_shortcut(tmp_path: Path) -> None:
    async def work() -> None:
        async with granted(tmp_path) as (leader, voters):
            node = leader.consensus.node
            voters.network.isolated.add(leader.id)
            assert shortcut(leader) is not None
            revoking = asyncio.create_task(ask(leader, LeaseRevokeRequest(ID=LEASE)))
            await asyncio.sleep(0.01)
            assert shortcut(leader) is None, "a successor may have committed it"
            sender, last = voters.others(leader)[0].id, node.last_index
            node.step(Message(MessageType.MsgAppResp, to=node.id, from_=sender, term=node.term, index=last))
            assert shortcut(leader) is None
            await revoking

    run(work())
