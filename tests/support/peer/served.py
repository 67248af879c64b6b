"""Sends raw requests to a peer port."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from pyetcd._native import HALF_CLOSE, MESSAGE
from pyetcd.member.peer.wire import STREAMED_PATHS
from tests.member.peer.memory_network import CLUSTER_ID, FakeRequest, Member

GOOD = {
    "x-server-from": "2",
    "x-server-version": "3.7.4",
    "x-min-cluster-version": "3.0.0",
    "x-etcd-cluster-id": f"{CLUSTER_ID:x}",
    "x-raft-to": "1",
    "x-peerurls": "http://10.0.0.2:2380,http://10.0.1.2:2380",
}


def ask(
    member: Member, method: str, path: str, body: bytes = b"", **changed: str | None
) -> Callable[[], tuple[int, dict[str, str], bytes]]:
    """Send a request; returns how to get the answer."""
    headers = dict(GOOD)
    for name, value in changed.items():
        if value is None:
            del headers[name.replace("_", "-")]
        else:
            headers[name.replace("_", "-")] = value
    call = member.server.request(FakeRequest(method, path, list(headers.items())))
    if path in STREAMED_PATHS:
        member.server.push(MESSAGE, call, body)
        member.server.push(HALF_CLOSE, call)

    def answer() -> tuple[int, dict[str, str], bytes]:
        found = member.server.answered[call]
        return found.status, dict(found.headers), found.body

    return answer


async def asked(
    member: Member, method: str, path: str, body: bytes = b"", **changed: str | None
) -> tuple[int, dict[str, str], bytes]:
    answer = ask(member, method, path, body, **changed)
    await asyncio.sleep(0.001)
    return answer()
