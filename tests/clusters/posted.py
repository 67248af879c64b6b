"""A cluster in which each raft message is a separate HTTP request, so that a test can decide its fate.

An HTTP proxy in front of each peer port refuses streams, which makes the members post messages one by one.
"""

from __future__ import annotations

import http.client
import threading
from collections.abc import Callable, Sequence
from enum import Enum
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from pyetcd.raft import Message
from pyetcd.raft.codec import decode_message
from tests.clusters.cluster import Cluster
from tests.clusters.members import Member

UPSTREAM_SECONDS = 20.0


class Fate(Enum):
    ARRIVES = "it is passed on, and so is the answer"
    IS_LOST = "it is answered as if it had been processed, and is not passed on"
    LOSES_ANSWER = "it is passed on, and the connection is closed before the answer"


class PostedCluster(Cluster):
    """Calls `fate(message)` for each message, from many threads at once. By default all arrive."""

    def __init__(self, directory: Path, kinds: Sequence[str], **flags: object) -> None:
        self.fate: Callable[[Message], Fate] = lambda message: Fate.ARRIVES
        self._proxies: list[_Proxy] = []
        super().__init__(directory, kinds, **flags)

    def _make(self, kind: str) -> Member:
        member = super()._make(kind)
        proxy = _Proxy(self, member.peer_port)
        self._proxies.append(proxy)
        member.peer_url = f"http://127.0.0.1:{proxy.server_port}"
        return member

    def close(self) -> None:
        super().close()
        for proxy in self._proxies:
            proxy.shutdown()
            proxy.server_close()


class _Proxy(ThreadingHTTPServer):
    daemon_threads = True

    def __init__(self, cluster: PostedCluster, port: int) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.cluster = cluster
        self.member_port = port
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """A member has gone away; there is nothing to print."""


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: _Proxy

    def do_GET(self) -> None:
        if self.path.startswith("/raft/stream/"):
            self.send_error(503)
        else:
            self._answer(*self._pass_on(b""))

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        fate = self.server.cluster.fate(decode_message(body)) if self.path == "/raft" else Fate.ARRIVES
        if fate is Fate.IS_LOST:
            self._answer(204, [], b"")
            return
        answer = self._pass_on(body)
        if fate is Fate.LOSES_ANSWER:
            self.close_connection = True
        else:
            self._answer(*answer)

    def _pass_on(self, body: bytes) -> tuple[int, list[tuple[str, str]], bytes]:
        """Forward the request. If the member does not respond, OSError ends the connection."""
        port = self.server.member_port
        member = http.client.HTTPConnection("127.0.0.1", port, timeout=UPSTREAM_SECONDS)
        try:
            member.request(self.command, self.path, body, dict(self.headers.items()))
            answer = member.getresponse()
            return answer.status, answer.getheaders(), answer.read()
        finally:
            member.close()

    def _answer(self, status: int, headers: list[tuple[str, str]], body: bytes) -> None:
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding", "connection"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None: ...
