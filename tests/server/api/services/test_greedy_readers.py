"""A member, as a process, beside a client that asks for much and reads nothing."""

from __future__ import annotations

import http.client
import json
import socket
import time
import urllib.request
from contextlib import ExitStack, closing

import grpc
import pytest
from google.protobuf.json_format import ParseDict
from h2.connection import H2Connection
from h2.events import StreamReset, TrailersReceived
from wsproto import ConnectionType, WSConnection
from wsproto.events import Request, TextMessage

from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    CompactionResponse,
    DeleteRangeRequest,
    DeleteRangeResponse,
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
    RangeRequest,
    RangeResponse,
    RangeStreamResponse,
    RequestOp,
    SnapshotRequest,
    TxnRequest,
    TxnResponse,
    WatchRequest,
    WatchResponse,
)
from tests.interop.servers import Etcd
from tests.support.real_time import again_if_late, within
from tests.support.waiting import until

BUDGET, KEYS, VALUE = 16 << 20, 200, bytes(range(250)) * 400
SMALL_KEYS = 3000
ALL = RangeRequest(key=b"k", range_end=b"l")
ALL_JSON = b'{"key": "aw==", "range_end": "bA=="}'
TXN_JSON = b'{"success": [{"request_range": %b}]}' % ALL_JSON
LEASE, LEASED_KEYS = 7, [(b"m%03d" % number).ljust(10_000, b".") for number in range(200)]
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
    "transaction of many lists": ("KV/Txn", TxnRequest(success=[{"request_range": ALL}] * 64)),
    "write with many lists": (
        "KV/Txn",
        TxnRequest(success=[{"request_put": {"key": b"a"}}, *[{"request_range": ALL}] * 64]),
    ),
    "update that fails": (
        "KV/Txn",
        TxnRequest(
            compare=[{"key": b"k000", "target": "MOD", "mod_revision": 1}],
            success=[{"request_put": {"key": b"k000"}}],
            failure=[{"request_range": {"key": b"k000"}}],
        ),
    ),
    "last keys": ("KV/Range", RangeRequest(key=b"k", range_end=b"l", sort_order="DESCEND", limit=KEYS)),
    "keys of a lease": ("Lease/LeaseTimeToLive", LeaseTimeToLiveRequest(ID=LEASE, keys=True)),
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
    member.put(b"large", VALUE * 14)
    member.call("Lease/LeaseGrant", LeaseGrantRequest(ID=LEASE, TTL=3600), LeaseGrantResponse)
    for first in range(0, len(LEASED_KEYS), 100):
        puts = [{"request_put": {"key": key, "lease": LEASE}} for key in LEASED_KEYS[first : first + 100]]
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
        for number in range(
            {"snapshot": 8, "stream": 40, "watch": 40}.get(kind, 40 if "many" in kind else 400)
        ):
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


@pytest.mark.parametrize(("path", "body"), [("range", ALL_JSON), ("txn", TXN_JSON)])
def test_a_json_list_costs_little_while_it_is_not_read_and_equals_that_of_grpc(member, path, body):
    with closing(http.client.HTTPConnection("127.0.0.1", member.port)) as connection:
        connection.request("POST", f"/v3/kv/{path}", body)
        until(lambda: unsent_bytes(member) > BUDGET // 32)
        expected = listed(member)
        assert unsent_bytes(member) < BUDGET // 2
        answer = json.load(connection.getresponse())
    assert_lists(answer["responses"][0]["response_range"] if path == "txn" else answer, expected)


def assert_lists(answer, expected):
    found = ParseDict(answer, RangeResponse())
    assert (list(found.kvs), found.count) == (list(expected.kvs), KEYS)


def test_a_list_over_a_websocket_costs_little_while_it_is_not_read(member):
    frames, texts = WSConnection(ConnectionType.CLIENT), []
    with socket.create_connection(("127.0.0.1", member.port)) as connection:
        connection.sendall(frames.send(Request(host="127.0.0.1", target="/v3/kv/txn")))
        while not list(frames.events()):
            frames.receive_data(connection.recv(1))
        connection.sendall(frames.send(TextMessage(TXN_JSON.decode())))
        until(lambda: unsent_bytes(member) > BUDGET // 32)
        expected = listed(member)
        assert unsent_bytes(member) < BUDGET // 2
        while data := connection.recv(1 << 20):
            frames.receive_data(data)
            texts += [event for event in frames.events() if isinstance(event, TextMessage)]
    assert [text.message_finished for text in texts] == [False] * (len(texts) - 1) + [True]
    assert_lists(json.loads("".join(text.data for text in texts))["responses"][0]["response_range"], expected)


def test_the_keys_of_a_lease_come_in_pieces(member):
    request = LeaseTimeToLiveRequest(ID=LEASE, keys=True)
    answer = member.call("Lease/LeaseTimeToLive", request, LeaseTimeToLiveResponse)
    assert (sorted(answer.keys), answer.grantedTTL) == (LEASED_KEYS, 3600)


def ask_without_reading(member, path, request):
    """Return the connection of one call, and its client, which has opened no window yet."""
    client, message = H2Connection(), request.SerializeToString()
    client.initiate_connection()
    head = {":method": "POST", ":scheme": "http", ":authority": "a", ":path": f"/etcdserverpb.{path}"}
    client.send_headers(1, [*head.items(), ("content-type", "application/grpc")])
    client.send_data(1, len(message).to_bytes(5, "big") + message, end_stream=True)
    connection = socket.create_connection(("127.0.0.1", member.port))
    connection.sendall(client.data_to_send())
    return connection, client


DELETIONS = {"key": "aw==", "range_end": "bA==", "prev_kv": True, "start_revision": KEYS + 2}


@pytest.fixture(scope="module")
def emptied(tmp_path_factory):
    """A member whose last revision has deleted more values than its budget."""
    with closing(Etcd(tmp_path_factory.mktemp("emptied"), memory_budget_bytes=BUDGET)) as member:
        for number in range(KEYS):
            member.put(b"k%03d" % number, VALUE)
        member.call("KV/DeleteRange", DeleteRangeRequest(key=b"k", range_end=b"l"), DeleteRangeResponse)
        yield member


def assert_all_deletions(response):
    found = [(event.kv.key, event.prev_kv.value) for event in response.events]
    assert found == [(b"k%03d" % number, VALUE) for number in range(KEYS)]


def test_a_revision_beyond_the_budget_costs_little_while_it_is_not_read_and_is_one_message(emptied):
    request = ParseDict({"create_request": DELETIONS}, WatchRequest())
    options = [("grpc.max_receive_message_length", -1)]
    with ExitStack() as stack:
        for _ in range(3):
            stack.enter_context(ask_without_reading(emptied, "Watch/Watch", request)[0])
        until(lambda: unsent_bytes(emptied) > BUDGET // 32)
        channel = stack.enter_context(grpc.insecure_channel(f"127.0.0.1:{emptied.port}", options))
        responses = channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([request.SerializeToString()]))
        assert WatchResponse.FromString(next(responses)).created
        assert_all_deletions(WatchResponse.FromString(next(responses)))
        assert unsent_bytes(emptied) < BUDGET // 2
    until(lambda: unsent_bytes(emptied) == 0)


def test_such_a_revision_is_one_line_of_json(emptied):
    with closing(http.client.HTTPConnection("127.0.0.1", emptied.port)) as connection:
        connection.request("POST", "/v3/watch", json.dumps({"create_request": DELETIONS}))
        until(lambda: unsent_bytes(emptied) > BUDGET // 32)
        assert unsent_bytes(emptied) < BUDGET // 2
        lines = connection.getresponse()
        assert json.loads(lines.readline())["result"]["created"]
        assert_all_deletions(ParseDict(json.loads(lines.readline())["result"], WatchResponse()))


def test_such_a_revision_is_one_message_of_a_websocket(emptied):
    frames, texts = WSConnection(ConnectionType.CLIENT), [[]]
    with socket.create_connection(("127.0.0.1", emptied.port)) as connection:
        connection.sendall(frames.send(Request(host="127.0.0.1", target="/v3/watch")))
        while not list(frames.events()):
            frames.receive_data(connection.recv(1))
        connection.sendall(frames.send(TextMessage(json.dumps({"create_request": DELETIONS}))))
        while len(texts) < 3:
            frames.receive_data(connection.recv(1 << 20))
            for event in frames.events():
                texts[-1].append(event.data)
                texts += [[]] * event.message_finished
    assert_all_deletions(ParseDict(json.loads("".join(texts[1]))["result"], WatchResponse()))


def test_a_write_whose_unread_answer_is_overtaken_by_a_compaction_is_not_called_refused(tmp_path):
    with closing(Etcd(tmp_path, memory_budget_bytes=BUDGET)) as member:
        for number in range(KEYS):
            member.put(b"k%03d" % number, VALUE)
        request = DeleteRangeRequest(key=b"k", range_end=b"l", prev_kv=True)
        connection, client = ask_without_reading(member, "KV/DeleteRange", request)
        with connection:
            until(lambda: unsent_bytes(member) > 0 and not member.range(b"k", b"l").count)
            compaction = CompactionRequest(revision=member.put(b"a", b""), physical=True)
            member.call("KV/Compact", compaction, CompactionResponse)
            assert unsent_bytes(member) < BUDGET
            client.increment_flow_control_window(1 << 30)
            client.increment_flow_control_window(1 << 30, 1)
            events = []
            while not any(isinstance(event, TrailersReceived | StreamReset) for event in events):
                connection.sendall(client.data_to_send())
                events = client.receive_data(connection.recv(1 << 20))
        (trailers,) = [dict(event.headers) for event in events if isinstance(event, TrailersReceived)]
        assert trailers[b"grpc-message"] == b"etcdserver: request timed out"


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
    """The member, while unread values exceed the budget."""
    with ExitStack() as connections:
        for _ in range(14):
            connections.enter_context(ask_without_reading(member, "KV/Range", RangeRequest(key=b"large"))[0])
        until(lambda: unsent_bytes(member) > BUDGET)
        yield member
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
