"""Reviews the open watches after a change of users or roles, and ends those that have lost their right.

A member may have many watchers, so a review runs in slices, while entries go on being applied. Until it is
over, the hub asks before it sends events to a watcher that has not been checked since the change. Outside a
review, an event costs no check.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from itertools import islice
from typing import Final, Protocol

from pyetcd._native import FAILURES
from pyetcd.server.port.failures import Failures
from pyetcd.store.mvcc.watch.group import Watcher
from pyetcd.store.mvcc.watch.hub import WatchHub

SLICE_STEPS: Final = 512  # watchers checked in one slice; about 2 ms if all are cancelled


class Reviewed(Protocol):
    """A stream of the hub."""

    def review(self) -> Iterator[None]:
        """End what has lost its right. Yield after each watcher."""

    def may_hear(self, watcher: Watcher) -> bool:
        """Return whether the watcher may get events. If not, it waits for `review`."""


class Reviews:
    """`open` has the streams by their calls. Each adds and removes itself."""

    def __init__(self, hub: WatchHub, loop: asyncio.AbstractEventLoop, failures: Failures) -> None:
        self.open: dict[int, Reviewed] = {}
        self.is_running = False
        self._hub = hub
        self._loop = loop
        self._failures = failures
        self._changes = 0
        self._steps: Iterator[None] = iter(())

    def rights_narrowed(self) -> None:
        """Begin a review of all streams. This is for `AuthStore.subscribe`."""
        self._failures.contain(self._changed)

    def _changed(self) -> None:
        if not self.open:
            return
        self._hub.flush()  # events from before the change are still owed
        self._changes += 1
        if not self.is_running:
            self.is_running = True
            self._hub.set_screen(self._may_hear)
            self._steps = self._review()
            self._loop.call_soon(self._slice)

    def _may_hear(self, watcher: Watcher) -> bool:
        if watcher.checked != self._changes:
            stream = self.open.get(watcher.stream.call)
            if stream is not None and not stream.may_hear(watcher):
                return False
            watcher.checked = self._changes
        return True

    def _slice(self) -> None:
        if sum(1 for _ in islice(self._steps, SLICE_STEPS)) == SLICE_STEPS:
            self._loop.call_soon(self._slice)
        else:
            self.is_running = False
            self._hub.set_screen(None)

    def _review(self) -> Iterator[None]:
        """Pass over all streams, and again if there was another change meanwhile."""
        reviewed = 0
        while reviewed != self._changes:
            reviewed = self._changes
            for call in list(self.open):
                stream = self.open.get(call)
                try:
                    if stream is not None:
                        yield from stream.review()
                except FAILURES as error:
                    self._failures.note(error)
                yield
