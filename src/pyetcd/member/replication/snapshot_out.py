"""Sends snapshots to members that have fallen behind the retained log.

Raft only reports that a member needs a snapshot. The state sent is newer than the one raft names: it is a
freshly committed, pinned transaction of the database. The message's index, term and membership are read from
that same transaction, so the message and the database cannot disagree.

The in-memory log is not compacted during a transfer, and afterwards for as long again, or at least for half a
minute. The member needs the entries after the snapshot to catch up, and without them it would need another.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Coroutine
from typing import NamedTuple, Protocol

from pyetcd.base import logs
from pyetcd.base.gotext import decimal_size
from pyetcd.member.applying.configuration import conf_state_of
from pyetcd.member.peer.seams import SnapshotSource
from pyetcd.member.replication.spooling import Obstacle, Spooling
from pyetcd.raft import Message, Node, Snapshot, SnapshotMetadata
from pyetcd.store.cluster.membership import Membership
from pyetcd.store.cluster.v2store import membership_json
from pyetcd.store.storage import schema
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.bolt import Pin

HOLD_SECONDS = 30.0
DAMAGED_SECONDS = 10.0  # between attempts with a damaged file, whose bad page a compaction may have freed

_log = logs.get("member")


class Transport(Protocol):
    """The part of `member.peer.transport.Transport` that is needed here."""

    def send_snapshot(self, message: Message, database: SnapshotSource) -> None: ...


class _Sent(NamedTuple):
    """The last transfer to a member."""

    applied_index: int
    ended_at: float
    hold_seconds: float


class SnapshotSender:
    """Sends the snapshots of one member. Use it only on the loop.

    The duration of each transfer is appended to `seconds`.
    """

    def __init__(
        self,
        node: Node,
        backend: Backend,
        transport: Transport,
        spooling: Spooling,
        spawn: Callable[[Coroutine[None, None, None]], None],
        seconds: list[float],
    ) -> None:
        self._pinned_seconds = seconds
        self._node = node
        self._local_id = node.id
        self._backend = backend
        self._transport = transport
        self._spooling = spooling
        self._spawn = spawn
        self._sent: dict[int, _Sent] = {}
        self.in_flight = 0

    def send(self, message: Message) -> None:
        """Send raft's MsgSnap, replacing its snapshot with a current one."""
        last = self._sent.get(message.to, _Sent(0, -math.inf, 0.0))
        seconds = asyncio.get_running_loop().time() - last.ended_at
        if self._backend.database.pages.damage is not None and seconds < DAMAGED_SECONDS:
            self._node.report_snapshot(message.to, False)
            return
        progress = self._node.progress().get(message.to)
        if seconds < 2 * last.hold_seconds and progress is not None and progress.match >= last.applied_index:
            self._spooling.note(Obstacle.LOG)
        self.in_flight += 1
        self._spawn(self._send(message))

    async def _send(self, message: Message) -> None:
        """Commit and pin the database, and pass it to the transport, which releases the pin."""
        pinned: Pin | None = None
        try:
            await self._backend.commit()
            pinned = self._backend.pin(gives_way=True)
            snapshot = message.snapshot = self._snapshot_of(pinned)
        except BaseException:
            if pinned is not None:
                pinned.close()
            self.in_flight -= 1
            self._node.report_snapshot(message.to, False)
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
            sent = self._sent[message.to] = _Sent(snapshot.index, loop.time(), max(HOLD_SECONDS, took))
            loop.call_later(sent.hold_seconds, self._release_log)

        self._transport.send_snapshot(message, self._spooling.open(pinned, closed))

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
