"""An exception or a panic fails its own call, is logged and counted, and spares the rest of the batch."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any
from unittest import mock

import pytest

from pyetcd._native import HttpRequest, Limits, Meta, Server, Wake
from pyetcd.base.metrics import Registry
from pyetcd.member.flow.jobs import Jobs
from pyetcd.server.api.gateway import exchanges, streams, unary
from pyetcd.server.api.gateway.exchanges import ExchangeParts
from pyetcd.server.api.gateway.gateway import Gateway
from pyetcd.server.port import failures
from pyetcd.server.port.dispatch import Dispatcher, Handlers, Outbox
from pyetcd.server.port.local_counts import LocalCounts
from pyetcd.server.port.metrics_wire import handle_events
from tests.native.wire_harness import (
    DATA,
    END_HEADERS,
    END_STREAM,
    HEADERS,
    RST_STREAM,
    Raw,
    frame,
    listen_tcp,
    message,
)
from tests.support.metrics import exposed
from tests.support.panics import panic

RANGE, WATCH = "/etcdserverpb.KV/Range", "/etcdserverpb.Watch/Watch"
LATER = "/t.T/Later"
METHODS = [(RANGE, False), (LATER, False), (WATCH, True)]


def throw(error: type[BaseException]) -> Any:
    raise error


FAULTS: dict[bytes, Callable[[], Any]] = {
    b"panic": panic,
    b"exception": partial(throw, KeyError),
    b"cancelled": partial(throw, asyncio.CancelledError),
    b"no bytes": lambda: ["text"],
}


def answer(call: int, payload: bytes, meta: Meta) -> Any:
    return FAULTS[payload]() if payload in FAULTS else b""


async def answer_later(call: int, payload: bytes, meta: Meta) -> Any:
    return answer(call, payload, meta)


class Port:
    """A real wire, dispatcher and gateway around handlers that fail on request."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop, self.wake = loop, Wake()
        self.server = Server(self.wake, METHODS, Limits(tripwire="/trip"))
        self.outbox = Outbox(self.server, loop)
        self.outbox.local.counts = LocalCounts(len(METHODS))
        self.dispatcher = Dispatcher(
            self.server,
            self.outbox,
            [name for name, _ in METHODS],
            Handlers({RANGE: answer}, {LATER: answer_later}, {WATCH: self._open}),
            lambda call, request, meta: self.gateway.handle(call, request, meta, request.target, ()),
            lambda: None,
            lambda calls: None,
        )
        self.gateway = Gateway(
            ExchangeParts(self.server, self.outbox, self.dispatcher, Jobs(loop), loop, 1 << 20)
        )
        self.raw = Raw(listen_tcp(self.server))
        self.on_wake: Callable[[], object] = self._turn
        loop.add_reader(self.wake.fileno(), lambda: (self.wake.clear(), self.on_wake()))

    def _open(self, call: int, meta: Meta) -> Any:
        """A gRPC stream fails at its first message and again when it is cancelled. A JSON one is answered."""

        def respond(payload: bytes) -> None:
            self.outbox.server.send_many([(call, b"")])

        if call < 0:
            return mock.Mock(on_message=respond, on_half_close=lambda: None, on_cancel=lambda: None)
        return mock.Mock(on_message=panic, on_cancel=panic)

    def _turn(self) -> None:
        self.outbox.begin_turn()
        self.dispatcher.handle_events()
        self.outbox.flush()

    def send_batch(self, *requests: tuple[str, bytes]) -> None:
        """Send the requests in one write, as the streams 1, 3 and so on."""
        frames = []
        for number, (path, payload) in enumerate(requests):
            if path.startswith("/v3/"):
                head = self.raw.encoder.encode([(":method", "POST"), (":scheme", "http"), (":path", path)])
            else:
                head, payload = self.raw.head(path), message(payload)
            stream = 2 * number + 1
            frames += [frame(HEADERS, END_HEADERS, stream, head), frame(DATA, END_STREAM, stream, payload)]
        self.raw.send(b"".join(frames))

    def ends(self, count: int) -> list[str]:
        """Run until `count` streams have ended. Return each one's gRPC status, or else its body."""

        def read() -> list[str]:
            told: dict[int, str] = {}
            ended: set[int] = set()
            while len(ended) < count:
                found = self.raw.frame()
                assert found is not None
                if found.kind == HEADERS:
                    told[found.stream] = dict(self.raw.decoder.decode(found.payload)).get("grpc-status", "")
                elif found.kind == DATA:
                    told[found.stream] += found.payload.decode()
                if found.kind == RST_STREAM or (found.kind in (HEADERS, DATA) and found.flags & END_STREAM):
                    ended.add(found.stream)
            return [told.get(stream, "reset") for stream in sorted(ended)]

        return self.loop.run_until_complete(self.loop.run_in_executor(None, read))

    def counted(self) -> int:
        registry = Registry()
        self.outbox.failures.export(registry, with_peers=lambda: 100)
        return int(exposed(registry).split(b"\npyetcd_internal_errors_total ")[1].split()[0]) - 100


@pytest.fixture
def log(monkeypatch: pytest.MonkeyPatch) -> mock.Mock:
    monkeypatch.setattr(failures, "_log", made := mock.Mock())
    return made


@pytest.fixture
def port(log: mock.Mock) -> Iterator[Port]:
    loop = asyncio.new_event_loop()
    made = Port(loop)
    yield made
    made.raw.close()
    made.server.shutdown(0.0)
    loop.close()


@pytest.mark.parametrize("method", [RANGE, LATER])
@pytest.mark.parametrize("fault", FAULTS)
def test_a_failing_handler_fails_only_its_call(port: Port, log: mock.Mock, method: str, fault: bytes) -> None:
    port.send_batch((method, b""), (method, fault), (method, b""))
    assert port.ends(3) == ["0", "13" if fault == b"no bytes" else "2", "0"]
    assert port.counted() == log.warn.call_count == 1


def test_a_stream_that_fails_again_when_it_is_cancelled_still_ends(port: Port) -> None:
    port.send_batch((WATCH, b""), (RANGE, b""))
    assert port.ends(2) == ["2", "0"]
    assert port.counted() == 2


def test_a_failing_callback_does_not_hold_back_the_answers_of_its_turn(port: Port) -> None:
    port.outbox.begin_turn()
    port.outbox.call_soon(panic)
    port.send_batch((RANGE, b""))
    assert port.ends(1) == ["0"]
    assert port.counted() == 1


def test_a_panic_on_the_wires_thread_is_logged_and_counted(port: Port, log: mock.Mock) -> None:
    port.send_batch(("/trip", b""), (RANGE, b""))
    assert port.ends(2) == ["reset", "0"]
    log.error.assert_called_once_with(
        "internal error in the network code; please report it", {"error": "the tripwire was touched"}
    )
    assert port.counted() == 1


def failing_job(*_: object, **__: object) -> Iterator[None]:
    yield panic()


@pytest.mark.parametrize(
    ("path", "owner", "name", "fault"),
    [
        ("/v3/kv/range", unary, "first_message", panic),
        ("/v3/kv/range", exchanges, "json_of", failing_job),
        ("/v3/kv/range", unary.Unary, "_ask", panic),
        ("/v3/watch", streams, "json_of", failing_job),
    ],
)
def test_a_failure_in_the_gateway_is_reported_in_json(
    port: Port, monkeypatch: pytest.MonkeyPatch, path: str, owner: object, name: str, fault: object
) -> None:
    monkeypatch.setattr(owner, name, fault)
    port.send_batch((path, b"{}"), (RANGE, b""))
    failed, other = port.ends(2)
    assert (json.loads(failed), other) == ({"code": 13, "message": "internal error: PanicException"}, "0")
    assert port.counted() == 1


def test_a_failure_on_the_metrics_port_fails_only_its_request(port: Port) -> None:
    def handle(call: int, request: HttpRequest, meta: Meta) -> None:
        port.server.http_reply(call, 200, [], request.body or panic())

    port.on_wake = partial(handle_events, port.server, handle, port.outbox.failures)
    port.send_batch(("/v3/", b""), ("/v3/", b"ok"))
    assert port.ends(2) == ["Internal Server Error\n", "ok"]
    assert port.counted() == 1
