"""The simulated network: latency, cut links and broken connections.

Data travels in a `Flow`, which is one direction of one connection. As in TCP it arrives in order, after the
link's delay, and is held back while the link is cut. Rules that hold here:

* A link is one-way: cutting (a, b) does not affect traffic from b to a.
* Held data is delivered once the link is back, unless the connection was closed meanwhile.
"""

from __future__ import annotations

import weakref
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any, Protocol

from simulator.world import World

LATENCY_SECONDS = 0.0003
RETRANSMISSION_SECONDS = 0.2


class Connection(Protocol):
    """A connection between two machines."""

    source: str
    target: str

    def reset(self) -> None:
        """Both ends learn that it is broken, and nothing more arrives."""


class Network:
    """The links between machines, which are identified by name."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.listeners: dict[str, Any] = {}  # by address, `host:port`
        self._cut: Counter[tuple[str, str]] = Counter()  # how many faults cut it
        self._slow: dict[tuple[str, str], float] = {}
        self._last: dict[tuple[str, str], tuple[float, float]] = {}  # the latest send and arrival times
        self.frail: dict[tuple[str, str], float] = {}  # probability of a reset at each delivery
        self._held: dict[tuple[str, str], list[Flow]] = {}
        self.connections: dict[Connection, None] = {}  # those that are open, in order
        self.delivered = 0

    def is_cut(self, source: str, target: str) -> bool:
        return bool(self._cut) and self._cut[source, target] > 0

    @property
    def is_sound(self) -> bool:
        """No link is cut, slow or frail."""
        return not self._cut and not self._slow and not self.frail

    def cut(self, links: Iterable[tuple[str, str]]) -> None:
        self._cut.update(links)

    def mend(self, links: Iterable[tuple[str, str]]) -> None:
        """Undo one `cut`. Held data is delivered on each link that is no longer cut."""
        for link in links:
            self._cut[link] -= 1
            if self._cut[link] <= 0:
                del self._cut[link]
                for flow in self._held.pop(link, ()):
                    flow.go_on(self.world.random.random() * RETRANSMISSION_SECONDS)

    def heal(self) -> None:
        """Repair all links."""
        self._slow.clear()
        self.frail.clear()
        self.mend([link for link, count in self._cut.items() for _ in range(count)])

    def slow_down(self, link: tuple[str, str], seconds: float | None) -> None:
        """Set a link's latency. None restores the default."""
        if seconds is None:
            self._slow.pop(link, None)
        else:
            self._slow[link] = seconds

    def reset(self, one: str, other: str) -> None:
        """Reset all connections between two machines, whatever their state."""
        for connection in list(self.connections):
            if {connection.source, connection.target} == {one, other}:
                connection.reset()

    def breaks(self, source: str, target: str) -> bool:
        """Decide whether a connection breaks at this delivery."""
        return self.world.random.random() < self.frail.get((source, target), 0.0)

    def arrival(self, link: tuple[str, str]) -> float:
        """Return the arrival time of data sent now. Data sent together on one link arrives together."""
        now = self.world.now
        last = self._last.get(link)
        if last is not None and last[0] == now:
            return last[1]
        seconds = self._slow.get(link, LATENCY_SECONDS if link[0] != link[1] else LATENCY_SECONDS / 10)
        arrival = now + seconds * (0.5 + self.world.random.random())
        self._last[link] = now, arrival
        return arrival

    def hold(self, flow: Flow) -> None:
        self._held.setdefault((flow.source, flow.target), []).append(flow)


class Flow:
    """One direction of one connection. It passes each sent item to `deliver`, in order."""

    __slots__ = (
        "_busy_for",
        "_link",
        "_method",
        "_network",
        "_owner",
        "_queue",
        "is_closed",
        "source",
        "target",
        "unsent",
    )

    def __init__(self, network: Network, source: str, target: str, deliver: Callable[..., object]) -> None:
        self._network = network
        self.source = source
        self.target = target
        self._link = source, target
        # Only pending deliveries keep the connection alive. A reference cycle would keep every finished
        # call in memory until the run ends, because the collector is off.
        self._owner, self._method = weakref.ref(deliver.__self__), deliver.__func__
        self._busy_for: Connection | None = None
        self._queue: list[tuple[float, int, tuple[Any, ...]]] = []
        self.unsent = 0  # bytes that have not arrived
        self.is_closed = False

    def send(self, size: int, *what: Any) -> None:
        if self.is_closed:
            return
        network = self._network
        when = network.arrival(self._link)
        if self._queue and when < self._queue[-1][0]:
            when = self._queue[-1][0]
        self._queue.append((when, size, what))
        self.unsent += size
        if self._busy_for is None:
            self._busy_for = self._owner()
            network.world.at(when, self._arrive)

    def break_off(self) -> None:
        """Break the connection. A prefix of the data in flight still arrives, and may end at any byte."""
        queue, network = self._queue, self._network
        whole = not network.is_cut(self.source, self.target)
        while queue and whole:
            _, _, what = queue.pop(0)
            whole = network.world.random.random() < 0.5
            if whole:
                self._method(self._busy_for, *what)
            elif what[0] == "part" and len(what[1]) > 1:
                self._method(
                    self._busy_for, "part", what[1][: network.world.random.randrange(1, len(what[1]))]
                )
        self.close()

    def close(self) -> None:
        """Close the flow and drop the data in flight."""
        self.is_closed = True
        self._queue.clear()
        self.unsent = 0

    def go_on(self, seconds: float) -> None:
        self._network.world.after(seconds, self._arrive)

    def _arrive(self) -> None:
        queue, network = self._queue, self._network
        if queue and self._link in network._cut:
            network.hold(self)
            return
        now = network.world.now
        if network.frail and network.breaks(*self._link):
            self._busy_for.reset()
            return
        while queue and queue[0][0] <= now:
            _, size, what = queue.pop(0)
            self.unsent -= size
            network.delivered += 1
            self._method(self._busy_for, *what)
        if queue:
            network.world.at(queue[0][0], self._arrive)
        else:
            self._busy_for = None
