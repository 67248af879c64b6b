"""The mutexes of the two clients, which now take turns instead."""

from __future__ import annotations

import asyncio
import threading

from pyetcd.client.aio.runtime import _within
from pyetcd.client.blocking.runtime import Bell
from pyetcd.net.dialing import Deadline


class AsyncMutex:
    """A lock whose `acquire` has a timeout."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self.release = self._lock.release

    async def acquire(self, seconds: float | None) -> bool:
        return await _within(seconds, self._lock.acquire())


class Mutex:
    """A lock whose `acquire` has a timeout.

    It may be older than gevent's patches, which gunicorn applies after its fork. Waiting on the lock itself
    would then stop all greenlets, so each waiter makes a bell.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._bells: list[Bell] = []

    def acquire(self, seconds: float | None) -> bool:
        if self._lock.acquire(blocking=False):
            return True
        bell, deadline = Bell(), Deadline(seconds)
        self._bells.append(bell)
        try:
            while not self._lock.acquire(blocking=False):
                if deadline.passed():
                    return False
                bell.receive(deadline.left())
        finally:
            self._bells.remove(bell)
        return True

    def _release(self) -> None:
        self._lock.release()
        for bell in self._bells.copy():
            bell.ring()

    release = _release  # earlier releases had it as an attribute
