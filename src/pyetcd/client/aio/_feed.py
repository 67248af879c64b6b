"""What mirrors and registrations share: a watch that shows its reconnections, and a loop that retries."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from pyetcd.client import errors
from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.watch import AsyncWatch
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.log import logger
from pyetcd.client.policy import PAUSE_SECONDS_MAX
from pyetcd.client.results import Event
from pyetcd.net.dialing import Deadline
from pyetcd.proto.retries import RETRY_SECONDS

REFUSED_PAUSE_SECONDS = 3.0  # long, because each attempt may cost the server a login
WARNING_SECONDS = 60.0


class Feed(AsyncWatch):
    """A watch from now on, for one reader. It waits `timeout` seconds for its start."""

    def __init__(
        self, connection: Connection, span: tuple[bytes, bytes], timeout: float | None = None
    ) -> None:
        self._first_deadline = connection.deadline(timeout)
        self._interruptions = 0
        super().__init__(connection, span)

    @property
    def link(self) -> object:
        """A value that changes with each reconnection. It is None while no member serves the watch."""
        subscription = self._subscription
        if subscription is None or not self.connected:
            return None
        return self._interruptions, subscription.stream._channel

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

    def _back_off(self, problem: str, seconds_ago: float = 0.0) -> None:
        self._interruptions += 1
        super()._back_off(problem, seconds_ago)


async def repeat(work: Callable[[], Awaitable[None]], ended: runtime.Flag, subject: str) -> None:
    """Run `work` again and again until `ended` is set, and log its failures.

    A refusal is no reason to give up: an operator may give back a permission, or free some space.
    """
    next_warning = Deadline(0)
    while not ended.is_set():
        pause = RETRY_SECONDS
        try:
            await work()
        except errors.ClientClosed:
            return
        except (errors.Compacted, errors.FutureRevision) as error:
            logger().info("%s starts anew: %s", subject, error)
        except (errors.EtcdError, OSError, RuntimeError) as error:  # also a lack of descriptors or threads
            is_outage = isinstance(error, errors.Unavailable | errors.OutcomeUnknown)
            pause = PAUSE_SECONDS_MAX if is_outage else REFUSED_PAUSE_SECONDS
            if next_warning.passed() and not ended.is_set():
                next_warning = Deadline(WARNING_SECONDS)
                logger().warning("%s is interrupted, and keeps trying: %s", subject, error)
        await ended.wait(pause)
