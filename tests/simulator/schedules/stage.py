"""A running cluster and a client, with helpers for scripting a schedule."""

from __future__ import annotations

import asyncio
import shutil
import tempfile
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from google.protobuf.message import Message

from pyetcd.proto.kv_pb2 import Event, KeyValue
from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    CompactionResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    HashRequest,
    HashResponse,
    MemberAddRequest,
    MemberAddResponse,
    MemberListRequest,
    MemberListResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
    TxnResponse,
    WatchCreateRequest,
    WatchProgressRequest,
    WatchRequest,
    WatchResponse,
)
from tests.simulator.checks.journal import OUR_FAULT
from tests.simulator.loads.users import Users
from tests.simulator.world import limits
from tests.simulator.world.client import CallFailed, Stream, unary
from tests.simulator.world.clock import World
from tests.simulator.world.cluster import CLIENTS, START_SECONDS, Cluster
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings
from tests.simulator.world.wire import Headers

SECONDS_MAX = 300.0
ELECTION_SECONDS = 5.0
KV = "/etcdserverpb.KV/"
MEMBERS = "/etcdserverpb.Cluster/Member"
SLICED = (
    "base.containers.key_list.",
    "store.lease.lease.",
    "member.bootstrap.joining.",
    "store.mvcc.",
    "store.storage.bolt.",
    "store.storage.defrag.",
)
LIMITS = {name: tiny for group in limits.TINY for name, tiny in group.items() if name.startswith(SLICED)}
MANY, MANY_END = b"many/", b"many0"


class Stage:
    """The cluster that a schedule acts on. Its coroutines run on the client's loop."""

    def __init__(
        self, root: Path, size: int, settings: dict[str, object], quotas: Sequence[int], seed: int = 1
    ) -> None:
        self.world = World(seed)
        limits.apply(LIMITS)
        self.cluster = Cluster(self.world, root, size, settings)
        self.machines = self.cluster.machines
        for machine, quota in zip(self.machines, quotas, strict=False):
            machine.own_settings["quota_backend_bytes"] = quota
        self.cluster.found()
        place = Machine(self.world, self.cluster.network, CLIENTS, root / "clients")
        self.around = Surroundings(place, self.world, lambda level, line: None)
        self._user: Headers = ()

    # Machines

    async def serves(self, *machines: Machine) -> None:
        """Wait until `machines` (default: all) are serving."""
        await self.until(
            lambda: all(machine.is_ready for machine in machines or self.machines), "not all serve"
        )

    async def until(
        self, holds: Callable[[], bool], otherwise: str, seconds: float = START_SECONDS, step: float = 0.01
    ) -> None:
        end = self.world.now + seconds
        while not holds():
            failures = {machine.name: machine.failure for machine in self.machines if machine.failure}
            assert self.world.now < end, f"{otherwise}: {failures}"
            await asyncio.sleep(step)

    async def leader(self, *among: Machine) -> Machine:
        """Wait for a machine in `among` (default: all) that a majority follows, and return it."""
        found: list[Machine] = []

        def leads() -> bool:
            members = [machine.member for machine in among or self.machines if machine.member is not None]
            led = [member.leader for member in members]
            found[:] = [
                machine
                for machine in among or self.machines
                if machine.member is not None and 2 * led.count(machine.member.id) > len(self.machines)
            ]
            return bool(found)

        await self.until(leads, "nobody leads", ELECTION_SECONDS)
        return found[0]

    def others(self, machine: Machine) -> list[Machine]:
        return [each for each in self.machines if each is not machine]

    def cut_off(self, machine: Machine) -> list[tuple[str, str]]:
        """Cut a machine off from the other members. Return the links, for `network.mend` or `heal`."""
        links = [(machine.name, other.name) for other in self.others(machine)]
        links += [(other, one) for one, other in links]
        self.cluster.network.cut(links)
        return links

    def heal(self, machine: Machine, links: Sequence[tuple[str, str]]) -> None:
        """Mend the links and reset the machine's connections, as after a long outage."""
        self.cluster.network.mend(links)
        for other in self.others(machine):
            self.cluster.network.reset(machine.name, other.name)

    def start_again(self, machine: Machine) -> None:
        self.cluster.start(machine)

    async def remove(self, machine: Machine) -> None:
        """Remove a machine's member from the cluster and empty its disk."""
        await asyncio.sleep(6.0)  # strict reconfiguration needs connections older than five seconds
        other = self.others(machine)[0]
        listed = await self.ask(other, MEMBERS + "List", MemberListRequest(), MemberListResponse)
        [old] = [member for member in listed.members if machine.peer_url in member.peerURLs]
        await self.ask(other, MEMBERS + "Remove", MemberRemoveRequest(ID=old.ID), MemberRemoveResponse)
        machine.kill()
        machine.empty()

    async def add(self, by: Machine, machine: Machine) -> None:
        """Add a member for `machine` through `by`, without starting it."""
        add = MemberAddRequest(peerURLs=[machine.peer_url])
        await self.ask(by, MEMBERS + "Add", add, MemberAddResponse)
        machine.settings["initial_cluster_state"] = "existing"

    # Requests

    async def ask[Answer: Message](
        self,
        machine: Machine,
        path: str,
        request: Message,
        answer: type[Answer],
        seconds: float = 8.0,
        user: bool = False,
    ) -> Answer:
        """Make a unary call. With `user`, call as the unprivileged user of `enable_users`."""
        metadata = self._user if user else ()
        return await unary(self.around, machine.client_address, path, request, answer, seconds, metadata)

    async def enable_users(self, own: bytes) -> None:
        """Enable authentication. Calls are now made as root, or as a user who may only use the key `own`."""
        users = Users(self.around, self.around, self.machines)
        await users.enable(own, b"")
        self._user = await users.log_in("somebody")

    async def put(self, machine: Machine, key: bytes, value: bytes = b"", seconds: float = 8.0) -> int:
        """Put a key and return the revision."""
        request = PutRequest(key=key, value=value)
        return (await self.ask(machine, KV + "Put", request, PutResponse, seconds)).header.revision

    async def put_many(self, machine: Machine, numbers: Iterable[int], lease: int = 0) -> None:
        """Put numbered keys between `MANY` and `MANY_END` in one transaction."""
        puts = [PutRequest(key=MANY + b"%06d" % number, lease=lease) for number in numbers]
        request = TxnRequest(success=[RequestOp(request_put=put) for put in puts])
        await self.ask(machine, KV + "Txn", request, TxnResponse)

    async def delete(self, machine: Machine, key: bytes) -> int:
        request = DeleteRangeRequest(key=key)
        return (await self.ask(machine, KV + "DeleteRange", request, DeleteRangeResponse)).header.revision

    async def get(self, machine: Machine, key: bytes, revision: int = 0) -> KeyValue | None:
        """Read a key linearizably."""
        request = RangeRequest(key=key, revision=revision)
        kvs = (await self.ask(machine, KV + "Range", request, RangeResponse)).kvs
        return kvs[0] if kvs else None

    async def revision(self, machine: Machine) -> int:
        answer = await self.ask(machine, KV + "Range", RangeRequest(key=b"\0"), RangeResponse)
        return answer.header.revision

    async def compact(self, machine: Machine, revision: int) -> None:
        """Compact, and wait until this machine has finished doing so."""
        request = CompactionRequest(revision=revision, physical=True)
        await self.ask(machine, KV + "Compact", request, CompactionResponse)

    async def all_alike(self) -> None:
        """Wait until all members have the same hash over all buckets."""
        end = self.world.now + START_SECONDS
        while True:
            hashes = []
            for machine in self.machines:
                path = "/etcdserverpb.Maintenance/Hash"
                hashes.append((await self.ask(machine, path, HashRequest(), HashResponse)).hash)
            if len(set(hashes)) == 1:
                return
            assert self.world.now < end, f"members differ: {hashes}"
            await asyncio.sleep(0.5)

    def watch(self, machine: Machine, key: bytes, revision: int = 0, watchers: int = 1) -> Watching:
        return Watching(self, machine, key, revision, watchers)


class Watching:
    """A watch stream with one or more watchers. It records all responses."""

    def __init__(self, stage: Stage, machine: Machine, key: bytes, revision: int, watchers: int) -> None:
        self._stage = stage
        self._stream = Stream(stage.around, machine.client_address, "/etcdserverpb.Watch/Watch")
        self.answers: list[WatchResponse] = []
        create = WatchCreateRequest(
            key=key, range_end=key[:-1] + bytes((key[-1] + 1,)), start_revision=revision, progress_notify=True
        )
        for _ in range(watchers):
            self._stream.send(WatchRequest(create_request=create))
        self._reading = asyncio.get_running_loop().create_task(self._read())

    async def _read(self) -> None:
        try:
            while True:
                self.answers.append(WatchResponse.FromString(await self._stream.receive()))
        except CallFailed:
            pass

    def request_progress(self) -> None:
        self._stream.send(WatchRequest(progress_request=WatchProgressRequest()))

    def events(self, watcher: int = 0) -> Sequence[tuple[int, bool]]:
        """Revisions, and whether each is a deletion."""
        return [
            (event.kv.mod_revision, event.type == Event.DELETE)
            for answer in self.answers
            if answer.watch_id == watcher
            for event in answer.events
        ]

    def values(self, watcher: int = 0) -> Sequence[bytes]:
        return [
            event.kv.value
            for answer in self.answers
            if answer.watch_id == watcher
            for event in answer.events
            if event.type == Event.PUT
        ]

    async def told(self, revision: int, watcher: int = 0) -> None:
        """Wait until the watcher has received an event of this revision."""

        def holds() -> bool:
            return any(told == revision for told, _ in self.events(watcher))

        await self._stage.until(holds, f"revision {revision} is not told, only {self.events(watcher)}")


async def failure_of(work: Coroutine[Any, Any, object]) -> str:
    """Return a call's error message, or an empty string if it succeeds."""
    try:
        await work
    except CallFailed as error:
        return error.message
    return ""


@dataclass(frozen=True, slots=True)
class Schedule:
    """A script for a cluster of `size` members. `steps` makes its own assertions."""

    steps: Callable[[Stage], Coroutine[Any, Any, None]]
    size: int = 3
    settings: Mapping[str, object] = field(default_factory=dict)
    quotas: Sequence[int] = ()

    @property
    def name(self) -> str:
        return self.steps.__name__

    def play(self) -> None:
        root = Path(tempfile.mkdtemp(prefix="schedule-"))
        try:
            self.play_on(Stage(root, self.size, dict(self.settings), self.quotas))
        finally:
            shutil.rmtree(root)

    def play_on(self, stage: Stage) -> None:
        tasks: list[asyncio.Task[None]] = []

        async def whole() -> None:
            await stage.serves()
            await self.steps(stage)

        loop = stage.around.loop
        loop.call_soon(lambda: tasks.append(loop.create_task(whole())))
        stage.cluster.until(lambda: bool(tasks) and tasks[0].done(), SECONDS_MAX)
        tasks[0].result()
        for _, name, _, line in stage.cluster.journal.lines:
            is_unforeseen = OUR_FAULT in line or b"internal error" in line
            assert not is_unforeseen, f"{name} logged {line.decode()}"
