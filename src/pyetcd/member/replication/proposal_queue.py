"""Orders proposals so that their senders take turns, by bytes.

While everything fits into the next batch, the order is that of arrival. Otherwise it is that of
`base.containers.fair_queue`.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from pyetcd.base.containers import fair_queue

ENTRY_BYTES: Final = 512  # what a proposal costs besides its data, so that small ones are bounded too


class Verdict(Enum):
    """What becomes of a proposal whose turn it is."""

    GO = auto()
    WAIT = auto()  # the batch ends before it
    DROP = auto()


def cost_of(batch: list[bytes]) -> int:
    """Return the cost of these proposals: their size, and `ENTRY_BYTES` for each."""
    cost = ENTRY_BYTES * len(batch)
    for data in batch:
        cost += len(data)
    return cost


class ProposalQueue:
    """A queue of proposals whose senders, which are numbers, get equal shares.

    `size_bytes` is the size of all queued data. `judge` is asked about each proposal before it leaves.
    """

    def __init__(self, judge: Callable[[bytes], Verdict]) -> None:
        self._judge = judge
        self.size_bytes = 0
        self._arrived: list[bytes] = []  # not in `_scheduled` yet
        self._senders: list[int] = []  # of `_arrived`
        self._scheduled: fair_queue.FairQueue[bytes] = fair_queue.FairQueue()

    def __len__(self) -> int:
        return len(self._arrived) + len(self._scheduled)

    def add(self, sender: int, data: bytes) -> None:
        self._arrived.append(data)
        self._senders.append(sender)
        self.size_bytes += len(data)

    def put_back(self, earlier: list[tuple[int, bytes]]) -> None:
        """Queue proposals, each given after its sender, as if they had arrived before all others."""
        self._schedule()
        later = self._scheduled.in_order_of_arrival()
        self._scheduled = fair_queue.FairQueue()
        self.size_bytes = 0
        for sender, data in earlier + later:
            self.add(sender, data)

    def backlog_bytes(self, sender: int) -> int:
        """Return how much of each other sender, in cost, may go before a new proposal of this one."""
        self._schedule()
        return self._scheduled.backlog(sender)

    def light_bytes(self) -> int:
        """Return how much all senders together may have queued while each of them is still light."""
        self._schedule()
        return self._scheduled.senders * fair_queue.LIGHT_BYTES

    def held_back(self) -> list[bytes]:
        """The proposals that did not fit into a batch."""
        return [data for _, data in self._scheduled.items()]

    def bytes_by_sender(self) -> dict[int, int]:
        self._schedule()
        sizes: dict[int, int] = {}
        for sender, data in self._scheduled.items():
            sizes[sender] = sizes.get(sender, 0) + len(data)
        return sizes

    def take(self, room: int, light_room: int) -> list[bytes]:
        """Remove proposals until their cost reaches `room`, and those of light senders until it reaches
        `light_room`."""
        if not len(self._scheduled) and self.size_bytes + ENTRY_BYTES * len(self._arrived) <= room:
            return self._take_arrived()
        self._schedule()
        queued = self._scheduled
        batch: list[bytes] = []
        taken = 0
        while len(queued):
            fits = taken < room
            if not fits and (taken >= light_room or not queued.is_next_light()):
                break
            if not self._leaves(queued.peek(), batch):
                break
            taken += len(queued.pop(moves_clock=fits)) + ENTRY_BYTES
        return batch

    def _take_arrived(self) -> list[bytes]:
        batch: list[bytes] = []
        count = 0
        for data in self._arrived:
            if not self._leaves(data, batch):
                break
            count += 1
        self._arrived = self._arrived[count:]
        self._senders = self._senders[count:]
        return batch

    def _leaves(self, data: bytes, batch: list[bytes]) -> bool:
        """Add a proposal to the batch if it may go. Return False if it stays in the queue."""
        verdict = self._judge(data)
        if verdict is Verdict.GO:
            batch.append(data)
        elif verdict is Verdict.WAIT:
            return False
        self.size_bytes -= len(data)
        return True

    def remove(self, goes: Callable[[int, bytes], bool]) -> list[bytes]:
        """Remove the proposals for whose sender and data `goes` is true. Return them in order of arrival."""
        self._schedule()
        removed = self._scheduled.remove(goes)
        self.size_bytes -= sum([len(data) for data in removed])
        return removed

    def _schedule(self) -> None:
        """Move the new arrivals into the fair order."""
        for sender, data in zip(self._senders, self._arrived, strict=True):
            self._scheduled.add(sender, len(data) + ENTRY_BYTES, data)
        self._arrived = []
        self._senders = []
