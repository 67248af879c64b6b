"""The estimates of a member's memory, against what Python has allocated."""

from __future__ import annotations

import asyncio
import gc
import tracemalloc
from collections.abc import Callable, Iterator

import pytest

from pyetcd.member.memory import index_bytes, log_bytes
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest
from pyetcd.raft.storage import MemoryStorage
from pyetcd.raft.types import Entry
from pyetcd.store.mvcc.answer import finish
from pyetcd.store.mvcc.compaction import CompactionConfig
from pyetcd.store.mvcc.record_cache import RecordCache
from pyetcd.store.mvcc.restore import restore
from pyetcd.store.mvcc.store import Store
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend

ACCURACY = 0.2  # as docs/troubleshooting.md states it
KEYS = 2000
LEASE = 0x694D_7A3B_1C2E_0001


@pytest.fixture
def traced() -> Iterator[Callable[[], int]]:
    tracemalloc.start()
    yield lambda: tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()


def put_all(store: Store, prefix: bytes = b"/registry/pods/default/", lease: int = 0) -> None:
    for number in range(KEYS):
        store.put_simple(b"%b%06d" % (prefix, number), b"value", lease)


def started(backend: MemoryBackend, background: Background) -> Store:
    return Store(backend, Book(LEASE), background, finish(restore(backend)), CompactionConfig(1000, 0.0))


async def shaped(shape: str) -> Store:
    backend, background = MemoryBackend(), Background()
    store = started(backend, background)
    put_all(store)
    if shape == "long keys among short ones":
        put_all(store, b"/long/" * 100)
    elif shape == "most keys with a lease":
        for prefix in (b"/registry/events/one/", b"/registry/events/two/"):
            put_all(store, prefix, LEASE)
    elif shape == "one key with all the history":
        for _ in range(10 * KEYS):
            store.put_simple(b"hot", b"")
    elif shape == "deleted":
        store.delete_range(DeleteRangeRequest(key=b"/", range_end=b"0"))
        finish(store.settle())
        while background.jobs:
            background.step()
    elif shape != "put once":
        for _ in range(3):
            put_all(store)
    if shape == "compacted":
        store.compact(store.revision)
        await store.compacted()
    return started(backend, background) if shape == "restarted" else store


@pytest.mark.parametrize(
    "shape",
    [
        "put once",
        "long keys among short ones",
        "most keys with a lease",
        "updated",
        "one key with all the history",
        "deleted",
        "compacted",
        "restarted",
    ],
)
def test_the_index_is_as_large_as_what_is_freed_with_it(shape: str, traced: Callable[[], int]) -> None:
    store = asyncio.run(shaped(shape))
    store._reader.cache.clear()
    store._leases.keys.clear()
    backend = store._backend
    assert store.index.records == len(backend.scan(b"key", b""))
    estimate = index_bytes(store.index)
    gc.collect()
    before = traced()
    del store
    gc.collect()
    assert estimate == pytest.approx(before - traced(), rel=ACCURACY)


@pytest.mark.parametrize("size", [20, 10_000])
def test_the_log_is_as_large_as_its_entries(size: int, traced: Callable[[], int]) -> None:
    before, log = traced(), MemoryStorage()
    log.append([Entry(1, index, 0, bytes(size)) for index in range(1, 2001)])
    log.compact(500)
    assert log_bytes(log) == pytest.approx(traced() - before, rel=ACCURACY)


@pytest.mark.parametrize("records", [300, 1100, 2500])
def test_the_cache_counts_the_records_of_both_generations(records: int, traced: Callable[[], int]) -> None:
    before, cache = traced(), RecordCache(1 << 20)
    for number in range(records):
        cache.put(number, bytes(1000))
    assert cache.size_bytes() == pytest.approx(traced() - before, rel=ACCURACY)
    cache.clear()
    assert cache.size_bytes() == 0
