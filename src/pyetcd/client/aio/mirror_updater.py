"""Keeps a mirror's replica current.

The watch starts before the keys are loaded, so no compaction or restore can slip in between the two.

A restored cluster may keep its ID, and may have passed the replica's revision again when the watch returns.
The watch then resumes in another history, and no response shows that. So after each reconnection, the replica
is compared with the store at its revision, before any further event is applied.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import suppress
from itertools import groupby

from pyetcd.client import errors
from pyetcd.client.aio import runtime
from pyetcd.client.aio.callbacks import Listener, OnState
from pyetcd.client.aio.feed import Attempts, Feed
from pyetcd.client.aio.key_space import PagedKeySpace
from pyetcd.client.aio.mirror_state import MirrorState
from pyetcd.client.aio.watch import WAIT_SECONDS
from pyetcd.client.arguments import to_span
from pyetcd.client.results import KeyValue, RangeResult
from pyetcd.net.dialing import Deadline
from pyetcd.proto.errors import CANCELED_CODE, OUT_OF_RANGE

PROGRESS_SECONDS = 0.1  # between requests for progress, while somebody waits for a revision
SILENCE_SECONDS = 1.0  # how long events get to bring that revision, if the server reports no progress
PAGE_GROWTH = 4  # of a load that a compaction has overtaken


class MirrorUpdater:
    """Loads a prefix into `replica`, and applies its changes."""

    def __init__(self, client: PagedKeySpace, prefix: bytes, page_size: int, state: MirrorState) -> None:
        self.state = state
        self.has_tried = runtime.Flag()  # it has loaded the keys, or found that it cannot yet
        self._is_running = False
        self._listener: Listener | None = None
        self._client = client
        self._prefix = prefix
        self._span = to_span(prefix, True, None)
        self._page_size = page_size
        self._feed: Feed | None = None
        self._checked_link: object = None
        self._awaited_revisions: list[int] = []
        self._next_request = self._silence = Deadline(0)

    @property
    def connected(self) -> bool:
        feed = self._feed
        return feed is not None and feed.is_live and feed.link == self._checked_link

    def report_to(self, on_connected: OnState) -> None:
        subject = f"on_connected of the mirror of {self._prefix!r}"
        connection, ended = self._client._connection, self.state.ended
        self._listener = Listener(connection, lambda: self.connected, on_connected, ended, subject)
        self._note_connection()

    async def start(self, timeout: float | None) -> None:
        """Open the watch, and load the keys for the first time."""
        while not self.state.revision:
            with suppress(errors.FutureRevision):  # a restore between two pages
                await self._open(timeout)

    def stop(self) -> None:
        self.state.ended.set()
        self.state.wake_readers()
        self.has_tried.set()
        self.close_feed()

    async def wait_revision(self, revision: int, deadline: Deadline) -> bool:
        """Wait for `revision`. While disconnected, the replica's may be one that a restore has undone."""
        if not self._awaited_revisions:
            self._silence = Deadline(SILENCE_SECONDS)
        self._awaited_revisions.append(revision)
        try:
            if feed := self._feed:
                feed.wake()
            return await self.state.wait_until(lambda: self._shows(revision), deadline)
        finally:
            self._awaited_revisions.remove(revision)

    def _shows(self, revision: int) -> bool:
        return self.connected and self.state.revision >= revision

    def _note_connection(self) -> None:
        if self._listener is not None:
            self._listener.look()

    def _trust(self, link: object) -> None:
        """Note that the replica belongs to the history that the watch follows on `link`."""
        self._checked_link = link
        self._note_connection()
        self.state.wake_readers()
        self.has_tried.set()

    async def _open(self, timeout: float | None = None) -> Feed:
        self.close_feed()
        feed = self._feed = runtime._unstarted(
            Feed,
            self._client._connection,
            self._span,
            timeout,
            on_news=self._note_connection,
            on_outage=self.has_tried.set,
        )
        await feed._start()
        link = feed.link
        await self._load(timeout)
        self._trust(link)
        return feed

    def close_feed(self) -> None:
        if (feed := self._feed) is not None:
            feed._close()
        self._feed = self._checked_link = None

    async def run(self) -> None:
        """Apply changes until the mirror is closed. A second call, after an interruption, does nothing."""
        with self.state.lock:
            if self._is_running:
                return
            self._is_running = True
        ended = self.state.ended
        attempts = Attempts(ended, f"the mirror of {self._prefix!r}")
        try:
            while not ended.is_set():
                await ended.wait(await attempts.make(self._follow))
        finally:
            self.stop()

    async def _follow(self) -> None:
        try:
            feed = self._feed or await self._open()
            while not (feed.closed or self.state.ended.is_set()):
                await self._step(feed)
        except Exception:
            self.close_feed()
            self._note_connection()
            self.has_tried.set()
            raise
        self.close_feed()

    async def _step(self, feed: Feed) -> None:
        passed_revision = max(feed.revision, self.state.revision)
        events = await feed.step(PROGRESS_SECONDS if self._awaited_revisions else WAIT_SECONDS)
        link = feed.link
        self._note_connection()
        if link is None:
            return
        if link != self._checked_link:
            await self._compare(passed_revision)
            self._trust(link)
        for revision, transaction in groupby(events, lambda event: event.revision):
            self.state.apply(revision, list(transaction))
        self.state.apply(feed.revision, [])
        if self._awaited_revisions:  # they may wait only for the connection
            self.state.wake_readers()
        if events:
            self._silence = Deadline(SILENCE_SECONDS)
        else:
            await self._pursue_awaited_revision(feed)

    async def _pursue_awaited_revision(self, feed: Feed) -> None:
        """Get to a revision that no event may announce, because it has changed only other keys."""
        ahead = [revision for revision in self._awaited_revisions.copy() if revision > self.state.revision]
        if not (ahead and self._next_request.passed()):
            return
        self._next_request = Deadline(PROGRESS_SECONDS)
        if not feed.hasten_progress() and self._silence.passed():
            if (await self._client.range(self._span[0], count_only=True)).revision >= min(ahead):
                await self._load()
            self._silence = Deadline(SILENCE_SECONDS)

    async def _load(self, timeout: float | None = None) -> None:
        """Load the current keys. If compactions are faster, the pages grow, at worst until one holds all."""
        size = self._page_size
        while True:
            items: dict[bytes, KeyValue] = {}
            try:
                async for page in self._pages(size, 0, timeout):
                    items.update((item.key, item) for item in page.items)
            except errors.Compacted:
                size *= PAGE_GROWTH
            else:
                self.state.replace(page.revision, items)
                return

    async def _compare(self, revision: int) -> None:
        """Raise unless the store has the mirror's state at `revision`."""
        items = self.state.items
        stored = equal = 0
        async for page in self._pages(self._page_size, revision, None):
            stored += len(page.items)
            equal += sum(items.get(item.key) == item for item in page.items)
        if not stored == equal == len(items):
            cause = f"the cluster now has other keys at revision {revision}: it was restored or replaced"
            raise errors.ClusterChanged(cause, OUT_OF_RANGE)

    async def _pages(self, size: int, revision: int, timeout: float | None) -> AsyncGenerator[RangeResult]:
        async for page in self._client.pages(
            self._prefix, page_size=size, revision=revision, timeout=timeout
        ):
            if self.state.ended.is_set():
                raise errors.ClientClosed("the mirror is closed", CANCELED_CODE)
            yield page
