"""Listens on `--listen-peer-urls` and routes each request to its handler.

A request must first pass the guard. The transport handles the paths under `/raft`. Other paths are matched
exactly, then by longest prefix, and otherwise get 404. Handlers are coroutines, and up to `TASKS_MAX` run at
once. An exception fails only its own request. A handler is cancelled if its client disconnects.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from pyetcd._native import CANCEL, FAILURES
from pyetcd.base import logs
from pyetcd.member.peer import replies
from pyetcd.member.peer.seams import PeerRefusal
from pyetcd.member.peer.transport import Transport
from pyetcd.member.peer.wire import RAFT_PATH, PeerWire
from pyetcd.net.browsers import is_from_a_browser
from pyetcd.net.listen import Listener

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest, Meta

Response = tuple[int, Sequence[tuple[str, str]], bytes]
Handler = Callable[["HttpRequest", "Meta"], Awaitable[Response]]
Guard = Callable[[str, "HttpRequest", "Meta"], Response | None]
"""Takes the decoded path first. Returns the response that refuses the request, or None."""

TASKS_MAX: Final = 1_000

_log = logs.get("peer")


class PeerPort:
    """Routes the wire's requests. `handlers` match exactly, `prefixes` by prefix.

    `shortcut` may return the response that the handler would give, which saves its task.
    """

    def __init__(
        self,
        wire: PeerWire,
        transport: Transport | None,
        handlers: Mapping[str, Handler],
        prefixes: Mapping[str, Handler],
        guard: Guard = lambda path, request, meta: None,
        shortcut: Callable[[HttpRequest], Response | None] = lambda request: None,
    ) -> None:
        self.is_starting = False  # the member has not joined raft yet, so raft's requests get a 503
        self._wire = wire
        self._transport = transport
        self._guard = guard
        self._shortcut = shortcut
        self._handlers = handlers
        self._prefixes = sorted(prefixes.items(), key=lambda item: -len(item[0]))
        self._tasks: set[asyncio.Task[None]] = set()

    def listen(self, listeners: Sequence[Listener]) -> None:
        """Start accepting connections. Requests wait until the wire is started."""
        for listener in listeners:
            listener.open(self._wire.server)
            _log.info("serving peer traffic", {"address": listener.address})

    async def close(self) -> None:
        """Cancel the running handlers."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def handle(self, call: int, request: HttpRequest, meta: Meta) -> None:
        """Answer a request, now or in a task. This is for `PeerWire.on_request`."""
        if self.is_starting and request.target.startswith(RAFT_PATH):
            replies.error(self._wire.server, call, 503, "the member is starting")
            return
        # A page whose name is pointed at the member could pose as a peer.
        if is_from_a_browser(request.headers) or any(name == "origin" for name, _ in request.headers):
            replies.error(self._wire.server, call, 403, "the peer port serves no web pages")
            return
        path = unquote(request.target.partition("?")[0])
        refusal = self._guard(path, request, meta)
        if refusal is not None:
            self._wire.server.http_reply(call, *refusal)
            return
        if self._transport is not None and self._transport.handle(call, request, meta):
            return
        handler = self._handler_of(path)
        if handler is None:
            replies.not_found(self._wire.server, call)
        elif len(self._tasks) >= TASKS_MAX:
            replies.error(self._wire.server, call, 503, "too many requests")
        elif (response := self._shortcut(request)) is not None:
            self._wire.server.http_reply(call, *response)
        else:
            task = asyncio.get_running_loop().create_task(self._answer(call, request, meta, handler))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
            self._wire.own(call, _Asked(task))

    def _handler_of(self, path: str) -> Handler | None:
        handler = self._handlers.get(path)
        if handler is not None:
            return handler
        return next((found for prefix, found in self._prefixes if path.startswith(prefix)), None)

    async def _answer(self, call: int, request: HttpRequest, meta: Meta, handler: Handler) -> None:
        server = self._wire.server
        try:
            status, headers, body = await handler(request, meta)
        except PeerRefusal as error:
            replies.refused(server, call, error)
        except FAILURES as error:
            self._wire.internal_errors += 1
            _log.warn(
                "peer request handler failed", {"path": request.target, "error": repr(error)}, exc=error
            )
            replies.error(server, call, 500, "Internal Server Error")
        else:
            server.http_reply(call, status, headers, body)
        finally:
            self._wire.disown(call)


class _Asked:
    """Cancels a handler when its client disconnects."""

    def __init__(self, task: asyncio.Task[None]) -> None:
        self._task = task

    def on_event(self, kind: int, payload: object) -> None:
        if kind == CANCEL:
            self._task.cancel()
