"""A plain update has the effect, the answer and the counts of the transaction that it stands for."""

import random
from functools import partial

from mvcc_pair import LEASES, Pair, decode, outcome

from pyetcd.mvcc.answer import Answer, finish
from pyetcd.proto.plain_put import PlainPut, PlainUpdate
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
