"""The TCP gateway: relays bytes between clients and endpoints without inspecting them.

A connection stays with one endpoint. When either side closes, the other is closed after its buffered data is
sent. A slow receiver pauses reading from the sender, so a connection buffers a few hundred kB at most.

An unreachable endpoint is skipped until the next probe, which runs every `--retry-delay`. The connection goes
to the next endpoint. If none is left, the client's connection is closed.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Coroutine
from datetime import timedelta

from pyetcd.base import logs
from pyetcd.net.connecting import ATTEMPT_DELAY_SECONDS
from pyetcd.net.listen import BACKLOG
from pyetcd.net.urls import is_ip
from pyetcd.server.proxy.dial_errors import dial_error
from pyetcd.server.proxy.remotes import Remote, Remotes

WRITE_BUFFER_BYTES = 256 << 10  # reading pauses while the other side has more unsent
READ_BYTES = 256 << 10
KEEPALIVE = (  # probe after 20 idle seconds, every 10 seconds, 3 times
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 20),
    (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 10),
    (socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3),
)

_log = logs.get("tcpproxy")
# All sockets read into this. asyncio would map and unmap as much for each read, a third of the CPU per call.
_buffer = memoryview(bytearray(READ_BYTES))


class Side(asyncio.BufferedProtocol):
    """One of the two sockets of a relayed connection. It forwards its bytes to `other`.

    Until both are paired, it keeps the first bytes and stops reading. It cannot pause earlier, because
    Debian 12's Python ignores `pause_reading` in `connection_made`.
    """

    def __init__(self) -> None:
        self.transport: asyncio.Transport | None = None
        self.other: Side | None = None
        self.is_closed = False
        self._early = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        transport.set_write_buffer_limits(high=WRITE_BUFFER_BYTES)
        for level, name, value in KEEPALIVE:
            transport.get_extra_info("socket").setsockopt(level, name, value)

    def get_buffer(self, sizehint: int) -> memoryview:
        return _buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._forward(bytes(_buffer[:nbytes]))  # a copy, because a transport keeps what it cannot send yet

    def _forward(self, data: bytes) -> None:
        if self.other is None:
            assert self.transport is not None
            self._early += data
            self.transport.pause_reading()
        else:
            assert self.other.transport is not None
            self.other.transport.write(data)

    def relay(self) -> None:
        """Start forwarding, now that there is an `other`."""
        assert self.transport is not None
        early, self._early = self._early, b""
        if early:
            self.transport.resume_reading()  # first, because the write may pause it again
            self._forward(early)

    def pause_writing(self) -> None:
        if self.other is not None and self.other.transport is not None and not self.other.is_closed:
            self.other.transport.pause_reading()

    def resume_writing(self) -> None:
        if self.other is not None and self.other.transport is not None and not self.other.is_closed:
            self.other.transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_closed = True
        if self.other is not None:
            self.other.close()

    def close(self) -> None:
        """Close the socket after its buffered data has been sent."""
        if self.transport is not None and not self.is_closed:
            self.is_closed = True
            self.transport.close()


class ClientSide(Side):
    """The socket to the client."""

    def __init__(self, proxy: TcpProxy) -> None:
        super().__init__()
        self._proxy = proxy

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._proxy.start(self)

    def found(self, endpoint: Side) -> None:
        """Pair this socket with the endpoint's, and start relaying."""
        self.other, endpoint.other = endpoint, self
        if self.is_closed or endpoint.is_closed:
            self.close()
            endpoint.close()
        else:
            self.relay()
            endpoint.relay()


class EndpointSide(Side):
    """The socket to the endpoint."""


class TcpProxy:
    """Accepts connections and relays each to an endpoint, until it is cancelled."""

    def __init__(self, remotes: Remotes, retry_seconds: float, loop: asyncio.AbstractEventLoop) -> None:
        self._remotes = remotes
        self._retry_seconds = retry_seconds
        self._loop = loop
        self._tasks: set[asyncio.Task[None]] = set()

    async def serve(self, listener: socket.socket) -> None:
        server = await self._loop.create_server(lambda: ClientSide(self), sock=listener, backlog=BACKLOG)
        try:
            async with server:
                while True:
                    await asyncio.sleep(self._retry_seconds)
                    for remote in self._remotes.dead():
                        self._run(self._revive(remote))
        finally:
            for task in self._tasks:
                task.cancel()

    def start(self, client: ClientSide) -> None:
        """Find an endpoint for a new connection."""
        self._run(self._connect(client))

    def _run(self, work: Coroutine[None, None, None]) -> None:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _connect(self, client: ClientSide) -> None:
        while True:
            remote = self._remotes.pick()
            if remote is None:
                client.close()
                return
            try:
                client.found(await self._dial(remote))
                return
            except OSError as error:
                remote.is_live = False
                _log.warn("deactivated endpoint", self._about(remote, error))

    async def _revive(self, remote: Remote) -> None:
        try:
            side = await self._dial(remote)
        except OSError as error:
            _log.warn(
                "failed to activate endpoint (stay inactive for another interval)", self._about(remote, error)
            )
            return
        side.close()
        remote.is_live = True
        _log.info("activated", {"address": remote.address})

    def _about(self, remote: Remote, error: OSError) -> dict[str, object]:
        interval = timedelta(seconds=self._retry_seconds)
        return {"address": remote.address, "interval": interval, "error": str(error)}

    async def _dial(self, remote: Remote) -> EndpointSide:
        """Connect to the first of the endpoint's addresses that accepts, or raise OSError in Go's wording."""
        # An address has nothing to race with, and a race's tasks cost a quarter of a connection's CPU.
        delay = None if is_ip(remote.host) else ATTEMPT_DELAY_SECONDS
        try:
            _, side = await self._loop.create_connection(
                EndpointSide, remote.host, remote.port, happy_eyeballs_delay=delay
            )
        except OSError as error:
            raise OSError(dial_error(remote.host, remote.port, error)) from None
        return side
