"""Maintenance.Snapshot: streams a consistent copy of the database file, no faster than the client reads.

The stream carries the file as of a freshly committed, pinned transaction, followed by its SHA-256.
`etcdctl snapshot save` stores both, and `snapshot restore` checks them. The wire's backlog bounds memory use.
The pin is held until the client has read everything or disconnects, or until the file nears its quota (see
`member/replication/spooling.py`). Each page's checksum is verified before it is sent. Damage ends the stream
with etcd's CORRUPT. After an error, the data sent until then is not a valid snapshot.

The stream begins once a running compaction has ended, so that it holds nothing that was compacted away.
"""

from __future__ import annotations

import asyncio
import hashlib
from typing import Final

from pyetcd._native import FAILURES, Meta
from pyetcd.base import logs
from pyetcd.base.gotext import decimal_size
from pyetcd.member.member import Member
from pyetcd.member.replication.pinned_database import GaveWay, PinnedDatabase
from pyetcd.member.upkeep.running_compaction import RunningCompaction
from pyetcd.proto import errors, strict
from pyetcd.proto.rpc_pb2 import SnapshotRequest
from pyetcd.proto.splice import field_bytes, field_head, field_varint
from pyetcd.server.port.dispatch import Outbox
from pyetcd.server.port.one_request import OneRequest

CHUNK_BYTES: Final = 32 << 10  # per message, as in etcd
READ_BYTES: Final = 256 << 10  # read, verified and hashed in one step: about 1 ms
BACKLOG_BYTES: Final = 1 << 20  # unsent bytes beyond which reading waits for the client

_log = logs.get("api")


class SnapshotStream(OneRequest[SnapshotRequest]):
    """One open stream."""

    def __init__(self, member: Member, outbox: Outbox, call: int, meta: Meta | None = None) -> None:
        self._meta = meta
        self._member = member
        self._outbox = outbox
        self._call = call
        self._task: asyncio.Task[None] | None = None
        self._writable = asyncio.Event()

    def parse(self, payload: bytes) -> SnapshotRequest:
        return strict.parse(SnapshotRequest, payload)

    def begin(self, request: SnapshotRequest) -> None:
        self._task = asyncio.get_running_loop().create_task(self._answer())

    def on_cancel(self) -> None:
        if self._task is not None:
            self._task.cancel()
            self._task = None  # its traceback will hold this stream

    def on_writable(self) -> None:
        self._writable.set()

    async def _answer(self) -> None:
        if self._meta is not None and self._member.jobs.waits_for_room(self._meta, self.on_writable):
            await self._writable.wait()
        try:
            compaction = RunningCompaction(self._member.store, self._member.backend)
            await compaction.wait(self._member.config.request_timeout_seconds)
            database = await self._member.upkeep.open_database()
            try:
                await self._send(database)
            finally:
                database.close()
        except GaveWay as error:
            _log.warn("failed to send database snapshot to client", {"error": error})
            self._outbox.finish(self._call, errors.UNAVAILABLE, f"etcdserver: {error}")
        except FAILURES as error:
            self._outbox.fail(self._call, error)
        else:
            self._outbox.finish(self._call, errors.OK, "")

    async def _send(self, database: PinnedDatabase) -> None:
        loop = asyncio.get_running_loop()
        began = loop.time()
        total, version = database.size, database.storage_version
        fields = {"total-bytes": total, "size": decimal_size(total), "storage-version": version}
        _log.info("sending database snapshot to client", fields)
        tail = field_bytes(4, version.encode()) if version else b""
        digest = hashlib.sha256()
        sent = 0
        while sent < total:
            data = await database.read(sent, READ_BYTES)
            digest.update(data)
            messages = []
            for at in range(0, len(data), CHUNK_BYTES):
                blob = data[at : at + CHUNK_BYTES]
                sent += len(blob)
                messages.append([field_varint(2, total - sent) + field_head(3, len(blob)), blob, tail])
            await self._put(messages)
        fields_of_sum = {"total-bytes": total, "checksum-size": digest.digest_size}
        _log.info("sending database sha256 checksum to client", fields_of_sum)
        await self._put([[field_bytes(3, digest.digest()) + tail]])
        took = logs.duration(loop.time() - began)
        _log.info("successfully sent database snapshot to client", {**fields, "took": took})

    async def _put(self, messages: list[list[bytes]]) -> None:
        """Send messages and wait for room for more. If the client has gone, `on_cancel` ends the wait."""
        self._writable.clear()
        backlog = self._outbox.server.send_many([(self._call, message) for message in messages])[-1]
        if backlog < 0 or backlog > BACKLOG_BYTES:
            await self._writable.wait()
