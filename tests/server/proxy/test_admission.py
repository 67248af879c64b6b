"""Only a few of a connection's calls fetch records at once, and none while it reads nothing."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import grpc
import pytest

from pyetcd.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, TxnRequest
from pyetcd.server.proxy.admission import UNREAD_BYTES_MAX, Admission, Returns, returns_of
from pyetcd.server.proxy.kv import DELETE_RANGE, PUT, RANGE, TXN
from tests.interop.servers import Server
from tests.member import virtual_time
from tests.server.proxy.running import SECONDS, proxy

GET = {"request_range": {"key": b"a"}}


@pytest.mark.parametrize(
    ("path", "request_", "returns"),
    [
        (PUT, PutRequest(key=b"a"), None),
        (PUT, PutRequest(key=b"a", prev_kv=True), Returns.A_VALUE),
        (RANGE, RangeRequest(key=b"a"), Returns.A_VALUE),
        (RANGE, RangeRequest(key=b"a", range_end=b"b"), Returns.A_LIST),
        (RANGE, RangeRequest(key=b"a", range_end=b"b", count_only=True), None),
        (DELETE_RANGE, DeleteRangeRequest(key=b"a", range_end=b"b"), None),
        (DELETE_RANGE, DeleteRangeRequest(key=b"a", range_end=b"b", prev_kv=True), Returns.A_LIST),
        (TXN, TxnRequest(success=[GET], failure=[GET]), Returns.A_VALUE),
        (TXN, TxnRequest(failure=[{"request_txn": {"success": [GET, GET]}}]), Returns.A_LIST),
        ("/v3lockpb.Lock/Lock", PutRequest(), None),
    ],
)
def test_a_request_shows_what_its_response_may_have(path, request_, returns):
    assert returns_of(path, request_.SerializeToString()) is returns


def test_lists_wait_for_earlier_ones_and_for_their_reader_but_not_for_other_connections():
    async def scenario():
        unsent, begun = {1: 0, 2: 0}, []
        admission = Admission(
            asyncio.get_running_loop(), lambda meta: unsent[meta.connection], lambda: sum(unsent.values())
        )
        for call, connection in enumerate([1] * 7 + [2]):
            admission.enter(
                call, SimpleNamespace(connection=connection), Returns.A_LIST, partial(begun.append, call)
            )
        assert begun == [0, 1, 2, 3, 7]
        unsent[1] = UNREAD_BYTES_MAX + 1
        admission.leave(0)
        admission.leave(4)  # cancelled while it waits
        await asyncio.sleep(1)
        assert begun[5:] == []
        unsent[1] = 0
        await asyncio.sleep(1)
        assert begun[5:] == [5]

    virtual_time.run(scenario())


def test_connections_share_the_bounds_but_one_that_holds_nothing_gets_a_list():
    async def scenario():
        unsent, begun = dict.fromkeys(range(12), 0), []
        admission = Admission(
            asyncio.get_running_loop(), lambda meta: unsent[meta.connection], lambda: sum(unsent.values())
        )

        def ask(connection, count):
            for call in range(10 * connection, 10 * connection + count):
                meta = SimpleNamespace(connection=connection)
                admission.enter(call, meta, Returns.A_LIST, partial(begun.append, connection))

        for connection in range(5):
            ask(connection, 4)
        assert [begun.count(connection) for connection in range(5)] == [4, 4, 3, 1, 1]
        unsent.update(dict.fromkeys(range(5, 11), UNREAD_BYTES_MAX // 2))
        ask(5, 1)
        ask(11, 1)
        assert begun[13:] == [11]

    virtual_time.run(scenario())


def test_many_lists_of_one_connection_are_all_answered(member: Server, tmp_path: Path):
    member.put(b"listed", b"1")
    request = RangeRequest(key=b"listed", range_end=b"listee").SerializeToString()
    with (
        proxy("grpc-proxy", tmp_path, f"--endpoints={member.client_url}") as started,
        grpc.insecure_channel(started.address) as channel,
    ):
        calls = [channel.unary_unary(RANGE).future(request, timeout=SECONDS) for _ in range(200)]
        assert {RangeResponse.FromString(call.result()).count for call in calls} == {1}
