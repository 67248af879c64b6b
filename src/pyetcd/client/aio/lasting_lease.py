"""The lease of a registration, which is not given up while it may exist."""

from __future__ import annotations

from collections.abc import Callable
from time import monotonic

from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.feed import Attempts
from pyetcd.client.aio.leases import RENEWALS_PER_TTL, AsyncLease
from pyetcd.client.aio.workers import Job
from pyetcd.net.dialing import Deadline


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
        self._renewal = Job(connection, "renewals", self._keep_alive, is_lasting=True)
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

    async def _keep_alive(self) -> None:
        if self._ended.is_set():
            return
        pause = 0.0
        try:
            pause = await self._attempts.make(self._renew)
        finally:  # also if the worker is cancelled
            if not self._ended.is_set():
                self._renewal.run_in(min(pause, self.ttl / RENEWALS_PER_TTL) or self._until_renewal())
        self._on_news()

    def _stop_renewals(self) -> None:
        super()._stop_renewals()
        self._renewal.cancel()
