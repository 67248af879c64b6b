"""Which endpoint etcdctl's client uses, with fake channels."""

import gc
import weakref
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from queue import SimpleQueue
from threading import Barrier, Event
from unittest.mock import Mock

import pytest

from pyetcd.cli.etcdctl.connection import balancer
from pyetcd.cli.etcdctl.connection.balancer import Balancer, CallError
from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.net.dialing import Deadline, keepalive
from pyetcd.proto import rpc_pb2
from tests.support.waiting import HANG_SECONDS


def test_two_streams_that_lose_one_endpoint_both_move_to_the_other(monkeypatch):
    dialled = []

    def dial(_, target):
        dialled.append(Mock(stream=Mock(return_value=target.name)))
        return dialled[-1]

    monkeypatch.setattr(Balancer, "_dial", dial)
    monkeypatch.setattr(balancer, "FIRST_ROUND_SECONDS", 3600)  # one at a time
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
        patch.setattr(balancer, "silence", lambda *_: "silent")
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
    dialled, all_probed, ended = [], Barrier(3, timeout=HANG_SECONDS), Event()

    def silence(channel, seconds):
        assert seconds == 7, "each gets the whole dial timeout"
        all_probed.wait()
        if channel is not dialled[answering]:
            ended.wait()

    def dial(_, target):
        dialled.append(channel := Mock())
        return channel

    monkeypatch.setattr(Balancer, "_dial", dial)
    monkeypatch.setattr(balancer, "silence", silence)
    client = Client(Mock(dial_timeout=7, username="", token=""), ["a:1", "b:1", "c:1"])
    try:
        streams = [client.stream("/watch", Deadline()) for _ in range(2)]
    finally:
        ended.set()
    assert streams == [dialled[answering].stream.return_value] * 2


def test_other_threads_keep_the_token_while_one_logs_in_again(monkeypatch):
    channel, kept = Mock(), []
    channel.unary.return_value = rpc_pb2.AuthenticateResponse(token="old").SerializeToString()
    monkeypatch.setattr(Balancer, "_dial", lambda *_: channel)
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
            ended.wait(HANG_SECONDS)
        return None if channel is restarted else "no answer"

    monkeypatch.setattr(Balancer, "_dial", Mock(side_effect=[frozen, refusing, restarted]))
    monkeypatch.setattr(balancer, "silence", silence)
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

    monkeypatch.setattr(Balancer, "_dial", Mock())
    monkeypatch.setattr(balancer, "SimpleQueue", Results)
    monkeypatch.setattr(balancer, "monotonic", count(step=3).__next__)  # each probe takes 3 s
    client = Client(Mock(dial_timeout=5.0, username="", token=""), ["a:1", "b:1"])
    near = Mock(cap=lambda seconds: min(seconds, 0.4))
    for deadline in (Deadline(), near, Deadline(), near):
        client.stream("/watch", deadline)
        client.next_endpoint()
    assert waits == [0.5, 0.2, 3.5, 0.2]


def test_a_silent_channel_is_freed_without_the_garbage_collector(monkeypatch):
    """Otherwise a long outage would use up the file descriptors."""
    alive = weakref.WeakSet()

    class Channel:
        def __init__(self, target):
            alive.add(self)

    monkeypatch.setattr(Balancer, "_dial", Channel)
    monkeypatch.setattr(balancer, "silence", lambda *_: "silent")
    monkeypatch.setattr(balancer, "start_new_thread", lambda probe, arguments: probe(*arguments))
    gc.disable()
    try:
        with pytest.raises(CallError, match="silent"):
            Balancer(Mock(dial_timeout=2.0), ["a:1", "b:1"]).channel(Deadline())
        assert not alive
    finally:
        gc.enable()
