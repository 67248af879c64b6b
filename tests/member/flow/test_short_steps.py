"""The work in one step of the loop is bounded, however many keys there are.

So heartbeats go out, and a signal to stop is heard. `STEPS_KEYS` sets the number of keys. `bench/stalls.py`
measures the delays that clients see.
"""

from __future__ import annotations

import asyncio
import gc
import os
import shutil
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from pyetcd.config.server_config import ServerConfig
from pyetcd.member.member import Member
from pyetcd.member.replication import snapshot_out
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, LeaseRevokeRequest
from tests.member.loop_steps import LEASE, Steps, fill, key
from tests.member.member_seams import LaterAppender, Network, UnsyncedFiles
from tests.member.whole_members import (
    ask,
    configured,
    leading,
    learner_of,
    level,
    put,
    running,
    serving,
    until_log_is_released,
)
from tests.support.counted_work import TickingLoop

KEYS = int(os.environ.get("STEPS_KEYS", "40000"))
BACKLOG = 4500  # entries; beyond 5,000 a snapshot goes out instead
STEP_CALLS_MAX = 80_000  # the largest step makes 30,000; unsliced work makes 300,000 or more
STEP_OBJECTS_MAX = 25_000

pytestmark = pytest.mark.timeout(1200 + KEYS // 500)


@pytest.fixture(scope="module")
def full(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A data directory with all keys, to be copied."""
    directory = tmp_path_factory.mktemp("full")

    async def begin() -> None:
        async with serving(configured(directory), UnsyncedFiles()):
            pass

    asyncio.run(begin())
    fill(directory / "member" / "snap" / "db", KEYS)
    return directory


@pytest.fixture
def steps(monkeypatch: pytest.MonkeyPatch) -> Iterator[Steps]:
    # A faster machine would do more in a slice of time.
    monkeypatch.setattr("pyetcd.store.storage.backend.SLICE_SECONDS", 0.0)
    yield Steps(monkeypatch)
    gc.unfreeze()


def settings(full: Path, directory: Path) -> ServerConfig:
    shutil.copytree(full, directory)
    return calm(directory)


def calm(directory: Path) -> ServerConfig:
    """Return settings with the longest election timeout, which also gives each request 105 s."""
    return configured(
        directory, heartbeat_interval_ms=100, election_timeout_ms=50_000, snapshot_catchup_entries=5
    )


@asynccontextmanager
async def serving_all(config: ServerConfig) -> AsyncIterator[Member]:
    """A member that serves as one in a process of its own does."""
    files = UnsyncedFiles()
    with ThreadPoolExecutor(2) as executor:
        async with serving(config, files, executor, appender=LaterAppender(files)) as member:
            await begun()
            yield member


async def begun() -> None:
    """What is there already is not the collector's business any more (`server.host`)."""
    gc.collect()
    gc.freeze()
    await asyncio.sleep(0)


async def settled(member: Member) -> None:
    while len(member.jobs):
        await asyncio.sleep(0.01)
    await member.backend.commit()


def run(work: Callable[[], Coroutine[None, None, None]]) -> None:
    asyncio.run(work())


async def check(steps: Steps) -> None:
    work = await steps.end()
    assert work.calls < STEP_CALLS_MAX
    assert work.objects < STEP_OBJECTS_MAX


def test_the_end_of_a_lease(full: Path, tmp_path: Path, steps: Steps) -> None:
    config = settings(full, tmp_path / "data")

    async def work() -> None:
        async with serving_all(config) as member:
            assert member.store.key_count == KEYS
            revision = member.store.revision
            await steps.begin()
            assert (await ask(member, LeaseRevokeRequest(ID=LEASE))).revision == revision + 1
            assert member.store.key_count == 0
            await settled(member)
            await check(steps)
        async with serving_all(config) as member:
            assert (member.store.revision, member.store.key_count) == (revision + 1, 0)

    run(work)


def test_a_stop_after_a_large_deletion(full: Path, tmp_path: Path, steps: Steps) -> None:
    """What is left to do of it, the next start does."""
    config = settings(full, tmp_path / "data")

    async def work() -> None:
        async with serving_all(config) as member:
            revision = member.store.revision
            await steps.begin()
            await ask(member, DeleteRangeRequest(key=key(0), range_end=key(KEYS)))
            assert [each.main for each in member.store._deletions.pending] == [revision + 1]
        await check(steps)
        async with serving_all(config) as member:
            assert (member.store.revision, member.store.key_count) == (revision + 1, 0)

    run(work)


def test_the_arrival_of_a_snapshot(
    full: Path, tmp_path: Path, steps: Steps, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In the place of nothing, and in that of all the keys."""
    monkeypatch.setattr(snapshot_out, "HOLD_SECONDS", 0.0)
    config, other_config = settings(full, tmp_path / "leader"), calm(tmp_path / "learner")
    network = Network()
    files = UnsyncedFiles()

    async def fall_behind(leader: Member) -> None:
        for number in range(300):  # the log in memory is cut every hundred
            await put(leader, b"x", b"%d" % number)

    async def work() -> None:
        with ThreadPoolExecutor(2) as executor:
            async with leading(network, config, files, executor=executor) as leader:
                await fall_behind(leader)
                beginning = await learner_of(leader)
                await begun()
                async with running(
                    network, other_config, files, beginning=beginning, executor=executor
                ) as learner:
                    await steps.begin()
                    for count in (1, 2):
                        while network.snapshots < count or learner.installer.in_progress:
                            await asyncio.sleep(0.01)
                        await level(leader, learner)
                        await settled(learner)
                        await check(steps)
                        assert learner.store.key_count == KEYS + 1
                        assert await learner.upkeep.hash_kv(0) == await leader.upkeep.hash_kv(0)
                        await until_log_is_released(leader)
                        network.is_open = False
                        await fall_behind(leader)
                        network.is_open = True
                        await steps.begin()

    run(work)


def test_a_long_backlog_of_entries(tmp_path: Path, steps: Steps) -> None:
    """What a member has missed comes in a few messages. It applies them for a certain time in each step."""
    network = Network()
    files = UnsyncedFiles()
    config, other_config = configured(tmp_path / "leader"), configured(tmp_path / "learner")

    async def write(leader: Member, count: int) -> None:
        puts = [put(leader, key(number), b"v") for number in range(count)]
        for start in range(0, count, 1000):
            await asyncio.gather(*puts[start : start + 1000])

    async def work() -> None:
        async with leading(network, config, files) as leader:
            beginning = await learner_of(leader)
            async with running(network, other_config, files, beginning=beginning) as learner:
                await level(leader, learner)
                network.is_open = False
                await write(leader, BACKLOG)
                await begun()
                await steps.begin()
                network.is_open = True
                await level(leader, learner)
                assert learner.store.key_count == BACKLOG
                assert not network.snapshots
                await check(steps)

    with asyncio.Runner(loop_factory=lambda: TickingLoop(0.0002)) as runner:
        runner.run(work())


def test_no_put_and_no_garbage_collection_is_a_long_step(tmp_path: Path, steps: Steps) -> None:
    """Where containers grow."""
    config = calm(tmp_path)

    async def work() -> None:
        async with serving_all(config) as member:
            await steps.begin()
            member.leases.lessor.grant(LEASE, 1_000_000)
            for number in range(KEYS):
                member.store.put_simple(key(number * 7919 % KEYS), b"v", LEASE)
                if number % 100 == 0:
                    await asyncio.sleep(0)
                if number % 2000 == 0:
                    await member.backend.commit()
            await check(steps)
            await member.backend.commit()  # what waits to be written is looked at, too
            assert tracked_items() < KEYS / 4
            await steps.begin()
            await ask(member, DeleteRangeRequest(key=key(0), range_end=key(KEYS)))
            await settled(member)
            await check(steps)
            assert tracked_items() < KEYS / 4

    run(work)


def tracked_items() -> int:
    """What a full collection has to look at."""
    containers = [each for each in gc.get_objects() if isinstance(each, list | dict | set | tuple)]
    return sum(map(len, containers))
