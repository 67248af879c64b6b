"""Virtual time, and asyncio loops that run in it.

A `World` is a queue of events in the order of their time; time jumps from one to the next. Each process has a
`Loop` of its own, an asyncio loop whose turns are events. So a process can be stopped, held up or killed
between any two callbacks while the others go on. Rules that hold here:

* The same seed gives the same run. Simultaneous events run in the order they were scheduled.
* A turn takes `turn_seconds`, more on a slow machine, so that polling cannot freeze time.
* Each loop's clock has its own rate and origin, like that of a real machine.
* A dead loop accepts callbacks and drops them, because a dead process's objects may still be finalized.
"""

from __future__ import annotations

import asyncio
import random
from collections import deque
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor
from contextvars import Context
from functools import partial
from heapq import heappop, heappush
from typing import Any

TURN_SECONDS = 20e-6


class World:
    """The queue of all events, ordered by time."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.now = 0.0
        self.turns = 0
        self._events: list[tuple[float, int, Callable[..., object], tuple[object, ...]]] = []
        self._count = 0

    def at(self, when: float, run: Callable[..., object], *args: object) -> None:
        self._count += 1
        heappush(self._events, (when if when > self.now else self.now, self._count, run, args))

    def after(self, seconds: float, run: Callable[..., object], *args: object) -> None:
        self._count += 1
        heappush(self._events, (self.now + seconds, self._count, run, args))

    def skip(self, seconds: float) -> None:
        """Move the clock forward without running anything. Overdue events then run late, in their order."""
        self.now += seconds
        events = sorted(self._events)
        self._events.clear()
        for when, _, run, args in events:
            self.at(when, run, *args)

    def advance(self, until: float, stop: Callable[[], bool] | None = None) -> None:
        """Run events up to the time `until`, or until `stop()` is true."""
        events, pop = self._events, heappop
        while events and events[0][0] <= until:
            if stop is not None and stop():
                return
            self.now, _, run, args = pop(events)
            run(*args)
        if stop is None or not stop():
            self.now = max(self.now, until)


class Handle:
    """A callback or a timer. asyncio's own handles cost several times as much to make and to run."""

    __slots__ = ("args", "callback", "context", "due")

    def __init__(
        self,
        callback: Callable[..., object],
        args: tuple[Any, ...],
        context: Context | None,
        due: float = 0.0,
    ) -> None:
        self.callback: Callable[..., object] | None = callback
        self.args = args
        self.context = context
        self.due = due

    def cancel(self) -> None:
        self.callback, self.args = None, ()

    def cancelled(self) -> bool:
        return self.callback is None

    def when(self) -> float:
        return self.due


class Loop(asyncio.AbstractEventLoop):
    """One process's loop. `enter` and `leave` are called around its turns."""

    def __init__(
        self,
        world: World,
        *,
        rate: float = 1.0,
        began: float = 0.0,
        turn_seconds: float = TURN_SECONDS,
        enter: Callable[[], object] = lambda: None,
        leave: Callable[[], object] = lambda: None,
    ) -> None:
        self._world = world
        self._rate = rate
        self._since = world.now
        self._began = began
        self.turn_seconds = turn_seconds
        self._enter = enter
        self._leave = leave
        self._ready: deque[Handle] = deque()
        self._turn_asked = False
        self._free_at = 0.0
        self._readers: dict[int, Callable[[], object]] = {}
        self._executor: Executor | None = None
        self._exception_handler: Callable[[Loop, dict[str, Any]], object] | None = None
        self.suspended = False
        self.dead = False

    # Time

    def time(self) -> float:
        return self._began + (self._world.now - self._since) * self._rate

    def call_later(
        self, delay: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        return self.call_at(self.time() + delay, callback, *args, context=context)

    def call_at(
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        timer = Handle(callback, args, context, when)
        if not self.dead:
            self._world.at(self._since + (when - self._began) / self._rate, self._due, timer)
        return timer

    def _due(self, timer: Handle) -> None:
        if timer.callback is None or self.dead:
            return
        self._ready.append(timer)
        world = self._world
        if (
            self._turn_asked
            or self._free_at > world.now
            or (world._events and world._events[0][0] <= world.now)
        ):
            self._ask_turn()
        else:
            self._turn()  # it would be the next event, so it need not go through the queue

    # Turns

    def call_soon(
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        handle = Handle(callback, args, context)
        if not self.dead:
            self._ready.append(handle)
            if not self._turn_asked:
                self._ask_turn()
        return handle

    call_soon_threadsafe = call_soon

    def _ask_turn(self) -> None:
        if not self._turn_asked and not self.suspended:
            self._turn_asked = True
            world = self._world  # `World.at`, inlined for the most frequent event
            world._count += 1
            when = self._free_at if self._free_at > world.now else world.now
            heappush(world._events, (when, world._count, self._turn, ()))

    def _turn(self) -> None:
        self._turn_asked = False
        if self.dead or self.suspended:
            return
        ready = self._ready
        self._world.turns += 1
        self._free_at = self._world.now + self.turn_seconds
        self._enter()
        asyncio._set_running_loop(self)
        try:
            for _ in range(len(ready)):
                handle = ready.popleft()
                callback = handle.callback
                if callback is None:
                    continue
                try:
                    if handle.context is None:
                        callback(*handle.args)
                    else:
                        handle.context.run(callback, *handle.args)
                except (SystemExit, KeyboardInterrupt):
                    raise
                except BaseException as error:
                    self.call_exception_handler(
                        {"message": f"Exception in callback {callback!r}", "exception": error}
                    )
                if self.dead:
                    return
        finally:
            asyncio._set_running_loop(None)
            self._leave()
        if ready:
            self._ask_turn()

    def hold_up(self, seconds: float) -> None:
        """Block the loop for `seconds`."""
        self._free_at = max(self._free_at, self._world.now) + seconds

    def suspend(self) -> None:
        self.suspended = True

    def resume(self) -> None:
        self.suspended = False
        if self._ready:
            self._ask_turn()

    def kill(self) -> None:
        """Stop the loop for good, even in the middle of a turn."""
        self.dead = True
        running = asyncio._get_running_loop()  # the caller's loop
        self._enter()
        asyncio._set_running_loop(self)
        try:
            self._ready.clear()
            self._readers.clear()
        finally:
            asyncio._set_running_loop(running)
            self._leave()

    # Descriptors: those of `wire.Wake`

    def add_reader(self, fd: int, callback: Callable[..., object], *args: Any) -> None:
        self._readers[fd] = partial(callback, *args)

    def remove_reader(self, fd: int) -> bool:
        return self._readers.pop(fd, None) is not None

    def readable(self, fd: int) -> None:
        """Schedule the reader of `fd`."""
        self.call_soon(self._read, fd)

    def _read(self, fd: int) -> None:
        reader = self._readers.get(fd)
        if reader is not None:
            reader()

    def add_writer(self, fd: int, callback: Callable[..., object], *args: Any) -> None:
        raise NotImplementedError("nobody here writes to descriptors")

    def remove_writer(self, fd: int) -> bool:
        return False

    # The rest of the loop interface that asyncio and the member use

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self)

    def create_task(
        self, coro: Coroutine[Any, Any, Any], *, name: str | None = None, context: Context | None = None
    ) -> asyncio.Task[Any]:
        return asyncio.Task(coro, loop=self, name=name or "task", context=context)

    def set_default_executor(self, executor: Executor) -> None:
        self._executor = executor

    def run_in_executor(  # type: ignore[override]
        self, executor: Executor | None, func: Callable[..., Any], *args: Any
    ) -> asyncio.Future[Any]:
        executor = executor or self._executor
        assert executor is not None, "a process has threads"
        return asyncio.wrap_future(executor.submit(func, *args), loop=self)

    def get_debug(self) -> bool:
        return False

    def is_running(self) -> bool:
        return not self.dead

    def is_closed(self) -> bool:
        return self.dead

    def set_exception_handler(self, handler: Callable[[Loop, dict[str, Any]], object] | None) -> None:  # type: ignore[override]
        self._exception_handler = handler

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if self.dead:
            return
        if self._exception_handler is not None:
            self._exception_handler(self, context)
            return
        raise RuntimeError(context.get("message")) from context.get("exception")

    async def shutdown_asyncgens(self) -> None:
        """None are left open here."""
