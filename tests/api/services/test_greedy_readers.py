"""A member, as a process, beside a client that asks for much and reads nothing."""

from __future__ import annotations

import http.client
import json
import socket
import time
import urllib.request
from contextlib import closing

import grpc
import pytest
from h2.connection import H2Connection

from pyetcd.proto.rpc_pb2 import (
    RangeRequest,
    RangeResponse,
    RangeStreamResponse,
    RequestOp,
    SnapshotRequest,
    TxnRequest,
    TxnResponse,
    WatchRequest,
)
from tests.interop.servers import Etcd
from tests.support.real_time import again_if_late, within
from tests.support.waiting import until

BUDGET, KEYS, VALUE = 16 << 20, 200, bytes(range(250)) * 400
SMALL_KEYS = 3000
ALL = RangeRequest(key=b"k", range_end=b"l")
ALL_JSON = b'{"key": "aw==", "range_end": "bA=="}'
WHOLE_JSON = b'{"success": [{"request_range": %b}]}' % ALL_JSON
GREEDY = {
    "list": ("KV/Range", ALL),
    "get": ("KV/Range", RangeRequest(key=b"k000")),
    "snapshot": ("Maintenance/Snapshot", SnapshotRequest()),
    "stream": ("KV/RangeStream", ALL),
    "transaction": (
        "KV/Txn",
        TxnRequest(success=[RequestOp(request_range={"key": b"k", "range_end": b"k01"})]),
    ),
    "write": (
        "KV/Txn",
        TxnRequest(
            success=[{"request_put": {"key": b"a"}}, {"request_range": {"key": b"k", "range_end": b"k01"}}]
        ),
    ),
    "watch": (
        "Watch/Watch",
        WatchRequest(create_request={"key": b"k", "range_end": b"l", "start_revision": 1}),
    ),
}


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    member = Etcd(tmp_path_factory.mktemp("member"), memory_budget_bytes=BUDGET)
    for number in range(KEYS):
        member.put(b"k%03d" % number, VALUE)
    for first in range(0, SMALL_KEYS, 100):
        puts = [{"request_put": {"key": b"s%d" % (first + n), "value": VALUE[:500]}} for n in range(100)]
        member.call("KV/Txn", TxnRequest(success=puts), TxnResponse)
    yield member
    member.close()


def unsent_bytes(member):
    with urllib.request.urlopen(member.client_url + "/metrics") as page:
        lines = page.read().decode().splitlines()
    return next(float(line.split()[1]) for line in lines if 'wire_held_bytes{part="responses"}' in line)


def listed(member):
    address = member.client_url.removeprefix("http://")
    with grpc.insecure_channel(address, [("grpc.max_receive_message_length", -1)]) as channel:
        answer = channel.unary_unary("/etcdserverpb.KV/Range")(ALL.SerializeToString(), timeout=60)
    return RangeResponse.FromString(answer)


@pytest.mark.parametrize("kind", GREEDY)
def test_a_greedy_reader_stays_within_the_budget_and_others_still_get_a_larger_list(member, kind):
    path, request = GREEDY[kind]
    host, port = member.client_url.removeprefix("http://").split(":")
    client, message = H2Connection(), request.SerializeToString()
    client.initiate_connection()
    head = {":method": "POST", ":scheme": "http", ":authority": host, ":path": f"/etcdserverpb.{path}"}
    with socket.create_connection((host, int(port))) as connection:
        for number in range({"snapshot": 8, "stream": 40, "watch": 40}.get(kind, 400)):
            client.send_headers(2 * number + 1, [*head.items(), ("content-type", "application/grpc")])
            client.send_data(2 * number + 1, len(message).to_bytes(5, "big") + message, end_stream=True)
            connection.sendall(client.data_to_send())
            if kind == "watch":  # so that they share no messages
                member.range(b"nothing")
        until(lambda: unsent_bytes(member) > BUDGET // 8)
        for _ in range(3):
            answer = listed(member)
            assert ([kv.value for kv in answer.kvs], answer.count) == ([VALUE] * KEYS, KEYS)
            assert unsent_bytes(member) < BUDGET
    until(lambda: unsent_bytes(member) == 0)


def test_a_json_response_counts_until_its_client_has_gone(member):
    host, port = member.client_url.removeprefix("http://").split(":")
    connection = http.client.HTTPConnection(host, int(port))
    connection.request("POST", "/v3/kv/txn", WHOLE_JSON)
    until(lambda: unsent_bytes(member) > KEYS * len(VALUE))
    assert listed(member).count == KEYS
    connection.close()
    until(lambda: unsent_bytes(member) == 0)


def test_a_json_list_costs_little_while_it_is_not_read_and_equals_one_that_is_built_whole(member):
    connection = http.client.HTTPConnection("127.0.0.1", member.port)
    connection.request("POST", "/v3/kv/range", ALL_JSON)
    until(lambda: unsent_bytes(member) > BUDGET // 32)
    assert listed(member).count == KEYS
    assert unsent_bytes(member) < BUDGET // 2
    in_pieces = json.load(connection.getresponse())
    connection.request("POST", "/v3/kv/txn", WHOLE_JSON)
    whole = json.load(connection.getresponse())
    assert in_pieces == whole["responses"][0]["response_range"] | {"header": whole["header"]}
    connection.close()


@again_if_late
def test_the_timeout_of_a_json_list_does_not_cover_its_download(member):
    with closing(http.client.HTTPConnection("127.0.0.1", member.port)) as connection:
        with within(3):
            connection.request("POST", "/v3/kv/range", ALL_JSON, {"Grpc-Timeout": "3S"})
            response = connection.getresponse()
            assert response.status == 200
        time.sleep(3.1)
        assert len(json.load(response)["kvs"]) == KEYS


@pytest.fixture
def without_room(member):
    """The member, while one unread response is larger than the budget."""
    connection = http.client.HTTPConnection("127.0.0.1", member.port)
    connection.request("POST", "/v3/kv/txn", WHOLE_JSON)
    until(lambda: unsent_bytes(member) > BUDGET)
    yield member
    connection.close()
    until(lambda: unsent_bytes(member) == 0)


def test_a_list_of_small_values_does_not_wait_for_another_client(without_room):
    assert len(without_room.range(b"s", b"t").kvs) == SMALL_KEYS


def test_a_range_stream_does_not_wait_for_another_client(without_room):
    messages = without_room.channel.unary_stream("/etcdserverpb.KV/RangeStream")(ALL.SerializeToString())
    kvs = [kv for message in messages for kv in RangeStreamResponse.FromString(message).range_response.kvs]
    assert [(kv.key, kv.value) for kv in kvs] == [(b"k%03d" % number, VALUE) for number in range(KEYS)]
    with urllib.request.urlopen(without_room.client_url + "/metrics") as page:
        assert (
            b'flow_control_total{outcome="waited",reason="memory to send ahead of a client"}' in page.read()
        )
