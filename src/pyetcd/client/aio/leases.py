"""Lease calls, and leases that the client keeps alive.

A renewal counts from the moment it was sent, which is before the server restarts the TTL. So a holder that is
cut off considers its lease lost before the server lets it expire.

No lease has a thread or task of its own. Shared workers renew it, and revoke it after an outage. They may all
be waiting for the cluster when its TTL ends, so one further worker does nothing but watch the clock.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial
from time import monotonic
from typing import NoReturn, Self
from weakref import WeakValueDictionary

from pyetcd.client import errors, forks
from pyetcd.client.admin_results import LeaseInfo
from pyetcd.client.aio import runtime
from pyetcd.client.aio.callbacks import call_back, checked
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.owned import Owned, drops_on_error
from pyetcd.client.aio.workers import Job
from pyetcd.client.arguments import HasLeaseId, Ttl, to_lease_id, to_ttl, to_wait
from pyetcd.client.deadlines import CancellableDeadline
from pyetcd.client.log import logger
from pyetcd.client.policy import PAUSE_SECONDS_MAX, Rpc
from pyetcd.net.dialing import Deadline
from pyetcd.proto.errors import LEASE_EXISTS, LEASE_NOT_FOUND

GRANT = Rpc("Lease/LeaseGrant", repeatable=True)  # the client chooses the ID, so a duplicate is refused
REVOKE = Rpc("Lease/LeaseRevoke", repeatable=True)
RENEW = Rpc("Lease/LeaseKeepAlive", repeatable=True)  # a stream of one message each way
TIME_TO_LIVE = Rpc("Lease/LeaseTimeToLive", repeatable=True)
LIST = Rpc("Lease/LeaseLeases", repeatable=True)
RENEWALS_PER_TTL = 3
ATTEMPT_SECONDS_MAX = 10.0  # of a renewal, because other leases may be waiting for its worker
REVOKE_SECONDS_MIN = 1.0
CLIENT_CLOSED = "the client was closed"
ENDED = "it has expired or was revoked"

OnLost = Callable[[errors.LeaseLost], object]


def to_callback(on_lost: OnLost | None) -> OnLost | None:
    """Refuse a callback now, rather than fail to report a loss later."""
    return checked(on_lost, "on_lost")


class AsyncLeases:
    """`client.leases`: single calls on leases. `client.lease` returns one that is kept alive."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def grant(self, ttl: Ttl, *, timeout: float | None = None) -> int:
        """Create a lease that expires after `ttl` seconds unless it is renewed. Return its ID."""
        return await self._grant(ttl, self._connection.deadline(timeout))

    async def _grant(self, ttl: Ttl, deadline: Deadline) -> int:
        lease = int.from_bytes(os.urandom(8)) >> 1 or 1
        try:
            await self._connection.ask(GRANT, "LeaseGrant", deadline, ID=lease, TTL=to_ttl(ttl))
        except errors.InvalidRequest as error:
            if error.message != LEASE_EXISTS.message:  # otherwise an earlier attempt has succeeded
                raise
        return lease

    async def renew(self, lease: HasLeaseId | int, *, timeout: float | None = None) -> int:
        """Restart a lease's TTL and return it. Raise LeaseNotFound if the lease has ended."""
        return await self._renew(lease, self._connection.deadline(timeout))

    async def _renew(self, lease: HasLeaseId | int, deadline: Deadline) -> int:
        response = await self._connection.ask(RENEW, "LeaseKeepAlive", deadline, ID=to_lease_id(lease))
        if response.number("TTL") <= 0:
            raise errors.LeaseNotFound(LEASE_NOT_FOUND.message, LEASE_NOT_FOUND.code)
        return response.number("TTL")

    async def revoke(self, lease: HasLeaseId | int, *, timeout: float | None = None) -> None:
        """End a lease and delete its keys. Do nothing if it has ended already."""
        deadline = self._connection.deadline(timeout)
        try:
            await self._connection.ask(REVOKE, "LeaseRevoke", deadline, ID=to_lease_id(lease))
        except errors.LeaseNotFound:
            pass
        except errors.Unavailable as error:
            cause = f"outcome unknown: the lease may or may not be revoked: {error}"
            raise errors.OutcomeUnknown(cause, error.code) from None

    async def info(self, lease: HasLeaseId | int, *, keys: bool = False) -> LeaseInfo | None:
        """Return a lease's remaining time and, with `keys`, its keys. Return None if it has ended."""
        info = await self._connection.ask(TIME_TO_LIVE, "LeaseTimeToLive", ID=to_lease_id(lease), keys=keys)
        if info.number("TTL") < 0:
            return None
        return LeaseInfo(info.number("ID"), info.number("TTL"), info.number("grantedTTL"), info.datas("keys"))

    async def ids(self) -> list[int]:
        """Return the IDs of all leases."""
        response = await self._connection.ask(LIST, "LeaseLeases")
        return [lease.number("ID") for lease in response.children("leases")]

    async def _write_with[T](
        self, ttls: Iterable[int], write: Callable[[dict[int, int]], Awaitable[T]], timeout: float | None
    ) -> T:
        """Call `write` with a new lease for each TTL. Revoke them if it returns false, or has no effect."""
        leases: dict[int, int] = {}
        unused: Iterable[int] = ()
        try:
            for ttl in ttls:
                leases[ttl] = await self.grant(ttl, timeout=timeout)
            result = await write(leases)
            unused = () if result else leases.values()
            return result
        except errors.OutcomeUnknown:
            raise
        except errors.NoSpace:  # Go etcd may have applied the write, and a revocation would delete its key
            with suppress(errors.EtcdError):
                infos = [await self.info(lease, keys=True) for lease in leases.values()]
                unused = [info.id for info in infos if info and not info.keys]
            raise
        except errors.EtcdError:
            unused = leases.values()
            raise
        finally:
            for lease in unused:
                await self._discard(lease)

    async def _discard(self, lease_id: int) -> None:
        """Revoke a lease. If the cluster does not answer soon, go on trying in the background."""
        lease = runtime._unstarted(AsyncLease, self._connection, 1)
        lease._id = lease_id
        await lease._discard()


class AsyncLease(Owned):
    """A lease that is renewed in the background until it is revoked or lost.

    A loss is final. It is logged, passed to `on_lost`, and raised by `check` and at the end of a `with`
    block. Closing the client ends the lease without a log line or a callback. The lease belongs to the
    process that created it: a forked child neither renews nor revokes it.
    """

    _renewal: Job  # once it is granted
    _expiry: Job

    def __init__(self, connection: Connection, ttl: Ttl, on_lost: OnLost | None = None) -> None:
        self.ttl = to_ttl(ttl)
        self._connection = connection
        self._calls = AsyncLeases(connection)
        self._on_lost = to_callback(on_lost)
        self._id = 0
        self._expires_at = float("inf")
        self._ended = runtime.Flag()
        self._loss: str | None = None
        self._problem = ""  # of the last renewal
        self._reactor: object = None  # in which it is renewed
        self._inherited = self._is_revoked = self._is_dropped = self._has_reported = False
        super().__init__()

    def __reduce__(self) -> NoReturn:
        raise TypeError("cannot pickle a lease or a held lock: pass the lease's id, or the lock's guard")

    @property
    def id(self) -> int:
        """The lease's ID in etcd."""
        if not self._id:
            raise RuntimeError("the lease has not been granted yet: it must be awaited")
        return self._id

    @property
    def lost(self) -> bool:
        """Whether the lease has ended, or may have, other than by `revoke`. This makes no call."""
        self._notice_expiry()
        return self._loss is not None

    def check(self) -> None:
        """Raise LeaseLost if the lease is lost."""
        if self.lost:
            raise self._error()

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lease is lost or revoked, for at most `timeout` seconds. Return `lost`."""
        self._notice_expiry()
        await self._ended.wait(to_wait(timeout))
        return self.lost

    @drops_on_error
    async def revoke(self, *, timeout: float | None = None) -> None:
        """Stop renewing, end the lease and delete its keys. If the call fails, the lease expires."""
        self._note_use()
        await self._revoke(timeout)

    async def _revoke(self, timeout: float | None) -> None:
        self._stop_renewals()
        if self._needs_revoking():
            await self._calls.revoke(self._id, timeout=timeout)
            self._is_revoked = True
        self._connection.forget(self)

    def _needs_revoking(self) -> bool:
        forks.notice()
        return bool(self._id) and not (self._is_revoked or self._inherited or self._connection.closed)

    async def _leave_block(self, *, has_raised: bool) -> None:
        try:
            if not (has_raised or self.lost or self._ended.is_set()):
                with suppress(errors.EtcdError):  # without an answer, the clock decides
                    await self._verify(self._connection.cleanup_deadline())
        finally:
            await self._discard()
        if not (has_raised or self._inherited):
            self.check()

    async def _start(self) -> Self:
        self._note_use()
        return self if self._id else await self._grant()

    @drops_on_error
    async def _grant(self) -> Self:
        self._connection.adopt(self)
        sent_at = monotonic()
        lease = await self._calls._grant(self.ttl, self._call_deadline())
        if monotonic() - sent_at > self.ttl / 3:  # retries have used up much of the first TTL
            with suppress(errors.LeaseNotFound):  # then it is lost from the start
                renewed_at = monotonic()
                self.ttl, sent_at = await self._calls._renew(lease, self._call_deadline()), renewed_at
        self._id, self._expires_at = lease, sent_at + self.ttl
        _kept_alive[lease] = self
        self._start_renewals()
        return self

    def _stop_renewals(self) -> None:
        self._notice_expiry()
        self._end()

    def _end(self) -> None:
        """Stop renewing. This never waits, and any thread or signal handler may call it."""
        self._ended.set()
        if self._reactor is not None and not self._inherited:
            runtime.call_in(self._reactor, self._wind_up)

    def _wind_up(self) -> None:
        self._renewal.cancel()
        if self._loss in (None, CLIENT_CLOSED) or self._has_reported:
            self._expiry.cancel()
        else:
            self._expiry.run_in(0)

    def _start_renewals(self) -> None:
        self._renewal = Job(self._connection, "renewals", self._keep_alive, is_lasting=True)
        self._expiry = Job(self._connection, "expiries", self._watch_clock, is_lasting=True, waits=False)
        self._reactor = runtime.current_reactor()
        self._renewal.run_in(self._until_renewal())
        self._expiry.run_in(self._expires_at - monotonic())
        if self._ended.is_set():  # `_end` has come too early to find the jobs
            self._wind_up()

    def _call_deadline(self) -> Deadline:
        return self._connection.deadline()

    async def _keep_alive(self) -> None:
        pause = Deadline(PAUSE_SECONDS_MAX)
        try:
            if not (self.lost or self._ended.is_set()):
                await self._renew()
                self._problem = ""
        except errors.EtcdError as error:
            self._problem = f": {error}"
        finally:  # also if the worker is cancelled
            if not self._ended.is_set():
                self._renewal.run_in(self._until_renewal() or pause.cap(self.ttl / RENEWALS_PER_TTL))

    async def _renew(self) -> None:
        # A member may hold the request for a leader that is gone, so leave time for another attempt.
        seconds = min(self.ttl / RENEWALS_PER_TTL, ATTEMPT_SECONDS_MAX)
        due_at, sent_at = self._renewal_due_at(), monotonic()
        try:
            ttl = await self._calls._renew(self._id, CancellableDeadline(seconds, self._ended.is_set))
        except errors.LeaseNotFound:
            self._lose(ENDED)
        else:
            self.ttl, self._expires_at = ttl, sent_at + ttl
            # Only an answer counts: more workers help with a distant cluster, but not in an outage.
            interval = ttl / RENEWALS_PER_TTL
            if sent_at - due_at > interval / 4:  # the present workers fall behind
                self._renewal.note_load((monotonic() - sent_at) / interval)

    def _until_renewal(self) -> float:
        return max(0.0, self._renewal_due_at() - monotonic())

    def _renewal_due_at(self) -> float:
        renewed_at = self._expires_at - self.ttl
        return renewed_at + self.ttl / RENEWALS_PER_TTL

    async def _watch_clock(self) -> None:
        """Notice the end of the TTL, and report any loss."""
        self._notice_expiry()
        if not self._ended.is_set():
            self._expiry.run_in(self._expires_at - monotonic())
        elif self._loss not in (None, CLIENT_CLOSED) and not (self._inherited or self._has_reported):
            self._has_reported = True
            logger().warning("%s", self._error())
            if self._on_lost is not None:  # it may wait for long, for example to acquire a lock again
                report = partial(call_back, self._on_lost, self._error(), "the on_lost callback has failed")
                runtime.spawn(report, "pyetcd-on-lost")

    async def _verify(self, deadline: Deadline) -> None:
        """Ask the server about a loss that has not been noticed yet."""
        try:
            await self._calls._renew(self._id, deadline)
        except errors.LeaseNotFound:
            self._lose(ENDED)

    def _notice_expiry(self) -> None:
        forks.notice()
        if monotonic() >= self._expires_at:  # the process may have been paused
            self._lose(f"it was not renewed within its TTL{self._problem}")
        elif self._reactor is not None and runtime._is_gone(self._reactor):
            self._lose("its renewals were interrupted")

    def _lose(self, reason: str) -> None:
        if not self._ended.is_set():
            self._loss = reason
            self._end()

    def _error(self) -> errors.LeaseLost:
        return errors.LeaseLost(f"lease {self._id:x} is lost: {self._loss}")

    async def _discard(self) -> None:
        """Revoke the lease. If the cluster does not answer soon, go on trying in the background."""
        if self._needs_revoking():
            await self._try_to_revoke(self._connection.cleanup_deadline())
        self._drop()

    def _drop(self) -> None:
        if self._id:
            self._stop_renewals()
        if self._needs_revoking() and not self._is_dropped:
            with suppress(RuntimeError):  # no event loop runs
                self._revoke_in_background()
            self._is_dropped = True

    def _revoke_in_background(self) -> None:
        """Revoke the lease however long the outage lasts, because a restart gives it a new TTL."""

        async def attempt() -> None:
            try:
                await self._revoke(None)
            except errors.EtcdError as error:
                if error.retryable or isinstance(error, errors.OutcomeUnknown):
                    job.run_in(PAUSE_SECONDS_MAX)

        job = Job(self._connection, "revocations", attempt)
        job.run_in(0)

    async def _try_to_revoke(self, deadline: Deadline) -> None:
        """Revoke the lease if possible. The caller need not wait for longer than it takes to expire."""
        seconds = max(self._expires_at - monotonic(), REVOKE_SECONDS_MIN)
        with suppress(errors.EtcdError):
            await self._revoke(deadline.cap(seconds))

    def _abandon(self) -> None:
        self._lose(CLIENT_CLOSED)

    async def _shut_down(self, deadline: Deadline) -> None:
        await runtime.shielded(partial(self._try_to_revoke, deadline))

    def _after_fork(self) -> None:
        self._inherited, self._ended = True, runtime.Flag()
        self._lose("it belongs to the parent process")


_kept_alive: WeakValueDictionary[int, AsyncLease] = WeakValueDictionary()


def given_up(lease_id: int) -> AsyncLease | None:
    """Return the lease if its holder in this process has ended it, but could not revoke it yet."""
    lease = _kept_alive.get(lease_id)
    return lease if lease and lease._is_dropped and lease._needs_revoking() else None


def report_expiry(lease_ids: Iterable[int]) -> None:
    """Tell the holders in this process that these leases have expired. Any thread may call this."""
    for lease_id in lease_ids:
        if lease := _kept_alive.get(lease_id):
            lease._lose(ENDED)
