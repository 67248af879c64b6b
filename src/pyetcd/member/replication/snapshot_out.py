"""Sends snapshots to members that have fallen behind the retained log.

Raft only reports that a member needs a snapshot. The state sent is newer than the one raft names: it is a
freshly committed, pinned transaction of the database. The message's index, term and membership are read from
that same transaction, so the message and the database cannot disagree.

The in-memory log is not compacted during a transfer or for half a minute after it. The member needs the
entries after the snapshot to catch up, and without them it would need another snapshot.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor
from typing import Protocol

from pyetcd._native import FAILURES
from pyetcd.base import logs
from pyetcd.base.gotext import decimal_size
from pyetcd.member.applying.configuration import conf_state_of
from pyetcd.member.peer.seams import SnapshotSource
from pyetcd.raft import Message, Snapshot, SnapshotMetadata
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.cluster.v2store import membership_json
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.bolt import Pin
from pyetcd.store.storage.bolt.image import Image

HOLD_SECONDS = 30.0
# As in etcd, a transfer is overdue after this time, unless its size needs longer at this rate.
_OVERDUE_SECONDS = 30.0
_EXPECTED_BYTES_PER_SECOND = 100 << 20

_log = logs.get("member")


class Transport(Protocol):
    """The part of `member.peer.transport.Transport` that is needed here."""

    def send_snapshot(self, message: Message, database: SnapshotSource) -> None: ...


class GaveWay(OSError):
    """A transfer has lost its pin, which would have made the database file grow past the quota."""

    def __init__(self) -> None:
        super().__init__("the snapshot was read so slowly that the database would have exceeded its quota")


class PinnedDatabase:
    """Reads the database file of one pinned transaction, for sending over the network.

    The pin keeps pages from being reused, so the log warns again and again while a transfer is overdue.
    """

    def __init__(
        self,
        pinned: Pin | Image,
        executor: Executor,
        on_closed: Callable[[], None],
    ) -> None:
        self.size = pinned.size
        self.storage_version = (pinned.get(schema.META, schema.STORAGE_VERSION) or b"").decode()
        self._pinned = pinned
        self._executor = executor
        self._on_closed = on_closed
        self._closed = False
        self._warning: asyncio.TimerHandle | None = None  # set by the first read

    async def read(self, offset: int, count: int) -> bytes:
        """Read `count` bytes of the file, or fewer at its end. Raises GaveWay."""
        loop = asyncio.get_running_loop()
        if self._warning is None and not self._closed:
            self._warn_later(loop, loop.time())
        try:
            data = await loop.run_in_executor(self._executor, self._pinned.read, offset, count)
        except FAILURES:
            if not self._pinned.has_given_way:
                raise
        if self._pinned.has_given_way:
            raise GaveWay
        return data

    def _warn_later(self, loop: asyncio.AbstractEventLoop, began: float) -> None:
        seconds = max(_OVERDUE_SECONDS, self.size / _EXPECTED_BYTES_PER_SECOND)
        self._warning = loop.call_later(seconds, self._warn, loop, began)

    def _warn(self, loop: asyncio.AbstractEventLoop, began: float) -> None:
        taking = logs.duration(loop.time() - began)
        fields = {"taking": taking, "bytes": self.size, "size": decimal_size(self.size)}
        _log.warn("snapshotting taking too long to transfer", fields)
        self._warn_later(loop, began)

    def close(self) -> None:
        if not self._closed:
            self._closed = True
            if self._warning is not None:
                self._warning.cancel()
            self._pinned.close()
            self._on_closed()


class SnapshotSender:
    """Sends the snapshots of one member. Use it only on the loop.

    `report(id, ok)` tells raft about a snapshot that failed before it reached the transport. The time for
    which each database was pinned is appended to `seconds`.
    """

    def __init__(
        self,
        local_id: int,
        backend: Backend,
        transport: Transport,
        executor: Executor,
        spawn: Callable[[Coroutine[None, None, None]], None],
        report: Callable[[int, bool], None],
        seconds: list[float],
    ) -> None:
        self._pinned_seconds = seconds
        self._local_id = local_id
        self._backend = backend
        self._transport = transport
        self._executor = executor
        self._spawn = spawn
        self._report = report
        self.in_flight = 0

    def send(self, message: Message) -> None:
        """Send raft's MsgSnap, replacing its snapshot with a current one."""
        self.in_flight += 1
        self._spawn(self._send(message))

    async def _send(self, message: Message) -> None:
        """Commit and pin the database, and pass it to the transport, which releases the pin."""
        pinned: Pin | None = None
        try:
            await self._backend.commit()
            pinned = self._backend.pin(gives_way=True)
            message.snapshot = self._snapshot_of(pinned)
        except BaseException:
            if pinned is not None:
                pinned.close()
            self.in_flight -= 1
            self._report(message.to, False)
            raise
        fields = {
            "from": f"{self._local_id:x}",
            "to": f"{message.to:x}",
            "bytes": pinned.size,
            "size": decimal_size(pinned.size),
        }
        _log.info("sending merged snapshot", fields)
        loop = asyncio.get_running_loop()
        began = loop.time()

        def closed() -> None:
            took = loop.time() - began
            self._pinned_seconds.append(took)
            _log.info("sent merged snapshot", {**fields, "took": logs.duration(took)})
            loop.call_later(HOLD_SECONDS, self._release_log)

        self._transport.send_snapshot(message, PinnedDatabase(pinned, self._executor, closed))

    def _snapshot_of(self, pinned: Pin) -> Snapshot:
        """Describe a pinned transaction as a raft snapshot: its index, term and members."""
        index, term = schema.position(pinned)
        cluster = Membership(_ReadOnly(pinned), self._local_id, 0)
        cluster.read()
        data = membership_json(cluster.list(), cluster.removed, cluster.version)
        return Snapshot(SnapshotMetadata(index, term, conf_state_of(cluster.list())), data)

    def _release_log(self) -> None:
        """Let the in-memory log be compacted again, as far as this transfer is concerned."""
        self.in_flight -= 1


class _ReadOnly:
    """Adapts a pinned transaction to the backend interface that `Membership` expects."""

    def __init__(self, pinned: Pin) -> None:
        self.get = pinned.get
        self.scan = pinned.scan

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None:
        raise AssertionError("a pinned transaction is not written")

    def delete(self, bucket: bytes, key: bytes) -> None:
        raise AssertionError("a pinned transaction is not written")
