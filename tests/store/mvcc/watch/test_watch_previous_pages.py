"""Previous values that are not in memory: neither a watcher nor a deletion makes the loop wait for them."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import count

from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, DeleteRangeResponse
from pyetcd.store.mvcc.answer import Answer, finish
from pyetcd.store.mvcc.store import Store
from pyetcd.store.mvcc.watch.group import Shape
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend
from tests.store.mvcc.watch_fakes import FakeWire, hub_of

DELETION = DeleteRangeRequest(key=b"k", range_end=b"l", prev_kv=True)


class SlowPages:
    """No record that is looked up is in memory. Scans find theirs."""

    def __init__(self) -> None:
        self._questions = count()

    def has(self, bucket: bytes, keys: Sequence[bytes]) -> bool:
        assert next(self._questions) < 1000, "the loop spins until the disk has answered"
        return False

    def has_after(self, bucket: bytes, start: bytes, rows: int) -> bool:
        return True


def cold_store() -> tuple[Store, MemoryBackend]:
    backend = MemoryBackend()
    store = Store(backend, Book(), Background())
    store.put_simple(b"k1", b"old")
    store._reader.cache.clear()
    backend.paging = SlowPages()
    return store, backend


def test_a_small_deletion_lists_its_keys_once_their_pages_have_come() -> None:
    """A transaction gets here although its pages were asked for: its earlier operations change the range."""
    store, backend = cold_store()
    work = store.delete_range(DELETION)
    assert not isinstance(work, Answer)
    backend.paging = None
    response = DeleteRangeResponse.FromString(b"".join(finish(work).body))
    assert [kv.value for kv in response.prev_kvs] == [b"old"]


def test_a_compaction_keeps_the_previous_value_that_a_watcher_waits_for() -> None:
    async def run() -> None:
        (store, backend), wire = cold_store(), FakeWire(1 << 20)
        hub = hub_of(store, wire, asyncio.get_running_loop(), backlog_bytes_max=1 << 20)
        store.watch(hub.on_change, hub.on_bulk, hub.restored)
        wire.open(1)
        hub.create(hub.open(1), 0, Shape(b"k1", None, prev_kv=True))
        store.delete_range(DeleteRangeRequest(key=b"k1"))
        store.put_simple(b"other", b"")
        store.compact(store.revision)
        for _ in range(20):
            await asyncio.sleep(0)
        assert hub.slow_watchers == 1
        backend.paging = None
        await store.compacted()
        wire.client_reads(1)
        assert [event.prev_kv.value for event in wire.lines[1].read[-1].events] == [b"old"]

    asyncio.run(run())
