"""Every slice of a long job does a small part of the work."""

from __future__ import annotations

import gc
from collections.abc import Iterator

import pytest

from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, RangeRequest, RangeResponse
from pyetcd.store.mvcc.answer import Answer
from pyetcd.store.mvcc.record import key_of
from pyetcd.store.mvcc.store import Store
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend
from tests.support.counted_work import Work

KEYS = 30_000
SLICE_CALLS_MAX = KEYS // 2
SLICE_OBJECTS_MAX = KEYS // 4


def check(work: Work) -> None:
    assert work.calls < SLICE_CALLS_MAX
    assert work.objects < SLICE_OBJECTS_MAX


class Full:
    def __init__(self) -> None:
        self.background = Background()
        self.store = Store(MemoryBackend(), Book(), self.background)
        for number in range(KEYS):
            self.store.put_simple(b"/registry/%08d" % (number * 7919 % KEYS), b"v" * 100)


@pytest.fixture(scope="module")
def full() -> Iterator[Full]:
    gc.disable()  # the server keeps the collector away from big maps; here it would find what pytest holds
    yield Full()
    gc.enable()


@pytest.mark.parametrize(
    "request_",
    [
        RangeRequest(key=b"\0", range_end=b"\0"),
        RangeRequest(key=b"\0", range_end=b"\0", revision=KEYS // 2),
        RangeRequest(
            key=b"\0", range_end=b"\0", sort_target=RangeRequest.MOD, sort_order=RangeRequest.DESCEND
        ),
        RangeRequest(
            key=b"\0",
            range_end=b"\0",
            sort_target=RangeRequest.VALUE,
            sort_order=RangeRequest.ASCEND,
            limit=5,
        ),
        RangeRequest(key=b"\0", range_end=b"\0", min_mod_revision=KEYS),
    ],
    ids=["all", "an old revision", "sorted", "the first by value", "filtered"],
)
def test_a_long_range_is_answered_in_short_slices(full: Full, request_: RangeRequest) -> None:
    work = Work()
    job = full.store.range(request_)
    assert not isinstance(job, Answer)
    answer = work.run(job)
    assert isinstance(answer, Answer)
    check(work)
    assert work.steps > KEYS / 2000
    response = RangeResponse.FromString(b"".join(answer.body))
    assert response.count >= KEYS // 2 - 1


@pytest.mark.parametrize("target", [RangeRequest.MOD, RangeRequest.VALUE], ids=["by revision", "by value"])
def test_a_sorted_range_frees_its_order_in_short_slices(target: RangeRequest.SortTarget.ValueType) -> None:
    """The index has packed these old revisions, so each is a new object also without compiled modules."""
    store = Store(MemoryBackend(), Book(), Background())
    keys = [b"%08d" % number for number in range(KEYS // 2)]
    for key in keys:
        store.put_simple(key, key)
    revision = store.revision
    for key in keys * 2:
        store.put_simple(key, b"newer")
    request = RangeRequest(
        key=b"\0", range_end=b"\0", revision=revision, sort_target=target, sort_order=RangeRequest.DESCEND
    )
    work = Work()
    job = store.range(request)
    assert not isinstance(job, Answer)
    answer = work.run(job)
    check(work)
    assert [kv.value for kv in RangeResponse.FromString(b"".join(answer.body)).kvs] == keys[::-1]


def test_counting_needs_no_walk_now_or_shortly_ago(full: Full) -> None:
    revision = full.store.revision
    full.store.put_simple(b"/registry/new", b"v")
    full.store.delete_range(DeleteRangeRequest(key=b"/registry/new"))
    for at in (0, revision):
        work = Work()
        with work.step():
            answer = full.store.range(RangeRequest(key=b"\0", range_end=b"\0", count_only=True, revision=at))
        assert work.calls < 500
        assert isinstance(answer, Answer)
        assert RangeResponse.FromString(b"".join(answer.body)).count == KEYS


def test_paging_at_an_old_revision_while_others_write_costs_the_page_not_the_rest(full: Full) -> None:
    store = full.store
    revision = store.revision
    start, seen, left = b"/registry/", 0, KEYS
    work = Work()
    while True:
        with work.step():
            answer = store.range(
                RangeRequest(key=start, range_end=b"/registry0", limit=500, revision=revision)
            )
        assert isinstance(answer, Answer), "a page is answered at once"
        response = RangeResponse.FromString(b"".join(answer.body))
        assert response.count == left
        seen += len(response.kvs)
        left -= len(response.kvs)
        if not response.more:
            break
        start = response.kvs[-1].key + b"\0"
        for number in range(20):
            store.put_simple(b"/registry/%08d-%d" % (seen + number * 50, number), b"fresh")
        store.delete_range(DeleteRangeRequest(key=b"/registry/%08d" % (seen + 100)))
    assert (seen, left) == (KEYS, 0)
    check(work)


def test_deleting_most_keys_takes_a_moment_and_then_short_slices(full: Full) -> None:
    work = Work()
    with work.step():
        answer = full.store.delete_range(
            DeleteRangeRequest(key=b"/registry/00005000", range_end=b"/registry/00025")
        )
    assert isinstance(answer, Answer)
    while full.background.jobs:
        work.run(full.background.jobs.pop())
    check(work)
    reader = full.store.events(full.store.revision)
    changes = reader.read(full.store.revision, 100)
    assert [change.key for change in changes] == sorted(change.key for change in changes)
    assert key_of(changes[0].record) == changes[0].key


def test_a_hash_is_taken_in_short_slices(full: Full) -> None:
    """Objects are not bounded: the set of the keys that the last revision deleted is freed at once."""
    work = Work()
    work.run(full.store.hash_kv(0))
    assert work.steps > KEYS / 2000
    assert work.calls < SLICE_CALLS_MAX
