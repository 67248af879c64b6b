"""Former helpers that record and compare metrics."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Generic, Protocol, TypeVar

from pyetcd.explore.metrics import FSYNC_SECONDS, FSYNCS
from pyetcd.metrics import Registry
from pyetcd.metrics.histogram import Histogram


def expose(registry: Registry) -> bytes:
    """Return the public families in Prometheus' text format."""
    return b"".join(registry.parts())


def observe_since(histogram: Histogram, now: float, since: Sequence[float]) -> None:
    """Record the time elapsed since each moment."""
    for moment in since:
        histogram.observe(now - moment)


class Poll(Protocol):
    at: float  # monotonic seconds
    counters: dict[str, float]


P = TypeVar("P", bound=Poll)


class Rates(Generic[P]):
    """Compares the last two polls of a member's counters."""

    def __init__(self, last: P | None, before: P | None) -> None:
        self.last = last
        self.before = before

    def growth(self, counter: str) -> float | None:
        """Return the counter's increase between the polls, or None if it is unknown, as after a restart."""
        if self.last is None or self.before is None:
            return None
        new, old = self.last.counters.get(counter), self.before.counters.get(counter)
        return None if new is None or old is None or new < old else new - old

    def rate(self, counter: str) -> float | None:
        """Return the counter's increase per second."""
        growth = self.growth(counter)
        if growth is None or self.last is None or self.before is None or self.last.at <= self.before.at:
            return None
        return growth / (self.last.at - self.before.at)

    def fsync_seconds(self) -> float | None:
        """Return the mean duration of a WAL fsync between the polls."""
        seconds, count = self.growth(FSYNC_SECONDS), self.growth(FSYNCS)
        return seconds / count if seconds is not None and count else None
