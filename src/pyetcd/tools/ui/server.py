"""Serves the page's files and its actions on a loopback port.

GET returns files only. `POST /api/NAME` runs an action, and responds with lines of JSON (`messages.py`).
With `?sliced`, the response ends after SLICE_SECONDS. Its ticket is for `/api/more` or `/api/stop`.

The event loop owns the wire. Actions block, so each of their steps runs in a worker thread. The next step
starts only while the browser keeps up, and an action stops when the browser closes its request.
"""

from __future__ import annotations

import asyncio
import socket
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from pathlib import Path
from typing import Final

from pyetcd._native import CANCEL, FAILURES, HTTP, WRITABLE, HttpRequest, Limits, Server, Wake
from pyetcd.net.dialing import Deadline
from pyetcd.tools.ui.guard import FILE_METHODS, LOOPBACK, RESPONSE_HEADERS, Guard, NotServed
from pyetcd.tools.ui.runs import Lines, Run, Waiting

PAGE: Final = Path(__file__).with_name("page")
API: Final = "/api/"
TEXT: Final = "text/plain; charset=utf-8"
CONTENT_TYPES: Final = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}
BUG: Final = "The request met a bug in etcdctl. Its terminal shows the details."
CONNECTIONS_MAX: Final = 64
BODY_BYTES_MAX: Final = 32 << 20
BACKLOG_BYTES: Final = 1 << 20
EVENTS_PER_DRAIN: Final = 64
SLICE_SECONDS: Final = 0.2
WORKERS_MAX: Final = 256  # during an outage, the requests of all tabs wait


class PageServer:
    """Listens on `port` of the loopback address, or on a free port if it is 0. Raises OSError.

    `start_action` takes an action's name and the request's body. It returns at once, or raises NotServed.
    """

    def __init__(self, port: int, start_action: Callable[[str, bytes], Lines]) -> None:
        self._start_action = start_action
        self._files = _page_files()
        self._workers = ThreadPoolExecutor(WORKERS_MAX, "ui")
        self._waiting = Waiting()
        self._tasks: set[asyncio.Task[None]] = set()
        self._writable: dict[int, asyncio.Event] = {}  # by call, while its browser listens
        self._wake = Wake()
        limits = Limits(
            connections=CONNECTIONS_MAX, http_body_bytes=BODY_BYTES_MAX, stream_backlog_bytes=BACKLOG_BYTES
        )
        self._wire = Server(self._wake, [], limits)
        listener = socket.create_server((LOOPBACK, port))
        self._guard = Guard(listener.getsockname()[1])
        self._wire.listen(listener.detach(), grpc=False)

    @property
    def address(self) -> str:
        """The address that opens the session, with its secret code."""
        return self._guard.address

    def start(self) -> None:
        """Handle requests on the running event loop."""
        asyncio.get_running_loop().add_reader(self._wake.fileno(), self._turn)

    def _turn(self) -> None:
        self._wake.clear()
        while events := self._wire.drain(EVENTS_PER_DRAIN):
            for kind, call, _, payload, _ in events:
                if kind == HTTP:
                    assert isinstance(payload, HttpRequest)
                    try:
                        self._route(call, payload)
                    except NotServed as refusal:
                        self._reply(call, TEXT, str(refusal).encode(), refusal.status)
                    except FAILURES as error:  # the other requests of the batch are still answered
                        traceback.print_exception(error)
                        self._reply(call, TEXT, BUG.encode(), HTTPStatus.INTERNAL_SERVER_ERROR)
                elif kind == WRITABLE and call in self._writable:
                    self._writable[call].set()
                elif kind == CANCEL and call in self._writable:
                    self._writable.pop(call).set()

    def _route(self, call: int, request: HttpRequest) -> None:
        headers, (path, _, query) = dict(request.headers), request.target.partition("?")
        self._guard.check_source(request.method, headers)
        if request.method not in (("POST",) if path.startswith(API) else FILE_METHODS):
            raise NotServed(HTTPStatus.METHOD_NOT_ALLOWED, "Actions take POST, and files take GET.")
        if path in self._files:
            self._reply(call, *self._files[path])
        elif path == API + "session":
            self._reply(call, TEXT, self._guard.open_session(headers).encode())
        elif path.startswith(API):
            self._guard.check_session(headers)
            self._act(call, path.removeprefix(API), request.body, is_sliced=query == "sliced")
        else:
            raise NotServed(HTTPStatus.NOT_FOUND, "There is no such file.")

    def _act(self, call: int, name: str, body: bytes, *, is_sliced: bool) -> None:
        if name in ("more", "stop"):
            run = self._waiting.take(body.decode(errors="replace"))
        else:
            run = Run(self._start_action(name, body), self._workers)
        if name == "stop":
            run.close()
            self._reply(call, TEXT, b"")
            return
        self._reply(call, "application/x-ndjson", b"", end=False)
        self._writable[call] = asyncio.Event()
        deadline = Deadline(SLICE_SECONDS if is_sliced else None)
        task = asyncio.create_task(self._stream(call, run, self._writable[call], deadline))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _reply(
        self, call: int, content_type: str, body: bytes, status: int = HTTPStatus.OK, *, end: bool = True
    ) -> None:
        self._wire.http_reply(call, status, (("Content-Type", content_type), *RESPONSE_HEADERS), body, end)

    async def _stream(self, call: int, run: Run, writable: asyncio.Event, deadline: Deadline) -> None:
        line: bytes | None = b""
        try:
            while call in self._writable and (line := await run.next_line(deadline)):
                (backlog,) = self._wire.send_many([(call, line)])
                if backlog > BACKLOG_BYTES and call in self._writable:
                    writable.clear()
                    await writable.wait()
            if line is None and call in self._writable:
                self._wire.send_many([(call, b'{"more":"%b"}\n' % self._waiting.add(run).encode())])
            else:
                run.close()
        finally:
            self._writable.pop(call, None)
            self._wire.finish_many([(call, 0, "")])


def _page_files() -> dict[str, tuple[str, bytes]]:
    """Return each file's type and content by URL path. No request's path ever reaches the file system."""
    files = {
        f"/{file.relative_to(PAGE)}": (CONTENT_TYPES[file.suffix], file.read_bytes())
        for file in PAGE.rglob("*")
        if file.suffix in CONTENT_TYPES
    }
    files["/"] = files.pop("/index.html")
    return files
