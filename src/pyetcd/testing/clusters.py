"""Several members under test that form one cluster."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final, Unpack, cast

from pyetcd.server.launching import Setting
from pyetcd.testing.channel import OPENED
from pyetcd.testing.faults import ClientFaults
from pyetcd.testing.server import LEADER_SECONDS, START_SECONDS, Server

if TYPE_CHECKING:
    from pyetcd.client.aio.client import AsyncClient
    from pyetcd.client.blocking.client import Client
    from pyetcd.client.config import Options


class Cluster(list[Server], ClientFaults):
    """The list of a cluster's members, with the operations that concern all of them."""

    def __init__(self, members: Iterable[Server]) -> None:
        super().__init__(members)
        self._members: Final = tuple(self)  # a test may change the list
        self._clients: Final = ExitStack()
        for member in self:
            member._join(self._members)

    @property
    def endpoints(self) -> list[str]:
        """Host and port of each member."""
        return [member.endpoint for member in self._members]

    def client_options(self, **options: Unpack[Options]) -> Options:
        """See `Server.client_options`."""
        return self._members[0].client_options(**options)

    def client(self, **options: Unpack[Options]) -> Client:
        """Return a new client that fails over between all members. `close` closes it."""
        from pyetcd.client.blocking.client import connect

        client = connect([each.client_url for each in self._members], **self.client_options(**options))
        self._clients.callback(self._close_client, client)
        return client

    def _close_client(self, client: Client) -> None:
        client.close(timeout=None if any(member._has_quorum for member in self._members) else 0)

    def async_client(self, **options: Unpack[Options]) -> AsyncClient:
        """Return a new asyncio client of all members, for `async with`."""
        from pyetcd.client.aio.client import connect_async

        return connect_async([each.client_url for each in self._members], **self.client_options(**options))

    def start(self, timeout_seconds: float = START_SECONDS) -> None:
        """Start all members that are down, and wait until they serve. Raise NotReady."""
        down = [member for member in self._members if not member.running]
        for member in down:  # one by one: new members that open together wait a second for each other
            member.launch()
            member._wait(OPENED, timeout_seconds)
        if len(down) == len(self._members):  # skip the election timeout
            max(down, key=lambda member: cast("int", member._ask("until_voting") or 0))._ask("campaign")
        for member in down:
            member.wait_ready(timeout_seconds)

    def stop(self) -> None:
        """Shut all members down gracefully."""
        for member in self._members:
            member.stop()

    def kill(self) -> None:
        """Kill all members."""
        for member in self._members:
            member.kill()

    def restart(self) -> None:
        """Stop all members, then start them."""
        self.stop()
        self.start()

    def close(self) -> None:
        """Close the clients from `client`, and then the members."""
        with ExitStack() as members, self._clients:
            for member in self._members:
                members.callback(member.close)
                self._clients.push(member._clients)  # clients revoke their leases, which takes a quorum

    def leader(self, timeout_seconds: float = LEADER_SECONDS) -> Server:
        """Wait until a quorum confirms a leader, and return it. Raise TimeoutError."""
        return self._members[0]._leader(timeout_seconds)

    def followers(self) -> list[Server]:
        """Wait for a leader, and return the other running members."""
        leader = self.leader()
        return [member for member in self._members if member is not leader and member.running]

    def partition(self, *side: Server) -> None:
        """Cut the network between these members and the others. Clients still reach every member.

        Cuts add up, and last until `heal`, also across restarts.
        """
        if not side or not all(member in self._members for member in side):
            raise ValueError(f"partition takes members of this cluster, such as cluster[0]; got {side}")
        for member in self._members:
            member._cut_off_from([other for other in self._members if (other in side) != (member in side)])

    def heal(self) -> None:
        """End all partitions."""
        for member in self._members:
            member._reconnect()

    def advance(self, seconds: float) -> None:
        """See `Server.advance`."""
        self._members[0].advance(seconds)

    def compact(self, revision: int | None = None, **options: Unpack[Options]) -> int:
        """See `Server.compact`."""
        return self._members[0].compact(revision, **options)


@contextmanager
def cluster(
    directory: str | os.PathLike[str],
    size: int = 3,
    *,
    tls: bool = False,
    users: Mapping[str, str] | None = None,
    **flags: Setting,
) -> Iterator[Cluster]:
    """Run a cluster of `size` members, each with its own data directory. Yield them once all serve."""
    if size < 1:
        raise ValueError(f"a cluster needs at least one member, not {size}")
    flags.setdefault("initial_election_tick_advance", False)  # that election would compete with `start`'s
    names = [f"m{number}" for number in range(size)]
    servers = (
        Server(Path(directory) / name, tls=tls, users=users, **({"name": name} | flags)) for name in names
    )
    with closing(Cluster(servers)) as members:
        members.start()
        yield members
