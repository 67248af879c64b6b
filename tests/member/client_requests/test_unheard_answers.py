"""An embedding program learns of a write that was applied after it had stopped waiting."""

import asyncio
from pathlib import Path

import pytest

from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import PutRequest
from tests.member import virtual_time
from tests.member.whole_members import KINDS, content, until, voting

PUT = PutRequest(key=b"k", value=b"v")


@pytest.mark.parametrize("end", ["answer", "cancel", "timeout"])
def test_an_answer_reaches_either_the_caller_or_its_callback(end: str, tmp_path: Path) -> None:
    async def scenario() -> None:
        async with voting(tmp_path) as voters:
            leader = await voters.led()
            for follower in voters.others(leader):
                voters.disk(follower).seconds = 2 * leader.config.request_timeout_seconds * (end != "answer")
            unheard = []
            last = leader.consensus.node.last_index
            payload = PUT.SerializeToString()
            call = asyncio.ensure_future(
                leader.writes.request(KINDS["PutRequest"], payload, PUT, unheard=unheard.append)
            )
            await until(lambda: leader.consensus.node.last_index > last)
            if end == "cancel":
                call.cancel()
            (outcome,) = await asyncio.gather(call, return_exceptions=True)
            await until(lambda: bool(content(leader)))
            if end == "answer":
                assert (outcome.revision, unheard) == (2, [])
            else:
                assert isinstance(outcome, asyncio.CancelledError if end == "cancel" else errors.TIMEOUT)
                assert [answer.revision for answer in unheard] == [2]

    virtual_time.run(scenario())
