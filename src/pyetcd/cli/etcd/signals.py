"""Handles a proxy's signals. A proxy has nothing to save, so it dies of the signal at once, like etcd's."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Coroutine

from pyetcd.base import logs


async def until_stopped(work: Coroutine[None, None, None]) -> None:
    """Run `work`. On SIGINT or SIGTERM, flush the log and end the process."""
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, _end, number)
    await work


def _end(number: int) -> None:
    logs.flush()
    signal.signal(number, signal.SIG_DFL)
    os.kill(os.getpid(), number)
    os._exit(2)  # process 1 of a container survives its own signal
