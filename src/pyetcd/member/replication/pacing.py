"""Decides when the next batch of proposals may be sent.

A batch is done when it is durable here and, on a leader, committed. The next batch waits for both, which
gives all members fewer and larger batches. Once one of the two has happened, it waits at most
PATIENCE_SECONDS for the other, and not at all if the gap was longer than that for the last timed batch. So
neither distant members nor a slow local disk hold up a quorum that can proceed without them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

PATIENCE_SECONDS: Final = 0.005


class Pacing:
    """Paces one member's proposals."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._sequence = 0  # of the append that makes the last batch durable
        self._last = 0  # index of its last entry; 0 where its commit is not waited for
        self._committed = 0  # the commit index
        self._timed = (0, 0)  # sequence and index of the batch that is being timed, one at a time
        self._durable_at: float | None = None  # when the timed batch became durable here
        self._committed_at: float | None = None  # when it was committed
        self._is_far = False  # commits lag behind the local disk
        self._is_slow = False  # the local disk lags behind commits

    def sent(self, sequence: int, last: int) -> None:
        """Record a sent batch. `last` is its last index, or 0 if its commit is not waited for."""
        self._sequence, self._last = sequence, last
        if last and not self._timed[1]:
            self._timed = (sequence, last)

    def durable(self, sequence: int) -> None:
        if self._timed[1] and self._durable_at is None and sequence >= self._timed[0]:
            self._durable_at = self._clock()
            self._compare()

    def committed(self, last: int) -> None:
        """Record that all entries up to `last` are committed."""
        self._committed = last
        if self._timed[1] and self._committed_at is None and last >= self._timed[1]:
            self._committed_at = self._clock()
            self._compare()

    def _compare(self) -> None:
        if self._durable_at is not None and self._committed_at is not None:
            difference = self._committed_at - self._durable_at
            self._is_far, self._is_slow = difference > PATIENCE_SECONDS, -difference > PATIENCE_SECONDS
            self._forget()

    def _forget(self) -> None:
        self._timed = (0, 0)
        self._durable_at = self._committed_at = None

    def leadership_changed(self) -> None:
        """Stop waiting for the last batch, which may now never be committed."""
        self._last = 0
        self._forget()

    def is_open(self, oldest: int) -> bool:
        """Return whether a batch may go. `oldest` is the sequence of the oldest unfinished write, or 0."""
        is_durable = not oldest or oldest > self._sequence
        is_committed = self._committed >= self._last
        if is_durable:
            return is_committed or self._is_far or self._is_overdue(self._durable_at)
        return is_committed and bool(self._last) and (self._is_slow or self._is_overdue(self._committed_at))

    def _is_overdue(self, since: float | None) -> bool:
        """Whether more than PATIENCE_SECONDS have passed since `since`."""
        return since is not None and self._clock() - since > PATIENCE_SECONDS
