"""A member's claims about itself: its applied index, whether it is current, and whether it still leads."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from pyetcd.member.member import Member
from pyetcd.proto import errors
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import Compare, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest
from tests.member import virtual_time
from tests.member.member_seams import UnsyncedFiles
from tests.member.whole_members import configured, put, serving, voting

MANY = 3000  # keys that a condition looks at in several turns
TXN = InternalRaftRequest.TXN_FIELD_NUMBER
TURNS = 20  # of the loop, more than anything here takes


class Gate:
    """Jobs of a member get no slice while it is shut."""

    def __init__(self, member: Member) -> None:
        self.is_shut = True
        self._jobs = member.jobs
        self._slice = member.jobs._slice
        member.jobs._slice = self._pass

    def _pass(self, running: Any) -> None:
        if self.is_shut:
            self._jobs._wake(running)
        else:
            self._slice(running)


@asynccontextmanager
async def applying(directory: Path) -> AsyncIterator[tuple[Member, Gate]]:
    """A member that is in the middle of an entry, a put of `slow` under a condition on many keys, as long as
    the gate is shut."""
    async with serving(configured(directory), UnsyncedFiles()) as member:
        for number in range(MANY):
            await put(member, b"many %d" % number, b"")
        condition = Compare(key=b"many", range_end=b"n", target=Compare.VERSION, version=1)
        then = RequestOp(request_put=PutRequest(key=b"slow", value=b"done"))
        request = TxnRequest(compare=[condition], success=[then])
        gate = Gate(member)
        written = asyncio.create_task(member.writes.request(TXN, request.SerializeToString(), request))
        while not len(member.jobs):
            await asyncio.sleep(0)
        yield member, gate
        gate.is_shut = False
        await written


async def turns() -> None:
    for _ in range(TURNS):
        await asyncio.sleep(0)


def value(member: Member, key: bytes) -> bytes:
    work = member.store.range(RangeRequest(key=key))
    kvs = RangeResponse.FromString(b"".join(work.body)).kvs
    return kvs[0].value if kvs else b""


def test_a_read_whose_index_is_being_applied_waits_for_its_end(tmp_path: Path) -> None:
    """Another member may have applied it, and acknowledged it to whoever reads here now."""

    async def scenario() -> None:
        async with applying(tmp_path) as (member, gate):
            member.reads.set_current(False)  # as with other voters; raft answers by itself
            seen: list[bytes] = []
            member.when_current(lambda: seen.append(value(member, b"slow")), lambda error: seen.append(b"!"))
            member.turn.run()
            await turns()
            assert member.applied_index == member.committed_index - 1
            assert seen == []
            gate.is_shut = False
            await asyncio.wait_for(member.read_barrier(), 5)
            assert seen == [b"done"]

    asyncio.run(scenario())


def test_a_voter_that_is_left_alone_is_current_once_all_that_was_committed_is_applied(tmp_path: Path) -> None:
    """The one that has left may have acknowledged what is not applied here yet."""

    async def scenario() -> None:
        async with applying(tmp_path) as (member, gate):
            member.reads.set_current(False)  # it had others
            member._immediate_reads.decide()  # they have left
            assert not member.reads_are_current
            gate.is_shut = False
            while member.applied_index < member.committed_index:
                await asyncio.sleep(0)
            assert member.reads_are_current
            member._immediate_reads.decide()
            assert member.reads_are_current

    asyncio.run(scenario())


def test_a_caller_that_gives_up_waiting_for_the_log_harms_nobody(tmp_path: Path) -> None:
    async def scenario() -> None:
        failures: list[dict[str, Any]] = []
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: failures.append(context))
        async with applying(tmp_path) as (member, gate):
            gone = asyncio.create_task(member._until_applied())
            stays = asyncio.create_task(member._until_applied())
            await turns()
            gone.cancel()
            await turns()
            gate.is_shut = False
            await asyncio.wait_for(stays, 5)
        assert failures == []

    virtual_time.run(scenario())


def test_a_caller_that_gives_up_waiting_for_the_log_harms_nobody_when_time_is_over(tmp_path: Path) -> None:
    async def scenario() -> None:
        failures: list[dict[str, Any]] = []
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: failures.append(context))
        async with applying(tmp_path) as (member, _):
            gone = asyncio.create_task(member._until_applied())
            stays = asyncio.create_task(member._until_applied())
            await turns()
            gone.cancel()
            with pytest.raises(errors.TIMEOUT_WAIT_APPLIED_INDEX):
                await stays
        assert failures == []

    asyncio.run(scenario())


def test_a_leader_that_was_suspended_is_certain_again_when_a_quorum_has_spoken(tmp_path: Path) -> None:
    """Not as soon as its own clock ticks."""

    async def scenario() -> None:
        async with voting(tmp_path) as voters:
            [leader] = [member for member in voters if member.leader == member.id]
            await asyncio.sleep(0.15)
            assert leader.is_certain
            virtual_time.stand_still(1.0)
            assert not leader.is_certain
            send, leader.consensus._send = leader.consensus._send, lambda messages: None
            await asyncio.sleep(0.35)
            assert not leader.is_certain
            leader.consensus._send = send
            await asyncio.sleep(0.15)
            assert leader.consensus.node.is_leader
            assert leader.is_certain

    virtual_time.run(scenario())


def test_after_a_pause_only_the_leader_asks_a_quorum_before_it_handles_a_renewal(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with voting(tmp_path) as voters:
            virtual_time.stand_still(1.0)
            for member in voters:
                outcomes = {name: Mock(return_value=None) for name in ("renewed", "not_primary", "failed")}
                requester = Mock(may_renew=Mock(return_value=True), **outcomes)
                member.renewals.renew(7, requester)
                assert requester.not_primary.called == (member.leader != member.id)
                assert not requester.renewed.called

    virtual_time.run(scenario())


def test_a_caller_that_waits_for_a_primary_asks_elsewhere_when_another_member_leads(
    tmp_path: Path,
) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            told: list[str] = []
            member.leases.lessor.demote()  # it leads, and has not committed in its term yet
            member.leases.when_primary(lambda: told.append("again"), lambda error: told.append("failed"))
            member.leases.demote()
            assert told == ["again"]
            member.leases.promote(member.term)

    asyncio.run(scenario())


def test_a_stopping_member_fails_the_calls_that_wait_for_its_leases(tmp_path: Path) -> None:
    async def scenario() -> None:
        told: list[str] = []
        async with applying(tmp_path) as (member, gate):
            member.leases.when_applied(lambda: told.append("run"), lambda error: told.append(str(error)))
            member.leases.lessor.demote()
            member.leases.when_primary(lambda: told.append("run"), lambda error: told.append(str(error)))
            member.leases.fail_waiting()
            gate.is_shut = False
        assert told == [str(errors.STOPPED())] * 2

    asyncio.run(scenario())
