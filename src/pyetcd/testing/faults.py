"""Faults of one client in the test's process. They work with any server, also over TLS."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, Protocol, Unpack

if TYPE_CHECKING:
    from pyetcd.client.aio.client import AsyncClient
    from pyetcd.client.blocking.client import Client
    from pyetcd.client.config import Options
    from pyetcd.client.policy import Reply, Rpc

_NOWHERE = f"unix://{os.devnull}/cut-off-by-the-test"  # no socket can have this path


class HasLease(Protocol):
    @property
    def lease(self) -> int: ...


class HasId(Protocol):
    @property
    def id(self) -> int: ...


class ClientFaults:
    """What a `Server` and a `Cluster` can do to a single client or lease."""

    def client(self, **options: Unpack[Options]) -> Client:
        raise NotImplementedError

    def cut_off(self, client: Client | AsyncClient) -> None:
        """Break a client's connections, and let it make no new one until `reconnect`."""
        from pyetcd.client.aio import watch_stream as async_watch_stream
        from pyetcd.client.blocking import watch_stream

        connection = client._connection
        client.config.divert(_NOWHERE)
        for endpoint in connection.balancer.endpoints:
            endpoint.close()
        # A watch can outlive its endpoint's use of a connection.
        references: list[Any] = [*watch_stream._streams.valuerefs(), *async_watch_stream._streams.valuerefs()]
        for reference in references:
            if (stream := reference()) is not None and stream._connection is connection:
                stream._channel.close()

    def reconnect(self, client: Client | AsyncClient) -> None:
        """End `cut_off`."""
        client.config.divert(None)
        for endpoint in client._connection.balancer.endpoints:
            endpoint.reset()

    def lose_next_answer(self, client: Client | AsyncClient, *, after: int = 0) -> None:
        """Let a client's next write be applied, but lose its answer. Let `after` writes pass first.

        Only the writes count that can raise OutcomeUnknown, and so not those of leases and locks.
        """
        from pyetcd.client.policy import failure

        connection, passing = client._connection, [True, *[False] * after]

        def lose(rpc: Rpc, reply: Reply) -> Reply:
            if rpc.repeatable or reply.message is None or not passing or not passing.pop():
                return reply
            connection.on_reply = None
            return failure("the test has lost the answer")

        connection.on_reply = lose

    def end_lease(self, holder: HasLease | HasId | int, **options: Unpack[Options]) -> None:
        """End one lease, or that of an acquisition, a job or a key. Its holder knows it on return."""
        from pyetcd.client.aio import leases as async_leases
        from pyetcd.client.blocking import leases

        lease = getattr(holder, "lease", getattr(holder, "id", holder))
        if not isinstance(lease, int) or not lease:
            raise ValueError(
                f"{holder!r} has no lease: pass a lease, its ID, an acquisition, a job or an item"
            )
        with self.client(**options) as client:
            client.leases.revoke(lease)
        leases.report_expiry([lease])
        async_leases.report_expiry([lease])
