"""Turns SIGINT and SIGTERM into an orderly exit, for commands that must release something.

The first signal is remembered, and later ones are ignored. It interrupts only code inside `cancelable`. Steps
that must finish, such as releasing a lock, run outside it. Code inside it must not wait on an Event, a
Condition or a Queue: an exception at the wrong line of those leaves their inner lock in the wrong state.
"""

from __future__ import annotations

import atexit
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType


class Canceled(Exception):
    """A signal has arrived. `str()` gives Go's text for a canceled context."""

    def __init__(self) -> None:
        super().__init__("context canceled")


class Interrupts:
    """Handles the signals for the rest of the run. Use it from the main thread only."""

    def __init__(self, numbers: tuple[int, ...] = (signal.SIGINT, signal.SIGTERM)) -> None:
        self.came = False
        self._cancels = False
        for number in numbers:
            signal.signal(number, self._on_signal)
            atexit.register(signal.signal, number, signal.SIG_IGN)  # else Python restores the default action

    @contextmanager
    def cancelable(self) -> Iterator[None]:
        """Raise Canceled in the block if a signal arrives or has already arrived."""
        self._cancels = True
        try:
            if self.came:
                raise Canceled
            yield
        finally:
            self._cancels = False

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        first, self.came = not self.came, True
        if first and self._cancels:
            raise Canceled
