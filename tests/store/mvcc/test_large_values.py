"""A slice reads a bounded number of bytes, however large the values are."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.store import Store
from pyetcd.store.mvcc.watch.group import Shape
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend
from tests.store.mvcc.watch_fakes import FakeWire, hub_of

VALUE, KEYS = bytes(200_000), [b"k%03d" % number for number in range(60)]
GETS = TxnRequest(success=[RequestOp(request_range=RangeRequest(key=key)) for key in KEYS])


@pytest.mark.parametrize(
    "ask",
    [
        lambda store: store.range(RangeRequest(key=b"k", range_end=b"l")),
        lambda store: store.range(RangeRequest(key=b"k", range_end=b"l", sort_order="DESCEND", limit=99)),
        lambda store: store.range(RangeRequest(key=b"k", range_end=b"l", sort_target="VALUE")),
        lambda store: store.txn_read(GETS),
        lambda store: store.delete_range(DeleteRangeRequest(key=b"k", range_end=b"l", prev_kv=True)),
    ],
)
def test_many_large_values_are_read_in_short_steps(ask: Callable[[Store], object]) -> None:
    store = Store(MemoryBackend(), Book(), Background())
    for key in KEYS:
        store.put_simple(key, VALUE)
    before, job = store._reader.cost_bytes, ask(store)
    assert not isinstance(job, Answer)
    while True:
        assert store._reader.cost_bytes - before < 3 << 20
        before = store._reader.cost_bytes
        try:
            next(job)
        except StopIteration as stop:
            answer = stop.value
            break
    assert b"".join(answer.body).count(VALUE) == len(KEYS)


class CountingBackend(MemoryBackend):
    scanned = 0

    def scan(
        self, bucket: bytes, start: bytes, end: bytes | None = None, limit: int = 0, bytes_max: int = 0
    ) -> list[tuple[bytes, bytes]]:
        rows = super().scan(bucket, start, end, limit, bytes_max)
        self.scanned += len(rows)
        return rows


@pytest.mark.parametrize(("turns_between_reads", "reads_of_a_record"), [(1, 1), (20, 2.5)])
def test_a_catch_up_reads_each_record_once_and_again_only_what_a_full_stream_has_refused(
    turns_between_reads: int, reads_of_a_record: float
) -> None:
    async def run() -> None:
        backend, wire = CountingBackend(), FakeWire(1 << 20)
        store = Store(backend, Book(), Background())
        for key in KEYS:
            store.put_simple(key, VALUE)
        hub = hub_of(store, wire, asyncio.get_running_loop(), backlog_bytes_max=1 << 20)
        wire.open(1)
        stream, backend.scanned = hub.open(1), 0
        hub.create(stream, 0, Shape(b"k", b"l"), start_revision=1)
        for _ in KEYS:
            for _ in range(turns_between_reads):
                await asyncio.sleep(0)
            if wire.client_reads(1):
                hub.writable(stream)
        assert [event.kv.key for response in wire.lines[1].read for event in response.events] == KEYS
        assert backend.scanned <= reads_of_a_record * len(KEYS)

    asyncio.run(run())
