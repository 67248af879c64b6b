"""Writes the key of a registration, and owns its leases.

The key is ours while it is attached to one of our leases. Each write depends on the revision at which the key
was read, so it cannot replace what another process has put, however late it arrives. The key is never
deleted directly. Revoking the leases removes it only if it is still ours.

A lease that the server has reported as expired may still have the key. The key then moves to the next lease.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.client import errors, txn
from pyetcd.client.aio import runtime
from pyetcd.client.aio.key_space import AsyncKeySpace
from pyetcd.client.aio.lasting_lease import LastingLease
from pyetcd.client.aio.leases import ENDED
from pyetcd.client.aio.owned import Finally
from pyetcd.client.aio.turns import Turn
from pyetcd.client.aio.watch_stream import TOO_LARGE
from pyetcd.client.log import logger
from pyetcd.client.results import KeyValue
from pyetcd.net.dialing import Deadline
from pyetcd.proto.errors import REQUEST_TOO_LARGE, UNAVAILABLE


class RegisteredKey:
    """What a key should be, and what is known of it. It is written until `ended` is set.

    `on_change` is called when its owner may have changed, and `on_renewal` after each attempt to renew its
    lease. Neither may wait.
    """

    def __init__(
        self,
        client: AsyncKeySpace,
        key: bytes,
        value: bytes,
        ttl: int,
        ended: runtime.Flag,
        subject: str,
        *,
        on_change: Callable[[], None],
        on_renewal: Callable[[], None],
    ) -> None:
        self.is_taken = False  # by someone else
        self.leases: list[LastingLease] = []  # those that may have the key, with the current one last
        self._client = client
        self._key = key
        self._value = self._accepted_value = value
        self._ttl = ttl
        self._ended = ended
        self._subject = subject
        self._on_change, self._on_renewal = on_change, on_renewal
        self._holder: LastingLease | None = None  # the lease that is known to have the key
        self._written_value: bytes | None = None  # None after a write with an unknown outcome
        self._written_revision = 0
        self._writers: list[Turn] = []

    @property
    def seconds_left(self) -> float:
        """For how long the key is certain not to expire."""
        holder = self._holder
        return 0.0 if holder is None else holder.seconds_left

    async def update(self, value: bytes, deadline: Deadline) -> bool:
        """Change the value, and return whether that is confirmed. Raise if the server refuses it."""
        turn = Turn(self._writers)
        with Finally(turn.leave):
            if not await turn.wait(deadline):
                self._value = value
                return False
            former, self._value, self._written_value = self._value, value, None
            try:
                return await self._read_and_write(deadline)
            except errors.Unavailable, errors.OutcomeUnknown:
                return False
            except errors.EtcdError:
                if self._value is value:
                    self._value = former
                raise

    async def put(self, deadline: Deadline) -> bool:
        """Put the key if needed, and return whether it is ours. Drop a postponed value that is too large."""
        turn = Turn(self._writers)
        with Finally(turn.leave):
            if not await turn.wait(deadline):
                raise errors.Unavailable(
                    "etcd is unavailable: an earlier write has not finished", UNAVAILABLE
                )
            value = self._value
            try:
                return await self._read_and_write(deadline)
            except errors.InvalidRequest as error:
                is_too_large = error.message == REQUEST_TOO_LARGE.message or TOO_LARGE in error.message
                if not (is_too_large and self._value == value != self._accepted_value):
                    raise
                self._value = self._accepted_value
                logger().error("%s keeps its former value: %s", self._subject, error)
                return await self._read_and_write(deadline)

    async def _read_and_write(self, deadline: Deadline) -> bool:
        """Give the key our value and a live lease. Return False if it is taken, or we have closed."""
        while not self._ended.is_set():
            item = (await self._client.range(self._key, timeout=deadline.left())).first
            self._note_owner(item)
            if self.is_taken:
                break
            if self._is_current(item) or await self._write(item.mod_revision if item else 0, deadline):
                return True
        return False

    def _note_owner(self, item: KeyValue | None) -> None:
        self._holder = next((lease for lease in self.leases if item and lease._id == item.lease != 0), None)
        was_taken, self.is_taken = self.is_taken, item is not None and self._holder is None
        self._on_change()
        if self.is_taken and not was_taken:
            logger().warning("%r belongs to someone else: its registration waits until it is free", self._key)

    def _is_current(self, item: KeyValue | None) -> bool:
        """Return whether no write is needed. A restore may have undone the last one."""
        return item is not None and item.mod_revision >= self._written_revision and self.is_written()

    def is_written(self) -> bool:
        """Return whether the key was last seen with the latest value, and with a lease that is renewed."""
        holder = self._holder
        return holder is not None and not holder.lost and self._written_value == self._value

    async def _write(self, mod_revision: int, deadline: Deadline) -> bool:
        """Put the key unless it has changed since `mod_revision`. Return whether it was put."""
        lease = await self._live_lease(deadline)
        value = self._value
        if self._ended.is_set():  # `close` may have missed the new lease
            await lease._discard()
            return False
        put = txn.when(txn.mod_revision(self._key) == mod_revision).then(
            txn.put(self._key, value, lease=lease)
        )
        self._written_value = None
        try:
            result = await self._client.txn(put, timeout=deadline.left())
        except errors.LeaseNotFound:
            lease._lose(ENDED)
            return False
        if result:
            self.leases, self._holder = [lease], lease
            self._written_value = self._accepted_value = value
            self._written_revision = result.revision
            self._on_change()
        return bool(result)

    async def _live_lease(self, deadline: Deadline) -> LastingLease:
        """Return the current lease, or a new one if that is not being renewed."""
        granted = [lease for lease in self.leases if lease._id]
        if granted and not granted[-1]._ended.is_set():
            return granted[-1]
        connection = self._client._connection
        lease = runtime._unstarted(
            LastingLease, connection, self._ttl, deadline, self._subject, self._on_renewal
        )
        self.leases = [*granted, lease]
        return await lease._start()
