"""Reports the progress of long operations: a bar on a terminal, otherwise a log line every ten seconds."""

from __future__ import annotations

import time
from typing import Final

from pyetcd import logs
from pyetcd.cli.progress_bar import ProgressBar
from pyetcd.former_names import renamed

EVERY_SECONDS: Final = 10.0

_log = logs.get("etcdutl")


class ByteProgress:
    """The progress towards `total` bytes. It closes itself on reaching them."""

    def __init__(self, what: str, total: int) -> None:
        self._what = what
        self._total = total
        self._done = 0
        self._bar = ProgressBar(total, in_bytes=True)
        self._next = time.monotonic() + EVERY_SECONDS

    def reached(self, done: int) -> None:
        self._bar.advance(done - self._done)
        self._done = done
        if done >= self._total:
            self.close()
            return
        now = time.monotonic()
        if not self._bar.is_shown and now >= self._next:
            self._next = now + EVERY_SECONDS
            percent = 100 * done // max(self._total, 1)
            _log.info(self._what, {"done": done, "of": self._total, "percent": percent})

    def close(self) -> None:
        """End the bar's line. Call this before writing other output."""
        self._bar.close()


__getattr__ = renamed(globals(), Progress="ByteProgress")
