"""A membership change survives a crash once it has been acknowledged."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path

from tests.member.virtual_time import run
from tests.member.whole_members import HEALTHY_SECONDS, until, voting


def test_a_member_that_removed_its_only_peer_leads_alone_after_a_kill(tmp_path: Path) -> None:
    """It must not wait for the vote of the other one, which has gone for good."""

    async def main() -> None:
        async with voting(tmp_path / "two", 2) as voters:
            leader = await voters.led()
            (other,) = voters.others(leader)
            for member in voters:
                voters.disk(member).seconds = 0.002
            await asyncio.sleep(HEALTHY_SECONDS)
            await leader.reconfiguration.remove(other.id)
            shutil.copytree(leader.config.data_dir, tmp_path / "killed" / "0")  # as a kill leaves it now
        async with voting(tmp_path / "killed", 1, is_ready=False) as voters:
            (alone,) = voters
            assert alone.id == leader.id
            await until(lambda: alone.consensus.node.is_leader)

    run(main())
