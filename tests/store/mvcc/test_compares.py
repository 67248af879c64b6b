"""A comparison looks at the field that it names."""

from __future__ import annotations

import pytest

from pyetcd.proto.rpc_pb2 import Compare, TxnRequest, TxnResponse
from pyetcd.store.mvcc.store import Store
from tests.store.mvcc.mvcc_fakes import Background, Book, MemoryBackend
from tests.store.mvcc.mvcc_pair import decode


@pytest.mark.parametrize(
    ("target", "field", "right", "wrong"),
    [
        (Compare.VERSION, "version", 2, 4),
        (Compare.CREATE, "create_revision", 3, 4),
        (Compare.MOD, "mod_revision", 4, 3),
        (Compare.VALUE, "value", b"new", b"old"),
        (Compare.LEASE, "lease", 7, 4),
    ],
)
@pytest.mark.parametrize("range_end", [b"", b"b"])
def test_a_comparison_holds_only_for_the_present_value_of_its_field(
    target: int, field: str, right: object, wrong: object, range_end: bytes
) -> None:
    store = Store(MemoryBackend(), Book(7), Background())
    for key, value, lease in ((b"other", b"", 0), (b"a", b"old", 0), (b"a", b"new", 7)):
        store.put_simple(key, value, lease)
    for wanted in (right, wrong):
        request = TxnRequest(compare=[{"key": b"a", "range_end": range_end, "target": target, field: wanted}])
        assert decode(TxnResponse, store.txn_read(request)).succeeded == (wanted == right)
