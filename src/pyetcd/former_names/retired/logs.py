"""The calls with which an event loop finished writing log lines in 0.1.0.

They have nothing left to do: a sink holds no lines back, and a thread takes over from a slow reader unasked.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol


class WriterLoop(Protocol):
    """What is needed of an event loop."""

    def add_writer(self, fd: int, callback: Callable[[], object], /) -> object: ...
    def remove_writer(self, fd: int, /) -> object: ...
    def call_soon_threadsafe(self, callback: Callable[[], object], /) -> object: ...


def attach(loop: WriterLoop | None) -> None:
    """Accept an event loop for all outputs."""


def attach_to(owner: object, loop: WriterLoop | None) -> None:
    """Accept an event loop for one sink or process."""


def flush(sink: object, timeout_seconds: float) -> None:
    """Return once the sink has written its lines, which it always has."""
