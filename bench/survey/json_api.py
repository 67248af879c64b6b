"""Cases of the JSON gateway, its websockets, and plain HTTP."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPResponse, HTTPSConnection

from google.protobuf.json_format import MessageToJson
from google.protobuf.message import Message
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, Request, TextMessage

from bench.survey.cases import BATCH, GET, GET_MEGABYTE, LIST, MEGABYTE, Cases, Measure, prefix, put, update
from bench.survey.rpc import TIMEOUT_SECONDS
from bench.survey.scenes import TEN_THOUSAND, crowded, large, small
from bench.survey.side import CaseFailed, Side
from bench.survey.watches import creation
from pyetcd.proto.rpc_pb2 import (
    LeaseKeepAliveRequest,
    LeaseLeasesRequest,
    MemberListRequest,
    RangeRequest,
    WatchRequest,
)

RANGE, PUT, TXN, WATCH = "/v3/kv/range", "/v3/kv/put", "/v3/kv/txn", "/v3/watch"

Watch = Callable[[Side, WatchRequest], AbstractContextManager[Iterator[str]]]
"""Opens a watch. Its value yields the messages."""


def _json(request: Message) -> str:
    return MessageToJson(request, preserving_proto_field_name=True, indent=None)


def _connection(side: Side) -> closing[HTTPConnection]:
    if side.tls is None:
        return closing(HTTPConnection(side.endpoint, timeout=TIMEOUT_SECONDS))
    return closing(HTTPSConnection(side.endpoint, timeout=TIMEOUT_SECONDS, context=side.tls))


def _ask(side: Side, connection: HTTPConnection, path: str, body: str | None) -> HTTPResponse:
    headers = {"Authorization": side.rpc.token} if side.rpc.token else {}
    connection.request("GET" if body is None else "POST", path, body, headers)
    response = connection.getresponse()
    if response.status != 200:
        raise CaseFailed(f"{path} answers {response.status}: {response.read(500)!r}")
    return response


def requests(path: str, request: Message | None, count: int, anew: bool = False) -> Measure:
    """Measure one of `count` equal requests. With `anew`, each has a connection of its own."""

    def work(side: Side) -> None:
        body = None if request is None else _json(request)
        with _connection(side) as connection:
            for _ in range(side.scaled(count)):
                _ask(side, connection, path, body).read()
                if anew:
                    connection.close()

    return lambda side: side.timed(lambda: work(side), side.scaled(count))


@contextmanager
def over_http(side: Side, request: WatchRequest) -> Iterator[Iterator[str]]:
    with _connection(side) as connection:
        yield map(bytes.decode, _ask(side, connection, WATCH, _json(request)))


@contextmanager
def over_websocket(side: Side, request: WatchRequest) -> Iterator[Iterator[str]]:
    def messages() -> Iterator[str]:
        parts: list[str] = []
        while data := link.recv(1 << 20):
            protocol.receive_data(data)
            for event in protocol.events():
                if isinstance(event, AcceptConnection):
                    link.sendall(protocol.send(TextMessage(_json(request))))
                elif isinstance(event, TextMessage):
                    parts.append(event.data)
                    if event.message_finished:
                        yield "".join(parts)
                        parts.clear()

    host, _, port = side.endpoint.partition(":")
    protocol = WSConnection(ConnectionType.CLIENT)
    with socket.create_connection((host, int(port)), TIMEOUT_SECONDS) as link:
        link.sendall(protocol.send(Request(side.endpoint, WATCH)))
        yield messages()


def _read_events(messages: Iterator[str], count: int) -> None:
    while count > 0:
        count -= next(messages).count('"kv":')


def live(watch: Watch) -> Measure:
    """Measure a put that 50 watchers get."""

    def work(side: Side, events: int) -> None:
        with ThreadPoolExecutor(50) as pool, ExitStack() as stack:
            watches = [stack.enter_context(watch(side, creation(key=b"/live"))) for _ in range(50)]
            for messages in watches:
                next(messages)  # it is created
            reading = [pool.submit(_read_events, messages, events) for messages in watches]
            side.rpc.ask_all(events * [put(b"/live")])
            for each in reading:
                each.result()

    return lambda side: side.timed(lambda: work(side, side.scaled(100)), side.scaled(100))


def history(side: Side) -> float:
    def work() -> None:
        with over_http(side, creation(**prefix(b"/ten/"), start_revision=2)) as messages:
            _read_events(messages, side.scaled(TEN_THOUSAND))

    return side.timed(work)


def opening(side: Side) -> float:
    def work() -> None:
        for _ in range(side.scaled(100)):
            with over_http(side, creation(key=GET.key)) as messages:
                next(messages)

    return side.timed(work, side.scaled(100))


CASES: Cases = {
    small: {
        "json-put": requests(PUT, put(b"/p"), 200),
        "json-put-1mb": requests(PUT, put(b"/mb", MEGABYTE), 5),
        "json-get": requests(RANGE, GET, 300),
        "json-get-1mb": requests(RANGE, GET_MEGABYTE, 10),
        "json-get-new-connection": requests(RANGE, GET, 200, anew=True),
        "json-list-1000": requests(RANGE, LIST, 20),
        "json-list-1000-keys-only": requests(RANGE, RangeRequest(**prefix(b"/k/"), keys_only=True), 20),
        "json-txn": requests(TXN, update(b"/leader"), 200),
        "json-txn-100-puts": requests(TXN, BATCH, 20),
        "json-keepalive": requests("/v3/lease/keepalive", LeaseKeepAliveRequest(ID=1), 300),
        "json-member-list": requests("/v3/cluster/member/list", MemberListRequest(), 200),
        "json-watch-open": opening,
        "json-watch-history-10000": history,
        "json-watch-50-watchers": live(over_http),
        "json-websocket-50-watchers": live(over_websocket),
        "http-metrics": requests("/metrics", None, 20),
        "http-health": requests("/health", None, 200),
        "http-livez": requests("/livez", None, 200),
        "http-readyz": requests("/readyz", None, 200),
        "http-version": requests("/version", None, 300),
    },
    large: {"json-list-100000": requests(RANGE, RangeRequest(**prefix(b"/big/")), 1)},
    crowded: {
        "json-lease-list-20000": requests("/v3/lease/leases", LeaseLeasesRequest(), 2),
        "http-metrics-20000-leases": requests("/metrics", None, 10),
    },
}
