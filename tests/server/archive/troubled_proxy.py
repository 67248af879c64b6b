"""A proxy in front of a bucket's server, which disturbs the requests that a test chooses."""

from __future__ import annotations

import socket
import struct
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

# The last three strike after the server has carried out the request.
TROUBLES = ("throttling", "error", "reset", "late error", "late reset", "cut answer")
SILENCE = "silence"  # until the client gives up


class TroubledProxy(ThreadingHTTPServer):
    """`trouble` gets each request's method and path, and names what happens to it, or nothing."""

    request_queue_size = 128

    def __init__(self, target_url: str) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.target = urlsplit(target_url)
        self.trouble: Callable[[str, str], str] = lambda method, path: ""
        self.caused: Counter[str] = Counter()
        self.lock = threading.Lock()
        self.url = f"http://127.0.0.1:{self.server_port}{self.target.path}"
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def handle_error(self, *arguments: object) -> None:
        """A client may leave at any time."""

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()


class _Handler(BaseHTTPRequestHandler):
    server: TroubledProxy

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with self.server.lock:
            trouble = self.server.trouble(self.command, self.path)
            self.server.caused[trouble] += 1
        if trouble == SILENCE:
            self.rfile.read()
            return
        if trouble not in TROUBLES[:3]:
            status, headers, answer = self._forward(body)
        if trouble.endswith("reset"):
            self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            self.connection.close()
            return
        if trouble == "throttling":
            status, headers, answer = 503, [], b"<Error><Code>SlowDown</Code></Error>"
        elif trouble.endswith("error"):
            status, headers, answer = 500, [], b"<Error><Code>InternalError</Code></Error>"
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("connection", "content-length", "keep-alive", "transfer-encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer[: len(answer) // 2] if trouble == "cut answer" else answer)

    do_PUT = do_POST = do_DELETE = do_GET

    def _forward(self, body: bytes) -> tuple[int, list[tuple[str, str]], bytes]:
        """Pass the request on with its Host header, which the signature covers."""
        with closing(HTTPConnection(self.server.target.netloc)) as connection:
            connection.request(self.command, self.path, body, dict(self.headers))
            response = connection.getresponse()
            return response.status, response.getheaders(), response.read()

    def log_message(self, *arguments: object) -> None:
        """Be quiet."""
