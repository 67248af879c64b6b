"""The power or the disk fails at any point while a snapshot is installed. The member restarts with either
the old state and its log or the new state, and carries on."""

from __future__ import annotations

import asyncio
import random
import shutil
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import pytest

from pyetcd.config.server_config import ServerConfig
from pyetcd.member.member import Member
from pyetcd.member.replication import snapshot_out
from pyetcd.store.cluster.bootstrap import Beginning
from pyetcd.store.storage.bolt import database
from pyetcd.store.storage.files import Data
from tests.member import member_seams
from tests.member.member_seams import LaterAppender, Network, UnsyncedFiles
from tests.member.whole_members import configured, content, leading, learner_of, level, running, until
from tests.support.member.snapshots import BEHIND, Journal, State, fall_behind, same, write
from tests.support.power_loss import Image, place
from tests.support.recording_files import Operation, RecordingFiles

HOW = ("none", "all", "torn")
GOES_ON_EVERY = 12


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_out, "HOLD_SECONDS", 0.0)
    # 16 MiB as in earnest would have to be copied for each of many crashes.
    monkeypatch.setattr(database, "GROW_BYTES", 64 << 10)


def config(directory: Path, **settings: object) -> ServerConfig:
    few = {"snapshot_catchup_entries": 5, "snapshot_count": 100, "initial_cluster_state": "existing"}
    return configured(directory, **{**few, **settings})


def leaders(directory: Path) -> ServerConfig:
    return config(directory, initial_cluster_state="new")


@dataclass
class Life:
    """What reached the disk, where the installation begins, and what was applied by then."""

    operations: Sequence[Operation] = ()
    begun: int = 0
    due: list[tuple[int, int]] = field(default_factory=list)  # operations, revision applied
    states: dict[int, State] = field(default_factory=dict)
    beginning: Beginning | None = None


async def live(root: Path, late: bool) -> Life:
    """`late`: the log becomes durable a turn later."""
    life, files, network = Life(), RecordingFiles(root / "life"), Network()

    def note(other: Member) -> None:
        life.due.append((len(files.operations), other.store.revision))

    async with leading(network, leaders(root / "1"), UnsyncedFiles()) as leader:
        journal = Journal(leader)
        life.beginning = await learner_of(leader)
        async with running(
            network,
            config(root / "life" / "data"),
            files,
            beginning=life.beginning,
            appender=LaterAppender(files) if late else None,
        ) as other:
            await write(leader, 30)
            await level(leader, other)
            await fall_behind(network, leader, other)
            life.begun = len(files.operations)
            note(other)
            network.is_open = True
            await until(lambda: network.snapshots == 1)
            await level(leader, other)
            note(other)
            await write(leader, 20)
            await level(leader, other)
            await other.backend.commit()
            note(other)
        life.operations, life.states = files.operations, journal.states
    return life


async def find(root: Path, life: Life, goes_on: bool) -> tuple[int, State]:
    """What a member finds that starts on what is left; and whether it can go on with its leader."""
    settings = config(root / "left" / "data")
    network = Network()
    async with running(network, settings, UnsyncedFiles(), beginning=life.beginning) as other:
        await until(lambda: other.applied_index >= other.committed_index)
        revision, keys = other.store.revision, tuple((kv.key, kv.value) for kv in content(other))
        if goes_on:
            shutil.copytree(root / "1", root / "leader")
            async with leading(network, leaders(root / "leader"), UnsyncedFiles()) as leader:
                await write(leader, 10)
                await same(leader, other)
            shutil.rmtree(root / "leader")
    return revision, keys


@pytest.mark.parametrize("late", [False, True])
def test_whenever_the_power_fails_there_is_the_old_state_or_the_new_one(tmp_path: Path, late: bool) -> None:
    (tmp_path / "life").mkdir()
    life = asyncio.run(live(tmp_path, late))
    rnd, image, found = random.Random(late), Image(), set[int]()
    checked = 0
    for at, operation in enumerate([*life.operations, None]):
        for how in HOW if at >= life.begun else ():
            place(tmp_path / "left", image.lose_power(rnd, how))
            goes_on = checked % GOES_ON_EVERY == 0
            revision, keys = asyncio.run(find(tmp_path, life, goes_on))
            due = max(applied for operations, applied in life.due if operations <= at)
            assert revision >= due, f"after {at} operations ({how}) revision {due} is lost"
            assert keys == life.states[revision], f"after {at} operations ({how})"
            found.add(revision)
            checked += 1
            shutil.rmtree(tmp_path / "left")
        if operation is not None:
            image.advance(operation)
    old, new, last = (revision for _, revision in life.due)
    assert {old, new, last} <= found
    assert not any(old < revision < new for revision in found)
    assert new - old >= BEHIND * 0.9
    assert checked > 100


class FailingFiles(UnsyncedFiles):
    """The disk fails at one operation, which is counted down to."""

    def __init__(self) -> None:
        self.left = -1
        self.failed_at = ""

    def _count(self, what: str) -> None:
        self.left -= 1
        if self.left == 0:
            self.failed_at = what
            raise OSError(5, "Input/output error", what)

    def open(self, path: str, **how: bool) -> int:
        self._count(f"open {path}")
        return super().open(path, **how)

    def pwrite(self, fd: int, data: Data, offset: int) -> None:
        self._count(f"write {fd}")
        super().pwrite(fd, data, offset)

    def fdatasync(self, fd: int) -> None:
        self._count(f"sync {fd}")

    fsync = fdatasync

    def rename(self, old: str, new: str) -> None:
        self._count(f"rename {new}")
        super().rename(old, new)

    def unlink(self, path: str) -> None:
        self._count(f"unlink {path}")
        super().unlink(path)

    def fsync_dir(self, path: str) -> None:
        self._count(f"sync {path}")


def test_whichever_operation_fails_the_member_says_so_and_the_next_start_goes_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(member_seams, "CHUNK_BYTES", 8 << 20)  # all of it at once

    async def work() -> None:
        network = Network()
        async with leading(network, leaders(tmp_path / "1"), UnsyncedFiles()) as leader:
            beginning = await learner_of(leader)
            settings = config(tmp_path / "2")
            # No segment fills up, because the log gets over a failure to prepare the next one.
            start = partial(running, network, settings, beginning=beginning, segment_bytes=1 << 20)
            for at in range(1, 1000):
                files, failures = FailingFiles(), list[BaseException]()
                network.is_open, network.refused = True, []
                async with start(files, failures=failures) as other:
                    await level(leader, other)
                    await fall_behind(network, leader, other)
                    files.left = at
                    network.is_open = True
                    await until(
                        lambda other=other, failures=failures: (
                            bool(failures) or other.applied_index == leader.applied_index
                        )
                    )
                    has_failed, files.left = files.failed_at, -1
                    network.is_open = False
                if not has_failed:
                    break
                assert failures or network.refused or "unlink" in has_failed, has_failed
                network.is_open = True
                async with start(UnsyncedFiles()) as other:
                    await same(leader, other)
        assert at > 15
        assert not list((tmp_path / "2" / "member" / "snap").glob("tmp*"))

    asyncio.run(work())
