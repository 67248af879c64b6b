"""An asyncio loop in virtual time.

Each process has a `Loop` of its own, whose turns are events of the `World`. So a process can be stopped, held
up or killed between any two callbacks while the others go on. Rules that hold here:

* A turn takes `turn_seconds`, more on a slow machine, so that polling cannot freeze time.
* On a machine that is starved of CPU, time also passes within a turn: `step_seconds` between two looks at
  the clock. So work that is sliced by the clock falls behind, and what the turn sends leaves late.
* Each loop's clock has its own rate and origin, like that of a real machine.
* A dead loop accepts callbacks and drops them, because a dead process's objects may still be finalized.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextvars import Context
from typing import Any, Final, Protocol, cast

from tests.simulator.world.clock import Event, World

TURN_SECONDS: Final = 20e-6


class Executor(Protocol):
    def submit(self, work: Callable[..., Any], /, *args: Any) -> Future[Any]: ...


class DirectExecutor:
    """An executor that completes the loop's futures itself. `asyncio.wrap_future` costs ten times as much."""

    def start(self, future: asyncio.Future[Any], work: Callable[..., Any], args: tuple[Any, ...]) -> None:
        raise NotImplementedError


class Handle(Event):
    """A callback or a timer. asyncio's own handles cost several times as much to make and to run."""

    def __init__(
        self,
        loop: Loop,
        callback: Callable[..., object],
        args: tuple[Any, ...],
        context: Context | None,
        due: float = 0.0,
    ) -> None:
        self._loop = loop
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

    def happen(self, world: World) -> None:
        self._loop.due(self)

    def is_void(self) -> bool:
        return self.callback is None


def _call(callback: Callable[..., object], args: tuple[Any, ...], context: Context | None) -> None:
    """The usual numbers of arguments need no new tuple."""
    if context is None:
        callback(*args) if args else callback()
    elif not args:
        context.run(callback)
    elif len(args) == 1:
        context.run(callback, args[0])
    else:
        context.run(callback, *args)


class _Turn(Event):
    def __init__(self, loop: Loop) -> None:
        self._loop = loop

    def happen(self, world: World) -> None:
        self._loop.turn()


class Process:
    """The owner of a loop, which is told when each turn begins and ends."""

    def enter(self) -> None: ...

    def leave(self) -> None: ...


class Loop:
    """One process's loop, with as much of asyncio's interface as is used."""

    def __init__(
        self,
        world: World,
        *,
        rate: float = 1.0,
        began: float = 0.0,
        turn_seconds: float = TURN_SECONDS,
        process: Process | None = None,
    ) -> None:
        self._world = world
        self._rate = rate
        self._since = world.now
        self._began = began
        self.turn_seconds = turn_seconds
        self.worked_seconds = 0.0  # its CPU time, which starvation does not add to
        self.step_seconds = 0.0
        self._is_turning = False
        self._process = process or Process()
        self._ready: list[Handle] = []
        self._turn = _Turn(self)
        self._turn_asked = False
        self._free_at = 0.0
        self._readers: dict[int, Handle] = {}
        self._executor: Executor | None = None
        self._exception_handler: Callable[[Loop, dict[str, Any]], object] | None = None
        self.suspended = False
        self.dead = False

    # Time

    def time(self) -> float:
        world = self._world
        now = world.now
        if self._is_turning:
            world.spent += self.step_seconds
            now += world.spent
        return self._began + (now - self._since) * self._rate

    def call_later(
        self, delay: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        return self._set(Handle(self, callback, args, context, self.time() + delay))

    def call_at(
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        return self._set(Handle(self, callback, args, context, when))

    def _set(self, timer: Handle) -> Handle:
        if not self.dead:
            self._world.schedule(self._since + (timer.due - self._began) / self._rate, timer)
        return timer

    def due(self, timer: Handle) -> None:
        if timer.callback is None or self.dead:
            return
        self._ready.append(timer)
        world = self._world
        if self._turn_asked or self._free_at > world.now or not world.is_idle():
            self._ask_turn()
        else:
            self.turn()  # it would be the next event, so it need not go through the queue

    # Turns

    def call_soon(
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        return self._queue(Handle(self, callback, args, context))

    def call_soon_threadsafe(
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Handle:
        return self._queue(Handle(self, callback, args, context))

    def _queue(self, handle: Handle) -> Handle:
        if not self.dead:
            self._ready.append(handle)
            self._ask_turn()
        return handle

    def _ask_turn(self) -> None:
        if not self._turn_asked and not self.suspended:
            self._turn_asked = True
            self._world.schedule(self._free_at, self._turn)

    def turn(self) -> None:
        self._turn_asked = False
        if self.dead or self.suspended:
            return
        if self._world.now < self._free_at:  # it was asked for before the last turn had taken its time
            self._ask_turn()
            return
        ready, self._ready = self._ready, []
        self._world.turns += 1
        self._free_at = self._world.now + self.turn_seconds
        self.worked_seconds += self.turn_seconds
        self._process.enter()
        self._world.set_running_loop(self)
        self._is_turning = True
        try:
            for handle in ready:
                callback = handle.callback
                if callback is None:
                    continue
                try:
                    _call(callback, handle.args, handle.context)
                except SystemExit, KeyboardInterrupt:
                    raise
                except BaseException as error:
                    self.call_exception_handler(
                        {"message": f"Exception in callback {callback!r}", "exception": error}
                    )
                if self.dead:
                    return
        finally:
            ready.clear()
            self._free_at += self._world.spent
            self._is_turning, self._world.spent = False, 0.0
            self._process.leave()
        if self._ready:
            self._ask_turn()

    def hold_up(self, seconds: float) -> None:
        """Block the loop for `seconds`."""
        self._free_at = max(self._free_at, self._world.now) + seconds

    @property
    def is_held_up(self) -> bool:
        """Whether it is still in a step that takes more than a moment."""
        return self._free_at > self._world.now + 0.1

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
        self._process.enter()
        self._world.set_running_loop(self)
        try:
            self._ready.clear()
            self._readers.clear()
        finally:
            self._world.set_running_loop(running)
            self._process.leave()

    # Descriptors: those of `wire.Wake`

    def add_reader(self, fd: int, callback: Callable[..., object], *args: Any) -> None:
        self._readers[fd] = Handle(self, callback, args, None)

    def remove_reader(self, fd: int) -> bool:
        reader = self._readers.pop(fd, None)
        if reader is not None:
            reader.cancel()
        return reader is not None

    def readable(self, fd: int) -> None:
        """Schedule the reader of `fd`."""
        reader = self._readers.get(fd)
        if reader is not None:
            self._queue(reader)

    # The rest of the loop interface that asyncio and the member use

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=cast(Any, self))

    def create_task(
        self, coro: Coroutine[Any, Any, Any], *, name: str | None = None, context: Context | None = None
    ) -> asyncio.Task[Any]:
        return asyncio.Task(coro, loop=cast(Any, self), name=name or "task", context=context)

    def set_default_executor(self, executor: Executor) -> None:
        self._executor = executor

    def run_in_executor(
        self, executor: Executor | None, func: Callable[..., Any], *args: Any
    ) -> asyncio.Future[Any]:
        executor = executor or self._executor
        assert executor is not None, "a process has threads"
        if isinstance(executor, DirectExecutor):
            future = self.create_future()
            executor.start(future, func, args)
            return future
        return asyncio.wrap_future(executor.submit(func, *args), loop=cast(Any, self))

    def get_debug(self) -> bool:
        return False

    def is_running(self) -> bool:
        return not self.dead

    def is_closed(self) -> bool:
        return self.dead

    def set_exception_handler(self, handler: Callable[[Loop, dict[str, Any]], object] | None) -> None:
        self._exception_handler = handler

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if self.dead:
            return
        if self._exception_handler is not None:
            self._exception_handler(self, context)
            return
        raise RuntimeError(context.get("message")) from context.get("exception")
