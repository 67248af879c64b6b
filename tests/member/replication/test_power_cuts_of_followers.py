"""A follower loses power during a write. Whichever unsynced blocks survive, it restarts with all entries
that it acknowledged, and the leader sends the rest."""

from __future__ import annotations

import asyncio
import random
import shutil
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from pyetcd.member.member import Member
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.store.storage.bolt import database
from pyetcd.store.storage.files import Files
from tests.member.member_seams import Network, SlowDisk, UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import Voters, config_of, content, put, running, until
from tests.support.power_loss import Image, place
from tests.support.recording_files import Operation, RecordingFiles

WRITES = 40
SYNC_SECONDS = 0.02  # of the follower's disk: several messages of the leader's go into each
GOES_ON_EVERY = 25


@dataclass
class Life:
    """What reached the follower's disk, and what it had applied by then: that was on disk before."""

    operations: list[Operation] = field(default_factory=list)
    applied: list[tuple[int, int]] = field(default_factory=list)  # operations, index
    states: dict[int, list[KeyValue]] = field(default_factory=dict)


async def start(stack: AsyncExitStack, root: Path, files: Files) -> tuple[Voters, Member]:
    """Three members. `files` are those of the last one, which follows."""
    voters = Voters(Network())
    for number, seconds in enumerate((0.0, 0.0, SYNC_SECONDS)):
        own = files if seconds else UnsyncedFiles()
        disk = SlowDisk(seconds, own)
        parts = running(voters.network, config_of(number, 3, root), own, appender=disk, seed=number)
        voters.members.append(await stack.enter_async_context(parts))
    follower = voters.members[-1]
    if await voters.led() is follower:
        await follower.transfer.move(voters.members[0].id)
        assert await voters.led() is not follower
    return voters, follower


async def live(root: Path) -> Life:
    """A few dozen writes, each of which the other two agree on."""
    life, files, chance = Life(), RecordingFiles(root), random.Random(3)
    async with AsyncExitStack() as stack:
        voters, follower = await start(stack, root, files)
        leader = await voters.led()

        def note(*_: object) -> None:
            life.applied.append((len(files.operations), follower.applied_index))

        follower.store.watch(note, note)
        note()
        for _ in range(WRITES):
            value = chance.randbytes(chance.choice((0, 300, 900)))
            revision = await put(leader, b"key-%d" % chance.randrange(12), value)
            life.states[revision] = content(leader)
            await asyncio.sleep(SYNC_SECONDS / 5)
        await until(lambda: follower.store.revision == revision)
        life.operations = list(files.operations)
    return life


async def find(root: Path, life: Life) -> int:
    """The last index of a member that starts on what is left, and meets nobody."""
    async with running(Network(), config_of(2, 3, root), UnsyncedFiles()) as alone:
        await until(lambda: alone.applied_index >= alone.committed_index)
        assert content(alone) == life.states.get(alone.store.revision, [])
        return alone.consensus.node.last_index


async def go_on(root: Path, life: Life) -> None:
    async with AsyncExitStack() as stack:
        voters, follower = await start(stack, root, UnsyncedFiles())
        revision = await put(await voters.led(), b"again", b"")
        await until(lambda: follower.store.revision == revision)
        assert revision == max(life.states) + 1
        assert content(follower)[0].key == b"again"


@pytest.mark.parametrize("how", ["torn", "some"])
def test_whenever_its_power_fails_a_follower_starts_again(
    how: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # 16 MiB as in earnest would have to be copied for each of many crashes.
    monkeypatch.setattr(database, "GROW_BYTES", 64 << 10)
    root, left = tmp_path / "life", tmp_path / "left"
    root.mkdir()
    life = run(live(root))
    rnd, image, checked = random.Random(7), Image(), 0
    begun = life.applied[0][0]
    for at, operation in enumerate(life.operations):
        if at >= begun and operation.kind != "sync":
            place(left, image.lose_power(rnd, how))
            last = run(find(left, life))
            due = max(applied for operations, applied in life.applied if operations <= at)
            assert last >= due, f"after {at} operations entry {due} is lost"
            if checked % GOES_ON_EVERY == 0:
                for name in ("0", "1"):
                    shutil.copytree(root / name, left / name)
                run(go_on(left, life))
            shutil.rmtree(left)
            checked += 1
        image.advance(operation)
    assert checked > 50
