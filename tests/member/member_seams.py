"""Replacements for a member's threads, log appender, files, peer transport and client port.

All of them run on the test's loop, so operations reach the disk in the same order in every run. The client
port is the simulator's `Server`. The network passes raft messages instead of bytes, so that a test can
inspect or drop each one.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Sequence
from concurrent.futures import Executor, Future
from contextlib import suppress
from functools import partial
from math import inf
from types import SimpleNamespace
from typing import Any
from unittest import mock

from google.protobuf.message import Message as Request

from pyetcd._native import CANCEL, UNARY, Meta
from pyetcd.base.metrics import Registry
from pyetcd.member.member import Member
from pyetcd.member.peer import wire as wire_module
from pyetcd.member.peer.announcement import Announcement
from pyetcd.member.peer.answers import CallFailed
from pyetcd.member.peer.seams import PeerRefusal, SnapshotSource
from pyetcd.member.peer.stream_out import Outbox
from pyetcd.member.peer.wire import PeerWire
from pyetcd.member.peer_service import PeerService
from pyetcd.member.telemetry.metrics import MemberMetrics
from pyetcd.net.urls import Url
from pyetcd.proto.errors import OK, EtcdError
from pyetcd.raft import InvalidMessage, Message, MessageType, ProposalDropped
from pyetcd.server.api import server as server_module
from pyetcd.server.api.server import ClientServer, Recorders
from pyetcd.store.storage.files import Files, OsFiles
from tests.simulator.world.surroundings import idle_process
from tests.simulator.world.wire import GrpcCall, Server, Wake
from tests.support.direct_storage import DirectAppender
from tests.support.peer.exchanges import handlers_of

CHUNK_BYTES = 16 << 10


class InPlace(Executor):
    """Runs work immediately. While `hangs` is set, work waits for `go_on`."""

    def __init__(self, *, hangs: bool = False) -> None:
        self.hangs = hangs
        self.held: list[tuple[Future[Any], Callable[[], object]]] = []

    def submit[T](self, work: Callable[..., T], /, *args: object, **kwargs: object) -> Future[T]:
        future: Future[T] = Future()
        self.held.append((future, lambda: work(*args, **kwargs)))
        if not self.hangs:
            self.run_held()
        return future

    def run_held(self) -> None:
        held, self.held = self.held, []
        for future, work in held:
            try:
                future.set_result(work())
            except Exception as error:
                future.set_exception(error)

    def go_on(self) -> None:
        self.hangs = False
        self.run_held()


class UnsyncedFiles(OsFiles):
    """Real files without the cost of syncing, for data that the test throws away."""

    def fdatasync(self, fd: int) -> None: ...
    def fsync(self, fd: int) -> None: ...
    def fsync_dir(self, path: str) -> None: ...


class LaterAppender(DirectAppender):
    """Writes one turn later, with one sync for all queued appends, as the log thread does."""

    def __init__(self, files: Files) -> None:
        super().__init__(files)
        self.on_done: Callable[[], object] = lambda: None
        self._queue: list[tuple[int, int, bytes, bool]] = []

    def append(self, fd: int, offset: int, data: bytes | Sequence[bytes], sync: bool = True) -> int:
        if not self._queue:
            asyncio.get_running_loop().call_soon(self.close)
        self._queue.append((fd, offset, data if isinstance(data, bytes) else b"".join(data), sync))
        return self._sequence + len(self._queue)

    def close(self) -> None:
        """Write and sync the queued appends."""
        queue, self._queue = self._queue, []
        for fd, offset, data, _ in queue:
            self._files.pwrite(fd, data, offset)
        for fd in {fd: None for fd, _, _, sync in queue if sync}:
            self._files.fdatasync(fd)
        self._sequence += len(queue)
        if queue:
            self.on_done()


class SlowDisk(LaterAppender):
    """Takes `seconds` for each batch of appends. With `inf` it hangs until `seconds` is lowered."""

    def __init__(self, seconds: float = 0.0, files: Files | None = None) -> None:
        super().__init__(files or UnsyncedFiles())
        self.waiting: list[tuple[int, int, bytes, bool]] = []
        self._seconds = seconds
        self._begun = 0.0
        self._timer: asyncio.TimerHandle | None = None

    @property
    def seconds(self) -> float:
        return self._seconds

    @seconds.setter
    def seconds(self, seconds: float) -> None:
        """Also applies to the batch in progress."""
        self._seconds = seconds
        if self._timer is not None or self._queue:
            self._wait()

    def append(self, fd: int, offset: int, data: bytes | Sequence[bytes], sync: bool = True) -> int:
        self.waiting.append((fd, offset, data if isinstance(data, bytes) else b"".join(data), sync))
        self._begin()
        return self._sequence + len(self._queue) + len(self.waiting)

    def _begin(self) -> None:
        if not self._queue and self.waiting:
            self._queue, self.waiting = self.waiting, []
            self._begun = asyncio.get_running_loop().time()
            self._wait()

    def _wait(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        if self._seconds < inf:
            self._timer = asyncio.get_running_loop().call_at(self._begun + self._seconds, self._written)

    def _written(self) -> None:
        self._timer = None
        super().close()
        self._begin()

    def close(self) -> None:
        """Finish the batch in progress and the waiting appends now."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._queue, self.waiting = self._queue + self.waiting, []
        super().close()


class Network:
    """Carries raft messages and snapshots. `on_chunk(offset, chunk)` may alter a snapshot in transit."""

    def __init__(self) -> None:
        self.members: dict[int, Member] = {}
        self.is_open = True  # False drops everything
        self.isolated: set[int] = set()  # members that can neither send nor receive
        self.cut: set[frozenset[int]] = set()  # pairs that cannot reach each other
        self.lost: set[MessageType] = set()  # message types that are dropped
        self.on_sent: Callable[[Message], object] = lambda message: None  # also sees dropped messages
        self.pause_seconds = 0.0  # before each chunk of a snapshot
        self.on_chunk: Callable[[int, bytes], bytes] = lambda offset, chunk: chunk
        self.refused: list[PeerRefusal] = []
        self.snapshots = 0  # how many have arrived
        self.tasks: set[asyncio.Task[None]] = set()

    def part(self, some: Sequence[Member], others: Sequence[Member]) -> None:
        """Cut all links between two groups."""
        self.cut |= {frozenset((one.id, other.id)) for one in some for other in others}

    def heal(self) -> None:
        self.cut.clear()
        self.isolated.clear()

    def _receiver(self, message: Message) -> Member | None:
        """Return None if the message is dropped."""
        pair = frozenset((message.from_, message.to))
        if not self.is_open or message.type in self.lost or pair in self.cut or pair & self.isolated:
            return None
        return self.members.get(message.to)

    def deliver(self, message: Message) -> None:
        self.on_sent(message)
        member = self._receiver(message)
        if member is None:
            return
        with suppress(PeerRefusal, InvalidMessage, ProposalDropped):
            member.peers.process(message)
            member.turn.run()

    def carry(self, message: Message, database: SnapshotSource) -> None:
        task = asyncio.get_running_loop().create_task(self._carry(message, database))
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    async def _carry(self, message: Message, database: SnapshotSource) -> None:
        sender = self.members[message.from_]
        arrived = False
        try:
            arrived = await self._over(message, database)
        except PeerRefusal as error:
            self.refused.append(error)
        finally:
            database.close()
            sender.peers.report_snapshot(message.to, arrived)
            sender.turn.run()

    async def _over(self, message: Message, database: SnapshotSource) -> bool:
        receiver = self._receiver(message)
        if receiver is None:
            return False
        sink = receiver.peers.receive_snapshot(message)
        try:
            for offset in range(0, database.size, CHUNK_BYTES):
                chunk = await database.read(offset, min(CHUNK_BYTES, database.size - offset))
                await asyncio.sleep(self.pause_seconds)
                await sink.write(self.on_chunk(offset, chunk))
            await sink.finish()
        except BaseException:
            sink.abort()
            raise
        self.snapshots += 1
        receiver.peers.process(message)
        receiver.turn.run()
        return True


class Line:
    """Replaces a member's `member.peer.transport.Transport`. All members announce the same."""

    def __init__(self, network: Network, announcement: Announcement, **_: object) -> None:
        self._announcement = announcement
        self._network = network
        self.peers: set[int] = set()
        self.outbox = Outbox(mock.Mock(), mock.Mock())  # stays empty

    def add_peer(self, id: int, urls: object) -> None:
        self.peers.add(id)

    def update_peer(self, id: int, urls: object) -> None:
        assert id in self.peers

    def remove_peer(self, id: int) -> None:
        self.peers.discard(id)

    def add_remote(self, id: int, urls: object) -> None: ...

    def has_peer(self, id: int) -> bool:
        return id in self.peers

    def active_since(self, id: int) -> float | None:
        return 0.0

    def announcement(self, id: int) -> Announcement:
        return self._announcement

    def is_gone(self, id: int) -> bool:
        return False

    def doubt_peers(self) -> None: ...

    def begin_turn(self) -> None: ...

    def flush(self) -> None: ...

    def send(self, messages: list[Message]) -> None:
        loop = asyncio.get_running_loop()
        for message in messages:
            loop.call_soon(self._network.deliver, message)

    def send_snapshot(self, message: Message, database: SnapshotSource) -> None:
        self._network.carry(message, database)


class PeerRequests:
    """Hands one member's peer requests to the endpoints of the others."""

    def __init__(self, network: Network, sender: int) -> None:
        self._network = network
        self._sender = sender

    async def request(
        self, url: Url, method: str, path: str, headers: Any = (), body: bytes = b"", **_: float
    ) -> SimpleNamespace:
        await asyncio.sleep(0)
        members = self._network.members.values()
        [member] = (each for each in members if url in each.config.initial_advertise_peer_urls)
        if {self._sender, member.id} & self._network.isolated:
            raise CallFailed("no route to host")
        request = mock.Mock(method=method, target=path, headers=headers, body=body)
        status, headers, body = await handlers_of(PeerService(member)).handle(request, mock.Mock())
        return SimpleNamespace(status=status, headers=headers, body=body)


def silent_wire() -> PeerWire:
    """A wire on which nobody can be reached."""
    server = mock.Mock(**{"dial.side_effect": RuntimeError("dial tcp: connect: connection refused")})
    with mock.patch.multiple(wire_module, Wake=mock.Mock, Server=lambda *_, **__: server):
        return PeerWire(asyncio.get_running_loop(), tls=None, dial_timeout_seconds=1.0)


class _Call(GrpcCall):
    """A unary call that ends in a future instead of crossing a simulated network."""

    backlog = 0

    def __init__(self, response: asyncio.Future[bytes]) -> None:
        self._response = response

    def reply(self, body: bytes) -> None:
        self._response.set_result(body)

    def finish(self, code: int, message: str) -> None:
        assert code != OK, "a unary call is answered"
        self._response.set_exception(EtcdError(code, message))
        self._response.exception()  # marks it as retrieved: a test need not await every call


class Clients:
    """Starts a member's gRPC services and calls them. The member sees new events only at `turn`."""

    def __init__(self, member: Member) -> None:
        self._responses: dict[int, asyncio.Future[bytes]] = {}
        registry, loop = Registry(), asyncio.get_running_loop()
        process = idle_process()
        wake: Any = Wake(process)
        with mock.patch.object(server_module, "Server", partial(Server, process)):
            services = ClientServer(
                member,
                wake,
                MemberMetrics(registry),
                loop,
                random.Random(1),
                lambda: 1.7e9,
                InPlace(),
                connections=0,
                recorders=Recorders(None, None, None),
            )
        [self._port] = process.servers
        self.services = services
        self.turn = services._on_wake
        services.connect()
        services.serve()

    def begin(
        self, path: str, request: Request, timeout_seconds: float | None = None, token: str = ""
    ) -> int:
        """Queue a request and return the number of its call."""
        response = asyncio.get_running_loop().create_future()
        call = self._port.add(_Call(response))
        self._responses[call] = response
        headers = [("token", token)] if token else []
        meta = Meta(peer="127.0.0.1:1", authority="", headers=headers, timeout_seconds=timeout_seconds)
        self._port.tell(UNARY, call, self._port.methods[path][0], request.SerializeToString(), meta)
        return call

    def give_up(self, call: int) -> None:
        """Cancel a call, unless it has ended."""
        if not self._responses.pop(call).done():
            self._port.over(call)
            self._port.tell(CANCEL, call)

    async def answer[Response: Request](self, call: int, response: type[Response]) -> Response:
        return response.FromString(await self._responses[call])

    async def ask[Response: Request](self, path: str, request: Request, response: type[Response]) -> Response:
        call = self.begin(path, request)
        self.turn()
        return await self.answer(call, response)
