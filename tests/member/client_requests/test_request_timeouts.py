"""Without a quorum, a request fails when it does in etcd: after five seconds and two election timeouts."""

import asyncio
from pathlib import Path

import pytest

from pyetcd.proto import errors
from tests.member import virtual_time
from tests.member.whole_members import put, voting


@pytest.mark.parametrize("kind", ["write", "read"])
def test_a_request_to_a_follower_without_a_quorum_fails_after_seven_seconds(
    kind: str, tmp_path: Path
) -> None:
    async def scenario() -> None:
        loop = asyncio.get_running_loop()
        async with voting(tmp_path) as voters:
            follower = voters.others(await voters.led())[0]
            voters.network.is_open = False
            began = loop.time()
            with pytest.raises(errors.TIMEOUT):
                await (put(follower, b"k", b"v") if kind == "write" else follower.read_barrier())
            assert loop.time() - began == pytest.approx(7, abs=0.5)

    virtual_time.run(scenario())
