"""Cases of watches over gRPC."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from typing import Any

from bench.survey.cases import MEGABYTE, Cases, Measure, fill, key, prefix, put, revision
from bench.survey.rpc import Stream
from bench.survey.scenes import BIG, empty, large, small
from bench.survey.side import CaseFailed, Side
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, WatchCreateRequest, WatchRequest, WatchResponse


def creation(**fields: Any) -> WatchRequest:
    return WatchRequest(create_request=WatchCreateRequest(**fields))


def read_events(stream: Stream, count: int) -> None:
    while count > 0:
        response = WatchResponse.FromString(next(stream))
        if response.canceled:
            raise CaseFailed(f"a watch has ended: {response.cancel_reason}")
        count -= len(response.events)


def watch(
    side: Side,
    request: WatchRequest,
    events: int,
    watchers: int = 1,
    write: Callable[[], object] = lambda: None,
) -> None:
    """Open a stream for each watcher, call `write`, and wait until each has read its events."""
    with ThreadPoolExecutor(watchers) as pool, ExitStack() as stack:
        streams = [stack.enter_context(closing(side.rpc.stream(request))) for _ in range(watchers)]
        for stream in streams:
            next(stream)  # it is created
        reading = [pool.submit(read_events, stream, events) for stream in streams]
        write()
        for each in reading:
            each.result()


def live(watchers: int, count: int, **fields: Any) -> Measure:
    """Measure a put that all watchers get."""

    def measure(side: Side) -> float:
        requests = [put(key(b"/w/", number % 50)) for number in range(side.scaled(count))]
        request, events = creation(**prefix(b"/w/"), **fields), len(requests)
        return side.timed(
            lambda: watch(side, request, events, watchers, lambda: side.rpc.ask_all(requests)), events
        )

    return measure


def history(start: bytes, events: int, **fields: Any) -> Measure:
    """Measure a watch from the first revision, until it has the scaled number of events."""
    request = creation(**prefix(start), start_revision=2, **fields)
    return lambda side: side.timed(lambda: watch(side, request, side.scaled(events)))


def create_and_cancel(count: int) -> Measure:
    def work(side: Side) -> None:
        request = creation(**prefix(b"/k/"))
        with closing(side.rpc.stream(request)) as stream:
            for _ in range(side.scaled(count)):
                created = WatchResponse.FromString(next(stream))
                if created.canceled:
                    raise CaseFailed(f"a watch is refused: {created.cancel_reason}")
                stream.send(WatchRequest(cancel_request={"watch_id": created.watch_id}))
                next(stream)
                stream.send(request)

    return lambda side: side.timed(lambda: work(side), side.scaled(count))


def progress_requests(side: Side) -> float:
    def work() -> None:
        for _ in range(count):
            stream.send(WatchRequest(progress_request={}))
            next(stream)

    count = side.scaled(500)
    with closing(side.rpc.stream(creation(key=b"/quiet"))) as stream:
        next(stream)
        return side.timed(work, count)


def watched_deletion(side: Side) -> float:
    count, gone = fill(side, b"/gone/", 20_000), prefix(b"/gone/")
    request, deletion = creation(**gone, prev_kv=True), DeleteRangeRequest(**gone)
    return side.timed(lambda: watch(side, request, count, write=lambda: side.rpc.ask(deletion)))


def fragments(side: Side) -> float:
    request = creation(**prefix(b"/f/"), start_revision=revision(side) + 1, fragment=True)
    count = side.scaled(20)
    side.rpc.ask_all([put(key(b"/f/", number), MEGABYTE) for number in range(count)])
    side.settle()
    return side.timed(lambda: watch(side, request, count))


CASES: Cases = {
    small: {
        "watch-prev-kv-50-watchers": live(50, 200, prev_kv=True),
        "watch-filter-50-watchers": live(50, 200, filters=["NODELETE"]),
        "watch-create-cancel": create_and_cancel(500),
        "watch-progress-request": progress_requests,
    },
    large: {
        "watch-history-100000": history(b"/big/", BIG),
        "watch-history-110000-prev-kv": history(b"/big/", BIG + BIG // 10, prev_kv=True),
        "watch-history-one-key": history(b"/last", 1),
        "delete-20000-watched": watched_deletion,
    },
    empty: {"watch-fragments-of-20mb": fragments},
}
