"""Keeps the bytes in raft's pipeline small, so that proposals wait where their order is still open.

The pipeline of a leader holds the entries that it has not applied. That of a follower holds the proposals
that it has forwarded and not applied. Those may be lost, so it forgets them when the leader changes, or after
`LOST_TICKS`.

* A batch takes half of the window at most. One is replicated while the one before it is applied.
* Light senders may exceed the window by its size, so they wait for no batch of another.
* While the database's commits are behind, a heavy proposal goes only into an empty pipeline. That slows heavy
  senders down before the buffer is full, when everybody would wait.
"""

from __future__ import annotations

from typing import Final

from pyetcd.member.replication.fair_queue import ENTRY_BYTES, FairQueue, cost_of
from pyetcd.raft import Node

WINDOW_BYTES = 2 << 20
LOST_TICKS: Final = 10
MARK_BYTES: Final = 16  # the beginning of one of our proposals, which holds its request ID


class Window:
    """Bounds the cost of the proposals in raft's pipeline. `fair_queue.cost_of` defines a cost."""

    def __init__(self, node: Node) -> None:
        self._node = node
        # The cost and the tick of each forwarded batch. Its ID is the beginning of its last proposal.
        self._forwarded: dict[bytes, tuple[int, int]] = {}
        self._forwarded_bytes = 0
        self._ticks = 0

    @property
    def used_bytes(self) -> int:
        node = self._node
        if not node.is_leader:
            return self._forwarded_bytes
        return node.unapplied_bytes + ENTRY_BYTES * (node.last_index - node.applied_index)

    def take(self, queue: FairQueue, is_behind: bool) -> list[bytes]:
        """Remove the next batch from the queue. It may be empty."""
        used = self.used_bytes
        if not is_behind:
            allowance = min(WINDOW_BYTES - used, WINDOW_BYTES // 2)
        elif used == 0:
            allowance = 1  # enough for exactly one proposal, of any size
        else:
            allowance = 0
        light_allowance = min(2 * WINDOW_BYTES - used, WINDOW_BYTES)
        batch = queue.take(allowance, light_allowance)
        if batch and not self._node.is_leader:
            batch_id = batch[-1][:MARK_BYTES]
            cost = cost_of(batch)
            self._forget(batch_id)
            self._forwarded[batch_id] = (cost, self._ticks)
            self._forwarded_bytes += cost
        return batch

    def applied(self, data: bytes) -> None:
        """Stop counting a forwarded batch, if the applied entry's `data` is its last proposal."""
        if self._forwarded_bytes:
            self._forget(data[:MARK_BYTES])

    def tick(self) -> None:
        """Count one tick, and stop counting the forwarded batches that seem to be lost."""
        self._ticks += 1
        for batch_id, (_, tick) in list(self._forwarded.items()):
            if self._ticks - tick > LOST_TICKS:
                self._forget(batch_id)

    def leadership_changed(self) -> None:
        self._forwarded.clear()
        self._forwarded_bytes = 0

    def _forget(self, batch_id: bytes) -> None:
        if batch_id in self._forwarded:
            cost, _ = self._forwarded.pop(batch_id)
            self._forwarded_bytes -= cost
