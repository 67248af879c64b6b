"""Sends progress notices: messages without events that confirm delivery up to a revision.

There are two kinds, as in etcd. A watcher can ask for a notice after each interval in which it got no events.
A client can also request one notice for all watchers of its stream. A watcher that has asked for notices
also gets one before its stream is moved to another member. No other ever does, because programs that have not
asked take the first event of each response.

A notice promises that no event up to its revision will follow, and Kubernetes builds its caches on that
promise. So a notice is sent only after a flush, and only for live watchers on a stream that is not full.

The interval starts when the stream opens. It has up to 10% of random jitter, so that a thousand clients that
connected together do not tick together.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.proto.splice import field_varint
from pyetcd.store.mvcc.watch.group import Watcher, WatchStream
from pyetcd.store.mvcc.watch.resuming import resumes_exactly
from pyetcd.store.mvcc.watch.seams import Chance, History, Loop, Timer
from pyetcd.store.mvcc.watch.send import TIMES_KEPT, Sender
from pyetcd.store.mvcc.watch.states import CATCHING_UP, COMPACTED, IN_PIECES, LIVE, QUEUED, STALLED

MIN_INTERVAL_SECONDS = 0.1  # as etcd's minWatchProgressInterval
_BEHIND = (QUEUED, CATCHING_UP, STALLED, IN_PIECES)
_ALL = field_varint(2, -1)  # WatchResponse.watch_id of a notice for the whole stream


class ProgressNotices:
    """Schedules and sends progress notices. `flush` sends all buffered events."""

    def __init__(
        self,
        sender: Sender,
        history: History,
        loop: Loop,
        chance: Chance,
        interval_seconds: float,
        flush: Callable[[], None],
    ) -> None:
        self._sender = sender
        self._history = history
        self._loop = loop
        self._chance = chance
        self._interval_seconds = max(interval_seconds, MIN_INTERVAL_SECONDS)
        self._flush = flush
        self._timers: dict[WatchStream, tuple[Timer, float]] = {}
        self.seconds: list[float] = []  # the duration of each tick, up to TIMES_KEPT

    def want(self, watcher: Watcher) -> None:
        """Enable periodic notices for a watcher."""
        stream = watcher.stream
        stream.progress[watcher] = None
        if stream not in self._timers:
            interval = self._interval_seconds * (1 + self._chance.random() / 10)
            passed = self._loop.time() - stream.opened_at
            self._start(stream, interval, interval - passed % interval)

    def unwant(self, watcher: Watcher) -> None:
        """Stop the notices for a watcher that has ended."""
        stream = watcher.stream
        if watcher in stream.progress:
            del stream.progress[watcher]
            if not stream.progress:
                self.stop(stream)

    def stop(self, stream: WatchStream) -> None:
        timer = self._timers.pop(stream, None)
        if timer is not None:
            timer[0].cancel()

    def _start(self, stream: WatchStream, interval: float, delay: float) -> None:
        self._timers[stream] = self._loop.call_later(delay, lambda: self._tick(stream)), interval

    def _tick(self, stream: WatchStream) -> None:
        _, interval = self._timers[stream]
        self._start(stream, interval, interval)
        begun = self._loop.time()
        self._flush()
        revision = self._history.revision
        if stream.call not in self._sender.full:
            for watcher in stream.progress:
                if _has_all(watcher, revision) and watcher.last_heard() <= stream.heard:
                    self._sender.control(stream.call, revision, field_varint(2, watcher.id))
        stream.heard = self._sender.flushes
        self._flush()
        if len(self.seconds) < TIMES_KEPT:
            self.seconds.append(self._loop.time() - begun)

    def answer(self, stream: WatchStream) -> None:
        """Send a notice for the whole stream if all its watchers are live. The caller has just flushed."""
        watchers = [watcher for watcher in stream.watchers.values() if watcher.state != COMPACTED]
        if not watchers or stream.call in self._sender.full:
            return
        revision = self._history.revision
        if all(_has_all(watcher, revision) for watcher in watchers):
            self._sender.control(stream.call, revision, _ALL)
            for watcher in watchers:
                watcher.told_revision = revision

    def confirm_each(self, stream: WatchStream, skips_repeats: bool = False) -> bool:
        """Return whether the client would resume each watcher exactly. If so, send a notice to those that
        have asked for notices. The caller has just flushed. `resumes_exactly` explains `skips_repeats`.

        One that has an event of the current revision needs none. Early Go clients of 3.5 resume at the
        revision of a notice, so they would get that event again.
        """
        watchers = [watcher for watcher in stream.watchers.values() if watcher.state != COMPACTED]
        if stream.call in self._sender.full or any(each.state in _BEHIND for each in watchers):
            return False
        for watcher in watchers:
            if watcher not in stream.progress and not resumes_exactly(watcher, self._history, skips_repeats):
                return False
        revision = self._history.revision
        for watcher in stream.progress:
            if _has_all(watcher, revision) and watcher.last_revision() < revision:
                self._sender.control(stream.call, revision, field_varint(2, watcher.id))
        return True


def _has_all(watcher: Watcher, revision: int) -> bool:
    """Return whether the watcher has all events up to the current `revision`, and has started by then."""
    return watcher.state == LIVE and watcher.start_revision <= revision
