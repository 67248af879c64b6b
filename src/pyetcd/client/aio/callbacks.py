"""Calls the application's functions, so that neither their errors nor their waits disturb the client."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.workers import Job
from pyetcd.client.log import logger
from pyetcd.client.thread_lock import ThreadLock

OnState = Callable[[bool], object]


def checked[T](callback: T, name: str) -> T:
    """Return a callback or None. Raise TypeError now, rather than fail to call it later."""
    if callback is not None and not runtime.can_invoke(callback):
        raise TypeError(
            f"{name} must be a function (a coroutine function only with asyncio), not {callback!r}"
        )
    return callback


async def call_back[T](callback: Callable[[T], object], argument: T, failure: str, *details: object) -> None:
    """Call `callback`. If it raises, log the message `failure` with its `details`."""
    try:
        await runtime.invoke(callback, argument)
    except BaseException as error:
        if runtime._must_propagate(error):
            raise
        logger().exception(failure, *details)


class Listener:
    """Passes each new value of `read` to `callback`, in order, until `ended` is set. The first is True."""

    def __init__(
        self,
        connection: Connection,
        read: Callable[[], bool],
        callback: OnState,
        ended: runtime.Flag,
        subject: str,
    ) -> None:
        self._read = read
        self._callback = callback
        self._ended = ended
        self._subject = subject
        self._lock = ThreadLock()
        self._state = False
        self._unreported: deque[bool] = deque()
        self._job = Job(connection, "callbacks", self._report)

    def look(self) -> None:
        """Report the value if it has changed. This never waits."""
        if self._ended.is_set():  # first: a forked child may have copied the lock while it was held
            return
        with self._lock:
            if self._read() == self._state:
                return
            self._state = not self._state
            self._unreported.append(self._state)
        self._job.run_in(0)

    async def _report(self) -> None:
        while self._unreported and not self._ended.is_set():
            await call_back(self._callback, self._unreported.popleft(), "%s has failed", self._subject)
