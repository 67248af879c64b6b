"""etcdctl's retries, against a server that counts and refuses requests."""

from __future__ import annotations

import json
import re
import socket
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from queue import SimpleQueue
from threading import Barrier, Event
from unittest.mock import Mock

import grpc
import pytest

from pyetcd.cli.etcdctl.connection import client as connection
from pyetcd.cli.etcdctl.connection.client import CallError, Client, Deadline
from pyetcd.net.dialing import keepalive
from pyetcd.proto import rpc_pb2
from tests.cli.etcdctl.ctl_runner import Etcdctl


class Counting(grpc.GenericRpcHandler):
    """Answers every call with `status`, or the first `refusals` of them, and remembers what was called.
    Questions for its health do not count: with several endpoints each is asked whether it answers at all."""

    def __init__(self, status: grpc.StatusCode, message: str, refusals: int = 1000) -> None:
        self.status = status
        self.message = message
        self.refusals = refusals
        self.calls: list[str] = []

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler | None:
        if details.method.startswith("/grpc.health."):
            return None

        def refuse(request: bytes, context: grpc.ServicerContext) -> bytes:
            self.calls.append(details.method)
            if self.status is not grpc.StatusCode.OK and len(self.calls) <= self.refusals:
                context.abort(self.status, self.message)
            return rpc_pb2.RangeResponse(count=1).SerializeToString()

        return grpc.unary_unary_rpc_method_handler(refuse)


@pytest.fixture
def serve() -> Iterator[object]:
    servers: list[grpc.Server] = []

    def start(handler: Counting) -> str:
        server = grpc.server(ThreadPoolExecutor(2), handlers=[handler])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        servers.append(server)
        return f"127.0.0.1:{port}"

    yield start
    for server in servers:
        server.stop(None)


def test_a_write_is_never_sent_twice(serve) -> None:  # type: ignore[no-untyped-def]
    handlers = [Counting(grpc.StatusCode.UNAVAILABLE, "etcdserver: leader changed") for _ in range(2)]
    both = Etcdctl(",".join(serve(handler) for handler in handlers))
    for command, stdin in ((["put", "a", "b"], b""), (["del", "a"], b""), (["txn"], b"\nput a b\n\n\n")):
        ran = both(*command, stdin=stdin)
        assert (ran.code, ran.err) == (1, b"Error: etcdserver: leader changed\n")
    assert sum(len(handler.calls) for handler in handlers) == 3


def test_what_a_proxy_says_of_its_own_loss_does_not_have_a_write_sent_again(serve) -> None:  # type: ignore[no-untyped-def]
    """Go's gRPC proxy passes on what grpc-go says of a connection that broke while it waited."""
    lost = 'connection error: desc = "error reading from server: EOF"'
    proxies = [Counting(grpc.StatusCode.UNAVAILABLE, lost) for _ in range(2)]
    ran = Etcdctl(",".join(serve(proxy) for proxy in proxies))("put", "a", "b", "--command-timeout=2s")
    assert (ran.code, ran.err) == (1, f"Error: rpc error: code = Unavailable desc = {lost}\n".encode())
    assert sum(len(proxy.calls) for proxy in proxies) == 1


def test_an_endpoint_that_accepts_and_never_answers_is_passed_over(serve) -> None:  # type: ignore[no-untyped-def]
    """As a stopped server does, for which the kernel accepts. The second one gets even a write."""
    good = Counting(grpc.StatusCode.OK, "")
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        silent.listen()
        both = Etcdctl(f"127.0.0.1:{silent.getsockname()[1]},{serve(good)}")
        for command in (["get", "a"], ["put", "a", "b"], ["lease", "list"]):
            assert both(*command, "--command-timeout=30s", "--dial-timeout=60s").code == 0, command
    assert len(good.calls) == 3


def test_one_silent_endpoint_is_asked_until_the_time_is_over() -> None:
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        silent.listen()
        ran = Etcdctl(f"127.0.0.1:{silent.getsockname()[1]}")("get", "a", "--command-timeout=200ms")
    assert (ran.code, ran.err) == (1, b"Error: context deadline exceeded\n")


def test_what_failed_is_told_in_a_log_line_as_clientv3_writes_it(serve) -> None:  # type: ignore[no-untyped-def]
    refusing = Counting(grpc.StatusCode.PERMISSION_DENIED, "etcdserver: permission denied")
    endpoint = serve(refusing)
    etcdctl = Etcdctl("")
    command = etcdctl.command("get", "a", f"--endpoints=http://{endpoint}")
    done = subprocess.run(command, capture_output=True, env=etcdctl.variables(), timeout=60)
    note, error = done.stderr.splitlines()
    assert error == b"Error: etcdserver: permission denied"
    told = json.loads(note)
    assert list(told) == [
        *("level", "ts", "logger", "caller", "msg", "target", "method", "attempt", "error"),
    ]
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z", told.pop("ts"))
    assert re.fullmatch(rf"etcd-endpoints://0x[0-9a-f]+/{endpoint}", told.pop("target"))
    assert told == {
        "level": "warn",
        "logger": "etcd-client",
        "caller": "v3/retry_interceptor.go:68",
        "msg": "retrying of unary invoker failed",
        "method": "/etcdserverpb.KV/Range",
        "attempt": 0,
        "error": "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
    }


def test_a_read_is_tried_at_the_next_endpoint(serve) -> None:  # type: ignore[no-untyped-def]
    bad = Counting(grpc.StatusCode.UNAVAILABLE, "etcdserver: leader changed")
    good = Counting(grpc.StatusCode.OK, "")
    both = Etcdctl(f"{serve(bad)},{serve(good)}")
    for tried in range(1, 31):  # each begins at any of them
        ran = both("get", "a", "-w", "json")
        assert (ran.code, ran.out) == (0, b'{"count":1}\n')
        assert len(good.calls) == tried
        if bad.calls:
            break
    assert len(bad.calls) == 1


def test_calls_begin_at_any_endpoint(serve) -> None:  # type: ignore[no-untyped-def]
    handlers = [Counting(grpc.StatusCode.OK, ""), Counting(grpc.StatusCode.OK, "")]
    both = Etcdctl(",".join(serve(handler) for handler in handlers))
    for _ in range(30):
        assert both("put", "a", "b").code == 0
        if all(handler.calls for handler in handlers):
            break
    assert all(handler.calls for handler in handlers)


def test_a_refusal_that_will_not_change_is_final_for_reads_too(serve) -> None:  # type: ignore[no-untyped-def]
    refusing = Counting(grpc.StatusCode.PERMISSION_DENIED, "etcdserver: permission denied")
    ran = Etcdctl(serve(refusing))("get", "a")
    assert (ran.code, ran.err) == (1, b"Error: etcdserver: permission denied\n")
    assert len(refusing.calls) == 1


def test_a_read_gives_up_after_a_hundred_refusals(serve) -> None:  # type: ignore[no-untyped-def]
    refusing = Counting(grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")
    ran = Etcdctl(serve(refusing))("get", "a", "--command-timeout=60s")
    assert (ran.code, ran.err) == (1, b"Error: etcdserver: no leader\n")
    assert len(refusing.calls) == 100


def test_a_write_refused_because_users_have_changed_meanwhile_is_asked_again(serve) -> None:  # type: ignore[no-untyped-def]
    """Nothing has been written then. Nobody has logged in: whoever it is, a certificate tells."""
    changed = (grpc.StatusCode.INVALID_ARGUMENT, "etcdserver: revision of auth store is old")
    busy = Counting(*changed, refusals=3)
    assert Etcdctl(serve(busy))("put", "a", "b").code == 0
    assert busy.calls == ["/etcdserverpb.KV/Put"] * 4
    refusing = Counting(*changed)
    ran = Etcdctl(serve(refusing))("put", "a", "b", "--command-timeout=60s")
    assert (ran.code, ran.err) == (1, b"Error: etcdserver: revision of auth store is old\n")
    assert len(refusing.calls) == 100


def test_a_token_that_was_given_is_not_asked_for_again(serve) -> None:  # type: ignore[no-untyped-def]
    refusing = Counting(grpc.StatusCode.UNAUTHENTICATED, "etcdserver: invalid auth token")
    ran = Etcdctl(serve(refusing))("put", "a", "b", "--auth-jwt-token=t")
    assert (ran.code, ran.err) == (1, b"Error: etcdserver: invalid auth token\n")
    assert len(refusing.calls) == 1


def test_an_unknown_error_is_shown_as_grpc_shows_it(serve) -> None:  # type: ignore[no-untyped-def]
    refusing = Counting(grpc.StatusCode.UNKNOWN, "strange")
    assert Etcdctl(serve(refusing))("get", "a").err == b"Error: rpc error: code = Unknown desc = strange\n"


def test_the_time_of_a_command_ends_its_tries(serve) -> None:  # type: ignore[no-untyped-def]
    refusing = Counting(grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")
    ran = Etcdctl(serve(refusing))("get", "a", "--command-timeout=300ms")
    assert (ran.code, ran.err) == (1, b"Error: context deadline exceeded\n")
    assert len(refusing.calls) < 100


def test_two_streams_that_lose_one_endpoint_both_move_to_the_other(monkeypatch):
    dialled = []

    def dial(client, target):
        dialled.append(Mock(stream=Mock(return_value=target.name)))
        return dialled[-1]

    monkeypatch.setattr(Client, "_dial", dial)
    monkeypatch.setattr(connection, "FIRST_ROUND_SECONDS", 3600)  # one at a time
    client = Client(Mock(dial_timeout=2.0, username="", token=""), ["a:1", "b:1"])
    with ThreadPoolExecutor(1) as keeper:
        lost = client.stream("/watch", Deadline())
        assert keeper.submit(client.stream, "/renew", Deadline()).result() == lost
        keeper.submit(client.next_endpoint).result()
    client.next_endpoint()
    assert client.stream("/watch", Deadline()) != lost
    client.next_endpoint()
    assert client.stream("/watch", Deadline()) == lost
    probes = [channel.unary.call_count for channel in dialled]
    assert probes == [2, 1], "it is probed again, on the channel that knows how often it may ping"

    client.next_endpoint()
    with monkeypatch.context() as patch:
        patch.setattr(connection, "silence", lambda *_: "silent")
        with pytest.raises(CallError, match="silent"):
            client.stream("/watch", Deadline())
    client.stream("/watch", Deadline())
    assert len(dialled) == 3, "a silent channel is replaced"


@pytest.mark.parametrize(("flags", "meant"), [((2, 6), (10, 6)), ((30, 0), (30, 20)), ((0, 6), (0, 6))])
def test_the_keepalive_flags_have_grpcs_minimum_and_default(flags, meant):
    assert keepalive(*flags) == meant


@pytest.mark.parametrize("answering", range(3))
def test_a_slow_endpoint_is_still_awaited_while_the_others_are_probed(monkeypatch, answering):
    """On a long link, each endpoint needs more than its head start."""
    dialled, all_probed, ended = [], Barrier(3, timeout=20), Event()

    def silence(channel, seconds):
        assert seconds == 7, "each gets the whole dial timeout"
        all_probed.wait()
        if channel is not dialled[answering]:
            ended.wait()

    def dial(client, target):
        dialled.append(channel := Mock())
        return channel

    monkeypatch.setattr(Client, "_dial", dial)
    monkeypatch.setattr(connection, "silence", silence)
    client = Client(Mock(dial_timeout=7, username="", token=""), ["a:1", "b:1", "c:1"])
    try:
        streams = [client.stream("/watch", Deadline()) for _ in range(2)]
    finally:
        ended.set()
    assert streams == [dialled[answering].stream.return_value] * 2


def test_other_threads_keep_the_token_while_one_logs_in_again(monkeypatch):
    channel, kept = Mock(), []
    channel.unary.return_value = rpc_pb2.AuthenticateResponse(token="old").SerializeToString()
    monkeypatch.setattr(Client, "_dial", lambda *_: channel)
    settings = Mock(
        dial_timeout=2.0, username="u", password="p", token="", send_bytes_max=99, recv_bytes_max=0
    )
    client = Client(settings, ["a:1"])

    def log_in(path, payload, metadata, seconds):
        assert "token" not in dict(metadata), "a server refuses a login with a stale token"
        kept.append(client.token)
        return rpc_pb2.AuthenticateResponse(token="new").SerializeToString()

    channel.unary.side_effect = log_in
    for _ in range(2):
        client.stream("/watch", Deadline())
    assert (kept, client.token) == (["old"], "new")


def test_a_refusing_endpoint_is_probed_again_while_another_is_silent(monkeypatch):
    frozen, refusing, restarted, ended = Mock(), Mock(), Mock(), Event()

    def silence(channel, seconds):
        if channel is frozen:
            ended.wait(20)
        return None if channel is restarted else "no answer"

    monkeypatch.setattr(Client, "_dial", Mock(side_effect=[frozen, refusing, restarted]))
    monkeypatch.setattr(connection, "silence", silence)
    client = Client(Mock(dial_timeout=2.0, username="", token=""), ["a:1", "b:1"])
    assert client.stream("/watch", Deadline()) is restarted.stream.return_value
    ended.set()


def test_a_head_start_fits_the_deadline_and_grows_for_an_endpoint_that_was_slow(monkeypatch):
    """Otherwise a learner nearby would always answer before a distant voter."""
    waits = []

    class Results(SimpleQueue):
        def get(self, timeout):
            waits.append(timeout)
            return super().get()

    monkeypatch.setattr(Client, "_dial", Mock())
    monkeypatch.setattr(connection, "SimpleQueue", Results)
    monkeypatch.setattr(connection, "monotonic", count(step=3).__next__)  # each probe takes 3 s
    client = Client(Mock(dial_timeout=5.0, username="", token=""), ["a:1", "b:1"])
    for deadline in (Deadline(), Mock(cap=lambda seconds: min(seconds, 0.4)), Deadline()):
        client.stream("/watch", deadline)
        client.next_endpoint()
    assert waits == [0.5, 0.2, 3.5]
