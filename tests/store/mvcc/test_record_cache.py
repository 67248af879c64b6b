"""The record cache changes no answer and no stored byte, whatever its size."""

import random

import pytest

from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, RangeRequest, RangeResponse
from pyetcd.store.mvcc import record_cache
from pyetcd.store.mvcc.answer import finish
from tests.store.mvcc.mvcc_pair import Pair, decode


@pytest.mark.parametrize("generation_bytes", [1000, record_cache.GENERATION_BYTES])
def test_a_store_answers_as_one_that_reads_every_record_from_the_database(
    generation_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(record_cache, "GENERATION_BYTES", generation_bytes)
    chance, cached, bare = random.Random(1), Pair().store, Pair().store
    for _ in range(1000):
        key, other = b"%d" % chance.randrange(9), b"%d" % chance.randrange(9)
        value, deletes = chance.randbytes(chance.randrange(200)), chance.random() < 0.2
        revision = chance.choice((0, chance.randint(1, bare.revision)))
        read = RangeRequest(key=other, range_end=chance.choice((b"", b"9")), revision=revision)
        for store in (cached, bare):
            if deletes:
                store.delete_range(DeleteRangeRequest(key=key))
            else:
                store.put_simple(key, value)
        bare._reader.cache.clear()
        assert decode(RangeResponse, cached.range(read)) == decode(RangeResponse, bare.range(read))
        bare._reader.cache.clear()
    assert finish(cached.hash_kv(0)) == finish(bare.hash_kv(0))
