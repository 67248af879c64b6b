"""Draws a progress bar on stderr if that is a terminal which can move its cursor, so that logs stay clean."""

from __future__ import annotations

import os
import sys
from typing import Any


class ProgressBar:
    """Shows progress towards `total` bytes or items. Only one thread may advance it at a time."""

    def __init__(self, total: int, *, in_bytes: bool = False, label: str = "") -> None:
        self.total = total
        self.is_shown = sys.stderr.isatty() and os.environ.get("TERM", "") not in ("", "dumb")
        self._look = {"desc": label, "unit": "B" if in_bytes else "it", "unit_scale": in_bytes}
        self._bar: Any = None

    def advance(self, units: int) -> None:
        if not self.is_shown:
            return
        if self._bar is None:
            from threading import RLock

            from tqdm import tqdm  # importing it takes longer than a whole command

            tqdm.set_lock(RLock())  # its own lock, for processes, may start another process
            columns, lines = os.get_terminal_size(sys.stderr.fileno())  # alone, tqdm draws nothing for 0 by 0
            self._bar = tqdm(total=self.total, ncols=(columns or 80) - 1, nrows=lines, **self._look)
        self._bar.total = self.total
        self._bar.update(min(units, self.total - self._bar.n))

    def reached(self, done: int, total: int) -> None:
        """Like `advance`, for work that may start again with another total."""
        self.total = total
        self.advance(done - (0 if self._bar is None else self._bar.n))

    def clear(self) -> None:
        """Erase it until it advances again, so that another line can take its place."""
        if self._bar is not None:
            self._bar.clear()

    def close(self) -> None:
        """Draw it for the last time, and go to the next line."""
        self.is_shown = False
        if self._bar is not None:
            self._bar.close()
