"""A slice reads a bounded number of bytes, however large the values are."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from mvcc_fakes import Background, Book, MemoryBackend

from pyetcd.mvcc.answer import Answer
from pyetcd.mvcc.store import Store
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest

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
