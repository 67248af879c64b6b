"""A prefix quota counts every put, and a retention of 0 does not keep the autopilot from compacting."""

from __future__ import annotations

import asyncio
import random
import time
from pathlib import Path
from unittest import mock

import pytest

from pyetcd.config.server_config import ServerConfig
from pyetcd.member.member import Member
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import PutRequest
from pyetcd.server.autopilot.gate import Gate
from pyetcd.server.autopilot.logbook import Logbook
from pyetcd.server.autopilot.prefix_quota import PrefixQuota
from pyetcd.store.mvcc.answer import finish
from pyetcd.store.mvcc.store import Store
from tests.member.member_seams import UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import configured, put, serving
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend


def gate_of(member: Member) -> Gate:
    """Return a gate that the member's own writes do not pass, as if they came through other members."""
    clock = asyncio.get_running_loop().time
    gate = Gate(member, Logbook(time.time, clock, ()), clock, random.Random(1))
    gate.connect()
    return gate


def admits(gate: Gate, key: bytes, size: int) -> bool:
    try:
        gate.admit(PutRequest(key=key, value=bytes(size)))
    except errors.NO_SPACE:
        return False
    return True


def test_puts_through_other_members_count_at_once_and_own_ones_only_once(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path, prefix_quota=("/q/=10kb",)), UnsyncedFiles()) as member:
            gate = gate_of(member)
            assert admits(gate, b"/q/1", 3000)
            assert not admits(gate, b"/q/2", 8000)
            for key in (b"/q/1", b"/q/2", b"/other"):
                await put(member, key, bytes(3000))
            assert not admits(gate, b"/q/3", 5000)
            assert admits(gate, b"/q/3", 3000)

    run(scenario())


def test_a_value_counts_whole_while_the_one_that_it_replaces_is_on_the_disk(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path, prefix_quota=("/q/=10kb",)), UnsyncedFiles()) as member:
            gate = gate_of(member)
            await put(member, b"/q/1", b"small")
            member.backend.paging = mock.Mock(has=lambda *_: False)
            try:
                for number in range(400):  # these push it out of the cache
                    member.store.put_simple(b"/other/%d" % number, bytes(60_000))
                assert member.store.waits_for(PutRequest(key=b"/q/1"))
                assert not admits(gate, b"/q/1", 20_000)
            finally:
                member.backend.paging = None

    run(scenario())


def test_judging_a_put_does_not_read_a_value_that_is_on_the_disk(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            await put(member, b"key", b"small")
            member.store._reader.cache.clear()
            member.backend.paging = mock.Mock(has=lambda *_: False)
            cost_bytes = member.store.cost_bytes
            write = gate_of(member)._describe_put(PutRequest(key=b"key", value=bytes(100)))
            member.backend.paging = None
            assert not write.is_new
            assert member.store.cost_bytes == cost_bytes

    run(scenario())


def test_a_put_during_a_measurement_counts_once() -> None:
    store, bound = Store(MemoryBackend(), Book(), Background()), PrefixQuota(b"q", 1000)
    for number in range(100):
        store.put_simple(b"q%02d" % number, b"")
    measuring = bound.measure(store)
    next(measuring)
    for key in (b"q00", b"q99"):
        store.put_simple(key, bytes(50))
        bound.note_applied(key, 50)
    finish(measuring)
    assert bound.held_bytes == 100 * 3 + 2 * 50


@pytest.mark.parametrize(("retention", "chooses"), [("0", False), ("0s", False), ("", False), ("10m", True)])
def test_a_retention_of_0_leaves_the_compaction_to_the_autopilot(retention: str, chooses: bool) -> None:
    explicit = frozenset({"auto-compaction-retention"})
    assert ServerConfig(auto_compaction_retention=retention, explicit=explicit).chooses_compaction == chooses
