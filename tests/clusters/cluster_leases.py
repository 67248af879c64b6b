"""Calls of etcd's lease service."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager

import grpc

from pyetcd.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseLeasesRequest,
    LeaseLeasesResponse,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
)
from tests.clusters.rpc import Client

ATTEMPTS_SECONDS = 120.0  # ends a test whose leases are overdue in every attempt


def grant(client: Client, seconds: int) -> int:
    return client.ask("Lease/LeaseGrant", LeaseGrantRequest(TTL=seconds), LeaseGrantResponse).ID


def revoke(client: Client, lease: int) -> None:
    client.ask("Lease/LeaseRevoke", LeaseRevokeRequest(ID=lease), LeaseRevokeResponse)


def time_to_live(client: Client, lease: int) -> LeaseTimeToLiveResponse:
    request = LeaseTimeToLiveRequest(ID=lease, keys=True)
    return client.ask("Lease/LeaseTimeToLive", request, LeaseTimeToLiveResponse)


def keep_alive(client: Client, lease: int) -> int:
    """Renew a lease and return its TTL, or 0 if it does not exist."""
    requests = iter([LeaseKeepAliveRequest(ID=lease)])
    for answer in client.stream("Lease/LeaseKeepAlive", requests, LeaseKeepAliveResponse, seconds=10):
        return int(answer.TTL)
    raise AssertionError("the stream ended without an answer")


def leases(client: Client) -> set[int]:
    answer = client.ask("Lease/LeaseLeases", LeaseLeasesRequest(), LeaseLeasesResponse)
    return {lease.ID for lease in answer.leases}


class ShortLeases:
    """Grants and renews leases of one TTL, and measures whether the test has renewed them in time."""

    def __init__(self, seconds: int) -> None:
        self._seconds = seconds
        self.renewed: dict[int, float] = {}  # by lease: when its grant or last successful renewal was sent
        self.lost: dict[int, float] = {}  # by lease: when a stream was first told of its end

    def grant(self, client: Client) -> int:
        sent = time.monotonic()
        lease = grant(client, self._seconds)
        self.renewed[lease] = sent
        return lease

    def renew(self, client: Client, lease: int) -> None:
        sent = time.monotonic()
        ttl = keep_alive(client, lease)
        assert ttl == self._seconds, f"lease {lease:x} was renewed for {ttl} s"
        self.renewed[lease] = sent

    @contextmanager
    def unless_overdue(self) -> Iterator[None]:
        """For a block that needs the leases alive. Its failure is excused only if one of them has gone a whole
        TTL without a renewal. The caller must then begin again."""
        try:
            yield
        except (AssertionError, grpc.RpcError) as error:
            if isinstance(error, grpc.RpcError) and error.code() != grpc.StatusCode.NOT_FOUND:
                raise
            now = time.monotonic()
            if all(self.lost.get(lease, now) - sent < self._seconds for lease, sent in self.renewed.items()):
                raise
