"""Makes the wire for the metrics addresses of a member or a proxy, and handles its events."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd._native import FAILURES, HTTP, PANICKED, REJECTED, HttpRequest, Limits, Meta, Server, Wake
from pyetcd.base import logs
from pyetcd.base.logs.rejected import log_rejected
from pyetcd.server.port.failures import Failures
from pyetcd.server.port.http_reply import Reply

EVENTS_PER_TURN = 64
CONNECTIONS_MAX = 64
HELD_BYTES_MAX = 64 << 20

_log = logs.get("api")


def metrics_server(wake: Wake) -> Server:
    """Make a wire that serves only plain HTTP, to a few connections."""
    return Server(
        wake, [], Limits(connections=CONNECTIONS_MAX, calls_make_way=True, held_bytes=HELD_BYTES_MAX)
    )


def handle_events(server: Server, http: Callable[[int, HttpRequest, Meta], None], failures: Failures) -> bool:
    """Handle one batch of that wire's events. Return whether more may be waiting."""
    events = server.drain(EVENTS_PER_TURN)
    for kind, call, _, payload, meta in events:
        if kind == HTTP:
            assert isinstance(payload, HttpRequest)
            assert meta is not None
            try:
                http(call, payload, meta)
            except FAILURES as error:
                failures.note(error)
                server.http_reply(call, *Reply.error(500, "Internal Server Error"))
        elif kind == REJECTED:
            assert isinstance(payload, bytes)
            log_rejected(_log, "client", payload)
        elif kind == PANICKED:
            assert isinstance(payload, bytes)
            failures.note_panic(payload)
    return len(events) == EVENTS_PER_TURN
