"""Lets a `with` block end its own slot, even in interleaved generators or in another thread."""

from collections.abc import Callable
from time import monotonic_ns
from typing import Any

from pyetcd.client.aio import runtime


class BlockExit:
    """The `__aexit__` of a lock. A `with` statement and an `ExitStack` look it up just before they enter."""

    def __init__(self, new_exit: Callable[[object, int], Any]) -> None:
        self._new_exit = new_exit

    def __get__(self, lock: object, kind: type | None = None) -> Any:
        """Return a method that knows who has looked it up, and when."""
        return self._new_exit(runtime.current_task(), monotonic_ns()).__get__(lock, kind)
