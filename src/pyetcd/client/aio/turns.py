"""Lets threads or tasks take turns.

A mutex cannot tell an interrupted caller whether it has got it. A turn is an entry in a list, so leaving is
right at any moment, and any number of times. Each change of the list is atomic, and needs no lock that a
signal handler could wait for.
"""

from __future__ import annotations

from bisect import insort
from operator import attrgetter

from pyetcd.client.aio import runtime
from pyetcd.net.dialing import Deadline

_RANK = attrgetter("rank")


class Turn:
    """A place in `line`, whose first `size` entries may go on. It joins behind all of the same `rank`."""

    def __init__(self, line: list[Turn], size: int = 1, rank: int = 0) -> None:
        self.rank = rank
        self._line = line
        self._size = size
        self._has_joined = False
        self._woken: runtime.Flag | None = None

    @property
    def has_come(self) -> bool:
        return self in self._line[: self._size]

    def join(self) -> None:
        if not self._has_joined:
            self._has_joined = True
            insort(self._line, self, key=_RANK)

    async def wait(self, deadline: Deadline) -> bool:
        """Join the line, and return whether the turn has come by `deadline`."""
        self.join()
        while not self.has_come:
            self._woken = runtime.Flag()  # first: it sees what the checks below miss
            if deadline.passed():
                return False
            if not self.has_come:
                await self._woken.wait(deadline.left())
        self._woken = None
        return True

    def wake(self) -> None:
        """Make `wait` look at its deadline again."""
        if woken := self._woken:
            woken.set()

    def leave(self) -> None:
        try:
            self._line.remove(self)
        except ValueError:
            pass
        for turn in self._line[: self._size]:
            turn.wake()
