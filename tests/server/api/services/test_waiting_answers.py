"""The answers to applied writes, while they wait for memory or are sent in pieces."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from pyetcd._native import Meta
from pyetcd.member.flow.jobs import Jobs
from pyetcd.member.flow.response_budget import ResponseBudget, RoomOf
from pyetcd.member.upkeep.chores import compact_at
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseLeasesRequest,
    LeaseLeasesResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
)
from pyetcd.server.api.services.reply_in_pieces import ReplyInPieces
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.left_out import LeftOut
from pyetcd.store.mvcc.record import KVS
from pyetcd.store.storage.bolt import DatabaseError
from tests.member.member_seams import Clients, UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import configured, content, put, serving

KEYS, VALUE = [b"k%02d" % number for number in range(12)], bytes(range(250)) * 200


class Unread:
    """A wire whose client has left far more than the budget unread."""

    def held_bytes(self) -> tuple[int, int]:
        return 0, 1 << 30

    def unsent_bytes(self, meta: Meta, only_small: bool = False) -> int:
        return 1 << 30


@pytest.mark.parametrize(("quota", "is_crowded"), [(4_000_000, True), (40_000_000, False)])
def test_answers_that_wait_for_memory_give_way_to_a_compaction_only_near_the_quota(
    tmp_path: Path, quota: int, is_crowded: bool
) -> None:
    async def scenario() -> None:
        config = configured(
            tmp_path, quota_backend_bytes=quota, heartbeat_interval_ms=500, election_timeout_ms=5000
        )
        async with serving(config, UnsyncedFiles()) as member:
            for key in KEYS * 5:
                await put(member, key, VALUE)
            await member.backend.commit()
            clients = Clients(member)
            member.responses.wire = Unread()
            calls = [clients.begin("/etcdserverpb.KV/Put", PutRequest(key=key, prev_kv=True)) for key in KEYS]
            clients.turn()
            await asyncio.sleep(1)
            await compact_at(member.writes, member.store.revision)
            await member.store.compacted()
            ends = [clients.answer(call, PutResponse) for call in calls]
            answers = await asyncio.gather(*ends, return_exceptions=True)
            failed = [str(each) for each in answers if not isinstance(each, PutResponse)]
            assert bool(failed) == is_crowded
            assert all(errors.TIMEOUT.message in text for text in failed)
            assert {each.prev_kv.value for each in answers if isinstance(each, PutResponse)} == {VALUE}
            assert [(kv.key, kv.value) for kv in content(member)] == [(key, b"") for key in KEYS]

    run(scenario())


def test_a_connection_builds_no_more_lists_while_its_unread_ones_hold_much() -> None:
    """Each list holds 1 MB until it is read."""
    built: list[ReplyInPieces] = []

    async def scenario() -> None:
        loop = asyncio.get_running_loop()
        jobs = Jobs(loop, ResponseBudget(loop, 16 << 20))
        member, outbox = Mock(jobs=jobs, header=lambda revision: b""), Mock()
        outbox.server.send_many.return_value, outbox.server.stalled_seconds.return_value = [1 << 30], 0.0
        meta = Meta(peer="10.0.0.1:1", authority="", headers=[])

        def build() -> Iterator[None]:
            yield

        def send(_: None) -> None:
            left_out = LeftOut(RoomOf(jobs.budget, meta))
            left_out.add_keys(0, KVS, [b"key"] * 125_000, 5 * 125_000)
            built.append(ReplyInPieces(member, outbox, 1, meta, Answer(2, []), left_out))
            built[-1].begin()

        for call in range(40):
            jobs.start(build(), send, pytest.fail, call=call, meta=meta, wanted_bytes=4 << 20)
        await asyncio.sleep(60)
        assert 0 < jobs.budget.kept_bytes <= jobs.budget.size_bytes
        for number in range(40):
            built[number].on_cancel()
            await asyncio.sleep(1)
        assert (jobs.budget.kept_bytes, len(jobs)) == (0, 0)

    run(scenario())


def test_many_lists_with_light_beginnings_keep_no_more_than_the_share(tmp_path: Path) -> None:
    """The first step of each list reads 1,024 tiny records, which a light connection may hold."""

    async def scenario() -> None:
        async with serving(configured(tmp_path, memory_budget_bytes=16 << 20), UnsyncedFiles()) as member:
            await asyncio.gather(*(put(member, b"%04d" % number, b"") for number in range(1500)))
            clients, budget = Clients(member), member.responses
            budget.wire = Unread()
            for burst in (300, *[1] * 400):
                for _ in range(burst):
                    clients.begin("/etcdserverpb.KV/Range", RangeRequest(key=b"\0", range_end=b"\0"))
                clients.turn()
                await asyncio.sleep(0.01)
            assert 0 < budget.kept_bytes <= budget.size_bytes

    run(scenario())


def test_many_lists_of_leases_keep_no_more_than_the_share_and_all_are_answered(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path, memory_budget_bytes=16 << 20), UnsyncedFiles()) as member:
            clients, budget = Clients(member), member.responses
            grant = "/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest(TTL=9999)
            calls = [clients.begin(*grant) for _ in range(3000)]
            clients.turn()
            await asyncio.gather(*(clients.answer(call, LeaseGrantResponse) for call in calls))
            wire, budget.wire, calls = budget.wire, Unread(), []
            for _ in range(50):
                calls.append(clients.begin("/etcdserverpb.Lease/LeaseLeases", LeaseLeasesRequest()))
                clients.turn()
                await asyncio.sleep(0.01)
            assert 0 < budget.kept_bytes <= budget.size_bytes
            budget.wire = wire
            for call in calls:
                assert len((await clients.answer(call, LeaseLeasesResponse)).leases) == 3000

    run(scenario())


def test_a_write_whose_answer_meets_a_damaged_page_is_not_called_refused() -> None:
    damage = DatabaseError("db", "a damaged page")

    def pieces(body: object) -> Iterator[list[bytes]]:
        yield []
        raise damage

    async def scenario() -> None:
        member, outbox = Mock(jobs=Jobs(asyncio.get_running_loop()), header=lambda revision: b""), Mock()
        left_out = Mock(size_bytes=100, gaps=[], delays_compaction=False, pieces=pieces, tail=lambda body: [])
        meta = Meta(peer="10.0.0.1:1", authority="", headers=[])
        ReplyInPieces(member, outbox, -1, meta, Answer(2, []), left_out, answers_write=True).begin()
        await asyncio.sleep(1)
        assert isinstance(outbox.fail.call_args.args[1], errors.TIMEOUT)
        outbox.on_damage.assert_called_once_with(damage)

    run(scenario())


def test_damage_that_the_answer_of_an_applied_write_meets_is_reported(tmp_path: Path) -> None:
    damage = DatabaseError("db", "a damaged page")

    async def scenario() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            clients, reported = Clients(member), Mock()
            clients.services.report_to_autopilot(list, reported)
            await put(member, b"k", VALUE)
            member.responses.wire = Unread()
            call = clients.begin("/etcdserverpb.KV/Put", PutRequest(key=b"k", prev_kv=True))
            clients.turn()
            await asyncio.sleep(0.05)
            member.jobs.abort(damage)  # as if the job that builds the answer had raised it
            with pytest.raises(errors.EtcdError, match=errors.TIMEOUT.message):
                await clients.answer(call, PutResponse)
            reported.assert_called_once_with(damage)

    run(scenario())
