"""Lets senders take turns by cost. Proposals, jobs and watchers' catch-up all queue this way.

This is fair queuing. A clock counts the cost that a sender with a backlog has been served. Each item starts
where its sender's previous one ends, or now if that is later, and the one that ends first goes first. So a
sender's items keep their order.

The clock stays behind the end of the last one served, by the cost of the largest. So a sender without a
backlog overtakes all backlogs, and goes on doing so until it has had as much as one of their items.

The three sizes equal those of the wire. docs/limits.md has the design.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heapify, heappop, heappush
from typing import Final

FREE_BYTES: Final = 1 << 10  # a message up to this size never waits for memory
SMALL_BYTES: Final = 16 << 10  # one up to this size never waits behind larger ones
LIGHT_BYTES = 64 << 10  # a sender that holds no more, or is no further ahead of the clock, never waits

_LARGE: Final = 1 << 60  # the number of a connection has 60 bits


def sender_of(connection: int, is_small: bool) -> int:
    """A connection is two senders: one of small messages, and one of all others."""
    return connection if is_small else connection | _LARGE


def connection_of(sender: int) -> int:
    return sender & ~_LARGE


class FairQueue[Item]:
    """Senders are numbers, and costs are in bytes."""

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, int, Item]] = []  # end, number of arrival, sender and item
        self._ends: dict[int, int] = {}  # by sender: where its last item ends
        self._served = 0  # the latest end among the items that have left
        self._clock = 0
        self._largest = 0  # cost, since the heap was empty
        self._arrivals = 0

    def __len__(self) -> int:
        return len(self._heap)

    @property
    def senders(self) -> int:
        """An upper bound on the number of senders with items. Some may have had their last one served."""
        return min(len(self._ends), len(self._heap))

    def items(self) -> list[tuple[int, Item]]:
        """Each item after its sender, in no order."""
        return [(sender, item) for _, _, sender, item in self._heap]

    def in_order_of_arrival(self) -> list[tuple[int, Item]]:
        """Each item after its sender."""
        return [(sender, item) for _, _, sender, item in sorted(self._heap, key=lambda queued: queued[1])]

    def add(self, sender: int, cost: int, item: Item) -> None:
        end = self._ends[sender] = max(self._ends.get(sender, 0), self._clock) + cost
        self._largest = max(self._largest, cost)
        self._arrivals += 1
        heappush(self._heap, (end, self._arrivals, sender, item))

    def backlog(self, sender: int) -> int:
        """The cost that others may be served before a new item of this sender, each of them."""
        return max(self._ends.get(sender, 0) - self._served, 0)

    def is_next_light(self) -> bool:
        return self._heap[0][0] <= self._clock + LIGHT_BYTES

    def peek(self) -> Item:
        return self._heap[0][3]

    def pop(self, moves_clock: bool = True) -> Item:
        end, _, _, item = heappop(self._heap)
        if moves_clock:
            self._clock = max(self._clock, end - self._largest)
        self._served = max(self._served, end)
        self._forget_senders()
        return item

    def remove(self, goes: Callable[[int, Item], bool]) -> list[Item]:
        """Remove the items for which `goes(sender, item)` is true. Return them in order of arrival."""
        removed = {arrival: item for _, arrival, sender, item in self._heap if goes(sender, item)}
        self._heap = [queued for queued in self._heap if queued[1] not in removed]
        heapify(self._heap)
        self._forget_senders()
        return [removed[arrival] for arrival in sorted(removed)]

    def _forget_senders(self) -> None:
        """Keep the table of senders from growing with connections that come and go."""
        if not self._heap:
            self._ends.clear()
            self._served, self._largest = self._clock, 0
        elif len(self._ends) > 2 * len(self._heap) + 1024:
            self._ends = {sender: self._ends[sender] for _, _, sender, _ in self._heap}
