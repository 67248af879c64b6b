"""How the blocking client waits. `aio.runtime` has the same interface for asyncio.

A unary call polls a descriptor of its own, so its reply needs no second Python thread. Streams share one
reactor thread instead of holding a descriptor each. All waits use the standard library, so signals interrupt
them and gevent can patch them.
"""

from __future__ import annotations

import atexit
import os
import queue
import select
import threading
import time
from collections.abc import Callable, Sequence
from typing import Self, TypeVar

from pyetcd._native import Calls, Channel, Wake
from pyetcd.client import forks
from pyetcd.client.policy import Reply, failure
from pyetcd.net.dialing import Deadline

T = TypeVar("T")
DRAIN_MAX = 1024
IDLE_POLLERS_MAX = 64
_WORKERS_MAX = 4  # threads that share one kind of background work
POLL_SECONDS_MAX = 86_400.0  # `poll` counts milliseconds in 32 bits

current_task = threading.current_thread
at_exit = atexit.register


class _Poller:
    """A table of native calls, and the descriptor that signals their replies."""

    def __init__(self) -> None:
        self._wake = Wake()
        self.calls = Calls(self._wake)
        self._poll = select.poll()
        self._poll.register(self._wake.fileno(), select.POLLIN)
        self._pid = os.getpid()

    def wait(self, seconds: float | None) -> bool:
        """Return whether replies were signalled in time. A forked child leaves the signal to its parent."""
        if not self._poll.poll(None if seconds is None else min(seconds, POLL_SECONDS_MAX) * 1000):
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
        self.inboxes: dict[int, queue.SimpleQueue[Reply | None]] = {}
        # Keeps a reply from arriving before its inbox is registered. A signal handler may take it again.
        self.lock = threading.RLock()
        self._poller: _Poller | None = None

    def stream_calls(self) -> Calls:
        """Return the table of streams, and start its thread if necessary."""
        with self.lock:
            if self._poller is not None:
                return self._poller.calls
            poller = self._poller = _Poller()
        spawn(lambda: self._deliver(poller), "pyetcd-streams")  # gevent switches here, so hold no lock
        return poller.calls

    def _deliver(self, poller: _Poller) -> None:
        while self is _reactor:  # a greenlet, unlike a thread, survives a fork
            with self.lock:
                while replies := poller.calls.drain(DRAIN_MAX):
                    for reply in replies:
                        if (inbox := self.inboxes.get(reply[0])) is not None:
                            inbox.put(reply)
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
            for reply in self._poller.calls.drain(DRAIN_MAX):
                self._reply = reply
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
        self._inbox: queue.SimpleQueue[Reply | None] = queue.SimpleQueue()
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
        try:
            reply = self._inbox.get(timeout=seconds)
        except queue.Empty:
            return None
        if reply is not None:
            self._calls.read(self._number, 1)
        return reply

    def interrupt(self) -> None:
        """Make a waiting `receive`, or else the next one, return at once."""
        if self._inbox.empty():
            self._inbox.put(None)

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
        self._rings: queue.SimpleQueue[None] = queue.SimpleQueue()

    def ring(self) -> None:
        if self._rings.empty():
            self._rings.put(None)

    def receive(self, seconds: float | None) -> None:
        try:
            self._rings.get(timeout=seconds)
        except queue.Empty:
            pass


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


class Mutex:
    """A lock whose `acquire` has a timeout.

    It may be older than gevent's patches, which gunicorn applies after its fork. Waiting on the lock itself
    would then stop all greenlets, so each waiter makes a bell.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._bells: list[Bell] = []

    def acquire(self, seconds: float | None) -> bool:
        if self._lock.acquire(blocking=False):
            return True
        bell, deadline = Bell(), Deadline(seconds)
        self._bells.append(bell)
        try:
            while not self._lock.acquire(blocking=False):
                if deadline.passed():
                    return False
                bell.receive(deadline.left())
        finally:
            self._bells.remove(bell)
        return True

    def _release(self) -> None:
        self._lock.release()
        for bell in self._bells.copy():
            bell.ring()

    release = _release  # earlier releases had it as an attribute


class Startable:
    """A resource that starts when it is created. A subclass calls this constructor last."""

    def __init__(self) -> None:
        self._start()

    def _expect_use(self, method: str) -> Self:
        """Do nothing, because there is no `await` to forget."""
        return self

    def _note_use(self) -> None:
        pass

    def _start(self) -> Self:
        """Start the resource, unless that has been done."""
        return self


def sleep(seconds: float) -> None:
    time.sleep(seconds)  # looked up on each call, because gevent may patch it after our import


def has_ended(task: object) -> bool:
    return isinstance(task, threading.Thread) and not task.is_alive()


def is_cancellation(error: BaseException) -> bool:
    """Return whether `error` is an interruption that occurs only at a wait. Threads have none."""
    return False


def _must_propagate(error: BaseException) -> bool:
    """Return False for any error out of a callback. Even SystemExit would only end its thread, in silence."""
    return False


class _Thread(threading.Thread):
    """A daemon thread that ends quietly in a forked child.

    Under gevent it is a greenlet, which survives a fork. But `threading` forgets it, and raises a KeyError
    when it starts or ends in the child. That happens outside `run`, so no public method can catch it.
    """

    def __init__(self, work: Callable[[], None], name: str) -> None:
        super().__init__(target=work, name=name, daemon=True)
        self._pid = os.getpid()

    def _bootstrap(self) -> None:
        try:
            super()._bootstrap()  # type: ignore[misc]
        except KeyError:
            if os.getpid() == self._pid:
                raise


def spawn(work: Callable[[], None], name: str) -> None:
    """Run `work` in the background."""
    _Thread(work, name).start()


def shielded(cleanup: Callable[[], None]) -> None:
    """Run `cleanup`. A thread cannot be cancelled."""
    cleanup()


def can_invoke(callback: object) -> bool:
    from inspect import iscoroutinefunction  # slow to import

    return callable(callback) and not iscoroutinefunction(callback)


def invoke(callback: Callable[[T], object], argument: T) -> None:
    """Call a function of the application."""
    callback(argument)


def result_of(function: Callable[[], object]) -> object:
    """Return the result of a function of the application."""
    return function()


def in_thread(work: Callable[..., T], *arguments: object) -> T:
    """Run blocking work. The caller's own thread will do."""
    return work(*arguments)
