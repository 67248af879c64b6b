"""What a member remembers of its connections' requests."""

from __future__ import annotations

import pytest

from pyetcd._native import Meta
from pyetcd.member.telemetry.request_samples import CONNECTIONS_MAX, RequestSamples, prefix_of
from pyetcd.proto.plain_put import PlainGet, PlainPut, PlainPuts, PlainUpdate, Request
from pyetcd.proto.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    LeaseGrantRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from pyetcd.store.auth.caller import Caller

META = Meta(peer="10.0.0.1:5", authority="", headers=[], certificate_names=["apiserver"])
PUT = PlainPut(b"a/b", b"", 0)


@pytest.mark.parametrize(
    ("key", "prefix"),
    [
        (b"/registry/pods/default/web", b"/registry/pods/"),
        (b"/registry/", b"/registry/"),
        (b"tokens/secret", b"tokens/"),
        (b"/secret", b"*"),
        (b"secret", b"*"),
        (b"a/" + b"x" * 100 + b"/", b"a/"),
        (b"x" * 100 + b"/", b"*"),
    ],
)
def test_a_prefix_is_short_and_lacks_the_last_part_of_its_key(key: bytes, prefix: bytes) -> None:
    assert prefix_of(key) == prefix


@pytest.mark.parametrize(
    "write",
    [
        PUT,
        PUT.message(),
        PlainUpdate(1, PUT, True),
        PlainPuts([PUT]),
        DeleteRangeRequest(key=b"a/"),
        TxnRequest(compare=[Compare(key=b"lock/x")], success=[RequestOp(request_put=PUT.message())]),
        TxnRequest(compare=[Compare(key=b"a/b")], success=[RequestOp(request_txn=TxnRequest())]),
    ],
)
def test_the_first_write_with_a_key_is_a_sample(write: Request) -> None:
    samples = RequestSamples()
    for request in (LeaseGrantRequest(TTL=5), TxnRequest(), write):
        samples.write(META, None, request, 10)
    assert samples.clients[META.connection].writes.usual() == b"a/"


def test_a_few_large_writes_and_lists_outweigh_many_small_requests() -> None:
    samples = RequestSamples()
    for _ in range(20):
        samples.write(META, None, PlainPut(b"large/key", b"", 0), 100_000)
        samples.read(META, None, RangeRequest(key=b"listed/", range_end=b"listed0"))
        for _ in range(30):
            samples.write(META, None, PlainPut(b"small/key", b"", 0), 100)
            samples.read(META, None, PlainGet(b"small/key", False))
    client = samples.clients[META.connection]
    assert (client.writes.usual(), client.reads.usual(), client.watches.usual()) == (
        b"large/",
        b"listed/",
        b"",
    )
    for _ in range(500):
        samples.read(META, None, PlainGet(b"small/key", False))
    assert client.reads.usual() == b"small/"


def test_the_certificate_names_a_connection_without_a_user() -> None:
    samples = RequestSamples()
    samples.watch(META, None, b"")
    assert samples.clients[META.connection].user == "apiserver"
    samples.watch(META, Caller("ann", 1), b"")
    assert samples.clients[META.connection].user == "ann"


def test_connections_that_come_and_go_take_bounded_memory_and_displace_nobody() -> None:
    samples = RequestSamples()
    samples.watch(META, None, b"old/")
    for port in range(CONNECTIONS_MAX + 10):
        samples.write(Meta(peer=f"10.0.0.2:{port}", authority="", headers=[]), None, PUT, 10)
    assert len(samples.clients) == CONNECTIONS_MAX
    samples.keep({META.connection})
    assert [client.watches.usual() for client in samples.clients.values()] == [b"old/"]
