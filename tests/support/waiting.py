"""Polls for a condition that no event announces.

The default limit only ends a test that hangs. A test whose condition would also come true for a wrong reason,
such as a later timeout of the product, passes a shorter limit. A harness may bind one for all its tests.
The simulator has its own waits, which advance its world and raise violations.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

HANG_SECONDS = 60.0


def until[Result](
    condition: Callable[[], Result],
    what: str = "the condition holds",
    seconds: float = HANG_SECONDS,
    *,
    pause_seconds: float = 0.01,
    details: Callable[[], object] = str,
) -> Result:
    """Call `condition` until its result is true, and return that result.

    After `seconds`, raise an AssertionError that shows `what` was expected, and `details()`, such as a log.
    """
    deadline = time.monotonic() + seconds
    while True:
        result = condition()
        if result:
            return result
        if time.monotonic() >= deadline:
            raise AssertionError(f"not within {seconds} s: {what}\n{details()}".rstrip())
        time.sleep(pause_seconds)


async def until_async(
    condition: Callable[[], object], *, seconds: float = HANG_SECONDS, pause_seconds: float = 0.001
) -> None:
    """Run the loop until `condition()` is true. Raise TimeoutError after `seconds` of the loop's clock.

    With a pause of 0, the condition is checked after each iteration of the loop.
    """
    async with asyncio.timeout(seconds):
        while not condition():
            await asyncio.sleep(pause_seconds)
