"""The state of a mirror in one process, and the readers that wait for it to change.

One background thread or task writes it. A lock hides each change until it is whole. Nobody waits, or calls
the application, while holding that lock, so no reader can hold the mirror up.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Self
from weakref import WeakSet

from pyetcd.client import forks
from pyetcd.client.aio import runtime
from pyetcd.client.arguments import to_wait
from pyetcd.client.mirrored import Backlog, MirrorSnapshot, difference
from pyetcd.client.results import Change, Event, KeyValue
from pyetcd.client.thread_lock import ThreadLock
from pyetcd.net.dialing import Deadline


class MirrorState:
    """The keys of a prefix at `revision`, which is 0 until they are loaded."""

    def __init__(self) -> None:
        self.lock = ThreadLock()  # a signal handler may read while its thread does
        self.items: dict[bytes, KeyValue] = {}
        self.revision = 0
        self.backlogs: WeakSet[Backlog] = WeakSet()
        self._bells: list[runtime.Bell] = []
        self.ended = runtime.Flag()
        self.is_inherited = False
        self._snapshot: MirrorSnapshot | None = None
        # The last change is noted before it begins, so that a forked child can finish it.
        self._last_change: tuple[int, dict[bytes, KeyValue], list[Event]] = 0, self.items, []

    def hand_over(self) -> MirrorState:
        """Move the keys to a replica for a forked child. The fork may have copied a lock that was held."""
        revision, items, events = self._last_change
        successor = MirrorState()
        successor.items = items
        successor.apply(revision, events)
        self.items, self.is_inherited = {}, True
        self.ended.set()  # a greenlet, unlike a thread, survives a fork
        return successor

    def snapshot(self) -> MirrorSnapshot:
        with self.lock:
            if self._snapshot is None:
                self._snapshot = MirrorSnapshot(self.revision, self.items.copy())
            return self._snapshot

    def apply(self, revision: int, events: list[Event]) -> None:
        """Advance to `revision` by its events, if it has any. Ignore a revision that a load has covered."""
        if revision <= self.revision:
            return
        applied = []
        with self.lock:
            self._last_change = revision, self.items, events
            for event in events:
                applied.append(Event(event.type, event.kv, self.items.get(event.key)))
                if event.type == "put":
                    self.items[event.key] = event.kv
                else:
                    self.items.pop(event.key, None)
            self._publish(Change(revision, tuple(applied), merged=False))
        self.wake_readers()

    def replace(self, revision: int, items: dict[bytes, KeyValue]) -> None:
        """Take a state that was loaded."""
        self._last_change = revision, items, []
        if not self.revision:  # nobody can read it yet
            self.items, self.revision = items, revision
            return
        change = difference(self.items, items, revision)
        with self.lock:
            self.items = items
            self._publish(change)
        self.wake_readers()

    def _publish(self, change: Change) -> None:
        self.revision, self._snapshot = change.revision, None
        if change.events or change.merged:
            for backlog in self.backlogs:
                backlog.put(change)

    def wake_readers(self) -> None:
        for bell in self._bells.copy():
            bell.ring()

    async def wait_until(self, condition: Callable[[], object], deadline: Deadline) -> bool:
        """Wait until `condition` is true. Return False if the deadline passes or the mirror ends first."""
        bell = runtime.Bell()
        self._bells.append(bell)
        try:
            while not condition():
                if deadline.passed() or self.ended.is_set():
                    return False
                await bell.receive(deadline.left())
        finally:
            self._bells.remove(bell)
        return True


class AsyncChanges:
    """An iterator over a mirror's changes. The first one puts all keys that the mirror had at the start."""

    def __init__(self, state: MirrorState) -> None:
        self._state = state
        self._closed = False
        self._backlog = Backlog()
        with state.lock:
            start = state.snapshot()
            state.backlogs.add(self._backlog)
        self._backlog.put_first(difference({}, start._items, start.revision))  # too slow for the lock

    async def next(self, timeout: float | None = None) -> Change | None:
        """Return the next change, or None after `timeout` seconds or once this or the mirror is closed."""
        forks.notice()
        state, deadline = self._state, Deadline(to_wait(timeout))
        if state.is_inherited:
            raise RuntimeError("these changes belong to the parent process: call the mirror's changes again")
        while True:
            await state.wait_until(lambda: self._backlog or self._closed, deadline)
            if self._closed or state.ended.is_set():
                return None
            with state.lock:
                change = self._backlog.take()
            if change is not None or deadline.passed():
                return change

    async def close(self) -> None:
        """End the iteration, but not the mirror. This also wakes a reader that is waiting."""
        self._closed, self._backlog = True, Backlog()  # the replica holds the former one only weakly
        self._state.wake_readers()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Change:
        change = await self.next()
        if change is None:
            raise StopAsyncIteration
        return change
