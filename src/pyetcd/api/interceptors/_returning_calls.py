"""Recognises a call that keeps coming back after it was turned away, because no other member serves it.

A client does not mark its retries. They are told by their connection, request, token and deadline. So
equal requests in quick succession look like one call if they share a deadline, or have none. A mistake either
way costs only time or a retry, and never repeats a write.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, NamedTuple

from pyetcd._native import Meta

CALLS_MAX: Final = 20_000  # about 8 MB
# Each attempt states the time that remains, so its deadline varies a little.
DEADLINE_STEP_SECONDS: Final = 0.2


class _Visits(NamedTuple):
    first_at: float
    next_by: float  # a later one counts as another call


class ReturningCalls:
    """A call insists once it has come back for `patience_seconds`. It may then wait here for
    `timeout_seconds`, and still insists when it returns after that."""

    def __init__(self, patience_seconds: float, timeout_seconds: float) -> None:
        self._patience_seconds = patience_seconds
        self._timeout_seconds = timeout_seconds
        self._calls: OrderedDict[tuple[int, int, int], _Visits] = OrderedDict()

    def insists(self, method: str, payload: bytes, meta: Meta, now: float, round_seconds: float) -> bool:
        """Record an attempt, and return whether its call insists on this member.

        `round_seconds` is how long it may take the call to be turned away by every member.
        """
        remaining = meta.timeout_seconds
        deadline = 0 if remaining is None else round((now + remaining) / DEADLINE_STEP_SECONDS)
        key = (meta.connection, hash((method, payload, meta.token)), deadline)
        visits = self._calls.pop(key, None)
        first_at = visits.first_at if visits is not None and now <= visits.next_by else now
        insists = now - first_at >= self._patience_seconds
        next_by = now + round_seconds + (self._timeout_seconds if insists else 0)
        self._calls[key] = _Visits(first_at, next_by)
        if len(self._calls) > CALLS_MAX:
            self._calls.popitem(last=False)
        return insists

    def clear(self) -> None:
        self._calls.clear()
