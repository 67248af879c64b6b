"""Schedules in which rounds of reads, or batches of writes, overlap."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from itertools import permutations

from pyetcd.config.features import FeatureGates
from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import MoveLeaderRequest, MoveLeaderResponse
from pyetcd.raft import Message, MessageType
from tests.simulator.schedules.stage import LIMITS, Schedule, Stage
from tests.simulator.world import limits
from tests.simulator.world.client import CallFailed
from tests.simulator.world.machine import Machine

KEY = b"key"
STEP_SECONDS = 0.02  # enough for any exchange, and far less than a request's retry takes


class _Withheld:
    """Keeps the leader's read indexes and entries from one follower, which so has only old data."""

    def __init__(self, stage: Stage, leader: Machine, follower: Machine) -> None:
        self._stage, self._leader, self._follower = stage, leader, follower
        self._answers: list[Callable[[], None]] = []
        leader.intercept(self._route)

    def _route(self, message: Message, send: Callable[[], None]) -> None:
        if message.to != self._follower.member.id:
            send()
        elif message.type is MessageType.MsgReadIndexResp:
            self._answers.append(send)
        elif message.type is not MessageType.MsgApp:
            send()

    async def begin_read(self) -> asyncio.Task[bytes | str]:
        """Start a read at the follower, and check that it gets a round of its own."""
        before = len(self._answers)
        read = asyncio.create_task(_value_or_error(self._stage, self._follower))
        await asyncio.sleep(STEP_SECONDS)
        assert len(self._answers) == before + 1, f"{len(self._answers) - before} rounds for one read"
        return read

    async def deliver(self, round: int) -> None:
        self._leader.around.loop.call_soon(self._answers[round])
        await asyncio.sleep(STEP_SECONDS)


async def _value_or_error(stage: Stage, machine: Machine) -> bytes | str:
    try:
        return (await stage.get(machine, KEY)).value
    except CallFailed as error:
        return error.message


async def _rounds_around_a_write(
    stage: Stage, leader: Machine, follower: Machine
) -> tuple[_Withheld, list[asyncio.Task[bytes | str]]]:
    """Begin two reads before a write that the follower does not get, and two after it."""
    await stage.put(follower, KEY, b"old")
    withheld = _Withheld(stage, leader, follower)
    reads = [await withheld.begin_read(), await withheld.begin_read()]
    await stage.put(leader, KEY, b"new")
    reads += [await withheld.begin_read(), await withheld.begin_read()]
    return withheld, reads


async def read_indexes_lost_and_reordered(stage: Stage) -> None:
    """Whichever of four answers is lost, and in whichever order the others come, no read is stale."""
    leader = await stage.leader()
    for order in permutations(range(4), 3):
        withheld, reads = await _rounds_around_a_write(stage, leader, stage.others(leader)[0])
        for round in order:
            await withheld.deliver(round)
        leader.intercept(None)
        values = await asyncio.gather(*reads)
        assert values[2:] == [b"new", b"new"], f"a stale read after the answers {order}: {values}"
        assert set(values[:2]) <= {b"old", b"new"}, values


async def read_rounds_across_a_change_of_leader(stage: Stage) -> None:
    """Without SeamlessFailover the oldest round fails, as in etcd. The others ask the new leader."""
    values = await _reads_across_a_transfer(stage)
    assert values == [errors.LEADER_CHANGED().message, b"new", b"new", b"new"], values


async def all_read_rounds_follow_the_new_leader(stage: Stage) -> None:
    values = await _reads_across_a_transfer(stage)
    assert values == [b"new"] * 4, values


async def _reads_across_a_transfer(stage: Stage) -> list[object]:
    leader = await stage.leader()
    follower, successor = stage.others(leader)
    withheld, reads = await _rounds_around_a_write(stage, leader, follower)
    move = MoveLeaderRequest(targetID=successor.member.id)
    await stage.ask(leader, "/etcdserverpb.Maintenance/MoveLeader", move, MoveLeaderResponse)
    await withheld.deliver(1)
    return await asyncio.gather(*reads)


async def calls_that_wait_for_no_other(stage: Stage) -> None:
    """A leader sends entries and heartbeats for each call, while nothing of the calls before is done."""
    leader = await stage.leader()
    await stage.put(leader, KEY)
    sent: list[Message] = []
    leader.intercept(lambda message, send: sent.append(message))
    leader.disk.hangs = True
    calls: list[Awaitable[object]] = []
    for _ in range(5):
        sent.clear()
        calls += map(asyncio.create_task, (stage.put(leader, KEY), stage.get(leader, KEY)))
        await asyncio.sleep(STEP_SECONDS)
        assert any(message.entries for message in sent), "a write waits for the one before it"
        assert any(message.context for message in sent), "a read waits for the one before it"
    leader.intercept(None)
    leader.disk.hangs = False
    await asyncio.gather(*calls)


async def more_reads_than_rounds(stage: Stage) -> None:
    """Reads that found no free round begin theirs as soon as one ends, without another event."""
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    await stage.put(follower, KEY, b"value")
    limits.apply(LIMITS | limits.tiny("member.client_requests.reads._UNCONFIRMED_MAX"))
    for _ in range(10):  # at different times between two ticks
        withheld = _Withheld(stage, leader, follower)
        reads = [await withheld.begin_read(), await withheld.begin_read()]
        reads.append(asyncio.create_task(_value_or_error(stage, follower)))
        await asyncio.sleep(STEP_SECONDS)
        leader.intercept(None)
        await withheld.deliver(0)
        assert all(read.done() for read in reads), "a read waits for a tick"
        assert await asyncio.gather(*reads) == [b"value"] * 3


async def reads_beside_a_follower_that_catches_up(stage: Stage) -> None:
    """The heartbeats of many reads do not each send the follower's missing entries again."""
    leader = await stage.leader()
    follower = stage.others(leader)[0]
    await stage.put(follower, KEY, b"old")
    _Withheld(stage, leader, follower)
    await stage.put(leader, KEY, b"new")
    probes: list[Message] = []

    def lose_probes(message: Message, send: Callable[[], None]) -> None:
        if message.to == follower.member.id and message.entries:
            probes.append(message)
        else:
            send()

    leader.intercept(lose_probes)
    end = stage.world.now + 0.3
    while stage.world.now < end:
        await stage.get(leader, KEY)
    assert 2 <= len(probes) <= 7, f"{len(probes)} probes in three heartbeat intervals"
    leader.intercept(None)
    assert await _value_or_error(stage, follower) == b"new"


SCHEDULES = (
    Schedule(reads_beside_a_follower_that_catches_up),
    Schedule(read_indexes_lost_and_reordered),
    Schedule(
        read_rounds_across_a_change_of_leader,
        settings={"features": FeatureGates({"SeamlessFailover": False})},
    ),
    Schedule(all_read_rounds_follow_the_new_leader),
    Schedule(calls_that_wait_for_no_other),
    Schedule(more_reads_than_rounds),
)
