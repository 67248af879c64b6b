"""Injects network faults between members, with a TCP proxy in front of each peer port.

A link is all traffic from one member to another, regardless of which one dialled: etcd sends messages both in
its own requests and in responses to the receiver's. A connection's source is read from its first
`X-Server-From` header. Probes and version requests lack that header; until it is seen, they always pass.

A link is in one of these states:

| state | connections | bytes |
| --- | --- | --- |
| open | stay | flow, `delay` seconds late |
| stalled | stay, new ones are accepted | held back until the link is open again, as by TCP in an outage |
| lossy | stay, new ones are accepted | swallowed; a connection that lost some is reset in the end |
| cut | are reset, new ones are refused | none |
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum

from tests.support.relay import Connection, Relay

FROM = re.compile(rb"\r\nX-Server-From: ([0-9a-fA-F]+)\r\n", re.IGNORECASE)
PROBE = b"GET /raft/probing "


class State(Enum):
    OPEN = "open"
    STALLED = "stalled"
    LOSSY = "lossy"
    CUT = "cut"


@dataclass(slots=True)
class Link:
    """The state of the traffic from one member to another."""

    state: State = State.OPEN
    delay: float = 0.0
    changed: asyncio.Event = field(default_factory=asyncio.Event)


class Network(Relay):
    """The proxies of all members."""

    def __init__(self) -> None:
        super().__init__()
        self._targets: dict[int, str] = {}  # peer ports → names
        self._links: dict[tuple[str, str], Link] = {}
        self._names: dict[str, str] = {}  # member IDs in hex, as the header has them → names
        self._probe_delays: dict[str, float] = {}

    # Called by tests

    def listen(self, name: str, port: int) -> int:
        """Start a proxy for a member's peer port, and return the proxy's port."""
        self._targets[port] = name
        return self.forward(lambda: port)

    def know(self, name: str, id: int) -> None:
        """Register the ID that a member's requests carry."""
        self._names[f"{id:x}"] = name

    def set(self, sources: Iterable[str], targets: Iterable[str], state: State, delay: float = 0.0) -> None:
        """Set the state of all links from any of `sources` to any of `targets`."""
        pairs = [(one, other) for one in sources for other in targets if one != other]
        self._run(self._set(pairs, state, delay))

    def between(self, some: Iterable[str], others: Iterable[str], state: State, delay: float = 0.0) -> None:
        """Set the state of all links between two groups, in both directions."""
        some, others = list(some), list(others)
        self.set(some, others, state, delay)
        self.set(others, some, state, delay)

    def delay_probes(self, target: str, seconds: float) -> None:
        """Delay every probe of `target`, also one that reuses a connection of some link."""
        self._probe_delays[target] = seconds

    def heal(self) -> None:
        """Open all links and remove all delays."""
        self._probe_delays.clear()
        self._run(self._set(list(self._links), State.OPEN, 0.0))

    # On the loop

    async def _set(self, pairs: Iterable[tuple[str, str]], state: State, delay: float) -> None:
        for pair in pairs:
            link = self._link(*pair)
            link.state, link.delay = state, delay
            link.changed.set()
            link.changed = asyncio.Event()
        for connection in list(self._connections):
            if self._is_to_be_reset(connection):
                connection.reset()

    def _is_to_be_reset(self, connection: Connection) -> bool:
        states = (self._there(connection).state, self._back(connection).state)
        return State.CUT in states or (connection.has_lost_bytes and State.LOSSY not in states)

    def _there(self, connection: Connection) -> Link:
        """Return the link that carries a connection's requests."""
        return self._link(self._source(connection), self._targets[connection.target_port])

    def _back(self, connection: Connection) -> Link:
        """Return the link that carries a connection's responses."""
        return self._link(self._targets[connection.target_port], self._source(connection))

    def _source(self, connection: Connection) -> str:
        """Looked up each time: a member may be dialling before its ID is known to us."""
        return self._names.get(connection.source, connection.source)

    def _link(self, source: str, target: str) -> Link:
        return self._links.setdefault((source, target), Link())

    async def _passes(self, connection: Connection, chunk: bytes, *, is_request: bool) -> bool:
        if not connection.source and (found := FROM.search(chunk)):
            connection.source = found[1].decode().lower().lstrip("0")
            if self._is_to_be_reset(connection):
                raise ConnectionResetError
        if chunk.startswith(PROBE):
            await asyncio.sleep(self._probe_delays.get(self._targets[connection.target_port], 0))
        link_of = self._there if is_request else self._back
        if delay := link_of(connection).delay:
            await asyncio.sleep(delay)  # bytes that arrive meanwhile go with the next chunk
        while (link := link_of(connection)).state is State.STALLED:
            await link.changed.wait()
        return link.state is not State.LOSSY
