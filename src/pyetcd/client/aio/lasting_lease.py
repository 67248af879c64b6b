"""The lease of a registration, which has no thread of its own, and is not given up while it may exist."""

from __future__ import annotations

from collections.abc import Callable
from time import monotonic

from pyetcd.client import errors
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.feed import Attempts
from pyetcd.client.aio.leases import ENDED, RENEWALS_PER_TTL, AsyncLease
from pyetcd.client.aio.workers import Job
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.net.dialing import Deadline

ATTEMPT_SECONDS_MAX = 10.0  # other leases may be waiting for the worker


class LastingLease(AsyncLease):
    """A lease that is lost only if the server says so. A restart or an election starts its TTL again.

    It must be granted by `deadline`. `on_news` is called after each attempt to renew it, and must not wait.
    """

    def __init__(
        self, connection: Connection, ttl: int, deadline: Deadline, subject: str, on_news: Callable[[], None]
    ) -> None:
        self._grant_deadline = deadline
        self._subject = subject
        self._on_news = on_news
        self._renewal = Job(connection, "renewals", self._renew, is_lasting=True)
        super().__init__(connection, ttl)

    @property
    def seconds_left(self) -> float:
        """For how long it is certain not to expire."""
        return 0.0 if self.lost else max(0.0, self._expires_at - monotonic())

    def _notice_expiry(self) -> None:
        """Do nothing, because the clock does not decide."""

    def _call_deadline(self) -> Deadline:
        return self._grant_deadline

    def _start_renewals(self) -> None:
        self._attempts = Attempts(self._ended, f"the lease of {self._subject}")
        self._renewal.run_in(self._until_renewal())

    async def _renew(self) -> None:
        if self._ended.is_set():
            return
        pause = 0.0
        try:
            pause = await self._attempts.make(self._renew_once)
        finally:  # also if the worker is cancelled
            if not self._ended.is_set():
                self._renewal.run_in(min(pause, self.ttl / RENEWALS_PER_TTL) or self._until_renewal())
        self._on_news()

    async def _renew_once(self) -> None:
        # A member may hold the request for a leader that is gone, so leave time for another attempt.
        seconds = min(self.ttl / RENEWALS_PER_TTL, ATTEMPT_SECONDS_MAX)
        sent_at = monotonic()
        try:
            self.ttl = await self._calls._renew(self._id, CancellableDeadline(seconds, self._ended.is_set))
        except errors.LeaseNotFound:
            self._lose(ENDED)
        else:
            self._expires_at = sent_at + self.ttl
            # Only an answer counts: more workers help with a distant cluster, but not in an outage.
            self._renewal.note_load((monotonic() - sent_at) * RENEWALS_PER_TTL / self.ttl)

    def _stop_renewals(self) -> None:
        super()._stop_renewals()
        self._renewal.cancel()
