"""Plain requests have the effect, answer and counts of the messages that they stand for."""

import random
from functools import partial

from pyetcd.proto.plain_put import PlainGet, PlainPut, PlainPuts, PlainUpdate
from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, RangeResponse, TxnResponse
from pyetcd.store.mvcc.answer import Answer, finish
from tests.store.mvcc.mvcc_pair import LEASES, Pair, decode, outcome


def test_both_forms_of_a_put_and_of_a_get_do_the_same() -> None:
    chance = random.Random(1)
    plain, ordinary = Pair().store, Pair().store
    for _ in range(500):
        key, other = chance.choices((b"a", b"b", b"c"), k=2)
        put = PlainPut(key, chance.randbytes(chance.randrange(3)), chance.choice((0, 99, *LEASES)))
        outcome(partial(plain.put, put))
        outcome(partial(ordinary.put, put.message()))
        if chance.random() < 0.3:
            for store in (plain, ordinary):
                store.delete_range(DeleteRangeRequest(key=other))
        get = PlainGet(other, False)
        general = get.message()
        general.revision = ordinary.revision  # a message without it takes the plain path too
        assert decode(RangeResponse, plain.range(get)) == decode(RangeResponse, ordinary.range(general))
        assert plain.counts == ordinary.counts
    assert 100 < plain.counts.puts < 500
    assert finish(plain.hash_kv(0)) == finish(ordinary.hash_kv(0))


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
