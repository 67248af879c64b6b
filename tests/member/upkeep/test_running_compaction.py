"""A backup waits for a compaction, but not for a stalled log, and then has what is in memory."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from pyetcd.member.member import Member
from pyetcd.member.upkeep.chores import compact_at
from pyetcd.member.upkeep.running_compaction import RunningCompaction
from tests.member.member_seams import UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import configured, put, serving

OLD = b"clear-password" * 200


@contextmanager
def stalled_log(member: Member) -> Iterator[None]:
    """Let the database believe that the log syncs nothing."""
    is_stalled = True
    member.backend.watch_log = lambda: lambda: not is_stalled
    try:
        yield
    finally:
        is_stalled = False


def test_only_a_stalled_log_ends_the_wait_for_a_slow_compaction(tmp_path: Path) -> None:
    async def scenario() -> None:
        config = configured(tmp_path, compaction_batch_limit=1, compaction_sleep_interval_seconds=1.0)
        async with serving(config, UnsyncedFiles()) as member:
            for _ in range(8):
                await put(member, b"key", OLD)
            await compact_at(member.writes, member.store.revision)
            compaction = RunningCompaction(member.store, member.backend)
            with stalled_log(member):
                await compaction.wait(2.0)
            assert not compaction.has_ended
            await compaction.wait(2.0)
            assert compaction.has_ended

    run(scenario())


def test_an_image_that_is_built_in_memory_lacks_the_pages_that_it_frees(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            for value in (OLD, OLD, OLD, b"encrypted"):
                await put(member, b"key", value)
            await member.backend.commit()
            with stalled_log(member):
                await compact_at(member.writes, member.store.revision)
                await member.store.compacted()
                with closing(await member.upkeep.open_database()) as database:
                    image = await database.read(0, database.size)
            assert (OLD[:28] in image, b"encrypted" in image) == (False, True)

    run(scenario())
