"""Helpers for running disk work in threads."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from concurrent.futures import Executor
from typing import Final

REST_SECONDS: Final = 0.0001


async def in_thread[Result](executor: Executor | None, work: Callable[[], Result]) -> Result:
    """Run `work` in the executor.

    A cancelled task still waits for the thread, so that it cannot close files that are in use.
    """
    future = asyncio.get_running_loop().run_in_executor(executor, work)
    try:
        return await asyncio.shield(future)
    except asyncio.CancelledError:
        await asyncio.wait([future])
        if not future.cancelled():
            future.exception()
        raise
    finally:
        del future  # it holds the error, whose traceback holds this frame


def in_order(*steps: Callable[[], None]) -> None:
    """Run several steps as one piece of an executor's work. An error skips the rest."""
    for step in steps:
        step()


def rest() -> None:
    """Release the GIL briefly, so that the loop can run.

    Compiled code holds the GIL until it blocks. A long computation in a thread should therefore call this
    about every millisecond.
    """
    time.sleep(REST_SECONDS)
