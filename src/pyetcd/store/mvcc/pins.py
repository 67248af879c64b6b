"""Pins keep a compaction from removing the records of a revision that is still being read.

A pin holds until it is released or garbage-collected. An abandoned job therefore releases its pin, even
though a compiled generator runs no `finally` block when it is dropped.
"""

from __future__ import annotations

from collections.abc import Sequence
from types import TracebackType


class Pins:
    """The pinned revisions of one store."""

    __slots__ = ("_counts",)

    def __init__(self) -> None:
        self._counts: dict[tuple[int, str], int] = {}

    def at(self, main: int, reader: str) -> Pin:
        """Pin main revision `main`, for use in `with`. `reader` names the holder in log lines."""
        return Pin(self._counts, main, reader)

    def has_below(self, main: int) -> bool:
        """Return whether a revision before `main` is pinned."""
        return any(pinned < main for pinned, _ in self._counts)

    def below(self, main: int) -> Sequence[str]:
        """Describe each reader that pins a revision before `main`."""
        return [f"{reader} at revision {pinned}" for pinned, reader in self._counts if pinned < main]


class Pin:
    """One reader's pin on one revision."""

    __slots__ = ("_counts", "_is_released", "_place")

    def __init__(self, counts: dict[tuple[int, str], int], main: int, reader: str) -> None:
        self._counts = counts
        self._place = main, reader
        self._is_released = False
        counts[self._place] = counts.get(self._place, 0) + 1

    def release(self) -> None:
        if self._is_released:
            return
        self._is_released = True
        left = self._counts[self._place] - 1
        if left:
            self._counts[self._place] = left
        else:
            del self._counts[self._place]

    def __enter__(self) -> None: ...

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.release()

    def __del__(self) -> None:
        self.release()
