"""Delays calls whose token was issued by an entry that this member has not applied yet.

A simple token contains the index of the entry that issued it. A lagging member cannot yet tell such a token
from an invalid one, so the call waits. If the entry is not applied in time, the token is invalid. The number
of waiting calls is bounded, because anybody can invent a token. No call waits past its client's deadline.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd._native import Meta
from pyetcd.member.client_requests.identity import Identity
from pyetcd.proto import errors

WAITING_MAX = 1000

Run = Callable[[], None]
Fail = Callable[[Exception], None]
Held = tuple[int, float, Run, Fail, Meta]
"""A waiting call: the index it needs, its deadline, its callbacks and its metadata."""


class TokenWaits:
    """The waiting calls. `soon` schedules a callback on the loop, and `flush` sends queued proposals."""

    def __init__(
        self,
        identity: Identity,
        applied_index: Callable[[], int],
        clock: Callable[[], float],
        timeout_seconds: float,
        soon: Callable[[Run], object],
        flush: Run,
    ) -> None:
        self._identity = identity
        self._applied_index = applied_index
        self._clock = clock
        self._timeout_seconds = timeout_seconds
        self._soon = soon
        self._flush = flush
        self.waiting: list[Held] = []

    def defer(self, meta: Meta, run: Run, fail: Fail) -> bool:
        """Return whether the call must wait. If so, either `run` or `fail` is called later."""
        index = self._identity.awaited_index(meta)
        if index <= self._applied_index() or len(self.waiting) >= WAITING_MAX:
            return False
        seconds = self._timeout_seconds
        if meta.timeout_seconds is not None:
            seconds = min(seconds, meta.timeout_seconds)
        self.waiting.append((index, self._clock() + seconds, run, fail, meta))
        return True

    def applied(self) -> None:
        """Resume the calls whose entries have now been applied."""
        index = self._applied_index()
        ready = [held for held in self.waiting if held[0] <= index]
        if ready:
            self.waiting = [held for held in self.waiting if held[0] > index]
            self._soon(lambda: self._go_on(ready))

    def _go_on(self, ready: list[Held]) -> None:
        now = self._clock()
        for _, deadline, run, fail, _ in ready:
            if now < deadline:
                run()
            else:
                fail(errors.DEADLINE_EXCEEDED())
        self._flush()

    def expire(self, now: float) -> None:
        late = [held for held in self.waiting if held[1] <= now]
        if late:
            self.waiting = [held for held in self.waiting if held[1] > now]
            for held in late:
                held[3](errors.INVALID_AUTH_TOKEN())

    def refuse(self, applies: Callable[[Meta], bool], error: Exception) -> None:
        """Fail the waiting calls for which `applies` is true."""
        refused = [held for held in self.waiting if applies(held[4])]
        self.waiting = [held for held in self.waiting if not applies(held[4])]
        for held in refused:
            held[3](error)

    def stop(self) -> None:
        waiting, self.waiting = self.waiting, []
        for held in waiting:
            held[3](errors.STOPPED())
