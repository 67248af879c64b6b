"""What background work shares: a watch that shows its reconnections, and the pauses after failures."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Literal

from pyetcd.client import errors
from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.watch import AsyncWatch
from pyetcd.client.aio.watch_stream import MOVED, Subscription
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.log import logger
from pyetcd.client.policy import PAUSE_SECONDS_MAX
from pyetcd.client.results import Event
from pyetcd.net.dialing import Deadline
from pyetcd.proto.retries import RETRY_SECONDS

REFUSED_PAUSE_SECONDS = 3.0  # long, because each attempt may cost the server a login
WARNING_SECONDS = 60.0


class Feed(AsyncWatch):
    """A watch for one reader. It waits `timeout` seconds for its start.

    `on_news` is called when there is something to read, and `on_outage` when every endpoint has failed.
    Neither may wait. With `skips_outages`, it goes on from the present after a failure. That is cheaper, and
    enough for a reader that reads its keys again whenever `link` changes.
    """

    def __init__(
        self,
        connection: Connection,
        span: tuple[bytes, bytes],
        timeout: float | None = None,
        *,
        start_revision: int = 0,
        only: Literal["delete"] | None = None,
        skips_outages: bool = False,
        on_news: Callable[[], None] = lambda: None,
        on_outage: Callable[[], None] = lambda: None,
    ) -> None:
        self._first_deadline = connection.deadline(timeout)
        self._skips_outages = skips_outages
        self._interruptions = 0
        self._first_link: object = None
        self._on_news, self._on_outage = on_news, on_outage
        super().__init__(connection, span, start_revision, only=only)

    @property
    def link(self) -> object:
        """A value that changes with each reconnection. It is None while no member serves the watch."""
        subscription = self._subscription
        if subscription is None or not self.connected:
            return None
        return self._interruptions, subscription.stream._channel

    @property
    def is_live(self) -> bool:
        """Like `connected`, but it also shows a failure that the reader has not seen yet."""
        subscription = self._subscription
        return self.connected and subscription is not None and subscription.stream.end in (None, MOVED)

    @property
    def has_reconnected(self) -> bool:
        """Whether it is served on another connection than the first that it tried."""
        return self.link not in (None, self._first_link)

    @property
    def pause_seconds(self) -> float | None:
        """How soon it must be read to subscribe again. It is None while `on_news` will tell."""
        return self._retry.left() if self._subscription is None else None

    async def drain(self) -> bool:
        """Handle all that has arrived, without waiting for more. Return whether there were events."""
        while await self._advance(Deadline(0)):
            pass
        had_events = bool(self._events)
        self._events.clear()
        return had_events

    async def step(self, seconds: float) -> list[Event]:
        """Like `batch`, but also return when `link` or `revision` may have changed, or after `wake`."""
        await self._advance(Deadline(seconds))
        events = list(self._events)
        self._events.clear()
        return events

    def wake(self) -> None:
        if subscription := self._subscription:
            subscription.bell.ring()

    def hasten_progress(self) -> bool:
        """Bring `revision` up to date soon. Return False if the server cannot do that safely."""
        subscription = self._subscription
        return subscription is None or subscription.stream._hasten_progress(subscription)

    def _start_deadline(self) -> Deadline:
        return self._first_deadline

    def _call_deadline(self) -> Deadline:
        seconds = self._connection.config.timeout
        if not self._cluster_revision:
            seconds = self._first_deadline.cap(seconds)
        return CancellableDeadline(seconds, lambda: self._closed)

    def _join(self, subscription: Subscription) -> None:
        subscription._on_news = self._on_news
        self._first_link = self._first_link or (0, subscription.stream._channel)
        super()._join(subscription)

    def _back_off(self, problem: str, seconds_ago: float = 0.0) -> None:
        self._interruptions += 1
        if self._skips_outages:
            self._next_revision = 0
        super()._back_off(problem, seconds_ago)
        if self._failures >= len(self._connection.balancer.endpoints):
            self._on_outage()


class Attempts:
    """Runs work that is never given up: an operator may give back a permission, or free some space."""

    def __init__(self, ended: runtime.Flag, subject: str) -> None:
        self._ended = ended
        self._subject = subject
        self._next_warning = Deadline(0)

    async def make(self, work: Callable[[], Awaitable[None]]) -> float:
        """Run `work` once. If it fails, log that and return the seconds to pause, and otherwise 0."""
        try:
            await work()
        except errors.ClientClosed:
            self._ended.set()
        except (errors.Compacted, errors.FutureRevision) as error:
            logger().info("%s starts anew: %s", self._subject, error)
            return RETRY_SECONDS
        except (errors.EtcdError, OSError, RuntimeError) as error:  # also a lack of descriptors or threads
            if self._next_warning.passed() and not self._ended.is_set():
                self._next_warning = Deadline(WARNING_SECONDS)
                logger().warning("%s is interrupted, and keeps trying: %s", self._subject, error)
            is_outage = isinstance(error, errors.Unavailable | errors.OutcomeUnknown)
            return PAUSE_SECONDS_MAX if is_outage else REFUSED_PAUSE_SECONDS
        return 0.0
