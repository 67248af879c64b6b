"""Flags that real etcd lacks, on a running member: rate limits by user and connection, and password
caching."""

from __future__ import annotations

import http.client
import json
import socket
import time
from collections.abc import Iterator, Sequence

import grpc
import pytest

from pyetcd.proto.rpc_pb2 import LeaseKeepAliveRequest, RangeRequest, WatchRequest
from tests.interop.servers import CHANNEL_OPTIONS, Etcd
from tests.support.server_calls import SECONDS, locked

A_SECOND = 20
RANGE = RangeRequest(key=b"k").SerializeToString()
Metadata = Sequence[tuple[str, str]]


def ranges(channel: grpc.Channel, count: int, metadata: Metadata = ()) -> list[tuple[str, str]]:
    """How so many requests at once end: code and text."""
    method = channel.unary_unary("/etcdserverpb.KV/Range")
    calls = [method.future(RANGE, metadata=metadata, timeout=SECONDS) for _ in range(count)]
    return [(call.code().name, call.details()) for call in calls]


def refused(ends: list[tuple[str, str]], of: str = "connection") -> int:
    told = ("RESOURCE_EXHAUSTED", f"etcdserver: too many requests of this {of}, at most 20 a second")
    assert set(ends) <= {("OK", ""), told}
    return ends.count(told)


@pytest.fixture(scope="module")
def by_connection(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcd]:
    etcd = Etcd(tmp_path_factory.mktemp("by-connection"), max_requests_per_connection=A_SECOND)
    yield etcd
    etcd.close()


@pytest.fixture(scope="module")
def by_user(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcd]:
    etcd = Etcd(tmp_path_factory.mktemp("by-user"), bcrypt_cost=4, max_requests_per_user=A_SECOND)
    yield etcd
    etcd.close()


def allowed_since(began: float) -> float:
    """A full bucket, and what has been refilled."""
    return A_SECOND * (1 + time.monotonic() - began)


def another(etcd: Etcd) -> grpc.Channel:
    return grpc.insecure_channel(f"127.0.0.1:{etcd.port}", options=CHANNEL_OPTIONS)


def test_a_connection_over_the_rate_limit_is_refused_and_others_are_served(by_connection: Etcd) -> None:
    with another(by_connection) as greedy, another(by_connection) as modest:
        began = time.monotonic()
        assert refused(ranges(greedy, 5 * A_SECOND)) >= 5 * A_SECOND - allowed_since(began)
        assert refused(ranges(modest, A_SECOND)) == 0


def test_a_caller_that_keeps_within_the_limit_is_never_refused(by_connection: Etcd) -> None:
    with another(by_connection) as channel:
        for pause in (0, 1.05, 1.05):  # in which the bucket fills again
            time.sleep(pause)
            assert refused(ranges(channel, A_SECOND)) == 0


def test_over_json_the_answer_is_429(by_connection: Etcd) -> None:
    """The requests are pipelined, so their rate does not depend on this process."""
    request = b'POST /v3/kv/range HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 14\r\n\r\n{"key":"aw=="}'
    told = []
    with (
        socket.create_connection(("127.0.0.1", by_connection.port), SECONDS) as connection,
        connection.makefile("rb") as answers,
    ):
        connection.sendall(request * 3 * A_SECOND)
        for _ in range(3 * A_SECOND):
            status = int(answers.readline().split()[1])
            size = int(http.client.parse_headers(answers)["content-length"])
            told.append((status, json.loads(answers.read(size))))
    statuses = [status for status, _ in told]
    assert statuses[:A_SECOND] == [200] * A_SECOND
    body = next(body for status, body in told if status == 429)
    assert body == {
        "code": 8,
        "message": "etcdserver: too many requests of this connection, at most 20 a second",
    }


def test_a_stream_over_the_rate_limit_is_ended(by_connection: Etcd) -> None:
    with another(by_connection) as channel:
        watch = channel.stream_stream("/etcdserverpb.Watch/Watch")
        requests = iter([WatchRequest(progress_request={}).SerializeToString()] * (50 * A_SECOND))
        with pytest.raises(grpc.RpcError) as told:
            list(watch(requests, timeout=SECONDS))
        assert told.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED


def test_renewals_are_never_refused(by_connection: Etcd) -> None:
    with another(by_connection) as channel:
        keep = channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")
        renewals = [LeaseKeepAliveRequest(ID=1).SerializeToString()] * (3 * A_SECOND)
        for _ in range(3):
            assert refused(ranges(channel, 5 * A_SECOND))
            assert len(list(keep(iter(renewals), timeout=SECONDS))) == len(renewals)


def test_a_user_has_one_limit_over_all_connections_and_others_theirs(by_user: Etcd) -> None:
    tokens = locked(by_user, "root", "greedy", "modest")
    greedy, modest = ((("token", tokens[name]),) for name in ("greedy", "modest"))
    with another(by_user) as one, another(by_user) as two:
        began = time.monotonic()
        counts = [refused(ranges(channel, 2 * A_SECOND, greedy), "user") for channel in (one, two)]
        assert sum(counts) >= 4 * A_SECOND - allowed_since(began)
        assert refused(ranges(one, A_SECOND, modest), "user") == 0


def test_a_wrong_token_gets_its_own_error_however_often_it_is_sent(by_user: Etcd) -> None:
    with another(by_user) as channel:
        ends = ranges(channel, 3 * A_SECOND, (("token", "wrong.1"),))
    assert set(ends) == {("UNAUTHENTICATED", "etcdserver: invalid auth token")}
