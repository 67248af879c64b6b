"""The event loop of members and the gRPC proxy: uvloop's. A put in a cluster costs a tenth less CPU on it."""

from __future__ import annotations

import asyncio
import math
import socket
import time
import warnings
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from contextvars import Context
from typing import Any

import uvloop

CLOCK_SECONDS = 0.001  # the resolution of libuv's clock
THREADS = 4  # for calls that block, such as the shutdown of a port


class Loop(uvloop.Loop):
    """A uvloop with an exact clock and timers that never fire early.

    uvloop's own clock has millisecond resolution and stands still during an iteration.
    """

    time = staticmethod(time.monotonic)

    def __init__(self) -> None:
        super().__init__()
        # mypyc's coroutines cause this when they are cancelled. As an error, it would replace CancelledError.
        warnings.filterwarnings("ignore", r"the \(type, exc, tb\) signature of throw", DeprecationWarning)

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
    # The default size depends on the processors, for which a hardened host may not let us ask.
    loop.set_default_executor(ThreadPoolExecutor(THREADS, "etcd-loop"))
    return loop
