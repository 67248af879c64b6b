"""Cases of gets, lists, puts, deletions and transactions."""

from __future__ import annotations

from typing import Any

from bench.survey.cases import (
    BATCH,
    GET,
    GET_MEGABYTE,
    LIST,
    MEGABYTE,
    OPERATIONS,
    Cases,
    Measure,
    calls,
    fill,
    in_transactions,
    key,
    prefix,
    put,
    puts,
    revision,
    streamed,
    update,
)
from bench.survey.scenes import BIG, crowded, empty, large, small, three
from bench.survey.side import Side
from pyetcd.proto.rpc_pb2 import Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest

HUNDRED = range(OPERATIONS)
PUT_AND_LIST = TxnRequest(success=[RequestOp(request_put=put(b"/p")), RequestOp(request_range=LIST)])
GETS = TxnRequest(success=[RequestOp(request_range=RangeRequest(key=key(b"/k/", at))) for at in HUNDRED])
COMPARES = TxnRequest(
    compare=[Compare(key=key(b"/k/", at), result=Compare.GREATER, version=0) for at in HUNDRED]
)
RANGE_COMPARE = Compare(**prefix(b"/ten/"), target=Compare.MOD, result=Compare.GREATER, mod_revision=0)
UPDATES = TxnRequest(success=[RequestOp(request_txn=update(key(b"/n/", at))) for at in HUNDRED])
SMALL_LISTS = TxnRequest(success=[RequestOp(request_range=prefix(b"/held/%06d" % at)) for at in HUNDRED])
SORTED_TEN = RangeRequest(**prefix(b"/held/000000"), sort_order="DESCEND", sort_target="MOD")


def nested(depth: int) -> TxnRequest:
    inner = update(b"/leader")
    for _ in range(depth):
        operations = [RequestOp(request_range=GET), RequestOp(request_txn=inner)]
        inner = TxnRequest(compare=inner.compare, success=operations)
    return inner


def big_list(count: int = 1, **fields: Any) -> Measure:
    return calls(RangeRequest(**prefix(b"/big/"), **fields), count)


def list_at_first_puts(field: str) -> Measure:
    """Measure a list with this field set to the revision at which each key had been put once."""
    return lambda side: big_list(1, **{field: 1 + len(in_transactions(side.scaled(BIG)))})(side)


def deletion(prev_kv: bool) -> Measure:
    def measure(side: Side) -> float:
        fill(side, b"/gone/", 20_000)
        return calls(DeleteRangeRequest(**prefix(b"/gone/"), prev_kv=prev_kv), 1)(side)

    return measure


def single_deletions(side: Side) -> float:
    requests = [
        TxnRequest(success=[RequestOp(request_delete_range={"key": key(b"/d/", at)}) for at in some])
        for some in in_transactions(fill(side, b"/d/", 2000))
    ]
    return side.timed(lambda: side.rpc.ask_all(requests), len(requests))


def replacing_large_values(side: Side) -> float:
    """The old values are in the page cache. `bench.large_writes` has them on the disk."""
    names = [key(b"/v/", at) for at in range(side.scaled(OPERATIONS))]
    side.rpc.ask_all([put(name, MEGABYTE) for name in names])
    side.rpc.ask(put(b"/v/last"))  # or a commit would write the last large value anew
    side.settle()
    return calls(puts(map(put, names)), 1)(side)


def old_get(side: Side) -> float:
    return calls(RangeRequest(key=GET.key, revision=revision(side)), 500)(side)


CASES: Cases = {
    small: {
        "get-1mb": calls(GET_MEGABYTE, 50),
        "get-at-revision": old_get,
        "put-1mb": calls(put(b"/mb", MEGABYTE), 10),
        "put-prev-kv": calls(put(b"/p", prev_kv=True), 200),
        "put-with-lease": calls(put(b"/leased", lease=1), 200),
        "put-ignore-value": calls(PutRequest(key=GET.key, ignore_value=True), 200),
        "txn-100-puts": calls(BATCH, 50),
        "txn-100-gets": calls(GETS, 100),
        "txn-100-compares": calls(COMPARES, 100),
        "txn-put-and-list-1000": calls(PUT_AND_LIST, 50),
        "txn-compare-range-10000": calls(TxnRequest(compare=[RANGE_COMPARE]), 10),
        "txn-nested-8": calls(nested(8), 200),
        "txn-100-nested": calls(UPDATES, 20),
    },
    large: {
        "list-100000": big_list(),
        "list-100000-stream": streamed(RangeRequest(**prefix(b"/big/"))),
        "list-100000-old-revision": list_at_first_puts("revision"),
        "list-100000-keys-only": big_list(keys_only=True),
        "list-100000-count": big_list(10, count_only=True),
        "list-100000-last-key": big_list(2, sort_order="DESCEND", sort_target="KEY", limit=1),
        "list-100000-newest-10": big_list(sort_order="DESCEND", sort_target="MOD", limit=10),
        "list-100000-by-create": big_list(sort_order="ASCEND", sort_target="CREATE"),
        "list-100000-by-value": big_list(sort_order="ASCEND", sort_target="VALUE"),
        "list-100000-min-mod": list_at_first_puts("min_mod_revision"),
        "list-100000-max-create": big_list(max_create_revision=10),
        "delete-20000": deletion(prev_kv=False),
        "delete-20000-prev-kv": deletion(prev_kv=True),
    },
    crowded: {
        "txn-100-deletions": single_deletions,
        "txn-100-puts-prev-kv": calls(puts(put(key(b"/b/", at), prev_kv=True) for at in HUNDRED), 40),
        "txn-100-small-lists": calls(SMALL_LISTS, 40),
        "list-10-sorted-64-clients": calls(SORTED_TEN, 3000, 64),
    },
    empty: {"txn-replace-100-values-of-1mb": replacing_large_values},
    three: {"follower-get": calls(GET, 300), "follower-update": calls(update(b"/leader"), 200)},
}
