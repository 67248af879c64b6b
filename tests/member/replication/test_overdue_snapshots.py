"""The log warns, as etcd's does, for as long as the transfer of a database is overdue."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from pyetcd.member.replication.pinned_database import PinnedDatabase
from tests.member.member_seams import InPlace
from tests.member.virtual_time import run
from tests.support.log_lines import warnings


@pytest.mark.parametrize(
    ("size", "shown", "times"),
    [(20_000, "20 kB", ["30s", "1m0s", "1m30s"]), (8000 << 20, "8.4 GB", ["1m20s"])],
)
def test_a_transfer_has_thirty_seconds_or_what_its_size_needs(
    capfd: pytest.CaptureFixture[str], size: int, shown: str, times: list[str]
) -> None:
    async def work() -> None:
        pinned = SimpleNamespace(size=size, get=lambda *_: None, read=lambda *_: b"x", close=lambda: None)
        pinned.has_given_way = False
        database = PinnedDatabase(pinned, InPlace(), lambda: None)
        await database.read(0, 1)
        await database.read(1, 1)
        await asyncio.sleep(100.0)
        database.close()
        await asyncio.sleep(100.0)

    run(work())
    lines = warnings(capfd, "snapshotting taking too long to transfer")
    assert lines == [{"taking": taking, "bytes": size, "size": shown} for taking in times]
