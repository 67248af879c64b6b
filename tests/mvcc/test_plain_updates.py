"""Plain updates and batches have the effect, answer and counts of the transactions that they stand for."""

import random
from functools import partial

from mvcc_pair import LEASES, Pair, decode, outcome

from pyetcd.mvcc.answer import Answer, finish
from pyetcd.proto.plain_put import PlainPut, PlainPuts, PlainUpdate
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, TxnResponse


def test_both_forms_of_an_update_do_the_same() -> None:
    chance = random.Random(1)
    plain, ordinary = Pair().store, Pair().store
    for _ in range(2000):
        put = PlainPut(chance.choice((b"a", b"b")), chance.randbytes(2), chance.choice((0, 99, *LEASES)))
        update = PlainUpdate(chance.choice((0, 1, plain.revision)), put, chance.random() < 0.7)
        answered = chance.random() < 0.7
        ours = outcome(partial(plain.txn, update, answered))
        expected = outcome(partial(ordinary.txn, update.message(), answered))
        if not isinstance(expected, Answer):
            assert ours == expected
        elif answered:
            assert decode(TxnResponse, ours) == decode(TxnResponse, expected)
        if chance.random() < 0.2:
            for store in (plain, ordinary):
                store.delete_range(DeleteRangeRequest(key=put.key))
        assert plain.counts == ordinary.counts
    assert plain.counts.puts > 100
    assert finish(plain.hash_kv(0)) == finish(ordinary.hash_kv(0))


def test_both_forms_of_a_batch_of_puts_do_the_same() -> None:
    chance = random.Random(1)
    plain, ordinary = Pair().store, Pair().store
    for _ in range(500):
        keys = chance.sample((b"a", b"b", b"c"), chance.randint(1, 3))
        batch = PlainPuts([PlainPut(key, b"v", chance.choice((0, 0, 99, *LEASES))) for key in keys])
        ours = outcome(partial(plain.txn, batch))
        expected = outcome(partial(ordinary.txn, batch.message()))
        if isinstance(expected, Answer):
            assert decode(TxnResponse, ours) == decode(TxnResponse, expected)
        else:
            assert ours == expected
        assert plain.counts == ordinary.counts
    assert 100 < plain.revision < 500
    assert finish(plain.hash_kv(0)) == finish(ordinary.hash_kv(0))
