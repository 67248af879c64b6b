"""Tells whether requests come so fast that they should wait for each other.

Requests that travel together share messages and wake-ups, which cost far more CPU than a request does. That
raises the throughput of a busy member. On any other member, the wait for company only adds latency.
"""

from __future__ import annotations

import math
from typing import Final

# A burst is no load until it exceeds the rate by this many seconds' worth of requests. A load counts as over
# within the same time.
_BURST_SECONDS: Final = 0.05


class Load:
    """A leaky bucket for one kind of request. Times are the loop's."""

    def __init__(self) -> None:
        self._empty_at = -math.inf

    def add(self, now: float, count: int, busy_per_second: int) -> None:
        """Count requests, of which more than `busy_per_second` make the load high."""
        empty_at = max(self._empty_at, now) + count / busy_per_second
        self._empty_at = min(empty_at, now + 2 * _BURST_SECONDS)

    def is_high(self, now: float) -> bool:
        return self._empty_at > now + _BURST_SECONDS
