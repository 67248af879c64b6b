"""The simulated network: latency, narrow and cut links and broken connections.

Data travels in a `Flow`, which is one direction of one connection. As in TCP it arrives in order, after the
link's delay, and is held back while the link is cut. Rules that hold here:

* A link is one-way: cutting (a, b) does not affect traffic from b to a.
* Held data is delivered once the link is back, unless the connection was closed meanwhile.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from mypy_extensions import mypyc_attr

from tests.simulator.world.clock import Event, World

LATENCY_SECONDS: Final = 0.0003
RETRANSMISSION_SECONDS: Final = 0.2


class Link:
    """The way from one machine to another."""

    def __init__(self, ends: tuple[str, str]) -> None:
        self.ends = ends
        self.cuts = 0  # how many faults cut it
        self.held: list[Flow] = []
        self.normal_seconds = LATENCY_SECONDS if ends[0] != ends[1] else LATENCY_SECONDS / 10
        self.seconds = self.normal_seconds
        self.bytes_per_second = 0.0  # of each connection, if not 0
        self.loss = 0.0  # the share of its packets that are lost, and sent again
        self.sent_at = -1.0  # the latest send
        self.arrival = 0.0  # and when it arrives


class Network:
    """The links between machines, which are identified by name."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.listeners: dict[str, Any] = {}  # by address, `host:port`
        self._links: dict[tuple[str, str], Link] = {}
        self.frail: dict[tuple[str, str], float] = {}  # probability of a reset at each delivery
        self.rejected: set[tuple[str, str]] = set()  # the first machine's dials to the second are refused
        self.connections: dict[Connection, None] = {}  # those that are open, in order
        self.delivered = 0

    def link(self, source: str, target: str) -> Link:
        link = self._links.get((source, target))
        if link is None:
            link = self._links[source, target] = Link((source, target))
        return link

    @property
    def is_sound(self) -> bool:
        """No link is cut, slow, lossy, frail or rejected."""
        links = self._links.values()
        is_harmed = any(link.cuts or link.loss or link.seconds != link.normal_seconds for link in links)
        return not is_harmed and not self.frail and not self.rejected

    def cut(self, links: Iterable[tuple[str, str]]) -> None:
        for source, target in links:
            self.link(source, target).cuts += 1

    def mend(self, links: Iterable[tuple[str, str]]) -> None:
        """Undo one `cut`. Held data is delivered on each link that is no longer cut."""
        world = self.world
        for source, target in links:
            link = self.link(source, target)
            link.cuts = max(link.cuts - 1, 0)
            if not link.cuts:
                held, link.held = link.held, []
                for flow in held:
                    world.schedule(world.now + world.random.random() * RETRANSMISSION_SECONDS, flow)

    def reject(self, links: Iterable[tuple[str, str]]) -> None:
        """Reset the connections, and refuse new ones, as a firewall can."""
        for link in links:
            self.rejected.add(link)
            self.reset(*link)

    def heal(self) -> None:
        """Repair all links."""
        self.frail.clear()
        self.rejected.clear()
        for link in self._links.values():
            link.seconds, link.loss = link.normal_seconds, 0.0
            self.mend([link.ends] * link.cuts)

    def slow_down(self, ends: tuple[str, str], seconds: float | None) -> None:
        """Set a link's latency. None restores the default."""
        link = self.link(*ends)
        link.seconds = link.normal_seconds if seconds is None else seconds

    def reset(self, one: str, other: str) -> None:
        """Reset all connections between two machines, whatever their state."""
        for connection in list(self.connections):
            if {connection.source, connection.target} == {one, other}:
                connection.reset()

    def breaks(self, link: Link) -> bool:
        """Decide whether a connection breaks at this delivery."""
        return self.world.random.random() < self.frail.get(link.ends, 0.0)

    def arrival(self, link: Link) -> float:
        """Return the arrival time of data sent now. Data sent together on one link arrives together."""
        now = self.world.now + self.world.spent
        if link.sent_at != now:
            link.sent_at = now
            link.arrival = now + link.seconds * (0.5 + self.world.random.random())
            timeout = RETRANSMISSION_SECONDS
            while link.loss and self.world.random.random() < link.loss:
                link.arrival += timeout
                timeout *= 2
        return link.arrival


@mypyc_attr(allow_interpreted_subclasses=True)
class Connection:
    """A connection that `source` has opened to `target`. It carries items, each a name and some data."""

    def __init__(self, network: Network, source: str, target: str) -> None:
        self.network = network
        self.source = source
        self.target = target
        self.up = Flow(network, source, target, True)
        self.down = Flow(network, target, source, False)
        network.connections[self] = None

    def to_server(self, size: int, what: str, data: Any = None) -> None:
        self.up.send(self, size, what, data)

    def to_client(self, size: int, what: str, data: Any = None) -> None:
        self.down.send(self, size, what, data)

    def arrived(self, what: str, data: Any) -> None:
        """An item has reached the server."""
        raise NotImplementedError

    def returned(self, what: str, data: Any) -> None:
        """An item has reached the client."""
        raise NotImplementedError

    def reset(self) -> None:
        """Both ends learn that it is broken, and nothing more arrives."""
        raise NotImplementedError


class _Item:
    def __init__(self, arrival: float, size: int, what: str, data: Any) -> None:
        self.arrival = arrival
        self.size = size
        self.what = what
        self.data = data


class Flow(Event):
    """One direction of one connection. It delivers the sent items in order."""

    def __init__(self, network: Network, source: str, target: str, is_up: bool) -> None:
        self._network = network
        self._is_up = is_up
        self.link = network.link(source, target)
        # Only pending deliveries keep the connection alive. A reference cycle would keep every finished
        # call in memory until the run ends, because the collector is off.
        self._busy_for: Connection | None = None
        self._queue: list[_Item] = []
        self.unsent = 0  # bytes that have not arrived
        self.is_closed = False

    def send(self, connection: Connection, size: int, what: str, data: Any) -> None:
        if self.is_closed:
            return
        network = self._network
        when = network.arrival(self.link)
        if self._queue:
            when = max(when, self._queue[-1].arrival)
        if self.link.bytes_per_second:
            when += size / self.link.bytes_per_second
        self._queue.append(_Item(when, size, what, data))
        self.unsent += size
        if self._busy_for is None:
            self._busy_for = connection
            network.world.schedule(when, self)

    def _deliver(self, what: str, data: Any) -> None:
        connection = self._busy_for
        assert connection is not None, "an item was pending"
        if self._is_up:
            connection.arrived(what, data)
        else:
            connection.returned(what, data)

    def break_off(self) -> None:
        """Break the connection. A prefix of the data in flight still arrives, and may end at any byte."""
        queue, chance = self._queue, self._network.world.random
        whole = not self.link.cuts
        while queue and whole:
            item = queue.pop(0)
            whole = chance.random() < 0.5
            if whole:
                self._deliver(item.what, item.data)
            elif item.what == "part" and len(item.data) > 1:
                end = chance.randrange(1, len(item.data))  # compiled, a slice would evaluate this twice
                self._deliver("part", item.data[:end])
        self.close()

    def close(self) -> None:
        """Close the flow and drop the data in flight."""
        self.is_closed = True
        self._queue.clear()
        self.unsent = 0

    def happen(self, world: World) -> None:
        queue, network = self._queue, self._network
        if queue and self.link.cuts:
            self.link.held.append(self)
            return
        now = network.world.now
        if network.frail and network.breaks(self.link) and self._busy_for is not None:
            self._busy_for.reset()
            return
        while queue and queue[0].arrival <= now:
            item = queue.pop(0)
            self.unsent -= item.size
            network.delivered += 1
            self._deliver(item.what, item.data)
        if queue:
            network.world.schedule(queue[0].arrival, self)
        else:
            self._busy_for = None
