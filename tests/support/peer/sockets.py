"""A peer transport on real sockets."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from pyetcd._native import ClientTls, HttpRequest, Meta, Tls
from pyetcd.member.peer.announcement import NOTHING
from pyetcd.member.peer.context import Timeouts
from pyetcd.member.peer.port import PeerPort
from pyetcd.member.peer.transport import Transport
from pyetcd.member.peer.wire import PeerWire
from pyetcd.net.listen import Sockets
from pyetcd.net.urls import Url
from tests.member.peer.memory_network import FakeRaft
from tests.support.waiting import until_async

CERTS = Path(__file__).parents[2] / "native" / "certs"
CLUSTER_ID = 0xCDF818194E3A8C32
HANG_SECONDS = 20.0
TIMEOUTS = Timeouts()
until = partial(until_async, seconds=HANG_SECONDS, pause_seconds=0.005)


def pem(name: str) -> bytes:
    return (CERTS / name).read_bytes()


async def _hello(request: HttpRequest, meta: Meta) -> tuple[int, Sequence[tuple[str, str]], bytes]:
    return 200, (("Content-Type", "text/plain"),), b"hello"


class Member:
    def __init__(self, id: int, url: Url, secure: bool = False, timeouts: Timeouts = TIMEOUTS) -> None:
        loop = asyncio.get_running_loop()
        tls = ClientTls(ca=pem("ca.pem"), cert=pem("client.pem"), key=pem("client.key")) if secure else None
        self.id, self.url, self.raft = id, url, FakeRaft()
        self.wire = PeerWire(loop, tls=tls, dial_timeout_seconds=1.0)
        self.transport = Transport(
            id, CLUSTER_ID, [url.text], self.wire, self.raft, loop, timeouts, NOTHING, lambda: None
        )
        self.port = PeerPort(self.wire, self.transport, {"/hello": _hello}, {})
        self.wire.on_request = self.port.handle
        served = Tls(pem("server.pem"), pem("server.key"), pem("ca.pem")) if secure else None
        self.port.listen(Sockets().bind([url], served, grpc=False))
        self.wire.run_turn = lambda handle_events: (handle_events(), self.transport.flush())
        self.wire.start()

    async def close(self) -> None:
        await self.transport.stop()
        await self.port.close()
        await self.wire.close()
