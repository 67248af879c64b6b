"""A store whose database is replaced by a snapshot or does not fit into memory, and what it counts."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import pytest

from pyetcd.base.containers.key_list import KeyList
from pyetcd.proto import errors
from pyetcd.proto.plain_put import PlainPut, PlainPuts, PlainUpdate, Request
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest
from pyetcd.store.mvcc.answer import finish
from pyetcd.store.mvcc.compaction import CompactionConfig
from pyetcd.store.mvcc.origins import UNKNOWN
from pyetcd.store.mvcc.restore import restore
from pyetcd.store.mvcc.store import Store
from pyetcd.store.mvcc.writer import AT_ONCE_KEYS
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend

EVERYTHING = RangeRequest(key=b"\0", range_end=b"\0")


class Disk:
    """Paging that has all records in memory, or none."""

    def __init__(self) -> None:
        self.is_read = False

    def has(self, bucket: bytes, keys: Sequence[bytes]) -> bool:
        return self.is_read

    def has_after(self, bucket: bytes, start: bytes, rows: int) -> bool:
        return self.is_read


def written() -> tuple[MemoryBackend, Store]:
    """Twenty keys, each written twice. The store has started since, so it has cached nothing."""
    backend = MemoryBackend()
    store = Store(backend, Book(), Background())
    for number in range(40):
        store.put_simple(b"%02d" % (number % 20), b"value")
    return backend, Store(backend, Book(), Background(), finish(restore(backend)), CompactionConfig(7, 0.0))


def test_a_compaction_removes_nothing_from_the_database_that_has_replaced_its_own() -> None:
    async def run() -> None:
        backend, store = written()
        rows, snapshot = backend.scan(b"key", b""), finish(restore(backend))
        store.compact(store.revision)
        store.replace(snapshot)
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)
        assert backend.scan(b"key", b"") == rows

    asyncio.run(run())


def test_a_stream_ends_when_the_database_is_replaced() -> None:
    backend, store = written()
    stream = store.range_stream(EVERYTHING, 1 << 20, lambda more: True)
    assert next(stream) is not None
    store.replace(finish(restore(backend)))
    with pytest.raises(errors.LEADER_CHANGED):
        next(stream)


def test_a_compaction_counts_as_one_range_and_a_refused_one_as_none() -> None:
    async def run() -> None:
        _, store = written()
        store.get(b"00")
        store.get(b"01")
        store.compact(2)
        with pytest.raises(errors.COMPACTED):
            store.compact(2)
        assert store.counts.ranges == 3
        await store.close()

    asyncio.run(run())


def test_the_counts_start_at_zero_and_go_on_after_a_snapshot() -> None:
    backend, store = written()
    assert store.counts == (0, 0, 0, 0, 0)
    store.put_simple(b"key", b"value")
    store.delete_keys([b"00", b"01"])
    store.replace(finish(restore(backend)))
    finish(store.delete_keys(KeyList([b"02", b"03"])))
    assert (store.counts.puts, store.counts.put_bytes, store.counts.transactions) == (1, 8, 2)


def test_the_pause_of_a_compaction_is_the_time_that_its_batch_held_the_loop() -> None:
    async def run() -> None:
        backend, store = written()
        loop, scan = asyncio.get_running_loop(), backend.scan
        scans: list[object] = []
        backend.scan = lambda *asked: scans.append(asked) or scan(*asked)
        loop.time = lambda: float(len(scans))  # a second for each scan
        store.compact(10)
        await store.compacted()
        assert store.compactions.pauses == [1.0, 1.0]

    asyncio.run(run())


def test_a_replaced_index_is_emptied_in_the_background() -> None:
    backend, background = written()[0], Background()
    old = finish(restore(backend))
    store = Store(backend, Book(7), background, old)
    store.put_simple(b"leased", b"", 7)
    store.delete_keys([b"01"])
    store.replace(finish(restore(backend)))
    parts = old.index.keys, old.index.dead, old.index.live, old.index.history, old.index.origins.listed
    assert all(map(len, parts))
    background.run()
    assert not any(map(len, parts))


def test_the_keys_of_a_large_deletion_are_freed_in_the_background() -> None:
    background = Background()
    store = Store(MemoryBackend(), Book(), background)
    for number in range(AT_ONCE_KEYS + 1):
        store.put_simple(b"%d" % number, b"")
    store.delete_range(DeleteRangeRequest(key=b"\0", range_end=b"\0"))
    background.jobs.clear()
    finish(store.settle())
    assert [step for job in background.jobs for step in job]


def puts(key: bytes) -> list[Request]:
    put = PlainPut(key, b"new", 0)
    return [put, PlainUpdate(1, put, False), PlainPuts([put]), PutRequest(key=key)]


def requests(key: bytes) -> list[Request]:
    return [
        PlainUpdate(1, PlainPut(key, b"new", 0), True),
        PutRequest(key=key, prev_kv=True),
        PutRequest(key=key, ignore_value=True),
        PutRequest(key=key, ignore_lease=True),
        RangeRequest(key=key),
        DeleteRangeRequest(key=key),
        DeleteRangeRequest(key=key, range_end=key + b"\0", prev_kv=True),
        TxnRequest(compare=[{"key": key}]),
        TxnRequest(failure=[{"request_range": {"key": key}}]),
    ]


def test_a_request_waits_only_for_a_record_that_is_on_the_disk() -> None:
    backend, store = written()
    store.get(b"01")
    disk = backend.paging = Disk()
    assert all(map(store.waits_for, requests(b"00")))
    assert not any(map(store.waits_for, requests(b"01") + requests(b"absent")))
    disk.is_read = True
    assert not any(map(store.waits_for, requests(b"00")))


def test_a_put_waits_only_if_the_index_lacks_its_numbers() -> None:
    backend, store = written()
    backend.paging = Disk()
    assert not any(map(store.waits_for, puts(b"00")))
    store.index.origins.listed[b"02"] = UNKNOWN
    assert all(map(store.waits_for, puts(b"02")))


def test_a_stream_that_waits_for_a_page_notices_a_compaction() -> None:
    async def work() -> None:
        backend, store = written()
        stream = store.range_stream(
            RangeRequest(key=b"\0", range_end=b"\0", revision=21), 1 << 20, lambda more: True
        )
        assert next(stream) is not None  # the rows of the second message have been read ahead
        disk = backend.paging = Disk()
        assert [next(stream) for _ in range(5)] == [None] * 5
        disk.is_read = True
        store.compact(store.revision)
        await store.compacted()
        with pytest.raises(errors.COMPACTED):
            list(stream)

    asyncio.run(work())
