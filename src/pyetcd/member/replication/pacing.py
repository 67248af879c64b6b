"""Decides when the next batch of proposals may be sent.

While the cluster is not busy, a batch goes at once. In a busy one, it waits until the batch before it is
durable here and, on a leader, committed. That gives all members fewer and larger batches.

Once one of the two has happened, a batch waits at most PATIENCE_SECONDS for the other, and not at all if the
gap was longer than that for the last timed batch. So neither distant members nor a slow local disk hold up a
quorum that can proceed without them. A follower does not wait for commits, so it gives its disk a fixed time.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd.member.flow.load import Load

PATIENCE_SECONDS: Final = 0.005
_FOLLOWER_PATIENCE_SECONDS: Final = 0.02
_BUSY_ENTRIES_PER_SECOND = 1000  # more than Kubernetes writes at 5,000 nodes


class Pacing:
    """Paces one member's proposals."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._sequence = 0  # of the append that makes the last batch durable
        self._last = 0  # index of its last entry; 0 where its commit is not waited for
        self._sent_at = 0.0  # if its commit is not waited for
        self._committed = 0  # the commit index
        self._load = Load()
        self._timed_sequence = 0  # of the batch that is being timed, one at a time
        self._timed_last = 0  # index of its last entry; 0 while none is timed
        self._durable_at: float | None = None  # when the timed batch became durable here
        self._committed_at: float | None = None  # when it was committed
        self._is_far = False  # commits lag behind the local disk
        self._is_slow = False  # the local disk lags behind commits

    def sent(self, sequence: int, last: int) -> None:
        """Record a sent batch. `last` is its last index, or 0 if its commit is not waited for."""
        self._sequence = sequence
        self._last = last
        if not last:
            self._sent_at = self._clock()
        elif not self._timed_last:
            self._timed_sequence = sequence
            self._timed_last = last

    def durable(self, sequence: int) -> None:
        """Record that all appends up to `sequence` are durable here."""
        if self._timed_last and self._durable_at is None and sequence >= self._timed_sequence:
            self._durable_at = self._clock()
            self._compare_times()

    def committed(self, last: int) -> None:
        """Record that all entries up to `last` are committed."""
        if last > self._committed:
            self._load.add(self._clock(), last - self._committed, _BUSY_ENTRIES_PER_SECOND)
        self._committed = last
        if self._timed_last and self._committed_at is None and last >= self._timed_last:
            self._committed_at = self._clock()
            self._compare_times()

    def _compare_times(self) -> None:
        """Note whether the commit or the local disk lags, once the timed batch has both times."""
        if self._durable_at is None or self._committed_at is None:
            return
        self._is_far = self._committed_at - self._durable_at > PATIENCE_SECONDS
        self._is_slow = self._durable_at - self._committed_at > PATIENCE_SECONDS
        self._stop_timing()

    def _stop_timing(self) -> None:
        self._timed_last = 0
        self._durable_at = self._committed_at = None

    def leadership_changed(self) -> None:
        """Stop waiting for the last batch, which may now never be committed."""
        self._last = 0
        self._stop_timing()

    def is_busy(self) -> bool:
        """Return whether the cluster commits so many entries that batches should wait for `is_open`."""
        return self._load.is_high(self._clock())

    def is_open(self, oldest: int) -> bool:
        """Return whether the wait for the last batch is over.

        `oldest` is the sequence of the oldest unfinished write, or 0.
        """
        is_durable = not oldest or oldest > self._sequence
        is_committed = self._committed >= self._last
        if is_durable:
            return is_committed or self._is_far or self._is_overdue(self._durable_at)
        if not self._last:
            return self._clock() - self._sent_at > _FOLLOWER_PATIENCE_SECONDS
        return is_committed and (self._is_slow or self._is_overdue(self._committed_at))

    def _is_overdue(self, since: float | None) -> bool:
        """Whether more than PATIENCE_SECONDS have passed since `since`."""
        return since is not None and self._clock() - since > PATIENCE_SECONDS
