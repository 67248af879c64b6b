"""Long work as a generator of progress reports, and the error for work that is refused."""

from __future__ import annotations

from collections import deque
from collections.abc import Generator
from dataclasses import dataclass


class Refused(ValueError):
    """The input is invalid, or a safety rule forbids the change. The message is meant for the user."""


@dataclass(frozen=True)
class Progress[T]:
    """`done` of `total` items are handled. The total is counted at the start, so `done` may pass it."""

    done: int
    total: int
    result: T


type Work[T] = Generator[Progress[T]]
"""Yields at least once. Nothing runs between two steps, so the caller stops the work by not iterating."""


def finish[T](work: Work[T]) -> T:
    """Run the work to its end, and return the result of its last step."""
    return deque(work, maxlen=1)[0].result
