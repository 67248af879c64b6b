"""The proxy merges renewals, but answers each request only with one that it has sent afterwards."""

from __future__ import annotations

from unittest.mock import Mock

from pyetcd.proto.errors import UNAVAILABLE
from pyetcd.proto.retries import TURNED_AWAY
from pyetcd.proto.rpc_pb2 import LeaseKeepAliveResponse
from pyetcd.server.proxy.leases import KeepAliveLine

RENEWED = LeaseKeepAliveResponse(ID=7, TTL=60).SerializeToString()
GONE = LeaseKeepAliveResponse(ID=7).SerializeToString()


def asked_by_three() -> tuple[KeepAliveLine, Mock, list[Mock]]:
    """Return a line, its stream's method `send`, and the clients that have asked for one lease."""
    upstream, clients = Mock(), [Mock(), Mock(), Mock()]
    line = KeepAliveLine(Mock(), upstream, "")
    for client in clients:
        line.ask(7, client)
    return line, upstream.open.return_value.send, clients


def answers(clients: list[Mock]) -> list[list[bytes]]:
    return [[call.args[0] for call in client.answer.call_args_list] for client in clients]


def test_requests_that_come_after_a_renewal_has_left_share_the_next() -> None:
    line, send, clients = asked_by_three()
    line.on_message(RENEWED)
    line.on_message(GONE)
    assert (answers(clients), send.call_count) == ([[RENEWED], [GONE], [GONE]], 2)


def test_no_further_renewal_leaves_for_clients_that_have_gone() -> None:
    line, send, clients = asked_by_three()
    for client in clients[1:]:
        line.forget(client)
    line.on_message(RENEWED)
    assert (answers(clients), send.call_count) == ([[RENEWED], [], []], 1)


def test_all_share_the_renewal_on_a_new_stream() -> None:
    line, send, clients = asked_by_three()
    line.on_end(UNAVAILABLE, TURNED_AWAY)
    line.on_message(GONE)
    assert (answers(clients), send.call_count) == ([[GONE]] * 3, 2)


def test_a_renewal_waits_while_the_stream_takes_no_more() -> None:
    line, send, clients = asked_by_three()
    send.return_value = False
    line.ask(8, clients[0])
    send.return_value = True
    line.on_message(RENEWED)
    other = LeaseKeepAliveResponse(ID=8, TTL=60).SerializeToString()
    line.on_message(other)
    assert (answers(clients)[0], clients[0].end.called) == ([RENEWED, other], False)
