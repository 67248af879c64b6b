"""Sends the response to a large Range piece by piece, no faster than the client reads."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from pyetcd._native import Meta
from pyetcd.api.dispatch import Outbox
from pyetcd.api.services.range_stream import BACKLOG_BYTES
from pyetcd.api.telemetry.request_stats import Abridged
from pyetcd.member.jobs import Job, JobHandle, Jobs
from pyetcd.mvcc.listing import LeftOut
from pyetcd.proto import errors
from pyetcd.proto.errors import RESOURCE_EXHAUSTED, EtcdError

MESSAGE_BYTES_MAX: Final = (1 << 31) - 1  # gRPC's limit
LOOK_SECONDS = 30.0  # a reply fails so long after a look has found a compaction waiting for it


class ReplyInPieces:
    """One response: `header`, the records that were left out, and `tail`. To the outbox it is a stream."""

    def __init__(
        self, jobs: Jobs, outbox: Outbox, call: int, meta: Meta, left_out: LeftOut, tail: Sequence[bytes]
    ) -> None:
        self._jobs = jobs
        self._outbox = outbox
        self._call = call
        self._meta = meta
        self._left_out = left_out
        self._tail = tail
        self._size_bytes = 0
        self._pieces = left_out.pieces()
        self._running: JobHandle | None = None
        self._timer: asyncio.TimerHandle | None = None

    def begin(self, header: bytes) -> None:
        size = len(header) + self._left_out.size_bytes + sum(map(len, self._tail))
        if size > MESSAGE_BYTES_MAX:
            text = f"grpc: trying to send message larger than max ({size} vs. {MESSAGE_BYTES_MAX})"
            self._fail(EtcdError(RESOURCE_EXHAUSTED, text))
            return
        self._size_bytes = size
        self._outbox.reply_in_parts(self._call, size, self)
        self._outbox.server.send_many([(self._call, header)])
        self._look(was_delaying=False)
        self.on_writable()

    def on_writable(self) -> None:
        if self._running is None:
            job, meta = self._send(), self._meta
            self._running = self._jobs.start(job, self._paused, self._fail, meta=meta, queues=False)

    def _send(self) -> Job[bool]:
        """Send until the response is complete (True) or the client is behind (False)."""
        server = self._outbox.server
        for piece in self._pieces:
            backlog = server.send_many([(self._call, piece)])[0] if piece else 0
            if backlog < 0:  # the client has gone
                return True
            if backlog > BACKLOG_BYTES:
                return False
            yield
        server.send_many([(self._call, self._tail)])
        return True

    def _paused(self, is_complete: bool) -> None:
        self._running = None
        if is_complete:
            self.on_cancel()
            self._outbox.finish_parts(self._call, Abridged(self._tail, self._size_bytes))

    def _look(self, was_delaying: bool) -> None:
        if was_delaying:
            self._fail(errors.COMPACTED())
        else:
            is_delaying = self._left_out.delays_compaction
            self._timer = asyncio.get_running_loop().call_later(LOOK_SECONDS, self._look, is_delaying)

    def _fail(self, error: Exception) -> None:
        self.on_cancel()
        self._outbox.fail(self._call, error)

    def on_cancel(self) -> None:
        self._left_out.close()
        if self._running is not None:
            self._running.cancel()
        if self._timer is not None:
            self._timer.cancel()

    def on_message(self, payload: bytes) -> None:
        raise AssertionError("a unary call has one request")

    def on_half_close(self) -> None:
        raise AssertionError("a unary call has ended its request")
