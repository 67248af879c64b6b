"""A keys-only read and a put take from the index what they can, and act as they would with the records."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence

import pytest

from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, RangeRequest, RangeResponse
from pyetcd.store.mvcc.answer import Answer, finish
from pyetcd.store.mvcc.compaction import CompactionConfig
from pyetcd.store.mvcc.origins import VERSION_MAX
from pyetcd.store.mvcc.record_cache import RecordCache
from pyetcd.store.mvcc.restore import restore
from pyetcd.store.mvcc.revision import bucket_key, revision_of
from pyetcd.store.mvcc.store import Store
from pyetcd.store.storage import schema
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend

LEASES = (7, (1 << 63) - 1, -5)  # a client may choose any ID


class CountingBackend(MemoryBackend):
    reads = 0

    def get_many(self, bucket: bytes, keys: Sequence[bytes]) -> list[bytes | None]:
        self.reads += len(keys)
        return super().get_many(bucket, keys)


def started(backend: MemoryBackend, book: Book) -> Store:
    return Store(backend, book, Background(), finish(restore(backend)), CompactionConfig(2, 0.0))


def everything(store: Store, keys_only: bool, revision: int = 0) -> RangeResponse:
    answer = store.range(RangeRequest(key=b"\0", range_end=b"\0", keys_only=keys_only, revision=revision))
    assert isinstance(answer, Answer)
    return RangeResponse.FromString(b"".join(answer.body))


def check(store: Store, revision: int = 0) -> None:
    whole = everything(store, False, revision)
    for kv in whole.kvs:
        kv.value = b""
    assert everything(store, True, revision) == whole


def put_uncached(store: Store, key: bytes, value: bytes, lease: int) -> None:
    """Put a key whose record is not in the cache, and compare the new record with protobuf's encoding."""
    before, revision = store.record_at(key, store.revision), store.revision + 1
    wanted = KeyValue(key=key, create_revision=revision) if before is None else KeyValue.FromString(before)
    wanted.mod_revision, wanted.version = revision, wanted.version + 1
    wanted.value, wanted.lease = value, lease
    store._reader.cache.clear()
    store.put_simple(key, value, lease)
    assert store.record_at(key, revision) == wanted.SerializeToString()


@pytest.mark.parametrize("version", [1, 126, VERSION_MAX - 1, 1 << 40])
@pytest.mark.parametrize("key", [b"k", b"k" * 200], ids=["short", "long"])
def test_puts_count_any_stored_version_up(key: bytes, version: int) -> None:
    backend = MemoryBackend()
    record = KeyValue(key=key, create_revision=5, mod_revision=300, version=version, value=b"old")
    backend.put(schema.KEY, bucket_key(revision_of(300)), record.SerializeToString())
    store = started(backend, Book(*LEASES))
    for lease in (*LEASES, 0):
        put_uncached(store, key, b"new", lease)


def test_no_current_key_needs_its_record() -> None:
    def reads(store: Store) -> int:
        check(store)
        store._reader.cache = RecordCache()
        before = backend.reads
        everything(store, True)
        return backend.reads - before

    async def run() -> None:
        store = started(backend, book)
        for key in (b"once", b"twice", b"twice", b"reborn"):
            store.put_simple(key, b"value")
        store.put_simple(b"leased", b"value", LEASES[0])
        for lease in (*LEASES, 0):
            store.put_simple(b"released", b"value", lease)
        store.delete_range(DeleteRangeRequest(key=b"reborn"))
        store.put_simple(b"reborn", b"value")
        assert reads(store) == reads(started(backend, book)) == 0
        store.compact(store.revision)
        await store.compacted()
        for each in (store, started(backend, book)):
            assert reads(each) == 0
            assert sorted(each._reader.index.origins.listed) == [b"leased", b"released", b"twice"]
        await store.close()

    backend, book = CountingBackend(), Book(*LEASES)
    asyncio.run(run())


def test_a_key_that_was_updated_since_needs_its_record_only_if_it_may_have_had_a_lease() -> None:
    def reads(store: Store) -> int:
        check(store, listed)
        store._reader.cache, backend.reads = RecordCache(), 0
        everything(store, True, listed)
        return backend.reads

    backend, book = CountingBackend(), Book(*LEASES)
    store = started(backend, book)
    for key in (b"first", b"second", b"second", b"reborn", b"gone"):
        store.put_simple(key, b"value")
    store.put_simple(b"leased", b"value", LEASES[0])
    listed = store.revision
    for key in (b"first", b"second", b"second", b"second"):
        store.put_simple(key, b"later")
    assert reads(store) == 0
    for key in (b"reborn", b"gone"):
        store.delete_range(DeleteRangeRequest(key=key))
    for _ in range(3):
        store.put_simple(b"reborn", b"later")
    store.put_simple(b"leased", b"later", LEASES[1])
    assert reads(store) == 3
    store.put_simple(b"leased", b"later")
    assert reads(store) == reads(started(backend, book)) == 5


@pytest.mark.parametrize(
    ("options", "reads"),
    [
        ({"min_mod_revision": 15}, 0),
        ({"max_create_revision": 6}, 0),
        ({"sort_order": RangeRequest.DESCEND}, 0),
        ({"sort_target": RangeRequest.CREATE, "sort_order": RangeRequest.ASCEND, "limit": 1}, 1),
        ({"sort_target": RangeRequest.VERSION, "sort_order": RangeRequest.DESCEND, "limit": 2}, 2),
        ({"sort_target": RangeRequest.VALUE, "sort_order": RangeRequest.ASCEND, "limit": 2}, 10 + 2),
    ],
)
def test_only_a_sort_by_value_reads_more_records_than_it_returns(options: dict, reads: int) -> None:
    def answer(keys_only: bool) -> RangeResponse:
        work = store.range(RangeRequest(key=b"\0", range_end=b"\0", keys_only=keys_only, **options))
        return RangeResponse.FromString(b"".join((work if isinstance(work, Answer) else finish(work)).body))

    backend = CountingBackend()
    store = started(backend, Book(*LEASES))
    for number in (*range(10), *range(0, 10, 2), 4):
        store.put_simple(b"%d" % number, b"%d" % (9 - number), LEASES[number % 3])
    whole = answer(False)
    for kv in whole.kvs:
        kv.value = b""
    store._reader.cache, backend.reads = RecordCache(), 0
    assert whole.kvs
    assert answer(True) == whole
    assert backend.reads == reads


@pytest.mark.parametrize("seed", range(20))
def test_the_answer_is_right_in_the_middle_of_compactions_and_after_starts(seed: int) -> None:
    async def run() -> None:
        chance, backend, book = random.Random(seed), MemoryBackend(), Book(*LEASES)
        store = started(backend, book)
        for _ in range(400):
            key, step = b"%d" % chance.randrange(12), chance.random()
            if step < 0.3:
                put_uncached(store, key, b"value", chance.choice((0, 0, 0, *LEASES)))
            elif step < 0.42:
                store.delete_range(DeleteRangeRequest(key=key))
            elif step < 0.5 and store.revision > max(store.compact_revision, 1):
                store.compact(chance.randint(max(store.compact_revision, 0) + 1, store.revision))
            elif step < 0.98:
                await asyncio.sleep(0)
            else:
                await store.close()
                store = started(backend, book)
                store.resume_compaction()
            check(store)
            check(store, chance.randint(max(store.compact_revision, 1), store.revision))
        await store.close()

    asyncio.run(run())
