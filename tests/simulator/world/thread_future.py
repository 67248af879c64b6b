"""A future for the simulated threads. It is not in `threads`, because compiled code cannot extend Future."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from typing import Any


class Submitted(Future[Any]):
    """Work that another thread may wait for. Nothing can wait here, so it is then done at once."""

    def __init__(self, work: Callable[[], Any]) -> None:
        super().__init__()
        self._work: Callable[[], Any] | None = work
        self._outcome: tuple[object, BaseException | None] = (None, None)

    def perform(self) -> object:
        """Do the work unless it has been done, and return its result."""
        work, self._work = self._work, None
        if work is not None:
            try:
                self._outcome = (work(), None)
            except BaseException as error:
                self._outcome = (None, error)
        result, failure = self._outcome
        if failure is not None:
            raise failure
        return result

    def result(self, timeout: float | None = None) -> Any:
        return super().result() if self.done() else self.perform()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        try:
            self.result()
        except BaseException as error:
            return error
        return None
