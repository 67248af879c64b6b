"""The first reads after a restart see all that was acknowledged before it."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.member.virtual_time import run
from tests.member.whole_members import content, put, until, voting


def test_a_sole_voter_that_was_killed_serves_no_old_state_when_it_begins_to_lead(tmp_path: Path) -> None:
    async def main() -> None:
        async with voting(tmp_path / "running", 1) as voters:
            await put(voters.members[0], b"k", b"acknowledged")
            shutil.copytree(tmp_path / "running", tmp_path / "killed")  # what a kill leaves at this moment
        async with voting(tmp_path / "killed", 1, disk_seconds=0.5, is_ready=False) as voters:
            member = voters.members[0]
            await until(lambda: member.consensus.node.is_leader)
            await member.read_barrier()
            assert [kv.value for kv in content(member)] == [b"acknowledged"]

    run(main())
