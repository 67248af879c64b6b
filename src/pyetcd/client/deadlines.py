"""A deadline that another thread, or a signal handler, can bring forward."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.net.dialing import Deadline


class CancellableDeadline(Deadline):
    """Passes after `seconds`, or as soon as `is_cancelled` returns true. It wakes nobody."""

    __slots__ = ("_is_cancelled",)

    def __init__(self, seconds: float | None, is_cancelled: Callable[[], bool]) -> None:
        super().__init__(seconds)
        self._is_cancelled = is_cancelled

    def left(self) -> float | None:
        return 0.0 if self._is_cancelled() else super().left()

    def passed(self) -> bool:
        return self._is_cancelled() or super().passed()
