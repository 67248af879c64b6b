"""What cases are made of: their types, common requests, and the measure of repeated calls."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping
from hashlib import shake_128
from typing import Any

from google.protobuf.message import Message

from bench.survey.rpc import TIMEOUT_SECONDS
from bench.survey.side import CaseFailed, Side
from pyetcd.proto.rpc_pb2 import (
    Compare,
    LeaseGrantRequest,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
)

Scene = Callable[[Side], None]
"""Starts a side's servers, and stores the data."""
Measure = Callable[[Side], float]
"""Runs one round of a case, and returns CPU seconds."""
Cases = Mapping[Scene, Mapping[str, Measure]]

OPERATIONS = 100  # in a large transaction
MEGABYTE = 1_000_000
POLL_SECONDS = 0.2


def key(start: bytes, number: int) -> bytes:
    return b"%b%07d" % (start, number)


def prefix(start: bytes) -> dict[str, Any]:
    """Return the fields of a request for all keys that begin so."""
    return {"key": start, "range_end": start[:-1] + bytes([start[-1] + 1])}


def put(name: bytes, size: int = 100, **fields: Any) -> PutRequest:
    return PutRequest(key=name, value=shake_128(name).hexdigest(size // 2).encode(), **fields)


def puts(requests: Iterable[PutRequest]) -> TxnRequest:
    return TxnRequest(success=[RequestOp(request_put=request) for request in requests])


def update(name: bytes) -> TxnRequest:
    """Return a guarded put whose condition always holds."""
    return TxnRequest(
        compare=[Compare(key=name, target=Compare.MOD, result=Compare.GREATER, mod_revision=-1)],
        success=[RequestOp(request_put=put(name))],
        failure=[RequestOp(request_range=RangeRequest(key=name))],
    )


GET = RangeRequest(key=key(b"/k/", 0))
GET_MEGABYTE = RangeRequest(key=b"/mb")
LIST = RangeRequest(**prefix(b"/k/"))
BATCH = puts(put(key(b"/batch/", number)) for number in range(OPERATIONS))


def in_transactions(count: int) -> list[range]:
    """Split the numbers below `count` into those of each transaction."""
    return [range(at, min(at + OPERATIONS, count)) for at in range(0, count, OPERATIONS)]


def fill(side: Side, start: bytes, count: int, lease: int = 0) -> int:
    """Put the scaled `count` of keys, and return their number."""
    count = side.scaled(count)
    batches = [puts(put(key(start, at), lease=lease) for at in some) for some in in_transactions(count)]
    side.rpc.ask_all(batches, clients=4)
    side.settle()
    return count


def grant(side: Side, ids: Iterable[int], ttl_seconds: int = 3600) -> None:
    side.rpc.ask_all([LeaseGrantRequest(ID=id, TTL=ttl_seconds) for id in ids], clients=32)


def revision(side: Side) -> int:
    return RangeResponse.FromString(side.rpc.ask(RangeRequest(key=b"none"))).header.revision


def until(holds: Callable[[], bool]) -> None:
    """Poll until a condition holds. Raises CaseFailed."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise CaseFailed("the work has not ended in time")
        time.sleep(POLL_SECONDS)


def calls(request: Message, count: int, clients: int = 1) -> Measure:
    """Measure one of `count` equal calls."""

    def measure(side: Side) -> float:
        requests = side.scaled(count) * [request]
        return side.timed(lambda: side.rpc.ask_all(requests, clients), len(requests))

    return measure


def streamed(request: Message) -> Measure:
    """Measure a call whose responses are a stream."""

    def read(side: Side) -> None:
        stream = side.rpc.stream(request)
        stream.end_requests()
        for _ in stream:
            pass

    return lambda side: side.timed(lambda: read(side))
