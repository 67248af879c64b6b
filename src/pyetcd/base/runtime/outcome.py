"""Hands a result or an error from a callback to the one coroutine that waits for it.

A future keeps its error after raising it. The error's traceback holds the waiter's frame, which holds the
future. So everything that the failed call refers to would stay in memory until the cycle collector runs.
"""

from __future__ import annotations

import asyncio


class Outcome[Result]:
    """Only the first result or error counts, and none does after the waiter was cancelled."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.results: list[Result] = []  # at most one
        self._errors: list[BaseException] = []
        self._ended: asyncio.Future[None] = loop.create_future()

    @property
    def has_ended(self) -> bool:
        return self._ended.done()

    def succeed(self, result: Result) -> None:
        if not self.has_ended:
            self.results.append(result)
            self._ended.set_result(None)

    def fail(self, error: BaseException) -> None:
        if not self.has_ended:
            self._errors.append(error)
            self._ended.set_result(None)

    async def wait(self) -> Result:
        """Return the result, or raise the error and forget it."""
        try:
            await self._ended
            if self._errors:
                raise self._errors[0]
            return self.results[0]
        finally:
            self._errors.clear()
