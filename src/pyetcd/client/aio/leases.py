"""Lease calls, and leases that the client keeps alive.

A renewal counts from the moment it was sent, which is before the server restarts the TTL. So a holder that is
cut off considers its lease lost before the server lets it expire.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from math import inf
from time import monotonic
from typing import NoReturn, Self
from weakref import WeakValueDictionary

from pyetcd.client import errors, forks
from pyetcd.client.admin_results import LeaseInfo
from pyetcd.client.aio import runtime
from pyetcd.client.aio.callbacks import checked
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.owned import Owned, drops_on_error
from pyetcd.client.arguments import HasLeaseId, to_integer, to_lease_id, to_wait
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

    async def grant(self, ttl: int, *, timeout: float | None = None) -> int:
        """Create a lease that expires after `ttl` seconds unless it is renewed. Return its ID."""
        return await self._grant(ttl, self._connection.deadline(timeout))

    async def _grant(self, ttl: int, deadline: Deadline) -> int:
        lease = int.from_bytes(os.urandom(8)) >> 1 or 1
        try:
            await self._connection.ask(GRANT, "LeaseGrant", deadline, ID=lease, TTL=to_integer(ttl, "ttl", 1))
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


class AsyncLease(Owned):
    """A lease that is renewed in the background until it is revoked or lost.

    A loss is final. It is logged, passed to `on_lost`, and raised by `check` and at the end of a `with`
    block. Closing the client ends the lease without a log line or a callback. The lease belongs to the
    process that created it: a forked child neither renews nor revokes it.
    """

    def __init__(self, connection: Connection, ttl: int, on_lost: OnLost | None = None) -> None:
        self.ttl = to_integer(ttl, "ttl", 1)
        self._connection = connection
        self._calls = AsyncLeases(connection)
        self._on_lost = to_callback(on_lost)
        self._id = 0
        self._expires_at = float("inf")
        self._ended = runtime.Flag()
        self._loss: str | None = None
        self._reactor: object = None  # in which it is renewed
        self._inherited = self._is_revoked = self._is_dropped = False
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
        self._ended.set()

    def _start_renewals(self) -> None:
        self._reactor = runtime.current_reactor()
        runtime.spawn_lasting(self._keep_alive, "pyetcd-lease", self._step, self._until_step)

    def _call_deadline(self) -> Deadline:
        return self._connection.deadline()

    async def _keep_alive(self) -> None:
        try:
            while not await self._ended.wait(self._until_renewal()):
                await self._renew()
        except BaseException as error:
            if not runtime.is_cancellation(error):
                self._lose("its renewals were interrupted")
            raise
        if self._loss not in (None, CLIENT_CLOSED) and not self._inherited:
            await self._report_loss()

    async def _step(self) -> None:
        """Do one round of `_keep_alive`, whose task has been cancelled."""
        if not self._ended.is_set():
            await self._renew()
        if self._ended.is_set():
            await self._keep_alive()  # only reports a loss

    def _until_step(self) -> float:
        return inf if self._ended.is_set() else self._until_renewal()

    async def _report_loss(self) -> None:
        logger().warning("%s", self._error())
        if self._on_lost is not None:
            try:
                await runtime.invoke(self._on_lost, self._error())
            except Exception:
                logger().exception("the on_lost callback has failed")

    def _until_renewal(self) -> float:
        renewed_at = self._expires_at - self.ttl
        return max(0.0, renewed_at + self.ttl / RENEWALS_PER_TTL - monotonic())

    async def _renew(self) -> None:
        sent_at = monotonic()
        if self.lost:
            return
        expiry = Deadline(self._expires_at - sent_at)
        try:
            # A member may hold the request for a leader that is gone, so leave time for another attempt.
            deadline = CancellableDeadline(expiry.cap(self.ttl / 3), self._ended.is_set)
            ttl = await self._calls._renew(self._id, deadline)
        except errors.LeaseNotFound:
            self._lose(ENDED)
        except errors.EtcdError as error:
            await self._ended.wait(expiry.cap(max(0.0, sent_at + PAUSE_SECONDS_MAX - monotonic())))
            if expiry.passed():
                self._lose(f"it was not renewed within its TTL: {error}")
        else:
            self.ttl, self._expires_at = ttl, sent_at + ttl

    async def _verify(self, deadline: Deadline) -> None:
        """Ask the server about a loss that has not been noticed yet."""
        try:
            await self._calls._renew(self._id, deadline)
        except errors.LeaseNotFound:
            self._lose(ENDED)

    def _notice_expiry(self) -> None:
        forks.notice()
        if monotonic() >= self._expires_at:  # the process may have been paused
            self._lose("it was not renewed within its TTL")
        elif self._reactor is not None and runtime._is_gone(self._reactor):
            self._lose("its renewals were interrupted")

    def _lose(self, reason: str) -> None:
        if not self._ended.is_set():
            self._loss = reason
            self._ended.set()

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
            with suppress(RuntimeError):  # no thread can start
                runtime.spawn(partial(self._try_to_revoke, self._connection.deadline()), "pyetcd-revoke")
            self._is_dropped = True

    async def _try_to_revoke(self, deadline: Deadline) -> None:
        """Revoke the lease if possible. Otherwise it expires, so there is no use in trying for longer."""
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


def report_expiry(lease_ids: Iterable[int]) -> None:
    """Tell the holders in this process that these leases have expired. Any thread may call this."""
    for lease_id in lease_ids:
        if lease := _kept_alive.get(lease_id):
            lease._lose(ENDED)
