"""Sends snapshots through `POST /raft/snapshot`, as a framed MsgSnap followed by the database.

Rules that hold here:

* The database is read only as fast as it is sent, at most `CHUNK_BYTES` beyond the wire's backlog limit.
* The rate is capped at `BYTES_PER_SECOND_MAX`, which leaves bandwidth for other traffic.
* A transfer fails if the receiver reads nothing for `STALL_SECONDS`. The timeout for its response grows with
  the size, because it must first make the data durable.
* A checksum follows the database if the receiver takes one (`snapshot_checksum`).
* Success and failure are reported to raft, and the database is always closed.
* A new transfer replaces a running one, which reports nothing. The receiver would end that one anyway. Raft
  would take its failure for the new one's and send a third, and no transfer would ever be completed.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from pyetcd._native import CANCEL, FAILED, FAILURES, RESPONSE, WRITABLE, crc32c
from pyetcd.base import logs
from pyetcd.base.gotext import decimal_size
from pyetcd.member.peer.context import Link
from pyetcd.member.peer.counters import observe
from pyetcd.member.peer.frames import LENGTH_BYTES, encode_framed
from pyetcd.member.peer.headers import header, hex_id
from pyetcd.member.peer.posting import PostFailed, check_post_response
from pyetcd.member.peer.prober import PROBING_PATH
from pyetcd.member.peer.seams import SnapshotSource
from pyetcd.member.peer.snapshot_checksum import CHECKED_BYTES, TAKES_CHECKSUM, encode_checksum
from pyetcd.member.peer.wire import SNAPSHOT_PATH, STREAM_BACKLOG_BYTES, Unreachable, reason_of
from pyetcd.net.urls import Url
from pyetcd.raft import Message

if TYPE_CHECKING:
    from pyetcd._native import HttpResponse

SOURCE: Final = "sendMsgSnap"
CHUNK_BYTES = 256 << 10
BYTES_PER_SECOND_MAX: Final = 500 << 20  # under half of a link of 10 Gbit/s
STALL_SECONDS: Final = 60.0
ANSWER_SECONDS: Final = 60.0  # the base timeout for the response
ANSWER_BYTES_PER_SECOND: Final = 10 << 20  # the receiver's assumed disk speed, which extends the timeout
PROGRESS_SECONDS: Final = 5.0

_log = logs.get("peer")


class SnapshotSender:
    """Sends snapshots to one member."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._tasks: set[asyncio.Task[None]] = set()

    def send(self, message: Message, database: SnapshotSource) -> None:
        """Start a transfer in the background. Its outcome is reported to raft."""

        def ended(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            database.close()  # here, since a task may be cancelled before it has begun

        self.stop()
        task = self._link.loop.create_task(self._run(message, database))
        self._tasks.add(task)
        task.add_done_callback(ended)

    def stop(self) -> list[asyncio.Task[None]]:
        """Cancel all transfers, and return the tasks that the caller must await."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        return tasks

    async def _run(self, message: Message, database: SnapshotSource) -> None:
        link = self._link
        parts, size = encode_framed(message)
        total = size - LENGTH_BYTES + database.size
        fields = {
            "snapshot-index": 0 if message.snapshot is None else message.snapshot.index,
            "remote-peer-id": hex_id(link.id),
            "bytes": total,
            "size": decimal_size(total),
        }
        _log.info("sending database snapshot", fields)
        counters, started = link.counters, link.loop.time()
        counters.snapshot_sends_begun += 1
        counters.snapshot_send_inflights += 1
        url = link.picker.pick()
        upload = _Upload(link)
        try:
            await upload.begin(url, size + database.size)
            await upload.write(parts)
            await self._send_database(upload, database, fields)
            await upload.end()
            response = await upload.response(ANSWER_SECONDS + total / ANSWER_BYTES_PER_SECOND)
            check_post_response(response, url.text + SNAPSHOT_PATH, link.id, link.identity.cluster_id)
        except asyncio.CancelledError:
            _log.warn("failed to send database snapshot", {**fields, "error": "stopped"})
            raise
        except FAILURES as error:
            self._failed(url, error, fields)
        else:
            link.status.activate()
            _log.info("sent database snapshot", fields)
            counters.sent_bytes += total
            counters.snapshot_send_success += 1
            observe(counters.snapshot_send_seconds, link.loop.time() - started)
            link.raft.report_snapshot(link.id, True)
        finally:
            counters.snapshot_send_inflights -= 1
            upload.close()

    async def _send_database(self, upload: _Upload, database: SnapshotSource, fields: logs.Fields) -> None:
        loop = self._link.loop
        offset, started = 0, loop.time()
        report_at = started + PROGRESS_SECONDS
        while offset < database.size and not upload.answered:
            chunk = await database.read(offset, min(CHUNK_BYTES, database.size - offset))
            if not chunk:
                raise PostFailed("unexpected EOF")
            await upload.write([chunk])
            offset += len(chunk)
            now = loop.time()
            if now >= report_at:
                report_at = now + PROGRESS_SECONDS
                percent = 100 * offset // database.size
                _log.info(
                    "still sending database snapshot", {**fields, "sent-bytes": offset, "percent": percent}
                )
            ahead = offset / BYTES_PER_SECOND_MAX - (now - started)
            if ahead > 0:
                await asyncio.sleep(ahead)

    def _failed(self, url: Url, error: Exception, fields: logs.Fields) -> None:
        link = self._link
        foreseen = isinstance(error, PostFailed | OSError)
        _log.warn(
            "failed to send database snapshot", {**fields, "error": error}, exc=None if foreseen else error
        )
        link.picker.unreachable(url)
        link.status.deactivate(SOURCE, "post", str(error))
        link.counters.sent_failures += 1
        link.counters.snapshot_send_failures += 1
        link.raft.report_unreachable(link.id)
        link.raft.report_snapshot(link.id, False)
        if isinstance(error, PostFailed) and error.removed:
            link.raft.member_removed()


class _Upload:
    """One request with a streamed body. Its methods raise PostFailed."""

    def __init__(self, link: Link) -> None:
        self._identity = link.identity
        self._wire = link.wire
        self._loop = link.loop
        self._answer: HttpResponse | None = None
        self._failure: str | None = None
        self._full = False
        self._waiting: asyncio.Future[None] | None = None
        self._call = -1
        self._crc = 0
        self._is_checked = False

    async def begin(self, url: Url, size_bytes: int) -> None:
        """Ask the receiver whether it takes a checksum, and begin a request with a body of this size."""
        try:
            probe = await self._wire.request(url, "GET", PROBING_PATH, timeout_seconds=STALL_SECONDS)
        except Unreachable as error:
            raise PostFailed(str(error)) from None
        self._is_checked = header(probe.headers, TAKES_CHECKSUM) == "1"
        headers = self._identity.post_headers("application/octet-stream")
        if self._is_checked:
            headers = (*headers, (CHECKED_BYTES, str(size_bytes)))
        self._call = self._wire.dial(url, "POST", SNAPSHOT_PATH, headers, self, upload=True)

    @property
    def answered(self) -> bool:
        """Whether the receiver has responded, possibly before the end of the body."""
        return self._answer is not None

    async def write(self, parts: list[bytes]) -> None:
        """Returns once there is room for more, or the other side has answered."""
        self._check()
        if self._answer is not None:
            return
        for part in parts:
            self._crc = crc32c(part, self._crc)
        unsent = 0
        if self._call >= 0:
            [unsent] = self._wire.server.send_many([(self._call, parts)])
        self._full = unsent < 0 or unsent > STREAM_BACKLOG_BYTES or self._call < 0
        while self._full and self._answer is None:
            await self._event(STALL_SECONDS, "i/o timeout")

    async def end(self) -> None:
        if self._is_checked:
            await self.write([encode_checksum(self._crc)])
        if self._answer is None:
            self._wire.server.finish_many([(self._call, 0, "")])

    async def response(self, timeout_seconds: float) -> HttpResponse:
        while self._answer is None:
            await self._event(timeout_seconds, "timeout awaiting response headers")
        return self._answer

    def close(self) -> None:
        """Abort the request if it is still open."""
        if self._answer is None and self._failure is None:
            self._wire.hang_up(self._call)

    def on_event(self, kind: int, payload: object) -> None:
        if kind == RESPONSE:
            self._answer = payload  # type: ignore[assignment]
        elif kind in (FAILED, CANCEL):
            self._failure = reason_of(payload)
        elif kind == WRITABLE:
            self._full = False
        if self._waiting is not None and not self._waiting.done():
            self._waiting.set_result(None)

    async def _event(self, timeout_seconds: float, timeout_text: str) -> None:
        """Wait for the next event."""
        self._check()
        self._waiting = self._loop.create_future()
        try:
            async with asyncio.timeout(timeout_seconds):
                await self._waiting
        except TimeoutError:
            raise PostFailed(timeout_text) from None
        finally:
            self._waiting = None
        self._check()

    def _check(self) -> None:
        if self._failure is not None:
            raise PostFailed(self._failure)
