"""Sends the same HTTP request to the JSON gateways of real etcd and pyetcd, and compares the responses.

Status, headers and body must match exactly, with three exceptions: the build-dependent spaces of Go's
protojson, numbers that differ between clusters (IDs, terms, sizes), and the transport's headers (Date,
Content-Length, Transfer-Encoding). The time that a lease has left may differ as far as the clock explains it.
"""

from __future__ import annotations

import http.client
import re
import socket
import time
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from tests.interop.servers import Etcd, Server

SECONDS = 20
TRANSPORT = ("Date", "Content-Length", "Transfer-Encoding")
_STRING_OR_SPACE = re.compile(rb'("(?:[^"\\]|\\.)*+")|( )', re.DOTALL)
_RENEWED = re.compile(rb'"ID":"(-?[0-9]+)","TTL":"[0-9]+"}')
_TIME_LEFT = re.compile(rb'"ID":"(-?[0-9]+)","TTL":"([0-9]+)","grantedTTL":"([0-9]+)"')
_CLUSTERS = re.compile(
    rb'"(cluster_id|member_id|raft_term|leader|raftTerm|raftIndex|raftAppliedIndex|dbSize|dbSizeInUse)":"[0-9]+"'
)


@dataclass(frozen=True, slots=True)
class Asked:
    """A request as it is sent. `headers`: whole lines."""

    path: str
    body: bytes = b""
    method: str = "POST"
    headers: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Told:
    """A response, normalized for comparison."""

    status: int
    headers: Sequence[tuple[str, str]] = field(default=())
    body: bytes = b""


def ask(server: Server, asked: Asked) -> Told:
    """Send a request and read the whole answer."""
    lines = [f"{asked.method} {asked.path} HTTP/1.1", f"Host: 127.0.0.1:{server.port}", "Connection: close"]
    if asked.body or asked.method == "POST":
        lines.append(f"Content-Length: {len(asked.body)}")
    head = "\r\n".join([*lines, *asked.headers, "", ""]).encode()
    with socket.create_connection(("127.0.0.1", server.port), timeout=SECONDS) as connection:
        connection.sendall(head + asked.body)
        response = http.client.HTTPResponse(connection, method=asked.method)
        response.begin()
        headers = sorted((name, value) for name, value in response.getheaders() if name not in TRANSPORT)
        return Told(response.status, headers, comparable(response.read()))


def comparable(body: bytes) -> bytes:
    """Remove the parts of a body that may differ."""
    body = body.replace("proto:\xa0".encode(), b"proto: ")
    body = _STRING_OR_SPACE.sub(lambda match: match[1] or b"", body) if body[:1] == b"{" else body
    return _CLUSTERS.sub(rb'"\1":"_"', body)


class GatewayTwins:
    """Both servers; `same` asks both."""

    def __init__(self, go: Server, ours: Etcd) -> None:
        self.go = go
        self.ours = ours
        self._renewed: dict[int, tuple[float, float]] = {}  # the times around a lease's last grant or renewal

    def same(self, asked: Asked, *, may_lose_a_condition: bool = False) -> Told:
        """Send the request to both, compare, and return pyetcd's response.

        If it `may_lose_a_condition` and pyetcd refuses it for that, Go etcd, which would write, is not asked.
        """
        began = time.monotonic()
        ours = ask(self.ours, asked)
        if may_lose_a_condition and ours.status == 400 and b"a condition would be lost" in ours.body:
            return ours
        theirs = ask(self.go, asked)
        span = began, time.monotonic()
        is_same = ours == theirs or self._timeless(ours, *span) == self._timeless(theirs, *span)
        assert is_same, f"{asked}\n ours: {ours}\nGo's: {theirs}"
        self._renewed |= {int(lease): span for lease in _RENEWED.findall(ours.body)}
        return ours

    def _timeless(self, told: Told, began: float, ended: float) -> Told:
        """Mask the time that a lease has left, if it was right at some moment from `began` to `ended`."""
        if found := _TIME_LEFT.search(told.body):
            lease, left, granted = map(int, found.groups())
            earliest, latest = self._renewed[lease]
            if int(granted - (ended - earliest)) <= left <= granted - (began - latest):
                return replace(told, body=told.body[: found.start(2)] + b"_" + told.body[found.end(2) :])
        return told

    def close(self) -> None:
        self.go.close()
        self.ours.close()
