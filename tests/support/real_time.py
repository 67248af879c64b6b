"""For tests whose subject is a real timer, which a pause of the machine may outlast.

A failed test begins again only if a thread that does nothing but sleep has seen such a pause. So a delay of
the product excuses nothing, and no test passes unchecked. Each repetition is a warning in pytest's summary.
"""

from __future__ import annotations

import threading
import time
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from itertools import pairwise

import grpc

ATTEMPTS = 10
TICK_SECONDS = 0.01


class TooLate(Exception):
    """A check has failed after a timer of `seconds`, begun at `since`, may have fired."""

    def __init__(self, seconds: float, since: float) -> None:
        super().__init__(f"the failure above came after the timer's {seconds} s")
        self.seconds = seconds
        self.since = since


@contextmanager
def within(seconds: float, since: float | None = None) -> Iterator[None]:
    """Mark a block that races a timer of `seconds`, which began now or at `since`."""
    since = time.monotonic() if since is None else since
    try:
        yield
    except (AssertionError, OSError, grpc.RpcError) as error:
        if time.monotonic() >= since + seconds:
            raise TooLate(seconds, since) from error
        raise


@contextmanager
def _ticking() -> Iterator[list[float]]:
    ticks, done = [time.monotonic()], threading.Event()

    def tick() -> None:
        while not done.wait(TICK_SECONDS):
            ticks.append(time.monotonic())

    thread = threading.Thread(target=tick, daemon=True)
    thread.start()
    try:
        yield ticks
    finally:
        done.set()
        thread.join()
        ticks.append(time.monotonic())


def again_if_late[**Arguments, Result](attempt: Callable[Arguments, Result]) -> Callable[Arguments, Result]:
    """Begin again if a `within` block failed, and the machine paused for half of its time or more."""

    @wraps(attempt)
    def attempts(*arguments: Arguments.args, **named: Arguments.kwargs) -> Result:
        for _ in range(ATTEMPTS - 1):
            try:
                with _ticking() as ticks:
                    return attempt(*arguments, **named)
            except TooLate as late:
                pause = max(after - max(before, late.since) for before, after in pairwise(ticks))
                if pause < late.seconds / 2:
                    raise
                warnings.warn(f"began again after a pause of {pause:.1f} s: {late.__cause__!r}", stacklevel=2)
        return attempt(*arguments, **named)

    return attempts


@again_if_late
def ahead_of_timer[Result](seconds: float, steps: Callable[[], Result]) -> Result:
    """Run steps that race a timer of `seconds`, which they start themselves."""
    with within(seconds):
        return steps()
