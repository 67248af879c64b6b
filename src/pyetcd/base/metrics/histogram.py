"""The histogram cell. It has a module of its own to be compiled, because every turn uses it."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence


class Histogram:
    """Counts observations in buckets. `bounds` ascend, and the +Inf bucket is implied.

    `later` buffers observations that are not counted yet. A caller that appends to it must call `fold`
    regularly. A scrape always folds first.
    """

    __slots__ = ("bounds", "counts", "later", "total")

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        self.later: list[float] = []
        self.total = 0.0

    def observe(self, value: float, count: int = 1) -> None:
        """Record the same value `count` times."""
        self.counts[bisect_left(self.bounds, value)] += count
        self.total += value * count

    def observe_many(self, values: Iterable[float]) -> None:
        """Record a batch of values. A large batch costs 0.1 us per value."""
        ordered = sorted(values)
        self.total += sum(ordered)
        below = 0
        for at, bound in enumerate(self.bounds):
            if below == len(ordered):
                return
            end = bisect_right(ordered, bound, below)
            self.counts[at] += end - below
            below = end
        self.counts[-1] += len(ordered) - below

    def fold(self) -> None:
        """Move the buffered observations from `later` into the buckets."""
        later = self.later
        if later:
            self.observe_many(later)
            later.clear()
