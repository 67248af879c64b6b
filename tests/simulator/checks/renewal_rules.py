"""Asserts the rules for forwarded renewals at the leader's peer port, in every run.

* A leader confirms no renewal of a lease whose revocation it had committed when the renewal arrived.
* A leader that may have been replaced confirms none before it has heard from another member.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from google.protobuf.message import DecodeError

from pyetcd.member.member import Member
from pyetcd.peer.lease_batch import LEASE_BATCH, MAY_WAIT, decode_numbers
from pyetcd.peer.protocol import LEASES
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.proto.rpc_pb2 import LeaseKeepAliveRequest
from tests.simulator.world.wire import Request


class _Arrival(NamedTuple):
    request: Request
    committed_index: int
    is_certain: bool
    answered_round: int  # of heartbeats, by a quorum
    term: int


def watch_renewals(member: Member, fail: Callable[[str], None]) -> None:
    """Check a member from now on. Call it before it starts."""
    node, handle = member.consensus.node, member.transport.handle
    arrivals: dict[int, _Arrival] = {}

    def arriving(call: int, request: Request, meta: object) -> bool:
        if request.target in (LEASES, LEASE_BATCH, LEASE_BATCH + MAY_WAIT) and node.is_leader:
            state = node.committed_index, member.is_certain, node.answered_round(), node.term
            arrivals[call] = _Arrival(request, *state)
        return handle(call, request, meta)

    def replying(call: int, status: int, body: bytes) -> None:
        arrival = arrivals.pop(call, None)
        if arrival is None or status != 200:
            return
        has_news = (node.answered_round(), node.term) != (arrival.answered_round, arrival.term)
        for lease in _confirmed(arrival.request, body):
            if not arrival.is_certain and not has_news:
                fail(f"confirms a forwarded renewal of {lease} at once, though it may have been replaced")
            if index := _unapplied_revocation(member, lease, arrival.committed_index):
                fail(f"confirms a forwarded renewal of {lease} behind its committed revocation at {index}")

    member.transport.handle = arriving
    member.transport._wire.server.on_http_reply = replying


def _confirmed(request: Request, response: bytes) -> list[int]:
    """Return the leases that a successful response has renewed."""
    if request.target == LEASES:
        return [LeaseKeepAliveRequest.FromString(request.body).ID]
    pairs = zip(decode_numbers(request.body), decode_numbers(response), strict=True)
    return [lease for lease, ttl in pairs if ttl > 0]


def _unapplied_revocation(member: Member, lease: int, last_index: int) -> int:
    """Return the index of one up to `last_index`, or 0."""
    if member.applied_index >= last_index:
        return 0
    for entry in member.consensus.node.entries_after(member.applied_index):
        try:
            request = InternalRaftRequest.FromString(b"" if entry.type else entry.data)
        except DecodeError:  # a stray entry
            continue
        if (
            entry.index <= last_index
            and request.HasField("lease_revoke")
            and lease == request.lease_revoke.ID
        ):
            return entry.index
    return 0
