"""The gate judges a put without holding up the loop."""

from __future__ import annotations

import asyncio
import random
import time
from pathlib import Path
from unittest import mock

from pyetcd.proto.rpc_pb2 import PutRequest
from pyetcd.server.autopilot.gate import Gate
from pyetcd.server.autopilot.logbook import Logbook
from tests.member.member_seams import UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import configured, put, serving


def test_judging_a_put_does_not_read_a_value_that_is_on_the_disk(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            clock = asyncio.get_running_loop().time
            gate = Gate(member, Logbook(time.time, clock, ()), clock, random.Random(1))
            await put(member, b"key", b"small")
            member.store._reader.cache.clear()
            member.backend.paging = mock.Mock(has=lambda *_: False)
            cost_bytes = member.store.cost_bytes
            write = gate._describe_put(PutRequest(key=b"key", value=bytes(100)))
            member.backend.paging = None
            assert not write.is_new
            assert member.store.cost_bytes == cost_bytes

    run(scenario())
