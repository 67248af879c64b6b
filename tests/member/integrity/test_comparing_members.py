"""Members with equal data are never reported as corrupt, however far their compactions have got."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from pyetcd.member.integrity.corruption import Corruption, Inconsistent
from pyetcd.member.member import Member
from pyetcd.member.peer.answers import CallFailed, PeerHash
from pyetcd.member.peer_service import PeerService
from pyetcd.net.urls import Url
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.rpc_pb2 import CompactionRequest, DeleteRangeRequest
from pyetcd.store.cluster.members import Member as ClusterMember
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import OsFiles
from tests.member.member_seams import Network, SlowDisk, UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import (
    ask,
    config_of,
    configured,
    leading,
    learner_of,
    level,
    put,
    running,
    until,
    voting,
)

KEYS = 20
Start = Callable[[], AbstractAsyncContextManager[Member]]
EVERYTHING = DeleteRangeRequest(key=b"\0", range_end=b"\0")


class Calls:
    """In the place of a member's `member.peer.calls.Calls`."""

    def __init__(self, members: Callable[[], dict[int, Member]]) -> None:
        self._members = members

    def urls_of(self, member: ClusterMember) -> list[str]:
        return list(member.peer_urls)

    async def hash_kv_of_pyetcd(
        self, url: Url, cluster_id: int, revision: int, timeout_seconds: float
    ) -> PeerHash:
        for member in self._members().values():
            if url.text in (member.cluster.members[member.id].peer_urls or ()):
                return await PeerService(member).hash_kv(revision)
        raise CallFailed("refused")


def corruption_of(member: Member, network: Network) -> Corruption:
    """It asks the others from hand to hand."""
    member.corruption._calls = Calls(lambda: network.members)
    return member.corruption


async def compact(member: Member, revision: int) -> None:
    await ask(member, CompactionRequest(revision=revision))


def test_a_member_that_has_not_compacted_yet_holds_the_same(tmp_path: Path) -> None:
    """A lock was taken and given back, and all others are through with the compaction: a paused machine."""

    async def work() -> None:
        async with voting(tmp_path) as voters:
            leader = await voters.led()
            late = voters.others(leader)[0]
            await compact(leader, await put(leader, b"lock", b"taken"))
            revision = (await ask(leader, EVERYTHING)).revision
            await until(lambda: late.store.revision == revision)
            voters.network.part([late], voters.others(late))
            await compact(leader, revision)
            await leader.store.compacted()
            await corruption_of(leader, voters.network).check_compactions()
            await corruption_of(leader, voters.network).check()
            voters.network.heal()
            await put(leader, b"still", b"written")
            assert not leader.alarms.corrupt

    run(work())


@asynccontextmanager
async def half_compacted(directory: Path, leaves_keys: bool) -> AsyncIterator[tuple[Network, Start]]:
    """Two members that are amid a compaction, and how to start a third, which was stopped when it had hardly
    begun with it."""
    network = Network()

    def start(number: int) -> AbstractAsyncContextManager[Member]:
        pause_seconds = 3600.0 if number == 2 else 1.0
        config = replace(
            config_of(number, 3, directory),
            compaction_batch_limit=1,
            compaction_sleep_interval_seconds=pause_seconds,
        )
        return running(network, config, UnsyncedFiles(), appender=SlowDisk(), seed=number)

    async with start(0) as first, start(1) as second:
        async with start(2) as slow:
            members = first, second, slow
            await until(lambda: any(member.consensus.node.is_leader for member in members))
            leader = next(member for member in members if member.consensus.node.is_leader)
            for number in range(KEYS):
                await put(leader, b"key-%d" % number, b"value")
            revision = (await ask(leader, EVERYTHING)).revision
            if leaves_keys:
                revision = await put(leader, b"left", b"value")
            await compact(leader, revision)
            await until(lambda: {member.store.compact_revision for member in members} == {revision})
            await asyncio.sleep(KEYS / 2)
        yield network, lambda: start(2)


@pytest.mark.parametrize("leaves_keys", [False, True])
def test_a_member_that_was_stopped_amid_a_compaction_starts_again(tmp_path: Path, leaves_keys: bool) -> None:
    async def work() -> None:
        async with half_compacted(tmp_path, leaves_keys) as (network, start), start() as slow:
            await corruption_of(slow, network).check_initially(1.0)

    run(work())


def test_a_member_stopped_amid_a_compaction_does_not_start_if_its_data_differs(tmp_path: Path) -> None:
    async def work() -> None:
        async with half_compacted(tmp_path, leaves_keys=True) as (network, start):
            changed_behind_its_back(tmp_path / "2")
            async with start() as slow:
                with pytest.raises(Inconsistent):
                    await corruption_of(slow, network).check_initially(1.0)

    run(work())


def changed_behind_its_back(directory: Path) -> None:
    """The value of the last key that was written."""
    backend = Backend.open(OsFiles(), str(directory / "member" / "snap" / "db"), None)
    [*_, (bucket_key, record)] = backend.scan(schema.KEY, b"")
    backend.put(schema.KEY, bucket_key, record.replace(b"value", b"other"))
    backend.commit_now()
    backend.discard()


@pytest.mark.parametrize("flag", ["shadow", "replica"])
def test_a_shadow_or_a_replica_withholds_its_hash_from_its_peers(tmp_path: Path, flag: str) -> None:
    async def work() -> None:
        network = Network()
        async with leading(network, configured(tmp_path / "1"), UnsyncedFiles()) as leader:
            config, beginning = configured(tmp_path / "2", **{flag: True}), await learner_of(leader)
            async with running(network, config, UnsyncedFiles(), beginning=beginning) as learner:
                await level(leader, learner)
                assert (await PeerService(leader).hash_kv(0)).hash == (await learner.upkeep.hash_kv(0)).hash
                with pytest.raises(EtcdError, match=f"a {flag} withholds its hashes"):
                    await PeerService(learner).hash_kv(0)

    run(work())
