"""The event loop of members and the gRPC proxy: uvloop's. A put in a cluster costs a tenth less CPU on it."""

from __future__ import annotations

import asyncio
import math
import socket
import time
from collections.abc import Callable, Coroutine
from contextlib import closing
from contextvars import Context
from typing import Any

import uvloop

CLOCK_SECONDS = 0.001  # the resolution of libuv's clock


class Loop(uvloop.Loop):
    """A uvloop with an exact clock and timers that never fire early.

    uvloop's own clock has millisecond resolution and stands still during an iteration.
    """

    time = staticmethod(time.monotonic)

    def call_later[*Ts](
        self,
        delay: float,
        callback: Callable[[*Ts], object],
        *args: *Ts,
        context: Context | None = None,
    ) -> asyncio.TimerHandle:
        if delay > 0:
            delay = (math.ceil(delay / CLOCK_SECONDS) + 1) * CLOCK_SECONDS
        return super().call_later(delay, callback, *args, context=context)


def run[T](main: Coroutine[Any, Any, T]) -> T:
    """Like `asyncio.run`, but on a `Loop`. Raises OSError if the host denies what the loop needs."""
    with closing(main), asyncio.Runner(loop_factory=_checked_loop) as runner:
        return runner.run(main)


def _checked_loop() -> Loop:
    """Return a loop that can get its pair of sockets. If that fails later, uvloop cannot even be closed."""
    loop = Loop()
    try:
        for end in socket.socketpair():
            end.close()
    except OSError as error:
        loop.close()
        raise OSError(error.errno, f"socketpair: {error.strerror}") from None
    return loop
