"""Delays calls whose token was issued by an entry that this member has not applied yet.

A simple token contains the index of the entry that issued it. A lagging member cannot yet tell such a token
from an invalid one, so the call waits until that entry is applied. A token of another cluster may name an
entry that does not exist, so the wait also ends when a read index shows that this member is current. If
neither happens in time, the token is invalid.

The number of waiting calls is bounded, because anybody can invent a token, and they share one read index at a
time. No call waits past its client's deadline.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from pyetcd._native import Meta
from pyetcd.member.client_requests.callers import Callers
from pyetcd.proto import errors

WAITING_MAX = 1000

Run = Callable[[], None]
Fail = Callable[[Exception], None]


class Held:
    """A waiting call, which needs the entry at `index` or the response to the `round`th read index."""

    def __init__(self, index: int, round: int, deadline: float, run: Run, fail: Fail, meta: Meta) -> None:
        self.index = index
        self.round = round
        self.deadline = deadline
        self.run = run
        self.fail = fail
        self.meta = meta


class TokenWaits:
    """The waiting calls. `soon` schedules a callback on the loop, `flush` sends queued proposals and requests
    for a read index, and `when_current` is `Reads.add`."""

    def __init__(
        self,
        identity: Callers,
        applied_index: Callable[[], int],
        clock: Callable[[], float],
        timeout_seconds: float,
        soon: Callable[[Run], object],
        flush: Run,
        when_current: Callable[[Run, Fail], None],
    ) -> None:
        self._identity = identity
        self._applied_index = applied_index
        self._clock = clock
        self._timeout_seconds = timeout_seconds
        self._soon = soon
        self._flush = flush
        self._when_current = when_current
        self._round = 0  # how many read indexes were asked for
        self._is_asking = False
        self.waiting: list[Held] = []

    def defer(self, meta: Meta, run: Run, fail: Fail) -> bool:
        """Return whether the call must wait. If so, either `run` or `fail` is called later."""
        index = self._identity.awaited_index(meta)
        if index <= self._applied_index() or len(self.waiting) >= WAITING_MAX:
            return False
        seconds = self._timeout_seconds
        if meta.timeout_seconds is not None:
            seconds = min(seconds, meta.timeout_seconds)
        self.waiting.append(Held(index, self._round + 1, self._clock() + seconds, run, fail, meta))
        self._ask_soon()
        return True

    def applied(self) -> None:
        """Resume the calls whose entries have now been applied."""
        index = self._applied_index()
        self._resume(self._take(lambda held: held.index <= index))

    def _ask_soon(self) -> None:
        """Ask for a read index, unless nobody waits or one is under way."""
        if self.waiting and not self._is_asking:
            self._is_asking = True
            self._soon(self._ask)

    def _ask(self) -> None:
        self._round += 1
        self._when_current(self._answered, self._unanswered)
        self._flush()

    def _answered(self) -> None:
        """Resume the calls that came before the read index. Any login before them is applied by now."""
        self._is_asking = False
        self._resume(self._take(lambda held: held.round <= self._round))
        self._ask_soon()

    def _unanswered(self, error: Exception) -> None:
        """Leave it to the next tick to ask again."""
        self._is_asking = False

    def _take(self, applies: Callable[[Held], bool]) -> list[Held]:
        taken = [held for held in self.waiting if applies(held)]
        if taken:
            self.waiting = [held for held in self.waiting if not applies(held)]
        return taken

    def _resume(self, ready: list[Held]) -> None:
        if ready:
            self._soon(partial(self._go_on, ready))

    def _go_on(self, ready: list[Held]) -> None:
        now = self._clock()
        for held in ready:
            if now < held.deadline:
                held.run()
            else:
                held.fail(errors.DEADLINE_EXCEEDED())
        self._flush()

    def expire(self, now: float) -> None:
        for late in self._take(lambda held: held.deadline <= now):
            late.fail(errors.INVALID_AUTH_TOKEN())
        self._ask_soon()

    def refuse(self, applies: Callable[[Meta], bool], error: Exception) -> None:
        """Fail the waiting calls for which `applies` is true."""
        for refused in self._take(lambda held: applies(held.meta)):
            refused.fail(error)

    def stop(self) -> None:
        waiting, self.waiting = self.waiting, []
        for held in waiting:
            held.fail(errors.STOPPED())
