"""How the blocking client waits. `aio.runtime` has the same interface for asyncio.

A unary call polls a descriptor of its own, so its reply needs no second Python thread. Streams share one
reactor thread instead of holding a descriptor each. Signals interrupt all waits, and under gevent they let
other greenlets run.
"""

from __future__ import annotations

import atexit
import os
import select
import threading
from _queue import Empty, SimpleQueue
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Self, cast

from pyetcd._native import Calls, Channel, Guarded, Wake
from pyetcd.client import forks, green
from pyetcd.client.policy import Reply, failure
from pyetcd.client.thread_lock import ThreadLock
from pyetcd.net.dialing import Deadline

DRAIN_MAX = 1024
IDLE_POLLERS_MAX = 64
_WORKERS_MAX = 4  # threads that share one kind of background work
POLL_SECONDS_MAX = 86_400.0  # `poll` counts milliseconds in 32 bits

at_exit = atexit.register
guarded = Guarded


class _Inbox[T]:
    """A queue with one reader. Any thread, greenlet or signal handler may put into it."""

    def __init__(self) -> None:
        self._items: SimpleQueue[T | None] = SimpleQueue()  # gevent replaces the one in `queue`
        self._wake_greenlet: Callable[[], object] | None = None

    def put(self, item: T) -> None:
        self._items.put(item)
        self._wake()

    def interrupt(self) -> None:
        """Make a waiting `get`, or else the next one, return at once."""
        if self._items.empty():
            self._items.put(None)
        self._wake()

    def get(self, seconds: float | None) -> T | None:
        """Return the next item, or None after `seconds`."""
        if self._items.empty() and (hub := green.hub()) is not None:
            self._wait_in(hub, Deadline(seconds))
            seconds = 0
        try:
            return self._items.get(timeout=seconds)
        except Empty:
            return None

    def _wake(self) -> None:
        if wake := self._wake_greenlet:
            wake()

    def _wait_in(self, hub: Any, deadline: Deadline) -> None:
        woken = green.gevent("event").Event()
        self._wake_greenlet = partial(hub.loop.run_callback_threadsafe, woken.set)
        while self._items.empty():
            woken.clear()
            woken.wait(deadline.cap(POLL_SECONDS_MAX))  # without a timer, an idle hub raises LoopExit
            if deadline.passed():
                break
        self._wake_greenlet = None


class _Poller:
    """A table of native calls, and the descriptor that signals their replies."""

    def __init__(self) -> None:
        green.refuse_eventlet()
        self._wake = Wake()
        self.calls = Calls(self._wake)
        self._poll = green.unpatched("select", "poll")()
        self._poll.register(self._wake.fileno(), select.POLLIN)
        self._pid = os.getpid()

    def wait(self, seconds: float | None) -> bool:
        """Return whether replies were signalled in time. A forked child leaves the signal to its parent."""
        poll = self._poll
        if green.hub() is not None:
            poll = green.gevent("select").poll()
            poll.register(self._wake.fileno(), select.POLLIN)
        if not poll.poll(None if seconds is None else min(seconds, POLL_SECONDS_MAX) * 1000):
            return False
        if os.getpid() != self._pid:  # a greenlet has survived the fork, and must not spin
            sleep(POLL_SECONDS_MAX if seconds is None else min(seconds, POLL_SECONDS_MAX))
            return False
        self._wake.clear()
        return True


class _Reactor:
    """The state that all clients of a process share. A forked child gets a new one."""

    def __init__(self) -> None:
        self.idle_pollers: list[_Poller] = []
        self.inboxes: dict[int, _Inbox[Reply]] = {}
        # Keeps a reply from arriving before its inbox is registered. A signal handler may take it again.
        self.lock = ThreadLock()
        self._poller: _Poller | None = None
        self._has_thread = False

    def stream_calls(self) -> Calls:
        """Return the table of streams, and start its thread if necessary."""
        with self.lock:
            poller = self._poller = self._poller or _Poller()
        if not self._has_thread:
            spawn(lambda: self._deliver(poller), "pyetcd-streams")  # gevent switches here, so hold no lock
        return poller.calls

    def _deliver(self, poller: _Poller) -> None:
        with self.lock:
            if self._has_thread:
                return
            self._has_thread = True  # here, because whoever starts the thread may be interrupted
        while self is _reactor:  # a greenlet, unlike a thread, survives a fork
            with self.lock:
                while replies := poller.calls.drain(DRAIN_MAX):
                    for item in replies:
                        if (inbox := self.inboxes.get(item[0])) is not None:
                            inbox.put(Reply._make(item[1:]))
            poller.wait(1.0)


def _replace_reactor() -> None:
    global _reactor
    _reactor = _Reactor()


_reactor = _Reactor()
forks.in_child(_replace_reactor)


def current_reactor() -> object:
    """Return what the streams that can be used here belong to."""
    return _reactor


def _is_gone(reactor: object) -> bool:
    """Return whether the threads that belong to `reactor` can never run again."""
    return reactor is not _reactor


def call_in(reactor: object, function: Callable[[], None]) -> None:
    """Call `function`. All threads share one reactor."""
    function()


class Call:
    """A unary call in flight. It must be closed, exactly once."""

    __slots__ = ("_number", "_poller", "_pool", "_reply")

    def __init__(
        self,
        channel: Channel,
        path: str,
        request: bytes,
        metadata: Sequence[tuple[str, str]],
        timeout: float | None,
    ) -> None:
        green.refuse_eventlet()
        self._pool = _reactor.idle_pollers
        try:
            self._poller = self._pool.pop()
        except IndexError:
            self._poller = _Poller()
        self._reply: Reply | None = None
        self._number = self._poller.calls.unary(channel, path, request, metadata, timeout)

    def wait(self, seconds: float | None) -> Reply | None:
        """Return the reply, or None after `seconds`."""
        while self._reply is None and self._poller.wait(seconds):
            for item in self._poller.calls.drain(DRAIN_MAX):
                self._reply = Reply._make(item[1:])
        return self._reply

    def close(self) -> None:
        if self._reply is None:
            self._poller.calls.cancel(self._number)
        elif len(self._pool) < IDLE_POLLERS_MAX:
            self._pool.append(self._poller)


class Stream:
    """A streaming call. It is cancelled when it is closed or garbage-collected."""

    def __init__(
        self, channel: Channel, path: str, metadata: Sequence[tuple[str, str]], timeout: float | None = None
    ) -> None:
        self._reactor = _reactor
        self._inbox: _Inbox[Reply] = _Inbox()
        self._calls = _reactor.stream_calls()
        with _reactor.lock:
            self._number = self._calls.open(channel, path, metadata, timeout)
            _reactor.inboxes[self._number] = self._inbox

    def send(self, request: bytes) -> bool:
        """Queue a message. Return False if the queue is full or the stream has ended."""
        return self._calls.send(self._number, request)

    def half_close(self) -> None:
        self._calls.half_close(self._number)

    def receive(self, seconds: float | None) -> Reply | None:
        """Return the next reply, or None after `seconds`. A reply without a message ends the stream."""
        if self._reactor is not _reactor:
            return failure("the stream belongs to the parent process")
        reply = self._inbox.get(seconds)
        if reply is not None:
            self._calls.read(self._number, 1)
        return reply

    def interrupt(self) -> None:
        """Make a waiting `receive`, or else the next one, return at once."""
        self._inbox.interrupt()

    def close(self) -> None:
        self._cancel()
        self._inbox.put(failure("the stream is closed"))

    def _cancel(self) -> None:
        self._reactor.inboxes.pop(self._number, None)
        self._calls.cancel(self._number)

    def __del__(self) -> None:
        if hasattr(self, "_number"):
            self._cancel()


class Bell:
    """Wakes one waiting thread, or else the next one that waits."""

    def __init__(self) -> None:
        self._rings: _Inbox[None] = _Inbox()

    def ring(self) -> None:
        self._rings.interrupt()

    def receive(self, seconds: float | None) -> None:
        self._rings.get(seconds)


class Flag:
    """Like `threading.Event`, but without a lock on which a signal handler could deadlock."""

    def __init__(self) -> None:
        self._is_set = False
        self._bells: list[Bell] = []

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True
        for bell in self._bells.copy():
            bell.ring()

    def clear(self) -> None:
        self._is_set = False

    def wait(self, timeout: float | None = None) -> bool:
        bell = Bell()
        self._bells.append(bell)
        try:
            if not self._is_set:
                bell.receive(timeout)
        finally:
            self._bells.remove(bell)
        return self._is_set


class Startable:
    """A resource that starts when it is created. A subclass calls this constructor last."""

    _starts_later = False

    def __init__(self) -> None:
        if not self._starts_later:
            self._start()

    def _hand_over(self, method: str) -> Self:
        """Start it, and return it from the client's `method`."""
        return self._start()

    def _restart(self) -> None:
        """Start it again, in a forked child."""
        self._start()

    def _note_use(self) -> None:
        pass

    def _start(self) -> Self:
        """Start the resource, unless that has been done."""
        return self


def _unstarted[**P, Resource: Startable](
    kind: Callable[P, Resource], /, *arguments: P.args, **options: P.kwargs
) -> Resource:
    """Create a resource without starting it."""
    resource: Any = object.__new__(cast(type, kind))
    resource._starts_later = True
    resource.__init__(*arguments, **options)
    return cast(Resource, resource)


def eager[**P, T](method: Callable[P, T]) -> Callable[P, T]:
    """Return `method`, all of which runs in its caller."""
    return method


def sleep(seconds: float) -> None:
    if green.hub() is None:
        green.unpatched("time", "sleep")(seconds)
    else:
        green.gevent("hub").sleep(seconds)


def current_task() -> object:
    return green.spawned_greenlet() or threading.current_thread()


def is_cancellation(error: BaseException) -> bool:
    """Return whether `error` is an interruption that occurs only at a wait. Threads have none."""
    return False


def _must_propagate(error: BaseException) -> bool:
    """Return False for any error out of a callback. Even SystemExit would only end its thread, in silence."""
    return False


class _Thread(threading.Thread):
    """A daemon thread that ends quietly under gevent.

    `threading` raises a KeyError for a greenlet that has survived a fork, and for a thread that is older than
    the patches. That happens outside `run`, so no public method can catch it.
    """

    def __init__(self, work: Callable[[], None], name: str) -> None:
        super().__init__(target=work, name=name, daemon=True)

    def _bootstrap(self) -> None:
        with suppress(KeyError):
            super()._bootstrap()  # type: ignore[misc]


def spawn(work: Callable[[], None], name: str) -> None:
    """Run `work` in the background."""
    green.refuse_eventlet()
    if green.threads_are_greenlets():
        if green.is_main_thread():
            _Thread(work, name).start()
        else:  # in gevent's thread pool, a greenlet would stand still between two tasks
            green.unpatched("_thread", "start_new_thread")(work, ())
    elif threading.get_ident() == threading.main_thread().ident:
        _start_beyond_signals(_Thread(work, name))
    else:
        _Thread(work, name).start()


def spawn_lasting(
    work: Callable[[], None], name: str, step: Callable[[], None], due_in: Callable[[], float]
) -> None:
    """Run `work` in the background. Nothing cancels a thread, so it needs no `step`."""
    spawn(work, name)


def _start_beyond_signals(thread: _Thread) -> None:
    """Start a thread from a bare one, where no signal handler runs.

    If a handler raises within `Thread.start`, the thread may hang, or a RuntimeError may hide the exception.
    """
    outcome: SimpleQueue[Exception | None] = SimpleQueue()

    def start() -> None:
        try:
            thread.start()
            outcome.put(None)
        except Exception as error:
            outcome.put(error)

    green.unpatched("_thread", "start_new_thread")(start, ())
    if error := outcome.get():
        raise error


def shielded(cleanup: Callable[[], None]) -> None:
    """Run `cleanup`. A thread cannot be cancelled."""
    cleanup()


def can_invoke(callback: object) -> bool:
    from inspect import iscoroutinefunction  # slow to import

    return callable(callback) and not iscoroutinefunction(callback)


def invoke[T](callback: Callable[[T], object], argument: T) -> None:
    """Call a function of the application."""
    callback(argument)


def invoke_until[T](flag: Flag, callback: Callable[[T], object], argument: T) -> None:
    """Like `invoke`. A thread cannot be cancelled, so `callback` must notice `flag` by itself."""
    callback(argument)


def result_of(function: Callable[[], object]) -> object:
    """Return the result of a function of the application."""
    return function()


def in_thread[T](work: Callable[..., T], *arguments: object) -> T:
    """Run blocking work. The caller's own thread will do."""
    return work(*arguments)
