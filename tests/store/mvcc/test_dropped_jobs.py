"""An abandoned job blocks nothing, at whichever slice it is dropped and whether or not it is closed."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pyetcd.proto.rpc_pb2 import Compare, DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest
from pyetcd.store.mvcc.answer import Answer, Job, Unfinished, finish
from pyetcd.store.mvcc.store import Store
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend

KEYS = 2500
EVERYTHING = {"key": b"\0", "range_end": b"\0"}
READ = RequestOp(request_range=RangeRequest(**EVERYTHING))
READ_BEFORE = RequestOp(request_range=RangeRequest(revision=KEYS // 2, **EVERYTHING))
DELETION = DeleteRangeRequest(prev_kv=True, **EVERYTHING)
CONDITION = Compare(target=Compare.VERSION, version=1, **EVERYTHING)

JOBS: dict[str, Callable[[Store], object]] = {
    "a range": lambda store: store.range(RangeRequest(**EVERYTHING)),
    "a range of before": lambda store: store.range(RangeRequest(revision=KEYS // 2, **EVERYTHING)),
    "a sorted range": lambda store: store.range(
        RangeRequest(sort_target=RangeRequest.VALUE, sort_order=RangeRequest.ASCEND, **EVERYTHING)
    ),
    "a deletion": lambda store: store.delete_range(DELETION),
    "a transaction that reads": lambda store: store.txn_read(TxnRequest(success=[READ, READ_BEFORE])),
    "a transaction that writes": lambda store: store.txn(
        TxnRequest(success=[READ, READ_BEFORE, RequestOp(request_delete_range=DELETION)])
    ),
    "a transaction with a condition": lambda store: store.txn(
        TxnRequest(compare=[CONDITION], success=[READ, RequestOp(request_delete_range=DELETION)])
    ),
    "a hash": lambda store: store.hash_kv(0),
}


def filled() -> Store:
    store = Store(MemoryBackend(), Book(), Background())
    for number in range(KEYS):
        store.put_simple(b"%04d" % number, b"v")
    return store


def runs_on(work: Job[object], slices: int) -> bool:
    """Whether there is more to do after so many slices."""
    return all(next(work, "ended") != "ended" for _ in range(slices))


@pytest.mark.parametrize("name", JOBS)
@pytest.mark.parametrize("is_closed", [True, False], ids=["closed", "dropped"])
def test_a_job_that_is_given_up_pins_nothing(name: str, is_closed: bool) -> None:
    slices = 0
    goes_on = True
    while goes_on:
        store = filled()
        work = JOBS[name](store)
        if isinstance(work, Unfinished):
            work = finish(work.steps)
        assert not isinstance(work, Answer), "there are enough keys for a job"
        goes_on = runs_on(work, slices)
        assert bool(store._reader.pins.below(2 * KEYS)) == goes_on
        if is_closed:
            work.close()
        del work
        assert not store._reader.pins.below(2 * KEYS), f"after {slices} slices"
        slices += 3
