"""Draws a progress bar on stderr if that is a terminal, so that logs and pipes stay clean.

The bar is redrawn in place, at most five times a second. It is not drawn on a terminal that cannot move its
cursor (`TERM` is unset or `dumb`).
"""

from __future__ import annotations

import os
import sys
import time
from typing import TextIO

from pyetcd.cli import gotext

EVERY_SECONDS = 0.2
BAR_WIDTH_MAX = 40
COLUMNS = 80  # used if the terminal reports no width


class ProgressBar:
    """Shows progress towards `total` bytes or items. Only one thread may advance it at a time."""

    def __init__(
        self, total: int, *, in_bytes: bool = False, out: TextIO | None = None, label: str = ""
    ) -> None:
        self._label = f"{label}: " if label else ""
        self._out = sys.stderr if out is None else out
        self._total = total
        self._in_bytes = in_bytes
        self._shown = self._out.isatty() and os.environ.get("TERM", "") not in ("", "dumb")
        self._started = time.monotonic()
        self._next = self._started
        self._done = 0

    @property
    def is_shown(self) -> bool:
        """Whether there is a terminal to draw on, and the bar is not closed."""
        return self._shown

    def advance(self, units: int) -> None:
        self._done += units
        if self._shown and time.monotonic() >= self._next:
            self._next = time.monotonic() + EVERY_SECONDS
            self._draw("")

    def expect(self, total: int) -> None:
        """Set the total once it is known."""
        self._total = total

    def close(self) -> None:
        """Draw it for the last time, and go to the next line."""
        if self._shown:
            self._shown = False
            self._draw("\n")

    def _draw(self, end: str) -> None:
        seconds = max(time.monotonic() - self._started, 1e-9)
        share = min(1.0, self._done / self._total) if self._total > 0 else 0.0
        counts = f"{self._label}{self._amount(self._done)} / {self._amount(self._total)} "
        rate = f" {share * 100:6.2f}% {self._amount(int(self._done / seconds))}/s"
        try:
            columns = os.get_terminal_size(self._out.fileno()).columns or COLUMNS
        except OSError:
            columns = COLUMNS
        width = min(BAR_WIDTH_MAX, columns - 1 - len(counts) - len(rate) - 2)
        bar = ""
        if width >= 3:
            full = int(share * width)
            head = ">" if 0 < full < width else ""
            bar = "[" + ("=" * (full - len(head)) + head).ljust(width, "-") + "]"
        line = f"{counts}{bar}{rate}"[: max(columns - 1, 1)]
        self._out.write(f"\r{line}\x1b[K{end}")
        self._out.flush()

    def _amount(self, units: int) -> str:
        return gotext.bytes_size(units) if self._in_bytes else str(units)
