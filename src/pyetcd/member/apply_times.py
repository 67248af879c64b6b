"""Times the applying of entries, and the requests behind them, without reading the clock for each entry.

Reading the clock costs 0.1 us and recording the result 2 us (15 with cold caches), while a put costs 10 us.
Consecutive entries of one kind, usually from one batch, are therefore timed as a group, and each gets an
equal share. Count and sum stay exact; only the distribution within a group is lost. If the warning threshold
is so low that a healthy group could reach it, each entry is timed alone. So is any entry that fails or takes
several turns.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd.member.request_times import RequestTimes
from pyetcd.metrics import Histogram
from pyetcd.mvcc.answer import Answer
from pyetcd.proto.plain_put import Request

GROUP_MAX: Final = 256
ALONE_BELOW_SECONDS: Final = 0.02  # a healthy group may take this long

Last = tuple[int, Request, bytes, Answer]
"""The last entry of a group: kind, request, data, answer."""


class Groups:
    """Times the entries of one member.

    `since` has the proposal times of the group's entries that a caller waits for, and `unanswered` counts its
    other entries. The applier adds to both, and calls `count` when `index & mask` is 0. `begun` is the
    group's start time. `applied_index` returns the index of the latest entry.
    """

    __slots__ = (
        "_answered",
        "_applied",
        "_applied_index",
        "_kind",
        "_times",
        "begun",
        "mask",
        "since",
        "unanswered",
    )

    def __init__(self, times: RequestTimes, applied_index: Callable[[], int]) -> None:
        self._times = times
        self._applied_index = applied_index
        self.begun = 0.0
        self._kind = 0
        self._applied = self._answered = Histogram(())  # the current kind's histograms
        self.since: list[float] = []
        self.unanswered = 0
        self.mask = GROUP_MAX - 1 if times.warn_seconds >= ALONE_BELOW_SECONDS else 0

    def open(self, kind: int) -> None:
        """Start a new group for entries of this kind."""
        if self.since or self.unanswered:
            self.count()
        else:
            self.begun = self._times.clock()
        if kind != self._kind:
            self._kind = kind
            self._applied = self._times.applied(kind, True)
            self._answered = self._times.answered(kind, True)

    def leave(self) -> float:
        """Take the latest entry out of the group, to be timed alone. Return its estimated start time."""
        now = self._times.clock()
        share = (now - self.begun) / (len(self.since) + self.unanswered + 1)
        self._count(now - share)
        return now - share

    def count(self, last: Last | None = None) -> None:
        """Record the group's entries, if any, and start the next group. A warning shows `last`."""
        self._count(self._times.clock(), last)

    def _count(self, now: float, last: Last | None = None) -> None:
        since, times = self.since, self._times
        took, self.begun = now - self.begun, now
        count = len(since) + self.unanswered
        if not count:
            return
        if count == 1:
            self._applied.later.append(took)
            if since:
                self._answered.later.append(now - since[0])
        else:
            self._applied.observe(took / count, count)
            if since:
                self._answered.observe_since(now, since)
        oldest = min(since) if since and took > times.warn_seconds else 0.0
        since.clear()
        self.unanswered = 0
        if took > times.warn_seconds:
            spent = times.slow_requests.phases.of(self._applied_index(), oldest, now)
            times.slow_group(took, self._kind, last, spent)
