"""A key that is put back whenever it is missing.

The key is ours while it is attached to one of our leases. Each write depends on the revision at which the key
was read, so it cannot replace what another process has put, however late it arrives. The key is never
deleted directly. Revoking the leases removes it only if it is still ours.

A lease that the client counts as lost may live on at the server. Its key then moves to the next lease, and
never disappears.
"""

from __future__ import annotations

from typing import NoReturn, Self

from pyetcd.client import errors, forks, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio._feed import Feed, repeat
from pyetcd.client.aio.connection import Connection
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.aio.leases import ENDED, AsyncLease
from pyetcd.client.aio.watch_stream import TOO_LARGE
from pyetcd.client.arguments import Data, to_bytes, to_integer, to_key, to_seconds
from pyetcd.client.log import logger
from pyetcd.client.policy import PAUSE_SECONDS_MAX
from pyetcd.client.results import KeyValue
from pyetcd.net.dialing import Deadline
from pyetcd.proto.errors import ABORTED, CANCELED_CODE, REQUEST_TOO_LARGE, UNAVAILABLE

CHECK_SECONDS = 1.0  # how soon the background notices a lost lease or an unwritten value
ATTEMPT_SECONDS_MIN = 1.0  # a shorter attempt would report an outage where there is none


class _Lease(AsyncLease):
    """A lease that must be granted by a deadline."""

    def __init__(self, connection: Connection, ttl: int, deadline: Deadline) -> None:
        self._grant_deadline = deadline
        super().__init__(connection, ttl)

    def _call_deadline(self) -> Deadline:
        return self._grant_deadline


class AsyncRegistration(runtime.Startable):
    """A key that exists until this or its client is closed. It is no lock: nothing stops when it is gone.

    The key comes back after a lost lease or a deletion. If another process has put it meanwhile, the
    registration waits until it is free again. A forked child neither keeps nor removes the key.
    """

    def __init__(
        self, client: AsyncKeySpace, key: Data, value: Data, ttl: int, timeout: float | None
    ) -> None:
        self.key = to_key(key)
        self._client = client
        self._connection = client._connection
        self._value = self._accepted_value = to_bytes(value, "value")
        self._ttl = to_integer(ttl, "ttl", 1)
        self._timeout = self._connection.config.timeout + ttl if timeout is None else to_seconds(timeout)
        self._leases: list[AsyncLease] = []  # those that may have the key, with the current one last
        self._holder: AsyncLease | None = None  # the one that is known to have it
        self._written_value: bytes | None = None  # None after a write with an unknown outcome
        self._written_revision = 0
        self._writing = runtime.Mutex()
        self._ended = runtime.Flag()
        self._feed: Feed | None = None
        self._has_started = self._is_taken = False
        super().__init__()

    def __reduce__(self) -> NoReturn:
        raise TypeError("cannot pickle a registration: it belongs to the process that made it")

    @property
    def registered(self) -> bool:
        """Whether the key exists and is ours, as far as the client knows. This makes no call."""
        holder = self._holder
        return holder is not None and not holder.lost and not self._ended.is_set()

    async def update(self, value: Data, *, timeout: float | None = None) -> bool:
        """Change the key's value, and return whether that is confirmed.

        If the cluster is away or the key is taken, the value is written as soon as possible. If the server
        refuses it, the error is raised and the former value stays.
        """
        value, deadline = to_bytes(value, "value"), self._connection.deadline(timeout)
        await self._start()
        if not await self._writing.acquire(deadline.left()):
            self._value = value
            return False
        former, self._value, self._written_value = self._value, value, None
        try:
            return await self._settle(deadline)
        except (errors.Unavailable, errors.OutcomeUnknown):
            return False
        except errors.EtcdError:
            if self._value is value:
                self._value = former
            raise
        finally:
            self._writing.release()

    async def close(self) -> None:
        """Remove the key if it is still ours. If etcd is unreachable, it expires."""
        forks.notice()
        self._ended.set()
        if self._feed is not None:
            await self._feed.close()
        for lease in self._leases[::-1]:
            await lease._discard()

    async def __aenter__(self) -> Self:
        return await self._start()

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def _start(self) -> Self:
        self._connection.check_open()
        if self._ended.is_set():
            raise RuntimeError(
                f"the registration of {self.key!r} is closed, or belongs to the parent process"
            )
        if not self._has_started:
            self._has_started = True
            self._connection.adopt(self)
            try:
                await self._register(Deadline(self._timeout))
                runtime.spawn(self._run, "pyetcd-registration")
            except BaseException:
                await self.close()
                raise
        return self

    async def _register(self, deadline: Deadline) -> None:
        """Put the key for the first time. A crashed predecessor may still have it for its TTL."""
        while not self._ended.is_set():
            seconds = max(deadline.cap(self._connection.config.timeout), ATTEMPT_SECONDS_MIN)
            try:
                if await self._settle_in_turn(Deadline(seconds)):
                    return
                if deadline.passed():
                    cause = f"{self.key!r} belongs to someone else, and was not free within {self._timeout} s"
                    raise errors.Conflict(cause, ABORTED)
            except (errors.Unavailable, errors.OutcomeUnknown) as error:
                if deadline.passed():
                    raise
                logger().warning("still waiting to register %r: %s", self.key, error)
            await self._ended.wait(deadline.cap(PAUSE_SECONDS_MAX))
        raise errors.ClientClosed("the registration or its client is closed", CANCELED_CODE)

    async def _run(self) -> None:
        await repeat(self._guard, self._ended, f"the registration of {self.key!r}")

    async def _guard(self) -> None:
        """Look at the key after each of its events, and after each reconnection, which may hide a restore."""
        async with Feed(self._connection, (self.key, b"")) as feed:
            self._feed, is_due = feed, True
            while not (feed.closed or self._ended.is_set()):
                link = feed.link
                if is_due:
                    await self._settle_in_turn(self._connection.deadline())
                events = await feed.step(CHECK_SECONDS)
                is_settled = self._is_taken or (self.registered and self._written_value == self._value)
                is_due = bool(events) or feed.link != link or not is_settled

    async def _settle_in_turn(self, deadline: Deadline) -> bool:
        """Settle after any other write. Drop a postponed value that would keep the key away for ever."""
        if not await self._writing.acquire(deadline.left()):
            raise errors.Unavailable("etcd is unavailable: an earlier write has not finished", UNAVAILABLE)
        value = self._value
        try:
            return await self._settle(deadline)
        except errors.InvalidRequest as error:
            is_too_large = error.message == REQUEST_TOO_LARGE.message or TOO_LARGE in error.message
            if not (is_too_large and self._value == value != self._accepted_value):
                raise
            self._value = self._accepted_value
            logger().error("the registration of %r keeps its former value: %s", self.key, error)
            return await self._settle(deadline)
        finally:
            self._writing.release()

    async def _settle(self, deadline: Deadline) -> bool:
        """Give the key our value and a live lease. Return False if it is taken, or we have closed.

        The caller holds `_writing`.
        """
        while not self._ended.is_set():
            item = (await self._client.range(self.key, timeout=deadline.left())).first
            self._note_owner(item)
            if self._is_taken:
                break
            if self._is_current(item) or await self._write(item.mod_revision if item else 0, deadline):
                return True
        return False

    def _note_owner(self, item: KeyValue | None) -> None:
        self._holder = next((lease for lease in self._leases if item and lease.id == item.lease), None)
        was_taken, self._is_taken = self._is_taken, item is not None and self._holder is None
        if self._is_taken and not was_taken:
            logger().warning("%r belongs to someone else: its registration waits until it is free", self.key)

    def _is_current(self, item: KeyValue | None) -> bool:
        """Return whether no write is needed. A restore may have undone the last one."""
        has_last_write = item is not None and item.mod_revision >= self._written_revision
        return has_last_write and self.registered and self._written_value == self._value

    async def _write(self, mod_revision: int, deadline: Deadline) -> bool:
        """Put the key unless it has changed since `mod_revision`. Return whether it was put."""
        if not self._leases or self._leases[-1].lost:
            self._leases.append(await _Lease(self._connection, self._ttl, deadline))
        lease, value = self._leases[-1], self._value
        if self._ended.is_set():  # `close` may have missed the new lease
            await lease._discard()
            return False
        put = txn.when(txn.mod_revision(self.key) == mod_revision).then(txn.put(self.key, value, lease=lease))
        self._written_value = None
        try:
            result = await self._client.txn(put, timeout=deadline.left())
        except errors.LeaseNotFound:
            lease._lose(ENDED)
            return False
        if result:
            self._leases, self._holder = [lease], lease
            self._written_value = self._accepted_value = value
            self._written_revision = result.revision
        return bool(result)

    def _abandon(self) -> None:
        self._ended.set()

    async def _shut_down(self, deadline: Deadline) -> None:
        """Do nothing: the client ends the leases and the watch as it does any others."""

    def _after_fork(self) -> None:
        self._ended.set()
