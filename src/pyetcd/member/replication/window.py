"""Keeps the bytes in raft's pipeline small, so that proposals wait where their order is still open.

The pipeline of a leader holds the entries that it has not applied. That of a follower holds the proposals
that it has forwarded and not applied. Those may be lost, so it forgets them when the leader changes, or after
`LOST_TICKS`.

* A batch takes half of `WINDOW_BYTES` at most. One is replicated while the one before it is applied.
* Light senders may exceed the window by `WINDOW_BYTES`, so they wait for no batch of another.
* While the database's commits are behind, a heavy proposal goes only into an empty pipeline. That slows heavy
  senders down before the buffer is full, when everybody would wait.

The window's size follows the *trip*: the time from proposing a batch to applying it, which is taken for one
batch at a time. The usual trip through an empty pipeline is the *base*. A longer one has waited behind
other bytes, which add nothing to the rate. So the window is scaled until a trip takes `TRIP_FACTOR` times the
base. It then holds that many times the product of the base and the rate.

* It starts at `WINDOW_BYTES`, and returns there with a new leader, and when no trip ends for `LOST_TICKS`.
* A *burst* begins with a large batch in an empty pipeline. By how much its trip exceeds that of a small write
  shows the rate. So if the burst has filled the window, that takes its size at once. It cannot do so sooner,
  because nothing tells a distant link from a narrow one before the first trip has ended.
* Otherwise it grows only as far as it is used. It never falls below `WINDOW_BYTES`: small writes would wait
  less, but batches would cost so much more that large writes on a busy machine time out.
* A busy pipeline does not show that its base has changed. So a window that is full or has grown *probes*
  now and then: for two trips, heavy proposals go one by one. The first empties the pipeline, and the second
  is unhindered.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from pyetcd.member.replication.proposal_queue import ENTRY_BYTES, ProposalQueue, cost_of
from pyetcd.raft import Node

WINDOW_BYTES = 2 << 20
EMPTY_SHARE: Final = 1 / 16  # of `WINDOW_BYTES`; a pipeline with no more than that counts as empty
TRIP_FACTOR: Final = 2
JITTER_SECONDS: Final = 0.002  # by which any trip may be longer
SHRINK_FACTOR: Final = 0.75  # the most for one trip, which may have met a single pause
TRIPS_BETWEEN_PROBES: Final = 32
FULL_SECONDS_BETWEEN_PROBES: Final = 2  # at the smallest size, where trips may be very short
BASE_TRIPS: Final = 3  # the base is their median; the quickest would take a disk's jitter for a queue
LOST_TICKS: Final = 10
MARK_BYTES: Final = 16  # the beginning of one of our proposals, which holds its request ID


def _is_empty(used_bytes: int) -> bool:
    return used_bytes <= EMPTY_SHARE * WINDOW_BYTES


class _Phase(Enum):
    """What the present trip is for. The last two make a probe, and take one trip each."""

    SCALING = auto()  # it adapts the size
    DRAINING = auto()  # it empties the pipeline
    MEASURING = auto()  # it shows the base


class _Size:
    """Derives the window's size from trips."""

    def __init__(self, widest_bytes: int) -> None:
        self.current_bytes = WINDOW_BYTES
        self.phase = _Phase.SCALING
        self._widest_bytes = widest_bytes
        self._unhindered: deque[float] = deque(maxlen=BASE_TRIPS)  # the last trips through an empty pipeline
        self._light: deque[float] = deque(maxlen=BASE_TRIPS)  # the last of those that were small throughout
        self._unprobed_trips = 0.0  # for which the size has relied on the base; a late one counts for more
        self._full_seconds = 0.0  # for which it has done so while it was full at its smallest

    @property
    def _has_grown(self) -> bool:
        return self.current_bytes != WINDOW_BYTES

    def reset(self) -> None:
        self.current_bytes = WINDOW_BYTES
        self.phase = _Phase.SCALING
        self._unprobed_trips = self._full_seconds = 0.0

    def add_trip(self, seconds: float, peak_bytes: int, burst_bytes: int) -> None:
        """Adapt to a trip, during which the pipeline has held up to `peak_bytes`. `burst_bytes` is the
        batch's cost if it has begun a burst, and otherwise 0."""
        if _is_empty(peak_bytes):
            self._light.append(seconds)
        # Light senders pass a probe. If they fill the smallest window, the trip says nothing of the base.
        has_probed = self.phase is _Phase.MEASURING and (peak_bytes < WINDOW_BYTES or self._has_grown)
        if has_probed or _is_empty(peak_bytes) or not self._unhindered:
            self._unhindered.append(seconds)
            self._unprobed_trips = self._full_seconds = 0.0
        if self.phase is _Phase.DRAINING:
            self.phase = _Phase.MEASURING
        elif self.phase is _Phase.MEASURING:
            self.phase = _Phase.SCALING
        else:
            self._scale(seconds, peak_bytes)
            if burst_bytes and peak_bytes >= WINDOW_BYTES and self._light:
                self._open_for_burst(seconds, burst_bytes)

    def _open_for_burst(self, seconds: float, burst_bytes: int) -> None:
        """Grow to the size for the lowest rate that explains the trip of a burst's first batch."""
        base_seconds = min(seconds, *self._light)
        further_bytes = burst_bytes - EMPTY_SHARE * WINDOW_BYTES  # than a small trip has carried
        rate = further_bytes / (seconds - base_seconds + JITTER_SECONDS)
        wanted_bytes = min(int(TRIP_FACTOR * base_seconds * rate), self._widest_bytes)
        self.current_bytes = max(self.current_bytes, wanted_bytes)

    def _scale(self, seconds: float, peak_bytes: int) -> None:
        """Set the size by a trip, and begin a probe if it has relied on the base for too long."""
        base_seconds = sorted(self._unhindered)[(len(self._unhindered) - 1) // 2]
        wanted_seconds = TRIP_FACTOR * base_seconds + JITTER_SECONDS
        factor = max(wanted_seconds / max(seconds, JITTER_SECONDS), SHRINK_FACTOR)
        scaled_bytes = min(int(factor * self.current_bytes), TRIP_FACTOR * peak_bytes, self._widest_bytes)
        self.current_bytes = max(scaled_bytes, WINDOW_BYTES)
        if self._has_grown:
            self._unprobed_trips += max(seconds / wanted_seconds, 1.0)
        elif peak_bytes >= WINDOW_BYTES and self._widest_bytes > WINDOW_BYTES:
            self._full_seconds += seconds
        if self._unprobed_trips > TRIPS_BETWEEN_PROBES or self._full_seconds > FULL_SECONDS_BETWEEN_PROBES:
            self.phase = _Phase.DRAINING
            self._full_seconds = 0.0


class Window:
    """Bounds the cost of the proposals in raft's pipeline. `proposal_queue.cost_of` defines a cost.

    It grows up to `widest_bytes`.
    """

    def __init__(self, node: Node, clock: Callable[[], float], widest_bytes: int) -> None:
        self._node = node
        self._clock = clock
        self._widest_bytes = widest_bytes
        self._size = _Size(widest_bytes)
        # The cost and the tick of each forwarded batch. Its ID is the beginning of its last proposal.
        self._forwarded: dict[bytes, tuple[int, int]] = {}
        self._forwarded_bytes = 0
        self._ticks = 0
        self._timed: bytes | None = None  # the last proposal of the batch whose trip is being timed
        self._timed_at = 0.0
        self._timed_tick = 0
        self._peak_bytes = 0  # in the pipeline during that trip
        self._burst_bytes = 0  # the cost of that batch, if it has begun a burst
        self._heavy_bytes = 0  # the most that heavy senders may still have in the pipeline

    @property
    def size_bytes(self) -> int:
        return self._size.current_bytes

    @property
    def used_bytes(self) -> int:
        node = self._node
        if not node.is_leader:
            return self._forwarded_bytes
        return node.unapplied_bytes + ENTRY_BYTES * (node.last_index - node.applied_index)

    def take(self, queue: ProposalQueue, is_behind: bool) -> list[bytes]:
        """Remove the next batch from the queue. It may be empty."""
        used = self.used_bytes
        size = self._size.current_bytes
        allowance = min(size - used, WINDOW_BYTES // 2)
        if is_behind:
            allowance = 1 if used == 0 else 0  # 1 is enough for exactly one proposal, of any size
        elif self._size.phase is not _Phase.SCALING:
            allowance = min(allowance, 1) if self._timed is None else 0
        self._heavy_bytes = max(min(self._heavy_bytes, used), size)
        light_allowance = min(self._heavy_bytes + WINDOW_BYTES - used, WINDOW_BYTES)
        batch = queue.take(allowance, light_allowance)
        if not batch:
            return batch
        cost = cost_of(batch)
        self._time(batch[-1], used, cost)
        if not self._node.is_leader:
            batch_id = batch[-1][:MARK_BYTES]
            self._forget(batch_id)
            self._forwarded[batch_id] = (cost, self._ticks)
            self._forwarded_bytes += cost
        return batch

    def applied(self, data: bytes) -> None:
        """Note an applied entry's `data`. If that is the last proposal of a batch, its trip has ended."""
        if self._forwarded_bytes:
            self._forget(data[:MARK_BYTES])
        if self._timed is not None and data == self._timed:
            self._timed = None
            self._size.add_trip(self._clock() - self._timed_at, self._peak_bytes, self._burst_bytes)

    def tick(self) -> None:
        """Count one tick, and stop counting the batches that seem to be lost."""
        self._ticks += 1
        for batch_id, (_, tick) in list(self._forwarded.items()):
            if self._ticks - tick > LOST_TICKS:
                self._forget(batch_id)
        if self._ticks - self._timed_tick > LOST_TICKS:
            self._timed = None
            self._size.reset()

    def leadership_changed(self) -> None:
        self._forwarded.clear()
        self._forwarded_bytes = 0
        self._timed = None
        self._size = _Size(self._widest_bytes)

    def _time(self, last: bytes, used: int, cost: int) -> None:
        """Time the batch that ends with `last` and follows `used` bytes, if none is being timed or if it
        begins a burst."""
        begins_burst = _is_empty(used) and not _is_empty(cost)
        if self._timed is None or begins_burst:
            self._burst_bytes = cost if begins_burst else 0
            self._timed = last
            self._timed_at = self._clock()
            self._timed_tick = self._ticks
            self._peak_bytes = 0
        self._peak_bytes = max(self._peak_bytes, used + cost)

    def _forget(self, batch_id: bytes) -> None:
        if batch_id in self._forwarded:
            cost, _ = self._forwarded.pop(batch_id)
            self._forwarded_bytes -= cost
