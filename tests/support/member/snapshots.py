"""Lets a learner fall behind until it needs a snapshot, and compares it with its leader."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyetcd.config.server_config import ServerConfig
from pyetcd.member.member import Member
from pyetcd.proto.rpc_pb2 import RangeResponse
from pyetcd.store.mvcc.change import Change
from tests.member.member_seams import Network, UnsyncedFiles
from tests.member.whole_members import (
    configured,
    content,
    delete,
    leading,
    learner_of,
    level,
    put,
    running,
    until,
    until_log_is_released,
)

KEYS = 900  # more than are read in one slice
BEHIND = 250  # entries; the log in memory is cut every hundred
State = tuple[tuple[bytes, bytes], ...]


def config(directory: Path, **settings: object) -> ServerConfig:
    return configured(directory, **{"snapshot_catchup_entries": 5, **settings})


class Journal:
    """Every state and every change of a store, by revision."""

    def __init__(self, member: Member) -> None:
        self._now: dict[bytes, bytes] = {kv.key: kv.value for kv in content(member)}
        self.states: dict[int, State] = {member.store.revision: self._state()}
        self.changes: list[tuple[int, bool, bytes]] = []
        member.store.watch(self._on_change, lambda revision, spans: pytest.fail("too many deletions"))

    def _state(self) -> State:
        return tuple(sorted(self._now.items()))

    def _on_change(self, revision: int, changes: list[Change]) -> None:
        for change in changes:
            self.changes.append((revision, change.deleted, change.key))
            if change.deleted:
                del self._now[change.key]
            else:
                response = RangeResponse.FromString(b"\x12" + _varint(len(change.record)) + change.record)
                self._now[change.key] = response.kvs[0].value
        self.states[revision] = self._state()


def _varint(number: int) -> bytes:
    out = bytearray()
    while number >= 0x80:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes((*out, number))


async def write(member: Member, count: int, seed: int = 1) -> None:
    """Puts and some deletions, a few at a time."""
    rnd = random.Random(seed)
    for _ in range(count // 10):
        keys = [b"key-%03d" % rnd.randrange(KEYS) for _ in range(10)]
        await asyncio.gather(*(put(member, key, rnd.randbytes(30)) for key in keys[:9]))
        await delete(member, keys[9])


async def fall_behind(network: Network, leader: Member, other: Member) -> None:
    """Let the other one miss so much that it needs a snapshot; it hears of nothing yet."""
    network.is_open = False
    network.snapshots = 0  # the one it began with does not count
    await until_log_is_released(leader)
    await write(leader, BEHIND)
    assert leader.consensus._storage.first_index() > other.consensus._storage.last_index() + 1


async def same(leader: Member, other: Member) -> None:
    """Everything that members agree on."""
    await level(leader, other)
    assert content(other) == content(leader)
    assert await other.upkeep.hash_kv(0) == await leader.upkeep.hash_kv(0)
    leases = [
        {
            id: (lease.ttl_seconds, lease.checkpoint_seconds, sorted(lease.keys))
            for id, lease in member.leases.lessor._leases.items()
        }
        for member in (leader, other)
    ]
    assert leases[0] == leases[1]
    assert other.alarms.active() == leader.alarms.active()
    assert other.cluster.list() == leader.cluster.list()
    assert other.cluster.removed == leader.cluster.removed
    assert other.cluster.version == leader.cluster.version
    for member in (leader, other):
        assert list(member.store._index.keys) == sorted(member.store._index.live)


def with_two(
    tmp_path: Path,
    act: Callable[[Network, Member, Member], object],
    *,
    threads: bool = False,
    leader_settings: dict[str, object] | None = None,
    **settings: object,
) -> None:
    """Run `act` on a leader and its learner, which are level."""

    async def work() -> None:
        network = Network()
        with ThreadPoolExecutor(4) as pool:
            executor = pool if threads else None
            settled = config(tmp_path / "1", **(leader_settings or {}))
            async with leading(network, settled, UnsyncedFiles(), executor=executor) as leader:
                beginning = await learner_of(leader)
                async with running(
                    network,
                    config(tmp_path / "2", **settings),
                    UnsyncedFiles(),
                    beginning=beginning,
                    executor=executor,
                ) as other:
                    await write(leader, 100, seed=9)
                    await level(leader, other)
                    await act(network, leader, other)

    asyncio.run(work())


async def installed(network: Network, leader: Member, other: Member) -> None:
    network.is_open = True
    await until(lambda: network.snapshots == 1)
    await same(leader, other)
