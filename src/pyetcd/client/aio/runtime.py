"""How the asyncio client waits. `blocking.runtime` has the same interface for threads.

Each event loop has one reactor, which hands the native thread's replies to their calls. Nothing else belongs
to a loop, so a client can be created before its loop starts and outlive it. Cancelling a wait loses no reply.

asyncio takes longer to import than the whole client, so the functions import it. A library can then name both
clients, and only programs that run a loop pay for it.
"""

from __future__ import annotations

import threading
import warnings
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Generator, Sequence
from contextlib import suppress
from functools import partial, update_wrapper, wraps
from math import inf
from types import MethodType
from typing import TYPE_CHECKING, Any, Self
from weakref import WeakValueDictionary, finalize

from pyetcd._native import Calls, Channel, Wake
from pyetcd.client import forks
from pyetcd.client.policy import Reply, failure

if TYPE_CHECKING:
    import asyncio

DRAIN_MAX = 1024
_WORKERS_MAX = 64  # tasks that share one kind of background work
_STEP_PAUSE_SECONDS = 0.05  # so that a loop which ends at once leaves no unfinished task

can_invoke = callable


class _Reactor:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self._wake = Wake()
        self.calls = Calls(self._wake)
        self.inboxes: dict[int, _Inbox] = {}
        self.tasks: set[asyncio.Task[None]] = set()  # the loop itself holds tasks only weakly
        loop.add_reader(self._wake.fileno(), self._deliver)  # keeps the reactor until the loop is closed

    def _deliver(self) -> None:
        self._wake.clear()
        while True:
            replies = self.calls.drain(DRAIN_MAX)
            for item in replies:
                if inbox := self.inboxes.get(item[0]):
                    inbox.put(Reply._make(item[1:]))
            if len(replies) < DRAIN_MAX:  # a later reply rings again
                return


_reactors: WeakValueDictionary[int, _Reactor] = WeakValueDictionary()
forks.in_child(_reactors.clear)


def _reactor() -> _Reactor:
    import asyncio

    try:
        loop = asyncio.get_running_loop()
    except RuntimeError:
        raise RuntimeError(
            "pyetcd.connect_async needs a running asyncio loop: "
            "under trio, use pyetcd.connect, and call it through trio.to_thread.run_sync"
        ) from None
    reactor = _reactors.get(id(loop))
    if reactor is None:
        reactor = _reactors[id(loop)] = _Reactor(loop)
    return reactor


def current_reactor() -> object:
    """Return what the streams that can be used here belong to."""
    return _reactor()


def _is_gone(reactor: object) -> bool:
    """Return whether the tasks that belong to `reactor` can never run again."""
    return isinstance(reactor, _Reactor) and reactor.loop.is_closed()


def call_in(reactor: object, function: Callable[[], None]) -> None:
    """Have the event loop of `reactor` call `function`, unless it has ended. Any thread may call this."""
    assert isinstance(reactor, _Reactor)
    with suppress(RuntimeError):  # the loop is closed
        reactor.loop.call_soon_threadsafe(function)


class _Inbox:
    """The unread replies of one call. One task at a time may wait for them."""

    __slots__ = ("_waiter", "number", "reactor", "replies")

    def __init__(self, reactor: _Reactor, number: int) -> None:
        self.reactor = reactor
        self.number = number
        self.replies: deque[Reply] = deque()
        self._waiter: asyncio.Future[None] | None = None
        reactor.inboxes[number] = self

    def put(self, reply: Reply) -> None:
        self.replies.append(reply)
        self.wake()

    def wake(self) -> None:
        if self._waiter is not None and not self._waiter.done() and not self.reactor.loop.is_closed():
            self._waiter.set_result(None)

    async def wait(self, seconds: float | None) -> Reply | None:
        """Return the first reply without removing it, or None after `seconds`."""
        if not self.replies:
            loop = self.reactor.loop
            self._waiter = loop.create_future()
            timer = None if seconds is None else loop.call_later(seconds, self.wake)
            try:
                await self._waiter
            finally:
                if timer is not None:
                    timer.cancel()
        return self.replies[0] if self.replies else None

    def close(self) -> None:
        self.reactor.inboxes.pop(self.number, None)
        self.reactor.calls.cancel(self.number)


class Call(_Inbox):
    """A unary call in flight. It must be closed."""

    __slots__ = ()

    def __init__(
        self,
        channel: Channel,
        path: str,
        request: bytes,
        metadata: Sequence[tuple[str, str]],
        timeout: float | None,
    ) -> None:
        reactor = _reactor()
        super().__init__(reactor, reactor.calls.unary(channel, path, request, metadata, timeout))


class Stream:
    """A streaming call. It is cancelled when it is closed or garbage-collected."""

    def __init__(
        self, channel: Channel, path: str, metadata: Sequence[tuple[str, str]], timeout: float | None = None
    ) -> None:
        reactor = _reactor()
        self._calls = reactor.calls
        self._inbox = _Inbox(reactor, self._calls.open(channel, path, metadata, timeout))

    def send(self, request: bytes) -> bool:
        """Queue a message. Return False if the queue is full or the stream has ended."""
        return self._calls.send(self._inbox.number, request)

    def half_close(self) -> None:
        self._calls.half_close(self._inbox.number)

    async def receive(self, seconds: float | None) -> Reply | None:
        """Return the next reply, or None after `seconds`. A reply without a message ends the stream."""
        if self._inbox.reactor is not _reactor():
            return failure("the stream belongs to another event loop")
        if await self._inbox.wait(seconds) is None:
            return None
        self._calls.read(self._inbox.number, 1)
        return self._inbox.replies.popleft()

    def interrupt(self) -> None:
        """Make a waiting `receive` return None."""
        self._inbox.wake()

    def close(self) -> None:
        self._inbox.close()
        self._inbox.put(failure("the stream is closed"))

    def __del__(self) -> None:
        if hasattr(self, "_inbox"):
            self._inbox.close()


class Bell:
    """Wakes one waiting task. Its waiter must look for news before it waits."""

    def __init__(self) -> None:
        self._waiter: asyncio.Future[None] | None = None

    def ring(self) -> None:
        if self._waiter is not None and not self._waiter.done() and not self._waiter.get_loop().is_closed():
            self._waiter.set_result(None)

    async def receive(self, seconds: float | None) -> None:
        loop = _reactor().loop
        self._waiter = loop.create_future()
        timer = None if seconds is None else loop.call_later(seconds, self.ring)
        try:
            await self._waiter
        finally:
            if timer is not None:
                timer.cancel()


class Flag:
    """Like `threading.Event`: its `wait` has a timeout, and any thread may set it."""

    _event: asyncio.Event  # of `_loop`

    def __init__(self) -> None:
        self._is_set = False
        self._loop: asyncio.AbstractEventLoop | None = None

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True
        if self._loop is not None and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._event.set)

    async def wait(self, seconds: float | None) -> bool:
        import asyncio

        if self._loop is not (loop := _reactor().loop):
            self._event, self._loop = asyncio.Event(), loop
        return self._is_set or await _within(seconds, self._event.wait()) or self._is_set


async def _within(seconds: float | None, waiting: Coroutine[Any, Any, object]) -> bool:
    import asyncio

    try:
        async with asyncio.timeout(seconds):
            await waiting
    except TimeoutError:
        return False
    return True


class Startable:
    """A resource that starts when it is awaited, or else when it is first used."""

    _reminder: finalize[..., Any] | None = None

    def _hand_over(self, method: str) -> Self:
        """Return it from the client's `method`. It warns if it is never used, as a coroutine does."""
        text = f"client.{method}(...) was never awaited, so it has done nothing"
        self._reminder = finalize(self, warnings.warn, text, RuntimeWarning, stacklevel=2)
        return self

    def _note_use(self) -> None:
        if self._reminder is not None:
            self._reminder.detach()
            self._reminder = None

    async def _start(self) -> Self:
        """Start the resource, unless that has been done."""
        return self

    def _restart(self) -> None:
        """Do nothing, because only an `await` can start it."""

    def __await__(self) -> Generator[Any, None, Self]:
        return self._start().__await__()


def _unstarted[**P, Resource: Startable](
    kind: Callable[P, Resource], /, *arguments: P.args, **options: P.kwargs
) -> Resource:
    """Create a resource without starting it."""
    return kind(*arguments, **options)


def guarded(method: Callable[..., Any], on_error: Callable[[Any], object]) -> Callable[..., Any]:
    """Return `method`. Nothing can guard the start of a coroutine."""
    return method


class _Eager(partial[Any]):
    """A method that returns a coroutine. As a `partial` of a coroutine function, it counts as one."""

    __wrapped__: Callable[..., Any]

    def __call__(self, /, *arguments: object, **options: object) -> Any:
        return self.__wrapped__(*arguments, **options)

    def __get__(self, instance: object, kind: type | None = None) -> Any:
        return self if instance is None else MethodType(self, instance)


def eager[**P, T](method: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Decorate a method that starts in its caller, even if another task runs its coroutine."""

    @wraps(method)
    async def awaiting(*arguments: P.args, **options: P.kwargs) -> T:
        return await method(*arguments, **options)

    return update_wrapper(_Eager(awaiting), method)


async def sleep(seconds: float) -> None:
    import asyncio

    await asyncio.sleep(seconds)


async def in_thread[T](work: Callable[..., T], *arguments: object) -> T:
    """Run blocking work beside the loop."""
    import asyncio

    return await asyncio.to_thread(work, *arguments)


def current_task() -> object:
    import asyncio

    try:
        return asyncio.current_task() or threading.current_thread()
    except RuntimeError:  # a thread without a loop may ask whether a lock is held
        return threading.current_thread()


def is_cancellation(error: BaseException) -> bool:
    """Return whether `error` is an interruption that occurs only at a wait."""
    import asyncio

    return isinstance(error, asyncio.CancelledError)


def _must_propagate(error: BaseException) -> bool:
    """Return whether an error out of a callback is meant for its task or the program.

    A CancelledError is not if the callback has only awaited something else that was cancelled.
    """
    import asyncio

    if isinstance(error, asyncio.CancelledError) and (task := asyncio.current_task()):
        return task.cancelling() > 0
    return not isinstance(error, Exception)


def spawn(work: Callable[[], Coroutine[Any, Any, None]], name: str) -> asyncio.Task[None]:
    """Run `work` in the background."""
    reactor = _reactor()
    task = reactor.loop.create_task(work(), name=name)
    reactor.tasks.add(task)
    task.add_done_callback(reactor.tasks.discard)
    return task


def spawn_lasting(
    work: Callable[[], Coroutine[Any, Any, None]],
    name: str,
    step: Callable[[], Coroutine[Any, Any, None]],
    due_in: Callable[[], float],
) -> None:
    """Like `spawn`. If `work` is cancelled, go on with a `step` after each `due_in()` seconds, until `inf`.

    `asyncio.run` cancels all tasks at once, and those of the program may then need long to leave their
    blocks. A task that ignored this would keep the loop from ending. Timers end with their loop.
    """
    loop = _reactor().loop

    def schedule(seconds: float) -> None:
        if seconds < inf:
            loop.call_later(seconds, lambda: spawn(step, name).add_done_callback(after_step))

    def after_step(task: asyncio.Task[None]) -> None:
        if task.cancelled():
            after_work(task)
        else:
            task.result()  # lets the loop log a failure, which ends the steps
            schedule(due_in())

    def after_work(task: asyncio.Task[None]) -> None:
        if task.cancelled():
            schedule(max(due_in(), _STEP_PAUSE_SECONDS))

    spawn(work, name).add_done_callback(after_work)


async def shielded(cleanup: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Run `cleanup`. It goes on in the background if the caller is cancelled."""
    import asyncio

    await asyncio.shield(spawn(cleanup, "pyetcd-cleanup"))


async def invoke[T](callback: Callable[[T], object], argument: T) -> None:
    """Call a function of the application, which may be a coroutine function."""
    from inspect import isawaitable

    result = callback(argument)
    if isawaitable(result):
        await result


async def invoke_until[T](flag: Flag, callback: Callable[[T], object], argument: T) -> None:
    """Like `invoke`, but cancel the call when `flag` is set, and return once it has ended."""
    import asyncio

    async def cancel_at_flag() -> None:
        await flag.wait(None)
        scope.reschedule(0)

    try:
        async with asyncio.timeout(None) as scope:
            canceller = spawn(cancel_at_flag, "pyetcd-canceller")
            try:
                await invoke(callback, argument)
            finally:
                canceller.cancel()
    except TimeoutError:
        if not scope.expired():
            raise


async def result_of(function: Callable[[], object]) -> object:
    """Return the result of a function of the application. It may block, or be a coroutine function."""
    from inspect import isawaitable

    result = await in_thread(function)
    return await result if isawaitable(result) else result


def at_exit(close: Callable[[], object]) -> None:
    """Do nothing, because no loop runs at exit. The leases of a client that was not closed expire."""
