"""Orders proposals so that their senders take turns, by bytes.

While everything fits into the next batch, the order is that of arrival. Otherwise this is fair queuing. A
clock counts the bytes that a sender with a backlog has been served. Each proposal starts where its sender's
previous one ends, or now if that is later, and the one that ends first goes first. So a sender's proposals
keep their order.

The clock stays behind the end of the last one served, by the cost of the largest. So a sender without a
backlog overtakes all backlogs, and goes on doing so until it has had as many bytes as one of their proposals.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heapify, heappop, heappush
from typing import Final, TypeAlias

ENTRY_BYTES: Final = 512  # what a proposal costs besides its data, so that small ones are bounded too
LIGHT_BYTES = 64 << 10  # a sender is light while it is at most so far ahead of the clock

_Queued: TypeAlias = tuple[int, int, int, bytes]
"""End, number of arrival, sender and data."""


def cost_of(batch: list[bytes]) -> int:
    cost = ENTRY_BYTES * len(batch)
    for data in batch:
        cost += len(data)
    return cost


class FairQueue:
    """Senders are numbers. `size_bytes` is the size of all data."""

    def __init__(self) -> None:
        self.size_bytes = 0
        self._arrived: list[bytes] = []  # not in the heap yet
        self._senders: list[int] = []  # of `_arrived`
        self._heap: list[_Queued] = []
        self._ends: dict[int, int] = {}  # by sender: where its last proposal ends
        self._served = 0  # the latest end among the proposals that have left
        self._clock = 0
        self._largest = 0  # cost, since the heap was empty
        self._arrivals = 0

    def __len__(self) -> int:
        return len(self._arrived) + len(self._heap)

    def add(self, sender: int, data: bytes) -> None:
        self._arrived.append(data)
        self._senders.append(sender)
        self.size_bytes += len(data)

    def backlog_bytes(self, sender: int) -> int:
        """The cost that others may be served before a new proposal of this sender, each of them."""
        self._schedule()
        return max(self._ends.get(sender, 0) - self._served, 0)

    def bytes_by_sender(self) -> dict[int, int]:
        self._schedule()
        sizes: dict[int, int] = {}
        for _, _, sender, data in self._heap:
            sizes[sender] = sizes.get(sender, 0) + len(data)
        return sizes

    def take(self, room: int, light_room: int) -> list[bytes]:
        """Remove proposals until their cost reaches `room`, and those of light senders until it reaches
        `light_room`."""
        if not self._heap and self.size_bytes + ENTRY_BYTES * len(self._arrived) <= room:
            batch = self._arrived
            self._arrived, self._senders, self.size_bytes = [], [], 0
            return batch
        self._schedule()
        heap, batch, taken = self._heap, [], 0
        while heap:
            end, _, _, data = heap[0]
            if taken < room:
                self._clock = max(self._clock, end - self._largest)
            elif taken >= light_room or end > self._clock + LIGHT_BYTES:
                break
            heappop(heap)
            self._served = max(self._served, end)
            batch.append(data)
            taken += len(data) + ENTRY_BYTES
            self.size_bytes -= len(data)
        self._forget_senders()
        return batch

    def remove(self, goes: Callable[[int, bytes], bool]) -> list[bytes]:
        """Remove the proposals for whose sender and data `goes` is true. Return them in order of arrival."""
        self._schedule()
        kept: list[_Queued] = []
        removed: list[tuple[int, bytes]] = []
        for queued in self._heap:
            _, arrival, sender, data = queued
            if goes(sender, data):
                removed.append((arrival, data))
                self.size_bytes -= len(data)
            else:
                kept.append(queued)
        heapify(kept)
        self._heap = kept
        self._forget_senders()
        return [data for _, data in sorted(removed)]

    def _schedule(self) -> None:
        for sender, data in zip(self._senders, self._arrived, strict=True):
            cost = len(data) + ENTRY_BYTES
            end = self._ends[sender] = max(self._ends.get(sender, 0), self._clock) + cost
            self._largest = max(self._largest, cost)
            self._arrivals += 1
            heappush(self._heap, (end, self._arrivals, sender, data))
        self._arrived, self._senders = [], []

    def _forget_senders(self) -> None:
        """Keep the table of senders from growing with connections that come and go."""
        if not self._heap:
            self._ends.clear()
            self._served, self._largest = self._clock, 0
        elif len(self._ends) > 2 * len(self._heap) + 1024:
            self._ends = {sender: self._ends[sender] for _, _, sender, _ in self._heap}
