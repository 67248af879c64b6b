"""Runs whole members in the test's process, without ports: one, a leader with a learner, or a cluster.

`opened` opens every member of these tests, and `running` builds and starts it. The rest adds waiting:

* `serving` and `leading` give a single member; `learner_of` adds a learner to it.
* `voting` gives a cluster in virtual time, whose links and disks the test controls.
* `three_members` gives such a cluster with gRPC services.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Executor
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from unittest import mock

from google.protobuf.message import Message as Request

from pyetcd._native import Appender
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.assembly import building
from pyetcd.member.bootstrap.opening import Opened, open_member
from pyetcd.member.member import Member
from pyetcd.member.peer.calls import Calls
from pyetcd.net.urls import parse_urls
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import (
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RangeResponse,
)
from pyetcd.store.cluster.bootstrap import Beginning, NewCluster
from pyetcd.store.mvcc.answer import Answer, finish
from pyetcd.store.storage.files import Files
from tests.member.member_seams import (
    Clients,
    InPlace,
    LaterAppender,
    Line,
    Network,
    PeerRequests,
    SlowDisk,
    UnsyncedFiles,
    silent_wire,
)
from tests.simulator.world.loop import Loop
from tests.support.counted_work import TickingLoop
from tests.support.direct_storage import DirectAppender
from tests.support.member.building import build_member
from tests.support.waiting import until_async

SEGMENT_BYTES = 4 << 10
HEARTBEAT_MS = 100
ELECTION_MS = 1000
EVENT_SECONDS = 20.0  # in virtual time
REAL_EVENT_SECONDS = 300.0  # only ends a hang: a busy machine makes a large step take many times as long
HEALTHY_SECONDS = 6.0  # a peer counts as healthy once it has been connected this long
LEARNER_URL = "http://127.0.0.1:3380"
KINDS = {
    field.message_type.name: field.number
    for field in InternalRaftRequest.DESCRIPTOR.fields
    if field.message_type is not None
}


def event_seconds() -> float:
    """Return how long to wait for an event on the running loop."""
    is_counted = isinstance(asyncio.get_running_loop(), Loop | TickingLoop)
    return EVENT_SECONDS if is_counted else REAL_EVENT_SECONDS


async def until(
    holds: Callable[[], bool], pause_seconds: float | None = None, seconds: float | None = None
) -> None:
    """Poll `holds` after every turn of the loop, or every millisecond in virtual time."""
    if pause_seconds is None:
        pause_seconds = 0.001 if isinstance(asyncio.get_running_loop(), Loop) else 0.0
    await until_async(holds, seconds=seconds or event_seconds(), pause_seconds=pause_seconds)


# One member


def configured(directory: Path, **settings: object) -> ServerConfig:
    quick = {"heartbeat_interval_ms": 5, "election_timeout_ms": 50}
    return replace(ServerConfig(), data_dir=str(directory), **{**quick, **settings})


def opened(
    config: ServerConfig,
    files: Files,
    *,
    beginning: Beginning | None = None,
    executor: Executor | None = None,
    appender: DirectAppender | Appender | None = None,
    seed: int = 1,
    segment_bytes: int = SEGMENT_BYTES,
) -> Opened:
    """Open a data directory, or create it."""
    executor, appender = executor or InPlace(), appender or DirectAppender(files)
    return open_member(
        config, files, executor, appender, random.Random(seed), cluster=beginning, segment_bytes=segment_bytes
    )


@asynccontextmanager
async def running(
    network: Network,
    config: ServerConfig,
    files: Files,
    *,
    appender: LaterAppender | Appender | None = None,
    failures: list[BaseException] | None = None,
    **parts: Any,
) -> AsyncIterator[Member]:
    """Start a member and stop it at the end. `parts` are passed to `opened`.

    A failure of the member fails the test, unless the test collects it in `failures`.
    """
    unexpected: list[BaseException] = []
    on_failure = (unexpected if failures is None else failures).append
    data = opened(config, files, appender=appender, **parts)
    with mock.patch.object(building, "Transport", lambda **arguments: Line(network, **arguments)):
        member = build_member(config, data, 1_700_000_000_000, silent_wire(), on_failure)
    if isinstance(appender, LaterAppender):
        appender.on_done = member.turn.run
    network.members[member.id] = member
    member.start()
    try:
        yield member
    finally:
        network.members.pop(member.id)
        if appender is not None:
            appender.close()
        await member.stop()
    assert not unexpected, unexpected


@asynccontextmanager
async def serving(
    config: ServerConfig, files: Files, executor: Executor | None = None, **parts: Any
) -> AsyncIterator[Member]:
    """Start a member without peers, and wait until it has applied all committed entries."""
    async with running(Network(), config, files, executor=executor, **parts) as member:
        await asyncio.wait_for(member.read_barrier(), event_seconds())
        yield member


async def ask(member: Member, request: Request) -> Answer:
    """Send a request through the log."""
    return await member.writes.request(KINDS[request.DESCRIPTOR.name], request.SerializeToString(), request)


async def put(member: Member, key: bytes, value: bytes) -> int:
    """Return the new revision."""
    return (await ask(member, PutRequest(key=key, value=value))).revision


async def delete(member: Member, key: bytes) -> int:
    """Return the new revision."""
    return (await ask(member, DeleteRangeRequest(key=key))).revision


def content(member: Member) -> list[KeyValue]:
    """Return the member's current keys."""
    work = member.store.range(RangeRequest(key=b"\0", range_end=b"\0"))
    answer = work if isinstance(work, Answer) else finish(work)
    return list(RangeResponse.FromString(b"".join(answer.body)).kvs)


# A leader and a learner


@asynccontextmanager
async def leading(
    network: Network, config: ServerConfig, files: Files, **parts: Any
) -> AsyncIterator[Member]:
    """Start a sole voter, and wait until it leads and has set the cluster version."""
    async with running(network, config, files, **parts) as member:
        await asyncio.wait_for(member.read_barrier(), event_seconds())
        await until(lambda: member.cluster.version is not None)
        yield member


async def learner_of(leader: Member) -> Beginning:
    """Add a learner and return the `beginning` to start it with."""
    added, members = await leader.reconfiguration.add([LEARNER_URL], True, 1_700_000_000)
    remotes = [member for member in members if member.id != added.id]
    return Beginning(NewCluster(leader.cluster_id, ()), added.id, is_new=False, remotes=remotes)


async def level(leader: Member, other: Member) -> None:
    """Wait until `other` has applied as much as the leader."""
    await until(lambda: other.applied_index == leader.applied_index)


# A cluster


class Voters:
    """The members of a cluster, each with its own disk and executor."""

    def __init__(self, network: Network) -> None:
        self.members: list[Member] = []
        self.network = network
        self._disks: dict[int, SlowDisk] = {}
        self._asides: dict[int, InPlace] = {}

    def add(self, member: Member, disk: SlowDisk, aside: InPlace) -> None:
        self.members.append(member)
        self._disks[member.id], self._asides[member.id] = disk, aside

    def __iter__(self) -> Iterator[Member]:
        return iter(self.members)

    def disk(self, member: Member) -> SlowDisk:
        """Return the disk that holds the member's log."""
        return self._disks[member.id]

    def aside(self, member: Member) -> InPlace:
        return self._asides[member.id]

    def repair(self) -> None:
        """Make all disks fast again and restore all links."""
        for member in self.members:
            self.disk(member).seconds = 0.0
            self.aside(member).go_on()
        self.network.heal()

    @property
    def leader(self) -> Member | None:
        """The leader with the highest term."""
        leading = [member for member in self.members if member.consensus.node.is_leader]
        return max(leading, key=lambda member: member.consensus.node.term, default=None)

    def others(self, *members: Member) -> list[Member]:
        return [member for member in self.members if member not in members]

    async def led(self, but: Member | None = None) -> Member:
        """Wait until all members except `but` follow one leader, and return it."""
        asked = [member for member in self.members if member is not but]
        await until(lambda: self.leader is not None and {m.leader for m in asked} == {self.leader.id})
        assert self.leader is not None
        return self.leader


def config_of(number: int, count: int, directory: Path, **settings: object) -> ServerConfig:
    urls = {each: f"http://127.0.0.1:{2380 + 10 * each}" for each in range(count)}
    named = {
        "name": f"m{number}",
        "initial_cluster": ",".join(f"m{each}={url}" for each, url in urls.items()),
        "initial_advertise_peer_urls": parse_urls([urls[number]]),
        "heartbeat_interval_ms": HEARTBEAT_MS,
        "election_timeout_ms": ELECTION_MS,
    }
    return configured(directory / str(number), **{**named, **settings})


@asynccontextmanager
async def voting(
    directory: Path,
    count: int = 3,
    *,
    disk_seconds: float = 0.0,
    segment_bytes: int = SEGMENT_BYTES,
    is_ready: bool = True,
    **settings: object,
) -> AsyncIterator[Voters]:
    """Start a new cluster, or the one in `directory`. With `is_ready`, wait until all members know the leader
    and have applied its whole log."""
    voters = Voters(Network())
    async with AsyncExitStack() as stack:
        for number in range(count):
            disk, aside = SlowDisk(disk_seconds), InPlace()
            config = config_of(number, count, directory, **settings)
            member = running(
                voters.network,
                config,
                UnsyncedFiles(),
                appender=disk,
                executor=aside,
                seed=number,
                segment_bytes=segment_bytes,
            )
            voters.add(await stack.enter_async_context(member), disk, aside)
        if is_ready:
            leader = await voters.led()
            await until(lambda: {m.applied_index for m in voters} == {leader.consensus.node.last_index})
        try:
            yield voters
        finally:
            voters.repair()


# A cluster with clients


@dataclass(frozen=True, slots=True)
class Served:
    """A member and its clients."""

    member: Member
    clients: Clients

    def content(self) -> list[KeyValue]:
        return content(self.member)


class Three:
    """The voters as their clients see them."""

    def __init__(self, voters: Voters) -> None:
        self._voters = voters
        self.network = voters.network
        self.members = [Served(member, Clients(member)) for member in voters]
        for member in voters:
            member.calls = Calls(PeerRequests(voters.network, member.id))

    async def leader(self, *, but: Served | None = None) -> Served:
        """Wait for a leader that manages the leases and that all members except `but` follow."""
        leader = await self._voters.led(but and but.member)
        await until(lambda: leader.leases.lessor.is_primary)
        return next(each for each in self.members if each.member is leader)

    async def cut_off_a_follower(self) -> Served:
        """Isolate a follower and wait until it knows that it has no leader."""
        leader = await self.leader()
        alone = next(each for each in self.members if each is not leader)
        self.network.isolated.add(alone.member.id)
        await until(lambda: not alone.member.leader)
        return alone

    async def heal(self) -> None:
        """Restore all links and wait until all members have applied the same entries."""
        self.network.heal()
        leader = await self.leader()
        await asyncio.sleep(1)
        await until(lambda: len({member.applied_index for member in self._voters}) == 1)
        assert leader.content() == self.members[0].content()


@asynccontextmanager
async def three_members(directory: Path, **settings: Any) -> AsyncIterator[Three]:
    async with voting(directory, is_ready=False, **settings) as voters:
        three = Three(voters)
        await three.leader()
        yield three


async def until_log_is_released(leader: Member) -> None:
    """Wait until the leader trims its log again, which it keeps for a while after a snapshot."""
    await until_async(lambda: not leader.retention._in_flight_bytes())
