"""Three whole members in this process, with their services, in virtual time: what they say to each other goes
from hand to hand, and clients are in the place of the wire.
"""

from __future__ import annotations

import asyncio
import random
from collections import deque
from collections.abc import AsyncIterator, Sequence
from concurrent.futures import Executor
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any, TypeVar, cast
from unittest import mock

from google.protobuf.message import Message as Request
from two_members import Between, running
from virtual_time import VirtualTimeLoop
from whole_member import InPlace, UnsyncedFiles, configured

from pyetcd._native import CANCEL, UNARY, Meta, Wake
from pyetcd.api import server as server_module
from pyetcd.api.server import ClientServer
from pyetcd.cluster.bootstrap import Beginning, new_cluster
from pyetcd.member.member import Member
from pyetcd.member.metrics import MemberMetrics
from pyetcd.metrics import Registry
from pyetcd.proto import errors
from pyetcd.proto.errors import OK, EtcdError
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.rpc_pb2 import RangeRequest, RangeResponse
from pyetcd.raft import Message

URLS = {f"m{number}": [f"http://127.0.0.1:{number}"] for number in (1, 2, 3)}
ELECTION_SECONDS = 30.0
PHASE_SECONDS = 0.03  # between the ticks of two members: alike in all else, they would stand at once for ever

Answer = TypeVar("Answer", bound=Request)


def stand_still(seconds: float) -> None:
    """Time passes, and nobody notices."""
    cast(VirtualTimeLoop, asyncio.get_running_loop())._jumping.now += seconds


class Network(Between):
    """`cut`: members that nobody hears, and that hear nobody."""

    def __init__(self) -> None:
        super().__init__()
        self.cut: set[int] = set()

    def deliver(self, message: Message) -> None:
        if not self.cut.intersection((message.to, message.from_)):
            super().deliver(message)


class Clients:
    """Of one member: in the place of the native server."""

    def __init__(self, *arguments: object, **settings: object) -> None:
        methods = cast(Sequence[tuple[str, bool]], arguments[1])
        self._methods = {name: place for place, (name, _) in enumerate(methods)}
        self._events: deque[tuple[int, int, int, bytes | None, Meta | None]] = deque()
        self._waiting: dict[int, asyncio.Future[bytes]] = {}
        self._given_up: set[int] = set()
        self._calls = 0
        self.server: ClientServer

    # What tests say

    def begin(
        self, path: str, request: Request, timeout_seconds: float | None = None, token: str = ""
    ) -> int:
        """Ask for something; the member hears of it in its next turn. Returns the call."""
        self._calls += 1
        headers = [("token", token)] if token else []
        meta = Meta(peer="127.0.0.1:1", authority="", headers=headers, timeout_seconds=timeout_seconds)
        payload = request.SerializeToString()
        self._events.append((UNARY, self._calls, self._methods[path], payload, meta))
        self._waiting[self._calls] = asyncio.get_running_loop().create_future()
        return self._calls

    def give_up(self, call: int) -> None:
        """The wire tells of the end of calls that have not been answered."""
        if self._waiting.pop(call, None) is not None:
            self._given_up.add(call)
            self._events.append((CANCEL, call, 0, None, None))

    def turn(self) -> None:
        """Let the member hear what has been said."""
        self.server._on_wake()

    async def answer(self, call: int, response: type[Answer]) -> Answer:
        return response.FromString(await self._waiting[call])

    async def ask(self, path: str, request: Request, response: type[Answer]) -> Answer:
        call = self.begin(path, request)
        self.turn()
        return await self.answer(call, response)

    # What the member does

    def drain(self, most: int) -> list[object]:
        """As the wire, it says nothing of calls that have been given up by now."""
        told: list[object] = []
        while self._events and len(told) < most:
            event = self._events.popleft()
            if event[0] != UNARY or event[1] not in self._given_up:
                told.append(event)
        return told

    def reply_many(self, replies: Sequence[tuple[int, bytes | Sequence[bytes]]]) -> list[Any]:
        for call, body in replies:
            if (waiting := self._waiting.pop(call, None)) is not None:
                waiting.set_result(body if isinstance(body, bytes) else b"".join(body))
        return []

    def finish_many(self, ends: Sequence[tuple[int, int, str]]) -> list[Any]:
        for call, code, message in ends:
            if (waiting := self._waiting.pop(call, None)) is not None:
                assert code != OK, "a unary call is answered"
                waiting.set_exception(EtcdError(code, message))
        return []

    def send_many(self, messages: Sequence[object]) -> list[int]:
        assert not messages, "nobody has opened a stream"
        return []

    def refusals(self) -> list[tuple[str, int, str]]:
        return []


class Served(SimpleNamespace):
    """A member and its clients."""

    member: Member
    clients: Clients

    def content(self) -> list[KeyValue]:
        """Its keys as they are now, here."""
        answer = self.member.store.range(RangeRequest(key=b"\0", range_end=b"\0"))
        assert not isinstance(answer, errors.EtcdError)
        return list(RangeResponse.FromString(b"".join(answer.body)).kvs)  # type: ignore[union-attr]


class Three:
    def __init__(self, network: Network, members: Sequence[Served]) -> None:
        self.network = network
        self.members = members

    async def leader(self, *, but: Served | None = None) -> Served:
        """The one that all agree on, but for one that they do not hear."""
        asked = [each for each in self.members if each is not but]
        async with asyncio.timeout(ELECTION_SECONDS):
            while True:
                leaders = {each.member.leader for each in asked}
                for each in asked:
                    if leaders == {each.member.id} and each.member.leases.lessor.is_primary:
                        return each
                await asyncio.sleep(0.01)

    async def cut_off_a_follower(self) -> Served:
        """One that knows that it has no leader."""
        leader = await self.leader()
        alone = next(each for each in self.members if each is not leader)
        self.network.cut.add(alone.member.id)
        async with asyncio.timeout(ELECTION_SECONDS):
            while alone.member.leader:
                await asyncio.sleep(0.01)
        return alone

    async def heal(self) -> None:
        """Until all have applied the same."""
        self.network.cut.clear()
        leader = await self.leader()
        await asyncio.sleep(1)
        async with asyncio.timeout(ELECTION_SECONDS):
            while len({each.member.applied_index for each in self.members}) > 1:
                await asyncio.sleep(0.01)
        assert leader.content() == self.members[0].content()


def served(member: Member, executor: Executor) -> Served:
    registry = Registry()
    wake = cast(Wake, SimpleNamespace(clear=lambda: None, fileno=lambda: -1))
    with mock.patch.object(server_module, "Server", Clients):
        server = ClientServer(
            member,
            wake,
            registry,
            MemberMetrics(registry),
            asyncio.get_running_loop(),
            random.Random(1),
            lambda: 1_700_000_000.0,
            executor,
        )
    clients = cast(Clients, server._server)
    clients.server = server
    server.serve()
    return Served(member=member, clients=clients)


@asynccontextmanager
async def three_members(directory: Path, **settings: object) -> AsyncIterator[Three]:
    network, cluster = Network(), new_cluster(URLS, "")
    usual = {"heartbeat_interval_ms": 100, "election_timeout_ms": 1000, **settings}
    async with AsyncExitStack() as stack:
        members = []
        for place, described in enumerate(cluster.members):
            config = configured(directory / str(place), **usual)
            beginning = Beginning(cluster, described.id)
            member = await stack.enter_async_context(
                running(network, config, UnsyncedFiles(), beginning=beginning)
            )
            members.append(served(member, InPlace()))
            await asyncio.sleep(PHASE_SECONDS)
        three = Three(network, members)
        await three.leader()
        yield three
