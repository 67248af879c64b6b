"""Forwards TCP connections between local ports, so that a test can inject faults.

`Relay` only moves bytes. Its subclasses decide the faults: `tests.clusters.proxies.Network` for each pair of
members, and `tests.client.client_harness.FaultyEndpoint` for one address of a server.
"""

from __future__ import annotations

import asyncio
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from dataclasses import dataclass

from tests.support.waiting import HANG_SECONDS

CHUNK_BYTES = 1 << 16


@dataclass(eq=False, slots=True)
class Connection:
    """A client's connection, and the one to `target_port` that continues it."""

    target_port: int
    client: asyncio.StreamWriter
    server: asyncio.StreamWriter
    source: str = ""  # who dialled, once a subclass has recognised it
    has_lost_bytes: bool = False

    def reset(self) -> None:
        self.client.transport.abort()
        self.server.transport.abort()


class Relay(ABC):
    """Runs on a loop in its own thread. Public methods may be called from any other thread, and each returns
    when it has taken effect."""

    def __init__(self) -> None:
        self._connections: set[Connection] = set()
        self._servers: list[asyncio.Server] = []
        self._tasks: set[asyncio.Task[None]] = set()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()

    def forward(self, choose_port: Callable[[], int], listen_port: int = 0) -> int:
        """Listen, and forward each connection to `choose_port()`. Return the port that is listened on."""

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = self._loop.create_task(self._serve(choose_port(), reader, writer))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

        server = self._run(asyncio.start_server(accept, "127.0.0.1", listen_port))
        self._servers.append(server)
        return int(server.sockets[0].getsockname()[1])

    def close(self) -> None:
        if self._loop.is_closed():
            return
        self._run(self._close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(HANG_SECONDS)
        self._loop.close()

    def _run[Result](self, work: Coroutine[None, None, Result]) -> Result:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(HANG_SECONDS)

    # On the loop

    def _accepts(self) -> bool:
        """Return whether a new connection stays open."""
        return True

    @abstractmethod
    async def _passes(self, connection: Connection, chunk: bytes, *, is_request: bool) -> bool:
        """Return whether to forward the chunk. Waiting delays it, and an OSError resets the connection."""

    async def _serve(self, port: int, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        try:
            responses, server = await asyncio.open_connection("127.0.0.1", port)
        except OSError:
            client.transport.abort()
            return
        connection = Connection(port, client, server)
        if not self._accepts():
            connection.reset()
            return
        self._connections.add(connection)
        try:
            async with asyncio.TaskGroup() as both:
                both.create_task(self._pump(connection, requests, server))
                both.create_task(self._pump(connection, responses, client))
        except* OSError:
            pass  # one side is gone, and so is the other in a moment
        finally:
            connection.reset()
            self._connections.discard(connection)

    async def _pump(
        self, connection: Connection, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        while chunk := await reader.read(CHUNK_BYTES):
            if await self._passes(connection, chunk, is_request=writer is connection.server):
                writer.write(chunk)
                await writer.drain()
            else:
                connection.has_lost_bytes = True
        if writer.can_write_eof():
            writer.write_eof()

    async def _close(self) -> None:
        for server in self._servers:
            server.close()
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
