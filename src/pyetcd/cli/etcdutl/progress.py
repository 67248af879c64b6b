"""Reports the progress of long operations: a bar on a terminal, otherwise a log line every ten seconds."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from pyetcd.base import logs
from pyetcd.cli.progress_bar import ProgressBar

EVERY_SECONDS: Final = 10.0
LONG_BYTES = 64 << 20

_log = logs.get("etcdutl")


class ByteProgress:
    """The progress towards `total` bytes. It closes itself on reaching them."""

    def __init__(self, what: str, total: int) -> None:
        self._what = what
        self.total = total
        self._done = 0
        self._bar = ProgressBar(total, in_bytes=True, label=what)
        self._next = time.monotonic() + EVERY_SECONDS

    def reached(self, done: int) -> None:
        self._bar.advance(done - self._done)
        self._done = done
        if done >= self.total:
            self.close()
            return
        now = time.monotonic()
        if not self._bar.is_shown and now >= self._next:
            self._next = now + EVERY_SECONDS
            percent = 100 * done // max(self.total, 1)
            _log.info(self._what, {"done": done, "of": self.total, "percent": percent})

    def close(self) -> None:
        """End the bar's line. Call this before writing other output."""
        self._bar.close()


@contextmanager
def advancing(what: str) -> Iterator[Callable[[int, int], None]]:
    """Provide a function of the bytes done and their total, for work that may start again with another."""
    progress: ByteProgress | None = None

    def advance(done: int, total: int) -> None:
        nonlocal progress
        if progress is None or progress.total != total:
            if progress is not None:
                progress.close()
            progress = ByteProgress(what, total)
        progress.reached(done)

    try:
        yield advance
    finally:
        if progress is not None:
            progress.close()


@contextmanager
def reading(what: str) -> Iterator[Callable[[int, int], None]]:
    """Like `advancing`, for one pass over a database. It is silent about a small one.

    The total may include bytes that the pass skips, such as free pages. They count as done at its end.
    """
    whole = 0

    def advance_if_long(done: int, total: int) -> None:
        nonlocal whole
        if total >= LONG_BYTES:
            whole = total
            advance(done, total)

    with advancing(what) as advance:
        yield advance_if_long
        advance_if_long(whole, whole)
