"""A compaction waits only for readers of the revisions that it would remove."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from tests.member import virtual_time
from tests.member.driven_members import Log, fed

KEYS = 3000
EVERYTHING = {"key": b"\0", "range_end": b"\0"}
SOON = 5.0  # seconds


def written(log: Log) -> None:
    puts = [RequestOp(request_put=PutRequest(key=b"%04d" % number)) for number in range(KEYS)]
    log.ask(TxnRequest(success=puts))


@pytest.mark.parametrize("is_asked", [True, False], ids=["asked", "unasked"])
def test_deleted_keys_that_are_listed_for_nobody_hold_up_no_compaction(
    tmp_path: Path, is_asked: bool
) -> None:
    """All members apply the deletion, and one has a client who waits for the list."""
    log = Log()
    written(log)
    deletion = DeleteRangeRequest(prev_kv=True, **EVERYTHING)
    log.ask(deletion)
    written(log)
    log.ask(TxnRequest(success=[RequestOp(request_delete_range=deletion)]))
    log.ask(PutRequest(key=b"last"))
    log.ask(CompactionRequest(revision=6))

    async def scenario() -> None:
        async with fed(tmp_path, log) as member:
            await member.feed(is_asked=is_asked)
            await asyncio.wait_for(member.member.store.compacted(), SOON)
            assert len(member.member.backend.scan(b"key", b"")) == 1

    virtual_time.run(scenario())


def test_a_compaction_that_waits_says_every_minute_for_what(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    log = Log()
    written(log)
    log.ask(PutRequest(key=b"last"))
    log.ask(CompactionRequest(revision=3))

    def told() -> list[object]:
        lines = [json.loads(line) for line in capfd.readouterr().err.splitlines()]
        return [line["for"] for line in lines if line["msg"] == "a compaction is waiting"]

    async def scenario() -> None:
        async with fed(tmp_path, log) as member:
            await member.feed(log.last - 1)
            reading = member.member.store.range(RangeRequest(revision=2, **EVERYTHING))
            await member.feed()
            await asyncio.sleep(150)
            assert told() == [["a range at revision 2"]] * 2
            del reading
            await asyncio.wait_for(member.member.store.compacted(), SOON)
            await asyncio.sleep(150)
            assert told() == []

    virtual_time.run(scenario())
