"""Transactions whose memory follows from their operations, and not from their size."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import TxnRequest, TxnResponse
from tests.member.member_seams import Clients, UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import configured, content, put, serving
from tests.server.api.services.test_waiting_answers import Unread

TXN, BUDGET = "/etcdserverpb.KV/Txn", 16 << 20


def nested(operations: list[dict], width: int) -> list[dict]:
    return [
        {"request_txn": {"success": operations[at : at + width]}} for at in range(0, len(operations), width)
    ]


def reading(key: bytes, reads: int) -> TxnRequest:
    gets = nested([{"request_range": {"key": b"value"}}] * reads, 60)
    return TxnRequest(success=[{"request_put": {"key": key}}, *gets])


def test_writes_with_many_reads_wait_for_earlier_answers_and_one_given_up_is_not_applied(
    tmp_path: Path,
) -> None:
    async def scenario() -> None:
        config = configured(
            tmp_path, memory_budget_bytes=BUDGET, heartbeat_interval_ms=500, election_timeout_ms=5000
        )
        async with serving(config, UnsyncedFiles()) as member:
            await put(member, b"value", b"1")
            clients, before = Clients(member), member.store.revision
            wire, member.responses.wire = member.responses.wire, Unread()
            calls = [clients.begin(TXN, reading(b"k%d" % number, 3000)) for number in range(5)]
            clients.turn()
            await asyncio.sleep(1)
            assert member.store.revision == before + 1
            clients.give_up(calls.pop(2))
            clients.turn()
            member.responses.wire = wire
            for call in calls:
                assert len((await clients.answer(call, TxnResponse)).responses) == 51
            assert [kv.key for kv in content(member)] == [b"k0", b"k1", b"k3", b"k4", b"value"]

    run(scenario())


def test_a_write_whose_turn_has_come_does_not_wait_for_a_tick(tmp_path: Path) -> None:
    async def scenario() -> None:
        config = configured(
            tmp_path, memory_budget_bytes=BUDGET, heartbeat_interval_ms=500, election_timeout_ms=5000
        )
        async with serving(config, UnsyncedFiles()) as member:
            await put(member, b"value", b"1")
            clients, loop = Clients(member), asyncio.get_running_loop()
            calls, began = [clients.begin(TXN, reading(b"k", 3000)) for _ in range(3)], loop.time()
            clients.turn()
            for call in calls:
                await clients.answer(call, TxnResponse)
            assert loop.time() - began < 0.5  # of virtual time

    run(scenario())


@pytest.mark.parametrize(("count", "is_served"), [(10, True), (16, False)])
def test_nested_transactions_copy_no_more_than_a_flat_one_can(
    tmp_path: Path, count: int, is_served: bool
) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path, max_txn_ops=8), UnsyncedFiles()) as member:
            keys = [b"k%02d" % number for number in range(count)]
            for key in keys:
                await put(member, key, bytes(1_500_000))
            clients, before = Clients(member), member.store.revision
            puts = [{"request_put": {"key": key, "ignore_value": True}} for key in keys]
            answer = clients.ask(TXN, TxnRequest(success=nested(puts, 4)), TxnResponse)
            if is_served:
                await answer
            else:
                with pytest.raises(EtcdError, match="request is too large"):
                    await answer
            assert member.store.revision == before + is_served

    run(scenario())
