"""A name server that gives no answer is named as the cause."""

import asyncio
import socket
from pathlib import Path

import pytest

from pyetcd._native import Channel, RpcError
from pyetcd.member.peer.wire import PeerWire, Unreachable
from pyetcd.net.urls import parse_url
from tests.surroundings.namespaces import run_isolated


async def failure_of_peer() -> Unreachable:
    wire = PeerWire(asyncio.get_running_loop(), tls=None, dial_timeout_seconds=1.0)
    wire.start()
    try:
        with pytest.raises(Unreachable) as caught:
            await wire.connect_anew(parse_url("http://peer.test:2380"), "/", 60)
        return caught.value
    finally:
        await wire.close()


def dial(directory: Path, is_silent: bool, reason: str) -> None:
    """The namespace's resolver asks at 127.0.0.1, where a socket reads nothing or the port is closed."""
    with socket.socket(type=socket.SOCK_DGRAM) as name_server:
        if is_silent:
            name_server.bind(("127.0.0.1", 53))
        failure = asyncio.run(failure_of_peer())
        assert str(failure) == f"dial tcp: lookup peer.test: {reason}"
        assert failure.is_failed_lookup
        with pytest.raises(RpcError, match=f"dial tcp: lookup peer.test: {reason}"):
            Channel("peer.test:2379", connect_timeout=1.0).unary("/test.Echo/Say", b"", timeout=60)


@pytest.mark.parametrize(
    ("is_silent", "reason"), [(True, "i/o timeout"), (False, "Temporary failure in name resolution")]
)
def test_a_failed_dial_names_the_lookup(tmp_path: Path, is_silent: bool, reason: str) -> None:
    run_isolated(dial, tmp_path, is_silent, reason)
